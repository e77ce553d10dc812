//! The file `peers.json`, which stores a node's known peers.
//!
//! ```text
//! {"format":2,"cluster":"9f..","peers":{"n2":{"incarnation":"3c..","start":{"number":3,"mark":"5e.."}},
//!                                       "n3":{"incarnation":"70..","start":{"number":1,"mark":"b2.."},"removed":true}}}
//! ```
//!
//! At the first start of a cluster, a node waits for its peers ([`founding`]). During this wait, the node stores each peer that connects.
//! When the wait ends, the node sets `"begun":true`. The field `awaited` lists the peers that may still connect with an empty data
//! directory. A file in format 1 has no `start` fields.
//!
//! [`founding`]: netbelt_protocols::founding

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::hello::Hello;
use crate::identity::boot_history::Boot;
use crate::identity::files::{DataDirError, PEERS, read_json, write_durably};
use crate::identity::random_id::RandomId;
use crate::net::member_addrs::StoredAddrs;

/// The newest format of the file.
const FORMAT: u32 = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PeersFile {
    pub(super) format: u32,
    pub(super) cluster: Option<RandomId>,
    /// The hash of the backup from which the cluster was restored, on a node that has joined it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) backup: Option<RandomId>,
    /// True once this node has finished waiting for its peers at the first start of the cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) begun: bool,
    pub(super) peers: BTreeMap<String, Peer>,
    /// Peers that are still allowed to connect with an empty data directory, because the operator confirmed that they have no data.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) awaited: BTreeSet<String>,
    /// True if `peers` has lost its last entry at some time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) emptied: bool,
    /// True if a peer has known this node by another directory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) wiped: bool,
    /// The client URLs that each member has stated last.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) urls: BTreeMap<String, Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) copy: Option<LoneCopy>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) addrs: BTreeMap<String, StoredAddrs>,
    /// A number above all request ids that this node has used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) requests: Option<u64>,
    /// In replica-node, true if the node has last run in a mode in which each write needs a majority.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) lossless: bool,
    /// In bully-elect, the directory with which each peer last took part in the elections.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) voters: BTreeMap<String, RandomId>,
    /// In bully-elect, a stored vote up to this term does not show that the node knows the terms of its peers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) doubted_term: Option<u64>,
}

/// The state of a copied directory that never had a peer. `--moved` and the first peer clear it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum LoneCopy {
    /// The node has not finished listening for members that have joined the original.
    Unproven,
    /// Such a member has called.
    Outgrown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Peer {
    pub(super) incarnation: RandomId,
    /// The peer's latest known boot. `None` if an older netbelt version wrote this entry. Also `None` if the operator has allowed the peer
    /// to reconnect from a copy of its data directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) start: Option<Boot>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) removed: bool,
    /// True if the peer has connected, but this node has not yet learnt that the peer is a member of the cluster.
    #[serde(rename = "unseated", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) met_early: bool,
    /// The starts that ran beside `start`, the latest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) copies: Vec<Boot>,
}

impl Peer {
    /// Returns the known start, unless the sender of `hello` is that start or has succeeded it.
    pub(super) fn missing_start(&self, hello: &Hello) -> Option<Boot> {
        self.start.filter(|start| !hello.proves(*start) || self.copies.iter().any(|copy| hello.proves(*copy)))
    }
}

impl PeersFile {
    /// Reads the file in `dir`. Returns an empty list of peers if the file is missing.
    pub(super) fn read(dir: &Path) -> Result<Self, DataDirError> {
        Ok(Self { format: FORMAT, ..read_json(&dir.join(PEERS), FORMAT)?.unwrap_or_default() })
    }

    pub(super) fn has_had_peer(&self) -> bool {
        self.begun || self.emptied || !self.peers.is_empty()
    }

    pub(super) fn write(&self, dir: &Path) -> Result<(), DataDirError> {
        write_durably(dir, PEERS, |_| serde_json::to_vec(self).expect("a peers file is JSON"))
    }
}
