//! The options `--key-file`, `--insecure` and `--server-name`, which the cluster tools and their clients share.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use netbelt_cli::{Failure, Kind, OrFail, args, origin};
use netbelt_client::Client;
use netbelt_client::tls::{Key, KeyFileError, Keyring, server_addr};
use netbelt_node::runtime::Site;
use tokio::signal::unix::{Signal, SignalKind, signal};

#[derive(Clone, Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct KeyFiles {
    /// Key of the cluster, from keygen; repeat the option while a key is being replaced. A node reloads it at SIGHUP
    #[arg(long, env = "NETBELT_KEY_FILE", value_name = "FILE", hide_env_values = true)]
    key_file: Vec<OsString>,
}

#[derive(Clone, Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct Security {
    #[command(flatten)]
    pub(super) keys: KeyFiles,
    /// Accept connections from other machines that are neither encrypted nor authenticated, even with --key-file. The
    /// value INSECURE=unless-key applies only to a node without a key
    #[arg(long, env = "INSECURE", action = clap::ArgAction::SetTrue, value_parser = insecure)]
    insecure: Insecure,
    /// A further name of this node for its certificate and the header Host, such as that of a load balancer; can be repeated
    #[arg(long, env = "SERVER_NAMES", value_name = "HOST", value_delimiter = ',', value_parser = server_name)]
    server_name: Vec<String>,
}

pub(super) fn server_name(text: &str) -> Result<String, String> {
    server_addr(text, 0).map(|_| text.trim_end_matches('.').to_owned())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Insecure {
    No,
    Yes,
    /// Like `Yes`, but only for a node without a key. It suits a compose file that may get a key later.
    UnlessKey,
}

fn insecure(text: &str) -> Result<Insecure, String> {
    if text == "unless-key" {
        return Ok(Insecure::UnlessKey);
    }
    Ok(if args::switch(text)? { Insecure::Yes } else { Insecure::No })
}

impl KeyFiles {
    pub(super) fn new(paths: &[String]) -> Self {
        Self { key_file: paths.iter().map(OsString::from).collect() }
    }

    /// Returns the keyring of a client, if there are any keys.
    pub(super) fn keyring(&self) -> Result<Option<Arc<Keyring>>, Failure> {
        let keys = self.read()?;
        (!keys.is_empty()).then(|| Keyring::new(keys, None).map(Arc::new)).transpose().or_fail(Kind::Local)
    }

    /// The variable separates files with commas. An empty variable counts as unset, because compose files often leave variables empty.
    pub(super) fn paths(&self) -> impl Iterator<Item = &Path> {
        let is_variable = origin::name("--key-file", "NETBELT_KEY_FILE") != "--key-file";
        let paths = self
            .key_file
            .iter()
            .flat_map(move |value| value.as_bytes().split(move |byte| is_variable && *byte == b','));
        paths.filter(|path| !path.is_empty()).map(|path| Path::new(OsStr::from_bytes(path)))
    }

    fn read(&self) -> Result<Vec<Key>, Failure> {
        if self.key_file.iter().any(|value| value.to_string_lossy().contains("-----BEGIN")) {
            return Err(Failure::usage("--key-file and NETBELT_KEY_FILE take the path of a key file, not its content"));
        }
        let files: Vec<_> = self.paths().map(read_keys).collect::<Result<_, _>>()?;
        Ok(files.into_iter().flatten().collect())
    }
}

impl Security {
    pub(super) fn new(key_files: &[String], server_name: Vec<String>) -> Self {
        Self { keys: KeyFiles::new(key_files), insecure: Insecure::No, server_name }
    }

    /// Returns true if the node may listen on an address that other machines can reach.
    pub(super) fn allows_other_machines(&self) -> bool {
        self.insecure != Insecure::No || self.keys.paths().next().is_some()
    }

    /// Gives the node its names and its keys, and reloads the keys at each SIGHUP.
    pub(super) fn apply(&self, site: &mut Site) -> Result<(), Failure> {
        let hangups = signal(SignalKind::hangup()).or_local(|| "cannot handle signals")?;
        site.given_addrs.extend(self.server_name.iter().flat_map(|name| server_addr(name, site.addr.port())));
        site.keyring = self.keyring(site)?;
        tokio::spawn(reload_at(hangups, site.keyring.clone(), self.keys.paths().map(Path::to_owned).collect()));
        Ok(())
    }

    fn keyring(&self, site: &Site) -> Result<Option<Arc<Keyring>>, Failure> {
        let keys = self.keys.read()?;
        let allows_plain = self.insecure == Insecure::Yes;
        if keys.is_empty() {
            return Ok(None);
        }
        let keyring = Keyring::for_node(keys, site.id, site.addr, &site.given_addrs, allows_plain);
        let keyring = keyring.map_err(key_failure)?;
        if allows_plain {
            tracing::warn!(
                "this node also serves peers and clients without a key. Remove --insecure (INSECURE=1) when all of them have the key"
            );
        }
        Ok(Some(Arc::new(keyring)))
    }
}

async fn reload_at(mut hangups: Signal, keyring: Option<Arc<Keyring>>, paths: Vec<PathBuf>) {
    while hangups.recv().await.is_some() {
        let Some(keyring) = &keyring else {
            tracing::info!("SIGHUP has no effect, because this node has no key file to reload");
            continue;
        };
        if let Err(error) = keyring.reload(&paths).await {
            tracing::error!("keeps the old keys ({}): {}", keyring.names().join(", "), key_failure(error));
        }
    }
}

pub(super) fn read_keys(path: &Path) -> Result<Vec<Key>, Failure> {
    Key::read_file(path).map_err(|error| {
        // A pipe cannot be read twice.
        if path.is_file() && Client::new([""]).with_credentials_file(path).is_ok() {
            return Failure::usage(format!(
                "{} has the login of a user, and no key. Pass it as --credentials",
                path.display()
            ));
        }
        key_failure(error)
    })
}

fn key_failure(error: KeyFileError) -> Failure {
    let remedy = match error {
        KeyFileError::Invalid { .. } => ". Copy the key of the cluster again, or for a new cluster run keygen",
        KeyFileError::Exposed { .. } => ". Run chmod 600 on it",
        KeyFileError::ForClients { .. } => ". Use the file from which keygen created it",
        _ => return Failure::of(Kind::Local, error),
    };
    Failure::of(Kind::Usage, error).remedy(remedy)
}
