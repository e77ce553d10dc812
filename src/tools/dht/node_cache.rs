//! A cache of the nodes that responded to earlier runs of `dht-put` and `dht-get`. It is the fallback if no bootstrap node responds.
//!
//! The file has one entry per list of bootstrap nodes, so that a command never joins the wrong network. Errors are ignored, because the
//! file is only a cache.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::{files, owner};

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
pub(super) fn nodes(bootstrap: &[String]) -> Vec<SocketAddr> {
    let bootstrap = bootstrap.iter().cloned().collect();
    let network = read().into_iter().find(|network| network.bootstrap == bootstrap);
    network.into_iter().flat_map(|network| network.nodes).map(|(node, _)| node).collect()
}

/// Adds the addresses in `new` to the cached nodes of a network. The list of bootstrap nodes identifies the network.
pub(super) fn add(bootstrap: &[String], new: &[SocketAddr]) {
    let (mut all, bootstrap) = (read(), bootstrap.iter().cloned().collect());
    // Also keep the nodes from earlier runs, because this run may have found very few: some searches end after the first response.
    let earlier = all.extract_if(.., |network| network.bootstrap == bootstrap).flat_map(|network| network.nodes);
    let earlier: Vec<_> = earlier.filter(|(node, _)| !new.contains(node)).collect();
    let nodes = new.iter().map(|node| (*node, now())).chain(earlier).take(MAX_ENTRIES).collect();
    all.insert(0, Network { bootstrap, nodes });
    all.truncate(MAX_ENTRIES);
    if let Err(error) = write(&all) {
        tracing::debug!("cannot remember the nodes of this network: {error}");
    }
}

fn path() -> Option<PathBuf> {
    Some(owner::data_directory()?.join("dht-nodes.json"))
}

fn read() -> Vec<Network> {
    let text = path().and_then(|path| std::fs::read(path).ok()).unwrap_or_default();
    let mut all: Vec<Network> = serde_json::from_slice(&text).unwrap_or_default();
    for network in &mut all {
        network.nodes.retain(|(_, answered)| now().saturating_sub(*answered) < LIFETIME.as_secs());
    }
    all
}

fn write(all: &[Network]) -> io::Result<()> {
    let path = path().ok_or(io::ErrorKind::NotFound)?;
    files::create_private_parent(&path)?;
    let mut file = files::new_beside(&path)?;
    file.write_all(&serde_json::to_vec(all)?)?;
    file.persist(path)?;
    Ok(())
}

fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
