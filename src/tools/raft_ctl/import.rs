//! `raft-ctl import`, which copies a running etcd into a cluster.

use std::cell::Cell;
use std::path::PathBuf;

use netbelt_cli::signals::Signals;
use netbelt_cli::{Code, Failure, Kind, OrFail, Output};
use netbelt_client::Client;
use netbelt_node::net::x509;
use netbelt_node::raft::admin::import;
use netbelt_node::raft::admin::import::{Access, Endpoint, ImportError, Progress};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::restore::progress_bar;
use crate::tools::remedies::of_client;

const PERMISSION_DENIED: u8 = 7;
const ADD_AUTHORITY: &str =
    ". Add --cacert; for a public CA, name the system's file, such as /etc/ssl/certs/ca-certificates.crt";

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    raft-ctl import 10.0.0.1:2379,10.0.0.2:2379\n  \
    raft-ctl import 10.0.0.1:2379 --follow    # stop the clients, then Ctrl-C\n  \
    raft-ctl import https://etcd:2379 \\\n    \
    --cacert ca.crt --cert client.crt --key client.key")]
pub(super) struct Options {
    /// Members of etcd, as HOST:PORT or URLs
    #[arg(required = true, value_name = "HOST:PORT,...", value_delimiter = ',')]
    endpoints: Vec<Endpoint>,
    /// Then apply the changes of etcd; SIGINT or SIGTERM applies the rest and exits with 0
    #[arg(long)]
    follow: bool,
    /// Replace all keys and leases of the cluster, unless a client has a lock there
    #[arg(long)]
    force: bool,
    /// Use TLS, and verify etcd with these CA certificates
    #[arg(long, env = "ETCDCTL_CACERT", value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Use TLS, and accept any certificate of etcd
    #[arg(long, env = "ETCDCTL_INSECURE_SKIP_TLS_VERIFY", value_parser = netbelt_cli::args::switch)]
    insecure_skip_tls_verify: bool,
    /// Client certificate for etcd
    #[arg(long, env = "ETCDCTL_CERT", value_name = "FILE", requires = "cert_key")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate
    #[arg(id = "cert_key", long = "key", env = "ETCDCTL_KEY", value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// User of etcd that can read all keys
    #[arg(long, env = "ETCDCTL_USER", value_name = "NAME[:PASSWORD]", hide_env_values = true)]
    user: Option<String>,
    /// Password of that user; the variable hides it from other local users
    #[arg(long, env = "ETCDCTL_PASSWORD", hide_env_values = true, requires = "user")]
    password: Option<String>,
    #[command(flatten)]
    target: TargetFiles,
}

#[derive(Clone, Debug, clap::Args)]
#[command(about = None, long_about = None)]
struct TargetFiles {
    /// Use TLS for --nodes instead of a key file, and verify them with these CA certificates
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    dest_cacert: Option<PathBuf>,
    /// Client certificate for --nodes
    #[arg(long, value_name = "FILE", hide_short_help = true, requires_all = ["dest_cacert", "dest_key"])]
    dest_cert: Option<PathBuf>,
    /// Private key of that certificate
    #[arg(long, value_name = "FILE", hide_short_help = true, requires = "dest_cert")]
    dest_key: Option<PathBuf>,
}

impl TargetFiles {
    fn apply(self, mut client: Client) -> Result<Client, Failure> {
        if let Some(authority) = self.dest_cacert {
            let keyring = x509::keyring(&authority, self.dest_cert.zip(self.dest_key).as_ref());
            client.keyring = Some(keyring.or_fail(Kind::Local)?.into());
        }
        Ok(client)
    }
}

pub(super) async fn run(client: &Client, options: Options, output: &Output) -> Result<(), Failure> {
    let Options { endpoints, follow, force, cacert, insecure_skip_tls_verify, cert, key, user, password, target } =
        options;
    let client = &target.apply(client.clone())?;
    if cert.is_some() && cacert.is_none() && !insecure_skip_tls_verify {
        return Err(Failure::usage(format!("--cert needs TLS, and no CA certificate is given{ADD_AUTHORITY}")));
    }
    let user = user.map(|user| with_password(user, password)).transpose()?;
    let access = Access {
        endpoints,
        authority: cacert,
        skips_verification: insecure_skip_tls_verify,
        identity: cert.zip(key),
        user,
    };
    let mut signals = Signals::install()?;
    let switch = CancellationToken::new();
    let bar = progress_bar(0, output);
    let latest = Cell::new(None::<Progress>);
    let is_copied = |progress: Option<Progress>| progress.is_some_and(|progress| progress.revision.is_some());
    let report = |progress: Progress| {
        if is_copied(latest.replace(Some(progress))) {
            return;
        }
        bar.set_length(progress.total);
        bar.set_position(progress.keys);
        if follow && is_copied(Some(progress)) {
            bar.finish_and_clear();
            // A closed stdout must not end the import. The summary reports it.
            drop(print(
                &event("copied", progress),
                progress,
                ". Following; stop the clients of etcd, then press Ctrl-C",
                output,
            ));
        }
    };
    let interrupted = async {
        let signal = signals.stop().await;
        if follow && is_copied(latest.get()) {
            switch.cancel();
            std::future::pending::<()>().await;
        }
        netbelt_cli::helpers::interrupted(signal)
    };
    let result = tokio::select! {
        result = import::run(client, access, force, follow.then(|| switch.cancelled()), &report) => {
            result.map_err(|error| failure(error, latest.get().is_some()))
        }
        failure = interrupted => Err(failure),
    };
    bar.finish_and_clear();
    let summary = |progress, interrupted: bool| {
        let mut summary = event("summary", progress);
        summary["interrupted"] = json!(interrupted);
        summary
    };
    if matches!(result, Err(Failure { kind: Kind::Interrupted { .. }, .. })) && output.is_json() {
        output.line(&summary(latest.get().unwrap_or_default(), true).to_string())?;
    }
    let state = match latest.get() {
        None => return result.map(drop),
        Some(Progress { revision: Some(revision), .. }) => {
            format!(". The import has reached revision {revision}; repeat it with --force")
        }
        Some(Progress { keys, total, .. }) if keys < total => ". The cluster is unchanged".to_owned(),
        Some(_) => ". The cluster has its old keys or all new ones; repeat the import with --force".to_owned(),
    };
    let progress = result.map_err(|failure| failure.remedy(state))?;
    print(&summary(progress, switch.is_cancelled()), progress, "", output)
}

fn with_password(user: String, password: Option<String>) -> Result<(String, String), Failure> {
    let split = user.split_once(':').map(|(name, password)| (name.to_owned(), password.to_owned()));
    let pair = password.map(|password| (user, password)).or(split);
    pair.ok_or_else(|| Failure::usage("--user has no password. Set ETCDCTL_PASSWORD"))
}

fn event(name: &str, Progress { keys, leases, changes, revision, .. }: Progress) -> Value {
    json!({ "event": name, "keys": keys, "leases": leases, "changes": changes, "revision": revision })
}

fn print(json: &Value, progress: Progress, advice: &str, output: &Output) -> Result<(), Failure> {
    let Progress { keys, leases, changes, revision, .. } = progress;
    let changes = if changes > 0 { format!(", {changes} changes") } else { String::new() };
    let revision = revision.unwrap_or(0);
    output.result(json, || {
        format!("{keys} keys{changes} and {leases} leases imported, up to revision {revision}{advice}")
    })
}

fn failure(error: ImportError, has_begun: bool) -> Failure {
    let (kind, remedy) = match error {
        ImportError::Cluster(error) => return of_client(error),
        ImportError::File(_) | ImportError::Spool(..) => (Kind::Local, ""),
        ImportError::NoAuthority(_) => (Kind::Usage, ADD_AUTHORITY),
        ImportError::Untrusted(..) => (Kind::Unreachable, ""),
        ImportError::OtherCluster | ImportError::SameCluster => (Kind::Usage, ""),
        ImportError::Unreachable(..) if has_begun => (Kind::Unreachable, ""),
        ImportError::Unreachable(..) => (
            Kind::Unreachable,
            ". Check the address; TLS needs --cacert, and perhaps a valid --cert from a CA that etcd trusts",
        ),
        ImportError::NotEmpty => (Kind::No, ". --force replaces its keys and leases"),
        ImportError::Locked(_) => (Kind::No, ". Stop that client, or delete the key"),
        ImportError::Rejected(_, PERMISSION_DENIED, _) => (Kind::Peer, ". Name a --user that can read all keys"),
        ImportError::Rejected(_, _, ref why) if why.ends_with("user name is empty") => {
            (Kind::Peer, ". Log in to etcd with --user")
        }
        ImportError::KeySize(_) | ImportError::ValueSize(..) => (Kind::No, ". Delete or shorten it in etcd"),
        ImportError::TooLarge { .. } => (Kind::Peer, ". Give the nodes more memory, or raise --max-data"),
        ImportError::Compacted(_)
        | ImportError::Rejected(..)
        | ImportError::Foreign(..)
        | ImportError::ResponseSize(_)
        | ImportError::LeaseEnded(_) => (Kind::Peer, ""),
    };
    let code = match error {
        ImportError::NotEmpty => Some(Code::NotEmpty),
        ImportError::Locked(_) => Some(Code::Locked),
        ImportError::Compacted(_) => Some(Code::Compacted),
        ImportError::LeaseEnded(_) => Some(Code::NoLease),
        _ => None,
    };
    Failure::of(kind, error).code(code).remedy(remedy)
}
