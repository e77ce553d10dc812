//! What the three node tools share: their listening address, and the remedies for the errors of a node.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use netbelt_base::tcp;
use netbelt_cli::helpers::{bind_failure, resolve};
use netbelt_cli::{Failure, Kind, OrFail, args, origin, ready};
use netbelt_node::identity::data_dir::{DataDirError, Fresh};
use netbelt_node::net::setting_names::SettingNames;
use netbelt_node::runtime::{Error, Site, Threads};
use netbelt_wire::node_id::NodeId;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// The options that determine a node's listen address.
pub(super) struct Listen<'a> {
    pub(super) tool: &'static str,
    /// Value of `--listen` or `LISTEN`.
    pub(super) listen: Option<&'a str>,
    /// Value of `PORT`.
    pub(super) port: Option<u16>,
    pub(super) default_port: u16,
    pub(super) allows_other_machines: bool,
    pub(super) ready_file: Option<&'a Path>,
}

impl Listen<'_> {
    /// Removes a stale `--ready-file`, and binds the listen address. `may_be_exposed` can reject an address other than loopback.
    pub(super) async fn start(
        &self,
        may_be_exposed: impl FnOnce(SocketAddr) -> Result<(), Failure>,
    ) -> Result<(TcpListener, SocketAddr), Failure> {
        ready::forget(self.ready_file);
        let variable = match self.listen {
            Some(_) => Some(origin::name("--listen", "LISTEN")).filter(|name| *name == "LISTEN"),
            None => self.port.map(|_| "PORT"),
        };
        let listener = self.bind(may_be_exposed).await.map_err(|failure| match variable {
            Some(variable) => failure.context(format!("{variable} (environment)")),
            None => failure,
        })?;
        let addr = listener.local_addr().or_local(|| "cannot read the address of the listening socket")?;
        Ok((listener, addr))
    }

    /// Starts to listen for a node. `peers_variable` stands for `--peer`. `refuse_exposed` returns a message if an option needs loopback.
    pub(super) async fn site(
        &self,
        (id, data_dir): (Option<NodeId>, PathBuf),
        peers_variable: &'static str,
        stop: &CancellationToken,
        refuse_exposed: impl FnOnce(SocketAddr) -> Option<String>,
    ) -> Result<Site, Failure> {
        let may_be_exposed = |addr| match refuse_exposed(addr) {
            Some(why) => Err(Failure::usage(why)),
            None if id.is_none() => Err(missing_id(&format!("other machines can reach {addr}"))),
            None => Ok(()),
        };
        let (listener, addr) = self.start(may_be_exposed).await?;
        let mut site = new_site(self.tool, (id.unwrap_or_else(default_id), data_dir), (listener, addr), stop);
        site.given_addrs.extend(self.listen.map(str::to_owned));
        site.names.peers = origin::name("--peer", peers_variable);
        Ok(site)
    }

    async fn bind(
        &self,
        may_be_exposed: impl FnOnce(SocketAddr) -> Result<(), Failure>,
    ) -> Result<TcpListener, Failure> {
        let (listen, addrs) = match (self.listen, self.port) {
            (Some(listen), _) => (listen.to_owned(), resolve(listen).await?),
            // Listen on all addresses, because the variable PORT together with a key or --insecure is typical of a container. Try `[::]`
            // first, and fall back to 0.0.0.0 on a system without IPv6.
            (None, Some(port)) if self.allows_other_machines => {
                tracing::info!(
                    "PORT with --key-file or --insecure: this node listens on all addresses of the machine. To choose one, set --listen"
                );
                let every = [SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)), (Ipv4Addr::UNSPECIFIED, port).into()];
                (format!("port {port} of all addresses"), every.to_vec())
            }
            (None, port) => {
                if port.is_some() {
                    tracing::info!(
                        "PORT without a key: this node listens only on loopback. To serve other machines or a container's published \
                         port, set NETBELT_KEY_FILE, or INSECURE=unless-key on a network that you trust"
                    );
                }
                let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, port.unwrap_or(self.default_port)));
                (addr.to_string(), vec![addr])
            }
        };
        if let Some(addr) = addrs.iter().find(|addr| !addr.ip().is_loopback()) {
            may_be_exposed(*addr)?;
            if !self.allows_other_machines {
                return Err(Failure::usage(format!(
                    "other machines can reach {addr}, and {0} neither encrypts nor authenticates without a key. Pass --key-file (see \
                     {0} keygen --help), or --insecure (INSECURE=1) on a network that you trust",
                    self.tool
                )));
            }
        }
        tcp::bind(&listen, &addrs).map_err(bind_failure)
    }
}

fn openapi(program: &str) -> Option<&'static str> {
    match program {
        "raft-node" => Some(include_str!("../../schemas/raft-node.openapi.json")),
        "replica-node" => Some(include_str!("../../schemas/replica-node.openapi.json")),
        "bully-elect" => Some(include_str!("../../schemas/bully-elect.openapi.json")),
        _ => None,
    }
}

/// Returns a site with the default settings.
pub(super) fn new_site(
    program: &'static str,
    (id, data_dir): (NodeId, PathBuf),
    (listener, addr): (TcpListener, SocketAddr),
    stop: &CancellationToken,
) -> Site {
    let stopped = stop.clone().cancelled_owned();
    tokio::spawn(async {
        stopped.await;
        ready::stopping();
    });
    Site {
        program,
        openapi: openapi(program),
        id,
        addr,
        listener,
        ports: Vec::new(),
        given_addrs: Vec::new(),
        data_dir,
        moved: false,
        is_etcd: false,
        peers_have_no_data: false,
        may_cut: false,
        busy_poll: Duration::ZERO,
        threads: Threads::ONE,
        keyring: None,
        certificates: None,
        names: SettingNames { join: origin::name("--join", "JOIN"), ..SettingNames::OPTIONS },
        stop: stop.clone(),
    }
}

/// Returns the name of a node without `--id`. It is not `n1`, so that a bare command never opens the directory of a cluster's first member.
pub(super) fn default_id() -> NodeId {
    "default".parse().expect("the name is short and printable")
}

/// Returns the error for a node without `--id` that is not alone on loopback.
pub(super) fn missing_id(reason: &str) -> Failure {
    Failure::usage(format!(
        "{reason}, so this node needs a name. Pass --id, or set NODE_ID; a node that has run without one is named 'default'"
    ))
}

/// Parses `--max-data` and `--max-history`. Rejects tiny values, because 0 elsewhere means "no limit", and a small number probably lacks its unit.
pub(super) fn max_data(text: &str) -> Result<u64, String> {
    let size = args::size(text)? as u64;
    if size >= 64 << 10 { Ok(size) } else { Err("the limit must be at least 64KiB".to_owned()) }
}

/// Parses `--workers`.
pub(super) fn workers(text: &str) -> Result<usize, String> {
    const MAX_WORKERS: usize = 64;
    let count = args::at_least_one(text)?;
    if count <= MAX_WORKERS { Ok(count) } else { Err(format!("a node can use at most {MAX_WORKERS} threads")) }
}

/// Adds the exit code and the remedy. The tools handle `OtherMembers` themselves.
pub(super) fn node_failure(error: Error) -> Failure {
    let (kind, remedy) = match error {
        Error::DataDir(error) => {
            let failure = data_dir_failure(error);
            let is_variable = origin::name("--data-dir", "DATA_DIR") == "DATA_DIR";
            return if is_variable { failure.context("DATA_DIR (environment)") } else { failure };
        }
        Error::Undecodable { dir, what, source } => {
            let what =
                format!("{what} of the log in {} was written by a newer version of netbelt ({source})", dir.display());
            return Failure::of(Kind::Local, anyhow::Error::from_boxed(source))
                .context(what)
                .remedy(". Start that version, or a later one");
        }
        Error::Inconsistent { doing: "read", .. } => (
            Kind::Local,
            ". Remove this member, and let it join again with an empty directory; see docs/recovery.md, 'A lost data directory'",
        ),
        Error::Inconsistent { .. } => (
            Kind::Local,
            ". Restore the whole data directory from a copy, or start with an empty directory: the node then gets a full resync from its \
             leader",
        ),
        Error::Config(_) => (Kind::Usage, ""),
        Error::Refused { .. } => (Kind::Peer, ""),
        _ => (Kind::Local, ""),
    };
    Failure::of(kind, error).remedy(remedy)
}

/// Converts a data directory error to a `Failure` with a remedy.
pub(super) fn data_dir_failure(error: DataDirError) -> Failure {
    let remedy = match &error {
        DataDirError::InUse(_) => ". Stop that process, or choose another --data-dir".to_owned(),
        DataDirError::Foreign(dir) if Fresh::is_unfinished(dir) => {
            ". Its restore has not finished: restore again".to_owned()
        }
        DataDirError::Foreign(_) => ". Choose an empty --data-dir".to_owned(),
        DataDirError::Other { id, .. } => format!(". Choose another --data-dir, or start the node as {id}"),
        DataDirError::Copied { id, .. } => format!(
            ". Start {id} with the original; if you moved the directory here for good, start once with --moved (see \
             docs/recovery.md, 'A copy of a data directory')"
        ),
        DataDirError::Io { .. }
        | DataDirError::Nothing(_)
        | DataDirError::Interrupted(_)
        | DataDirError::Newer { .. }
        | DataDirError::Damaged { .. } => String::new(),
    };
    Failure::of(Kind::Local, error).remedy(remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_suggests_remedy_if_data_directory_was_copied() {
        let copied = DataDirError::Copied { path: "n1.raft".into(), id: "n1".to_owned() };
        let fact = copied.to_string();
        let message = data_dir_failure(copied).to_string();
        assert!(message.starts_with(&fact) && message.contains("--moved"), "{message}");
    }
}
