//! Reads key files, and makes the keyring of a node from them.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use netbelt_base::interfaces::own_addresses;
use netbelt_base::{text, threads};
use netbelt_wire::node_id::NodeId;

use super::key::{Key, KeyError};
use super::keyring::{Keyring, Node};
use super::leaves::alternative_name;

/// Maximum size of a key file. One key has about 1 KiB.
const MAX_FILE_BYTES: usize = 64 << 10;
/// Time limit for reading a key file in a reload. A named pipe or a network disk can block.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Directories in which Docker, Kubernetes and systemd provide secrets. They control the access themselves, and set their own file modes.
const SECRET_DIRS: [&str; 3] = ["/run/secrets", "/var/run/secrets", "/run/credentials"];

/// The reason why a key file is unusable.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyFileError {
    /// The file cannot be read.
    #[error("cannot read the key file {}", path.display())]
    Io {
        /// The path of the file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file has no valid key.
    #[error("{} is not a key file", path.display())]
    Invalid {
        /// The path of the file.
        path: PathBuf,
        /// The cause.
        source: KeyError,
    },
    /// Other users can read or change the file.
    #[error("other users can access the key file {} (mode {mode:o})", path.display())]
    Exposed {
        /// The path of the file.
        path: PathBuf,
        /// Its permissions.
        mode: u32,
    },
    /// A node was given a file for clients.
    #[error("the key {name} is from a key file for clients, so a node cannot join with it")]
    ForClients {
        /// The name of the key.
        name: String,
    },
    /// The keys cannot be used.
    #[error(transparent)]
    Keyring(#[from] KeyError),
}

impl Key {
    /// Reads the keys of a key file. Fails if other users can read or change it.
    pub fn read_file(path: &Path) -> Result<Vec<Self>, KeyFileError> {
        let file = SecretFile::read(path).map_err(|source| KeyFileError::Io { path: path.to_owned(), source })?;
        let keys =
            Self::parse_all(&file.text).map_err(|source| KeyFileError::Invalid { path: path.to_owned(), source })?;
        file.exposing_mode.map_or(Ok(keys), |mode| Err(KeyFileError::Exposed { path: path.to_owned(), mode }))
    }
}

pub(crate) struct SecretFile {
    pub(crate) text: Vec<u8>,
    /// The mode of the file, if other users can read or change it.
    pub(crate) exposing_mode: Option<u32>,
}

impl SecretFile {
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let mode = file.metadata()?.permissions().mode() & 0o777;
        let text = text::read(file, MAX_FILE_BYTES)?;
        let is_secret = path.canonicalize().is_ok_and(|path| SECRET_DIRS.iter().any(|dir| path.starts_with(dir)));
        Ok(Self { text, exposing_mode: (mode & 0o066 != 0 && !is_secret).then_some(mode) })
    }
}

impl Keyring {
    /// Reads the key files of a client. Pass both files while a key is being replaced.
    ///
    /// # Errors
    /// Fails if there is no key, or if other users can read or change a file, unless it is a secret of Docker, Kubernetes or systemd.
    pub fn from_files(paths: impl IntoIterator<Item = impl AsRef<Path>>) -> Result<Self, KeyFileError> {
        let mut keys = Vec::new();
        for path in paths {
            keys.extend(Key::read_file(path.as_ref())?);
        }
        if keys.is_empty() {
            return Err(KeyError::Empty.into());
        }
        Ok(Self::new(keys, None)?)
    }

    /// Like [`from_files`](Self::from_files), for the content of a key file, such as one from a store of secrets.
    pub fn from_text(text: impl AsRef<[u8]>) -> Result<Self, KeyError> {
        Self::new(Key::parse_all(text.as_ref())?, None)
    }

    /// Returns the keyring of node `id`, which listens on `addr`. `addrs` are its other addresses.
    #[doc(hidden)]
    pub fn for_node(
        keys: Vec<Key>,
        id: NodeId,
        addr: SocketAddr,
        addrs: &[String],
        allows_plain: bool,
    ) -> Result<Self, KeyFileError> {
        check_for_node(&keys)?;
        let keyring = Self::new(keys, Some(Node { id, hosts: hosts(id, addr, addrs), allows_plain }))?;
        tracing::info!("this node serves https, and trusts these keys: {}", keyring.names().join(", "));
        Ok(keyring)
    }

    /// Replaces the keys of a node with those of the files at `paths`. Keeps all old keys if a file is unusable.
    #[doc(hidden)]
    pub async fn reload(&self, paths: &[PathBuf]) -> Result<(), KeyFileError> {
        let result = self.load(paths).await;
        *self.reload_failure.lock() = result.as_ref().err().map(ToString::to_string);
        result
            .inspect(|()| tracing::info!("reloaded the key files, and trusts these keys: {}", self.names().join(", ")))
    }

    async fn load(&self, paths: &[PathBuf]) -> Result<(), KeyFileError> {
        let mut keys = Vec::new();
        for path in paths {
            let own = path.clone();
            let read =
                tokio::time::timeout(READ_TIMEOUT, threads::blocking("keys", move || Ok(Key::read_file(&own)))).await;
            let read = read.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
            keys.extend(read.map_err(|source| KeyFileError::Io { path: path.clone(), source })??);
        }
        check_for_node(&keys)?;
        Ok(self.set_keys(keys)?)
    }
}

fn check_for_node(keys: &[Key]) -> Result<(), KeyFileError> {
    let for_clients = keys.iter().find(|key| !key.can_sign());
    for_clients.map_or(Ok(()), |key| Err(KeyFileError::ForClients { name: key.name().to_owned() }))
}

/// Returns `HOST:PORT` for a further name of a server. Fails unless `name` is a host name or an IP address.
pub fn server_addr(name: &str, port: u16) -> Result<String, String> {
    if let Ok(ip) = name.trim_matches(['[', ']']).parse() {
        return Ok(SocketAddr::new(ip, port).to_string());
    }
    let addr = alternative_name(name).map(|_| format!("{}:{port}", name.trim_end_matches('.')));
    addr.ok_or_else(|| {
        format!("{name:?} is neither a host name nor an IP address. Write it without a port or a wildcard")
    })
}

/// Returns the names and addresses for the node's certificate. The loopback names also serve tunnels and published ports of containers.
fn hosts(id: NodeId, addr: SocketAddr, addrs: &[String]) -> BTreeSet<String> {
    let ips = if addr.ip().is_unspecified() { own_addresses().unwrap_or_default() } else { vec![addr.ip()] };
    let host_name = netbelt_os::machine::host_name();
    let given = addrs.iter().filter_map(|addr| Some(addr.rsplit_once(':')?.0.trim_matches(['[', ']']).to_owned()));
    let fixed = ["localhost", "127.0.0.1", "::1", id.as_str(), host_name.trim()].map(str::to_owned);
    ips.iter().map(ToString::to_string).chain(given).chain(fixed).collect()
}
