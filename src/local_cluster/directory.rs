//! The files of a local cluster.
//!
//! ```text
//! cluster                       the number of nodes, the port of n1 and optionally the kind, as in "3 7001 raft"
//! options                       options for all nodes, as a JSON array or as plain words
//! keys                          the paths of the key files, as a JSON array
//! n1/ n1.log n1.pid n1.ready    the data directory, log, process ID and ready file of each node
//! ```

use std::fmt::{self, Display};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use clap::ValueEnum;
use netbelt_client::Login;
use netbelt_client::tls::Keyring;

use super::error::{Error, cannot};

pub(crate) const CLUSTER: &str = "cluster";
pub(crate) const OPTIONS: &str = "options";
pub(crate) const KEYS: &str = "keys";
/// The extensions of the files beside the data directory of a node.
pub(crate) const NODE_FILES: [&str; 3] = ["ready", "log", "pid"];
pub(crate) const SIZES: RangeInclusive<u16> = 1..=9;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum NodeKind {
    Raft,
    Replica,
}

impl NodeKind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Raft => "raft",
            Self::Replica => "replica",
        }
    }

    pub(crate) const fn tool(self) -> &'static str {
        match self {
            Self::Raft => "raft-node",
            Self::Replica => "replica-node",
        }
    }

    pub(crate) const fn default_port(self) -> u16 {
        match self {
            Self::Raft => 7001,
            Self::Replica => 4001,
        }
    }
}

/// How to run and reach the nodes of a cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Launcher {
    /// The directory of the tools, or `None` for this executable.
    pub(crate) bin: Option<PathBuf>,
    /// Absolute paths of the key files.
    pub(crate) keys: Vec<String>,
    pub(crate) keyring: Option<Arc<Keyring>>,
    pub(crate) login: Option<Login>,
}

/// A node, by its number from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Node(u16);

impl Display for Node {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "n{}", self.0)
    }
}

pub(crate) fn names(nodes: &[Node]) -> Vec<String> {
    nodes.iter().map(Node::to_string).collect()
}

#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    pub(crate) kind: NodeKind,
    pub(crate) dir: PathBuf,
    pub(crate) size: u16,
    pub(crate) first_port: u16,
    pub(crate) launcher: Launcher,
}

impl Cluster {
    pub(crate) fn new(kind: NodeKind, dir: &Path, size: u16, first_port: u16) -> Option<Self> {
        let fits = first_port > 0 && first_port.checked_add(size - 1).is_some();
        fits.then(|| Self { kind, dir: dir.to_owned(), size, first_port, launcher: Launcher::default() })
    }

    /// Returns the cluster in `dir`, or `None` if there is none. Fails if `kind` is given and the cluster has another.
    pub(crate) fn load(kind: Option<NodeKind>, dir: &Path) -> Result<Option<Self>, Error> {
        let path = dir.join(CLUSTER);
        let Some(text) = read(&path)? else { return Ok(None) };
        let parse = || {
            let mut words = text.split_whitespace();
            let size = words.next()?.parse().ok().filter(|size| SIZES.contains(size))?;
            let port = words.next()?;
            let stored = words.next().map(|name| NodeKind::from_str(name, false)).transpose().ok()?;
            Self::new(stored.or(kind).unwrap_or(NodeKind::Raft), dir, size, port.parse().ok()?)
        };
        let cluster = parse().ok_or(Error::Damaged(path))?;
        if kind.is_some_and(|kind| kind != cluster.kind) {
            return Err(Error::OtherKind(dir.to_owned(), cluster.kind.tool()));
        }
        Ok(Some(cluster))
    }

    pub(crate) fn save(&self) -> Result<(), Error> {
        let path = self.dir.join(CLUSTER);
        fs::write(&path, format!("{} {} {}\n", self.size, self.first_port, self.kind.name()))
            .map_err(cannot("write", &path))
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = Node> + use<> {
        (1..=self.size).map(Node)
    }

    pub(crate) fn addr(&self, node: Node) -> String {
        format!("127.0.0.1:{}", self.first_port + (node.0 - 1))
    }

    pub(crate) fn addrs(&self) -> Vec<String> {
        self.nodes().map(|node| self.addr(node)).collect()
    }

    /// Returns the node's file with this extension, or its data directory for an empty extension.
    pub(crate) fn file(&self, node: Node, extension: &str) -> PathBuf {
        self.dir.join(node.to_string()).with_extension(extension)
    }
}

/// Locks the directory of a cluster against `up` and `destroy`, until the file is dropped.
pub(super) fn lock(dir: &Path) -> Result<fs::File, Error> {
    let file = fs::File::open(dir).map_err(cannot("open", dir))?;
    let is_taken = matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock));
    if is_taken { Err(Error::Locked(dir.to_owned())) } else { Ok(file) }
}

/// Returns the list in the file `name` of a cluster's directory. A missing file is an empty list.
pub(crate) fn read_list(dir: &Path, name: &str) -> Result<Vec<String>, Error> {
    let path = dir.join(name);
    match read(&path)?.unwrap_or_default() {
        json if json.starts_with('[') => serde_json::from_str(&json).map_err(|_| Error::Damaged(path)),
        words => Ok(words.split_whitespace().map(str::to_owned).collect()),
    }
}

pub(crate) fn write_list(dir: &Path, name: &str, list: &[String]) -> Result<(), Error> {
    let path = dir.join(name);
    fs::write(&path, format!("{}\n", serde_json::json!(list))).map_err(cannot("write", &path))
}

fn read(path: &Path) -> Result<Option<String>, Error> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(cannot("read", path)),
    }
}
