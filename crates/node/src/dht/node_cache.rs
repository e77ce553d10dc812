//! A cache of the nodes that responded to earlier clients. It is the fallback if no bootstrap node responds.
//!
//! The file has one entry per list of bootstrap nodes, so that a client never joins the wrong network. Errors are ignored, because the
//! file is only a cache.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use netbelt_base::atomic_file::AtomicFile;
use netbelt_base::helpers::unix_time;
use netbelt_protocols::kademlia::{Contact, Endpoint, Id};
use serde::{Deserialize, Serialize};

use super::owner::create_private;

/// The cache holds at most this number of networks, and at most this number of nodes for each network.
const MAX_ENTRIES: usize = 16;
/// Cached nodes expire after this time, because their addresses may have been reassigned.
const LIFETIME: Duration = Duration::from_hours(7 * 24);

#[derive(Default, Serialize, Deserialize)]
struct Network {
    bootstrap: BTreeSet<String>,
    /// The address of each node and the Unix time of its last response, newest first.
    nodes: Vec<(SocketAddr, u64)>,
    /// The id of each node. Releases up to 0.4.0 saved none.
    #[serde(default)]
    ids: BTreeMap<SocketAddr, String>,
}

/// Returns the cached nodes of the network that has these bootstrap nodes.
pub(super) fn nodes(path: &Path, bootstrap: &[String]) -> Vec<(Endpoint, Option<Id>)> {
    let bootstrap = bootstrap.iter().cloned().collect();
    let network = read(path).into_iter().find(|network| network.bootstrap == bootstrap);
    let Network { nodes, ids, .. } = network.unwrap_or_default();
    nodes.into_iter().map(|(at, _)| (at.into(), ids.get(&at).and_then(|id| id.parse().ok()))).collect()
}

/// Adds `contacts` to the cached nodes of a network. The list of bootstrap nodes identifies the network.
pub(super) fn add(path: &Path, bootstrap: &[String], contacts: &[Contact]) {
    let mut all = read(path);
    let bootstrap = bootstrap.iter().cloned().collect();
    // Also keep the nodes from earlier runs, because this run may have found very few: some searches end after the first response.
    let earlier = all.extract_if(.., |network| network.bootstrap == bootstrap).last();
    let Network { mut nodes, mut ids, .. } = earlier.unwrap_or_default();
    nodes.retain(|(at, _)| contacts.iter().all(|contact| contact.at != Endpoint::from(*at)));
    nodes.splice(..0, contacts.iter().map(|contact| (contact.at.into(), unix_time().as_secs())));
    nodes.truncate(MAX_ENTRIES);
    ids.extend(contacts.iter().map(|contact| (contact.at.into(), contact.id.to_string())));
    ids.retain(|at, _| nodes.iter().any(|(node, _)| node == at));
    all.insert(0, Network { bootstrap, nodes, ids });
    all.truncate(MAX_ENTRIES);
    if let Err(error) =
        create_private(path, &serde_json::to_vec(&all).expect("it is JSON")).and_then(AtomicFile::commit_unsynced)
    {
        tracing::debug!("cannot remember the nodes of this network: {error}");
    }
}

fn read(path: &Path) -> Vec<Network> {
    let text = std::fs::read(path).unwrap_or_default();
    let mut all: Vec<Network> = serde_json::from_slice(&text).unwrap_or_default();
    for network in &mut all {
        network.nodes.retain(|(_, answered)| unix_time().as_secs().saturating_sub(*answered) < LIFETIME.as_secs());
    }
    all
}
