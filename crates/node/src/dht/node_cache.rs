//! A cache of the nodes that responded to earlier clients. It is the fallback if no bootstrap node responds.
//!
//! The file has one entry per list of bootstrap nodes, so that a client never joins the wrong network. Errors are ignored, because the
//! file is only a cache.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::owner::create_private;
use netbelt_base::atomic_file::AtomicFile;
use netbelt_base::helpers::unix_time;

/// The cache holds at most this number of networks, and at most this number of nodes for each network.
const MAX_ENTRIES: usize = 16;
/// Cached nodes expire after this time, because their addresses may have been reassigned.
const LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Serialize, Deserialize)]
struct Network {
    bootstrap: BTreeSet<String>,
    /// The address of each node and the Unix time of its last response, newest first.
    nodes: Vec<(SocketAddr, u64)>,
}

/// Returns the cached nodes of the network that has these bootstrap nodes.
pub(super) fn nodes(path: &Path, bootstrap: &[String]) -> Vec<SocketAddr> {
    let bootstrap = bootstrap.iter().cloned().collect();
    let network = read(path).into_iter().find(|network| network.bootstrap == bootstrap);
    network.into_iter().flat_map(|network| network.nodes).map(|(node, _)| node).collect()
}

/// Adds the addresses in `new` to the cached nodes of a network. The list of bootstrap nodes identifies the network.
pub(super) fn add(path: &Path, bootstrap: &[String], new: &[SocketAddr]) {
    let (mut all, bootstrap) = (read(path), bootstrap.iter().cloned().collect());
    // Also keep the nodes from earlier runs, because this run may have found very few: some searches end after the first response.
    let earlier = all.extract_if(.., |network| network.bootstrap == bootstrap).flat_map(|network| network.nodes);
    let earlier: Vec<_> = earlier.filter(|(node, _)| !new.contains(node)).collect();
    let nodes = new.iter().map(|node| (*node, unix_time().as_secs())).chain(earlier).take(MAX_ENTRIES).collect();
    all.insert(0, Network { bootstrap, nodes });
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
