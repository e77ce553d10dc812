//! The options `--key-file` and `--insecure`, which the cluster tools and their clients share.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::Read;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::command::{Failure, args, origin};
use crate::datagram::socket::own_addresses;
use crate::net::tls::{Key, Keyring, Node};
use crate::node_id::NodeId;

/// Maximum size of a key file. One key has about 1 KiB.
const MAX_FILE_BYTES: u64 = 64 << 10;
/// Directories in which Docker, Kubernetes and systemd provide secrets. They control the access themselves, and set their own file modes.
const SECRET_DIRS: [&str; 3] = ["/run/secrets", "/var/run/secrets", "/run/credentials"];

#[derive(Clone, Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct KeyFiles {
    /// Key of the cluster, from keygen; repeat the option while a key is being replaced
    #[arg(long, env = "NETBELT_KEY_FILE", value_name = "FILE", hide_env_values = true)]
    key_file: Vec<OsString>,
}

#[derive(Clone, Debug, clap::Args)]
#[command(about = None, long_about = None)]
pub(super) struct Security {
    #[command(flatten)]
    pub(super) keys: KeyFiles,
    /// Accept connections from other machines that are neither encrypted nor authenticated, even with --key-file
    #[arg(long, env = "INSECURE", action = clap::ArgAction::SetTrue, value_parser = insecure)]
    insecure: Insecure,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Insecure {
    No,
    Yes,
    /// Like `Yes`, but only for a node without a key. The container image has this setting.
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

    /// Makes all connections of this client use the keys, if there are any.
    pub(super) fn install(&self) -> Result<(), Failure> {
        let keys = self.read()?;
        if keys.is_empty() { Ok(()) } else { keyring(keys, None).map(Keyring::install) }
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
    /// Returns true if the node may listen on an address that other machines can reach.
    pub(super) fn allows_other_machines(&self) -> bool {
        self.insecure != Insecure::No || self.keys.paths().next().is_some()
    }

    /// Makes node `id`, which listens on `addr`, use the keys, if there are any. `addrs` are its other addresses from the command line.
    pub(super) fn install<'a>(
        &self,
        id: NodeId,
        addr: SocketAddr,
        addrs: impl Iterator<Item = &'a str>,
    ) -> Result<(), Failure> {
        let keys = self.keys.read()?;
        if keys.is_empty() {
            return Ok(());
        }
        if let Some(key) = keys.iter().find(|key| !key.can_sign()) {
            return Err(Failure::usage(format!(
                "the key {} is from a key file for clients, so a node cannot join with it. Use the file from which keygen --client \
                 created it",
                key.name()
            )));
        }
        let allows_plain = self.insecure == Insecure::Yes;
        let keyring = keyring(keys, Some(Node { id, hosts: hosts(id, addr, addrs), allows_plain }))?;
        tracing::info!("this node serves https, and trusts these keys: {}", keyring.names().join(", "));
        if allows_plain {
            tracing::warn!(
                "this node also serves peers and clients without a key. Remove --insecure (INSECURE=1) when all of them have the key"
            );
        }
        keyring.install();
        Ok(())
    }
}

/// Reads a key file. Fails if other users can read or change it.
pub(super) fn read_keys(path: &Path) -> Result<Vec<Key>, Failure> {
    let shown = path.display();
    let unreadable = |error| Failure::local(format!("cannot read the key file {shown}: {error}"));
    let (file, mut text) = (File::open(path).map_err(unreadable)?, Vec::new());
    let mode = file.metadata().map_err(unreadable)?.permissions().mode() & 0o777;
    file.take(MAX_FILE_BYTES).read_to_end(&mut text).map_err(unreadable)?;
    let keys = Key::parse_all(&text).map_err(|error| {
        Failure::usage(format!(
            "{shown} is not a key file: {error}. Copy the key of the cluster again, or for a new cluster run keygen"
        ))
    })?;
    let is_secret = path.canonicalize().is_ok_and(|path| SECRET_DIRS.iter().any(|dir| path.starts_with(dir)));
    if mode & 0o066 != 0 && !is_secret {
        return Err(Failure::usage(format!(
            "other users can access the key file {shown} (mode {mode:o}). Run chmod 600 on it"
        )));
    }
    Ok(keys)
}

fn keyring(keys: Vec<Key>, node: Option<Node>) -> Result<Keyring, Failure> {
    Keyring::new(keys, node).map_err(|error| Failure::local(error.to_string()))
}

/// Returns the names and addresses for the node's certificate. The loopback names also serve tunnels and published ports of containers.
fn hosts<'a>(id: NodeId, addr: SocketAddr, addrs: impl Iterator<Item = &'a str>) -> BTreeSet<String> {
    let ips = if addr.ip().is_unspecified() { own_addresses().unwrap_or_default() } else { vec![addr.ip()] };
    let host_name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let given = addrs.filter_map(|addr| Some(addr.rsplit_once(':')?.0.trim_matches(['[', ']']).to_owned()));
    let fixed = ["localhost", "127.0.0.1", "::1", id.as_str(), host_name.trim()].map(str::to_owned);
    ips.iter().map(ToString::to_string).chain(given).chain(fixed).collect()
}
