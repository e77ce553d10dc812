//! The files of a local cluster.
//!
//! ```text
//! cluster                       the number of nodes, the port of n1 and optionally the kind, as in "3 7001 raft"
//! options                       options for all nodes, as a JSON array or as plain words
//! keys                          the paths of the key files, as a JSON array
//! n1/ n1.log n1.pid n1.ready    the data directory, log, process ID and ready file of each node
//! ```

use std::fmt::{self, Display};
use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::ValueEnum;

use super::args::{self, NodeKind};
use crate::command::{Failure, Kind};

pub(super) const OPTIONS: &str = "options";
pub(super) const KEYS: &str = "keys";

/// A node, by its number from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Node(u16);

impl Display for Node {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "n{}", self.0)
    }
}

pub(super) fn names(nodes: &[Node]) -> Vec<String> {
    nodes.iter().map(Node::to_string).collect()
}

#[derive(Clone, Debug)]
pub(super) struct Cluster {
    pub(super) kind: NodeKind,
    pub(super) dir: PathBuf,
    pub(super) size: u16,
    pub(super) first_port: u16,
}

impl Cluster {
    pub(super) fn new(kind: NodeKind, dir: &Path, size: u16, first_port: u16) -> Option<Self> {
        let fits = first_port > 0 && first_port.checked_add(size - 1).is_some();
        fits.then(|| Self { kind, dir: dir.to_owned(), size, first_port })
    }

    /// Returns the cluster in `dir`, or `None` if there is none. Fails if `kind` is given and the cluster has another.
    pub(super) fn load(kind: Option<NodeKind>, dir: &Path) -> Result<Option<Self>, Failure> {
        let path = dir.join("cluster");
        let Some(text) = read(&path)? else { return Ok(None) };
        let parse = || {
            let mut words = text.split_whitespace();
            let (size, port) = (words.next()?, words.next()?);
            let stored = words.next().map(|name| NodeKind::from_str(name, false)).transpose().ok()?;
            Self::new(stored.or(kind).unwrap_or(NodeKind::Raft), dir, args::size(size).ok()?, port.parse().ok()?)
        };
        let cluster = parse().ok_or_else(|| damaged(&path))?;
        if kind.is_some_and(|kind| kind != cluster.kind) {
            let holds = format!("{} holds a cluster of {}", dir.display(), cluster.kind.tool());
            return Err(Failure::new(Kind::No, format!("{holds}. Choose another --dir")));
        }
        Ok(Some(cluster))
    }

    pub(super) fn save(&self) -> Result<(), Failure> {
        let path = self.dir.join("cluster");
        fs::write(&path, format!("{} {} {}\n", self.size, self.first_port, self.kind.name()))
            .map_err(cannot("write", &path))
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = Node> + use<> {
        (1..=self.size).map(Node)
    }

    pub(super) fn node(&self, name: &str) -> Result<Node, Failure> {
        self.nodes().find(|node| node.to_string() == name).ok_or_else(|| {
            Failure::new(Kind::No, format!("no node '{name}' in this cluster: it has n1 to n{}", self.size))
        })
    }

    pub(super) fn addr(&self, node: Node) -> String {
        format!("127.0.0.1:{}", self.first_port + (node.0 - 1))
    }

    pub(super) fn addrs(&self) -> Vec<String> {
        self.nodes().map(|node| self.addr(node)).collect()
    }

    /// Returns the node's file with this extension, or its data directory for an empty extension.
    pub(super) fn file(&self, node: Node, extension: &str) -> PathBuf {
        self.dir.join(node.to_string()).with_extension(extension)
    }
}

/// Returns the list in the file `name` of a cluster's directory. A missing file is an empty list.
pub(super) fn read_list(dir: &Path, name: &str) -> Result<Vec<String>, Failure> {
    let path = dir.join(name);
    match read(&path)?.unwrap_or_default() {
        json if json.starts_with('[') => serde_json::from_str(&json).map_err(|_| damaged(&path)),
        words => Ok(words.split_whitespace().map(str::to_owned).collect()),
    }
}

pub(super) fn write_list(dir: &Path, name: &str, list: &[String]) -> Result<(), Failure> {
    let path = dir.join(name);
    fs::write(&path, format!("{}\n", serde_json::json!(list))).map_err(cannot("write", &path))
}

fn read(path: &Path) -> Result<Option<String>, Failure> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(cannot("read", path)),
    }
}

fn damaged(path: &Path) -> Failure {
    Failure::local(format!("{} is not a file of netbelt cluster. Choose another directory with --dir", path.display()))
}

pub(super) fn cannot(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Failure {
    move |error| Failure::local(format!("cannot {verb} {}: {error}", path.display()))
}
