//! The errors of a local cluster.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("cannot {0}")]
    Io(String, #[source] io::Error),
    #[error("{} is not a file of netbelt cluster", .0.display())]
    Damaged(PathBuf),
    #[error("{} holds a cluster of {}", .0.display(), .1)]
    OtherKind(PathBuf, &'static str),
    #[error("another `up` or `destroy` is changing the cluster in {}", .0.display())]
    Locked(PathBuf),
    #[error("another process uses {}, so nothing was deleted", .0.display())]
    DataInUse(PathBuf),
    #[error("the options of running nodes cannot change")]
    OptionsInUse,
    /// `what` has happened to a node, and `cause` is a line of its log.
    #[error("{what}: {cause}")]
    NotStarted { what: String, cause: String },
    #[error("{what}: another cluster has its ports")]
    PortsTaken { what: String, pids: Vec<String> },
    #[error("a node is still running after SIGKILL. Check its disk")]
    Unkillable,
    #[error("no node is running")]
    NoneRunning { is_raft: bool },
    #[error("no leader within {0:?}{1}")]
    NoLeader(Duration, String),
    #[error("{0} rejects this client")]
    WrongKey(String),
    #[error("{0} answered /cut with status {1}")]
    NotCut(String, hyper::StatusCode),
    #[error("{0} did not answer within {1:?}. Is it paused?")]
    Silent(String, Duration),
    #[error("{0}: {1}")]
    Request(String, netbelt_client::Error),
}

pub(crate) fn cannot(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| Error::Io(format!("{verb} {}", path.display()), error)
}
