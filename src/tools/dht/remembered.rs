//! The nodes that answered earlier runs of dht-put and dht-get. They replace bootstrap nodes that do not answer.
//!
//! The file has one entry for each list of bootstrap nodes, so that a command never enters another network than the one that it names. The
//! file is only a cache, so the tools ignore all errors.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::{files, owner};

/// The limit for the networks in the file, and for the nodes of each network.
const MOST: usize = 16;
/// After this time, the address of a node may belong to another machine.
const LIFETIME: Duration = Duration::from_secs(7 * 24 * 3600);

#[derive(Serialize, Deserialize)]
struct Network {
    bootstrap: BTreeSet<String>,
    /// Each node with the Unix time of its last answer, the latest first.
    nodes: Vec<(SocketAddr, u64)>,
}

/// Returns the nodes of the network with these bootstrap nodes.
pub(super) fn nodes(bootstrap: &[String]) -> Vec<SocketAddr> {
    let bootstrap = bootstrap.iter().cloned().collect();
    let network = read().into_iter().find(|network| network.bootstrap == bootstrap);
    network.into_iter().flat_map(|network| network.nodes).map(|(node, _)| node).collect()
}

/// Adds nodes that have answered to the network with these bootstrap nodes.
pub(super) fn add(bootstrap: &[String], new: &[SocketAddr]) {
    let (mut all, bootstrap) = (read(), bootstrap.iter().cloned().collect());
    // A search for an immutable value may end after the first answer, so the earlier nodes stay.
    let earlier = all.extract_if(.., |network| network.bootstrap == bootstrap).flat_map(|network| network.nodes);
    let earlier: Vec<_> = earlier.filter(|(node, _)| !new.contains(node)).collect();
    let nodes = new.iter().map(|node| (*node, now())).chain(earlier).take(MOST).collect();
    all.insert(0, Network { bootstrap, nodes });
    all.truncate(MOST);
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
