//! Keeps nodes apart whose logs begin differently. Raft cannot detect that, and the cluster id exists only after the first election.

use hyper::body::Buf;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use netbelt_protocols::node_id::NodeId;

use crate::http::upgrade::parse_header;
use crate::net::identity::data_dir::DataDir;
use crate::net::identity::random_id::RandomId;

const HEADER: HeaderName = HeaderName::from_static("netbelt-backup");
const ANY: &str = "any";

/// How the log of a node has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Beginning {
    /// Also stands for an older netbelt.
    Empty,
    /// Has a hash of the backup and the names of the first members.
    Backup(RandomId),
    /// The node has taken its log from a leader, and cannot start one.
    Joined,
}

/// One side of a connection.
#[derive(Clone, Copy)]
pub(super) struct Side {
    pub(super) id: NodeId,
    pub(super) beginning: Beginning,
    pub(super) cluster: Option<RandomId>,
}

impl Beginning {
    pub(crate) fn of(dir: &DataDir) -> Self {
        let Some(backup) = dir.backup() else {
            return if dir.first_members().is_empty() { Self::Joined } else { Self::Empty };
        };
        let text = dir.first_members().keys().fold(backup.fingerprint.to_string(), |text, id| text + " " + id);
        Self::Backup(RandomId(blake3::hash(text.as_bytes()).as_bytes().as_slice().get_u64()))
    }

    pub(super) fn in_headers(headers: &HeaderMap) -> Self {
        if headers.get(HEADER).is_some_and(|value| value == ANY) {
            return Self::Joined;
        }
        parse_header(headers, &HEADER).map_or(Self::Empty, Self::Backup)
    }

    pub(super) fn introduce(self, headers: &mut HeaderMap) {
        let value = match self {
            Self::Empty => return,
            Self::Backup(hash) => HeaderValue::try_from(hash.to_string()).expect("digits are a header's value"),
            Self::Joined => HeaderValue::from_static(ANY),
        };
        headers.insert(HEADER, value);
    }
}

/// Returns the reason if `restored` waits for its first leader, and must not get it from `other`.
pub(super) fn conflict(restored: Side, other: Side) -> Option<String> {
    let Side { id, beginning: Beginning::Backup(own), cluster: None } = restored else { return None };
    let peer = other.id;
    match (other.beginning, other.cluster) {
        (Beginning::Joined, _) => None,
        (Beginning::Backup(its), _) if its == own => None,
        (Beginning::Backup(_) | Beginning::Empty, Some(cluster)) => Some(format!(
            "{id} was restored from a backup, and {peer} has data of cluster {cluster}. Keep the data directory of {peer}, and see \
             docs/operation.md, 'A lost data directory'"
        )),
        (Beginning::Backup(_), None) => Some(format!(
            "{id} and {peer} were restored from different backups, or name different members. Restore the same file on each member, and \
             check --peer"
        )),
        (Beginning::Empty, None) => Some(format!(
            "{id} was restored from a backup, and {peer} is empty. Restore the same file on {peer}, or start it with --join"
        )),
    }
}
