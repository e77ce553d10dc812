//! Chooses the nodes of `raft-ctl` and `belt-view` if the user names none.
//!
//! Requests go to the server at the default address, or to the local cluster that has this address. They never go to another cluster, because
//! the default address may only be down for a moment, and a check of its health must then fail.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use crate::local_cluster::directory::NodeKind;
use crate::local_cluster::process::{self, Running};

const DEFAULT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), NodeKind::Raft.default_port());

/// For a command that acts on one particular node.
pub(super) fn for_one_node() -> Vec<String> {
    vec![DEFAULT.to_string()]
}

/// For a command that takes any node of a cluster of these kinds.
pub(super) fn for_cluster(kinds: &[NodeKind]) -> Vec<String> {
    choose(kinds).unwrap_or_else(for_one_node)
}

/// Returns the running nodes of a local cluster. Omits its stopped nodes, because other servers may have their ports.
fn choose(kinds: &[NodeKind]) -> Option<Vec<String>> {
    let clusters = running_clusters(kinds);
    let default = DEFAULT.to_string();
    if let Some(cluster) = clusters.iter().find(|cluster| cluster.running.contains(&default)) {
        let mut nodes = cluster.running.clone();
        nodes.sort_by_key(|addr| *addr != default);
        return Some(nodes);
    }
    let here: Vec<_> = kinds.iter().filter_map(|kind| kind.default_cluster()).collect();
    if (clusters.is_empty() && here.is_empty()) || !is_refused(DEFAULT) {
        return None;
    }
    let mut owners = clusters.iter().filter(|cluster| cluster.addrs.contains(&default));
    if let (Some(owner), None) = (owners.next(), owners.next()) {
        return Some(owner.running.clone());
    }
    if let Some(cluster) = here.iter().find(|cluster| process::running(cluster).next().is_some()) {
        tracing::warn!(
            "the cluster in {} has other addresses: pass {}",
            cluster.dir.display(),
            cluster.addrs().join(",")
        );
    } else if let Some(cluster) = here.first() {
        tracing::warn!("the cluster in {} is down. Start it with {}", cluster.dir.display(), cluster.kind.up());
    }
    None
}

/// Without a list of processes, only the clusters in the default directories are found.
fn running_clusters(kinds: &[NodeKind]) -> Vec<Running> {
    if netbelt_os::process::has_list() {
        return process::running_clusters().filter(|cluster| kinds.contains(&cluster.kind)).collect();
    }
    let here = kinds.iter().filter_map(|kind| kind.default_cluster());
    here.map(|cluster| Running::of(&cluster)).filter(|cluster| !cluster.running.is_empty()).collect()
}

fn is_refused(addr: SocketAddr) -> bool {
    let connection = TcpStream::connect_timeout(&addr, Duration::from_secs(1));
    connection.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}
