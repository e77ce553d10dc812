//! Keeps nodes apart whose logs begin differently. Raft cannot detect that, and the cluster id exists only after the first election.

use hyper::body::Buf;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use netbelt_wire::node_id::NodeId;

use crate::identity::data_dir::DataDir;
use crate::identity::random_id::RandomId;
use crate::net::header::parse_header;
use crate::net::setting_names::SettingNames;

const HEADER: HeaderName = HeaderName::from_static("netbelt-backup");

/// A hash of the backup with which a log begins, and of the first members' names. `None` without a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Beginning(pub(crate) Option<RandomId>);

/// One side of a connection.
#[derive(Clone, Copy)]
pub(super) struct Side {
    pub(crate) id: NodeId,
    pub(crate) beginning: Beginning,
    pub(crate) cluster: Option<RandomId>,
}

impl Beginning {
    pub(crate) fn of(dir: &DataDir) -> Self {
        let Some(backup) = dir.backup() else { return Self(None) };
        let text = dir.first_members().keys().fold(backup.fingerprint.to_string(), |text, id| text + " " + id);
        Self(Some(RandomId(blake3::hash(text.as_bytes()).as_bytes().as_slice().get_u64())))
    }

    pub(crate) fn in_headers(headers: &HeaderMap) -> Self {
        Self(parse_header(headers, &HEADER))
    }

    pub(crate) fn introduce(self, headers: &mut HeaderMap) {
        if let Some(hash) = self.0 {
            headers.insert(HEADER, HeaderValue::try_from(hash.to_string()).expect("digits are a header's value"));
        }
    }
}

/// Returns the reason if `restored` waits for its first leader, and must not get it from `other`.
pub(super) fn conflict(restored: Side, other: Side, names: &SettingNames) -> Option<String> {
    let Side { id, beginning: Beginning(Some(own)), cluster: None } = restored else { return None };
    let peer = other.id;
    let SettingNames { peers, join, .. } = names;
    match (other.beginning.0, other.cluster) {
        (Some(its), _) if its == own => None,
        (_, Some(cluster)) => Some(format!(
            "{id} was restored from a backup, and {peer} has data of cluster {cluster}. Keep the data directory of {peer}, and {}",
            names.lost_directory()
        )),
        (Some(_), None) => Some(format!(
            "{id} and {peer} were restored from different backups, or name different members. Restore the same file on each member, and \
             check {peers}"
        )),
        (None, None) => Some(format!(
            "{id} was restored from a backup, and {peer} is empty. Restore the same file on {peer}, or start it with {join}"
        )),
    }
}
