//! Stores the cluster id in a data directory. In some configurations, a node copies its leader's data without an election. If two such
//! clusters are connected by mistake, one could overwrite the data of the other. The id prevents this, and is stored in this file:
//!
//! ```text
//! DIR/cluster.json   {"format":1,"cluster":"5e.."}
//! ```
//!
//! The leader that receives the first write chooses the id. A node that lacks either an id or data adopts the id of the first peer that
//! has data. A peer without data can have an id too, because an earlier release stored one, but such an id is never adopted. Two nodes
//! reject each other if both have data and their ids differ.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::MutexGuard;

use netbelt_os::lock::Mutex;
use serde::{Deserialize, Serialize};

use super::files::{self, CLUSTER, DataDirError};
use super::random_id::{InvalidRandomId, RandomId};

const FORMAT: u32 = 1;

/// Suffix that a node appends to its cluster id to report that it has no data.
const EMPTY: &str = "; empty";

/// The cluster id of a data directory, and whether the directory has data.
#[derive(Debug)]
pub struct Cluster {
    dir: PathBuf,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Debug)]
struct State {
    id: Option<RandomId>,
    has_data: bool,
}

/// The cluster id and data flag that a node sends to its peers. The text form is `5e..` or `5e..; empty`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterInfo {
    pub id: RandomId,
    /// True if the node has data of this cluster.
    pub has_data: bool,
}

#[derive(Deserialize, Serialize)]
struct File {
    format: u32,
    cluster: RandomId,
}

impl Cluster {
    /// Loads the cluster id stored in `dir`, if any.
    /// Fails if the file is damaged, or if a newer version wrote it.
    pub fn open(dir: &Path, has_data: bool) -> Result<Self, DataDirError> {
        let file: Option<File> = files::read_json(&dir.join(CLUSTER), FORMAT)?;
        let state = Mutex::new(State { id: file.map(|file| file.cluster), has_data });
        Ok(Self { dir: dir.to_owned(), state })
    }

    /// Returns the cluster information to send to peers, or `None` if this node has no cluster id yet.
    pub fn info(&self) -> Option<ClusterInfo> {
        let State { id, has_data } = *self.state();
        id.map(|id| ClusterInfo { id, has_data })
    }

    pub fn has_data(&self) -> bool {
        self.state().has_data
    }

    pub fn set_has_data(&self) {
        self.state().has_data = true;
    }

    /// Fails if this node and `peer` both have data but belong to different clusters. `me` is this node's name, and `theirs` is the peer's
    /// cluster information. The error message is shown on both nodes.
    pub fn check(&self, me: &str, peer: &str, theirs: Option<ClusterInfo>) -> Result<(), String> {
        match (self.info(), theirs) {
            (Some(ours), Some(theirs)) if ours.id != theirs.id && ours.has_data && theirs.has_data => Err(format!(
                "{peer} has data of cluster {}, and {me} has data of cluster {} in {}. Check --peer and --data-dir of both nodes; \
                 see docs/recovery.md, 'Two clusters'",
                theirs.id,
                ours.id,
                self.dir.display()
            )),
            _ => Ok(()),
        }
    }

    /// Adopts the cluster id of a peer that has data. Does nothing if this node already has both an id and data.
    ///
    /// # Errors
    /// If the write fails. The state is then unchanged.
    pub fn adopt_from_peer(&self, theirs: ClusterInfo) -> Result<(), DataDirError> {
        let State { id, has_data } = *self.state();
        if theirs.has_data && (id.is_none() || !has_data) {
            self.set_id(theirs.id)?;
            self.set_has_data();
        }
        Ok(())
    }

    /// Sets the cluster id. The id is durable when this returns.
    ///
    /// # Errors
    /// If the write fails. The state is then unchanged.
    pub fn set_id(&self, cluster: RandomId) -> Result<(), DataDirError> {
        let mut state = self.state();
        if state.id != Some(cluster) {
            let json = serde_json::to_vec(&File { format: FORMAT, cluster }).expect("a number is a string");
            files::write_durably(&self.dir, CLUSTER, |_| json)?;
            state.id = Some(cluster);
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl fmt::Display for ClusterInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.id, if self.has_data { "" } else { EMPTY })
    }
}

impl FromStr for ClusterInfo {
    type Err = InvalidRandomId;

    fn from_str(text: &str) -> Result<Self, InvalidRandomId> {
        let (id, has_data) = text.strip_suffix(EMPTY).map_or((text, true), |id| (id, false));
        Ok(Self { id: id.parse()?, has_data })
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn info(id: u64, has_data: bool) -> ClusterInfo {
        ClusterInfo { id: RandomId(id), has_data }
    }

    #[test]
    fn node_adopts_cluster_id_only_if_it_has_no_data() {
        let dir = tempfile::tempdir().unwrap();
        let cluster = Cluster::open(dir.path(), false).unwrap();
        assert!(cluster.info().is_none() && cluster.check("n1", "n2", Some(info(7, true))).is_ok());
        cluster.adopt_from_peer(info(7, false)).unwrap();
        assert_eq!(cluster.info(), None, "the id of a peer without data is not adopted");
        cluster.set_id(RandomId(8)).unwrap();
        assert!(cluster.check("n1", "n2", Some(info(9, true))).is_ok());
        cluster.adopt_from_peer(info(9, true)).unwrap();
        assert!(cluster.has_data(), "it gets what the other has");
        cluster.adopt_from_peer(info(10, true)).unwrap();
        cluster.adopt_from_peer(info(10, false)).unwrap();
        let again = Cluster::open(dir.path(), true).unwrap();
        assert_eq!((cluster.info(), again.info()), (Some(info(9, true)), Some(info(9, true))));
        assert!(again.check("n1", "n2", None).is_ok() && again.check("n1", "n2", Some(info(10, false))).is_ok());
        let error = again.check("n1", "n2", Some(info(10, true))).unwrap_err();
        assert!(error.contains(dir.path().to_str().unwrap()) && error.contains("000000000000000a"), "{error}");
        std::fs::write(dir.path().join(CLUSTER), "{").unwrap();
        assert_matches!(Cluster::open(dir.path(), true), Err(DataDirError::Damaged { .. }));
    }

    #[test]
    fn cluster_info_round_trips_through_text() {
        for word in [info(7, true), info(u64::MAX, false)] {
            assert_eq!(word.to_string().parse::<ClusterInfo>().unwrap(), word);
        }
        assert!("; empty".parse::<ClusterInfo>().is_err() && "7".parse::<ClusterInfo>().is_err());
    }
}
