//! The errors of a node.

use std::io;
use std::path::PathBuf;

use netbelt_base::bind::BindError;
use netbelt_client::tls::KeyFileError;
use netbelt_wire::node_id::InvalidNodeId;

use crate::disk;
use crate::identity::data_dir::DataDirError;
use crate::identity::known_peers::PeerRejected;

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// The reason why a node cannot start, or has stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages describe the fields")]
pub enum Error {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(Cause),
    /// The node cannot listen on its address.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The key file is unusable.
    #[error(transparent)]
    Key(#[from] KeyFileError),
    /// The data directory is in use, damaged, or belongs to another node.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The log cannot be read or written.
    #[error(transparent)]
    Disk(#[from] disk::Error),
    /// Another file or a system call failed.
    #[error("cannot {doing}")]
    Io { doing: String, source: io::Error },
    /// Data with a valid checksum has an unknown form, so another version of the program has written it.
    #[error("cannot decode {what} of the log in {}", dir.display())]
    Undecodable { dir: PathBuf, what: String, source: Cause },
    /// The records of the log contradict each other.
    #[error("cannot {doing} the log in {}", dir.display())]
    Inconsistent { doing: &'static str, dir: PathBuf, source: Cause },
    /// The stored names of the members are invalid.
    #[error("the members in {place} are damaged")]
    Members { place: String, source: InvalidNodeId },
    /// The configuration names other members than the data directory. `term` is the latest stored term.
    #[error("{} belongs to the nodes {}, but the configuration names {}", dir.display(), stored.join(", "), given.join(", "))]
    OtherMembers { dir: PathBuf, stored: Vec<String>, given: Vec<String>, term: u64 },
    /// The removal of a member cannot be stored.
    #[error(transparent)]
    Peer(#[from] PeerRejected),
    /// A peer has refused this node, for the reason that it gave.
    #[error("{reason}")]
    Refused { reason: String },
    /// The disk is full, or the data directory was deleted, moved or replaced, or the leader contradicts the log.
    #[error("{reason}")]
    Halted { reason: String },
}

impl Error {
    pub(crate) fn config(error: impl Into<Cause>) -> Self {
        Self::Config(error.into())
    }

    pub(crate) fn undecodable(dir: &std::path::Path, what: String, source: impl Into<Cause>) -> Self {
        Self::Undecodable { dir: dir.to_owned(), what, source: source.into() }
    }
}

pub(crate) fn entropy() -> Result<u64, Error> {
    let doing = "get random numbers from the system".to_owned();
    getrandom::u64().map_err(|error| Error::Io { doing, source: io::Error::other(error.to_string()) })
}
