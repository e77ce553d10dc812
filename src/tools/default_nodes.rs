//! Chooses the nodes of `raft-ctl` and `belt-view` if the user names none.
//!
//! Requests go to the server at the default address, or to the local cluster that has this address. They never go to another cluster, because
//! the default address may only be down for a moment. A view shows the addresses of its nodes, so it may show another cluster.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use crate::local_cluster::directory::NodeKind;
use crate::local_cluster::process::{self, Running};

const DEFAULT: SocketAddr = default_addr(NodeKind::Raft);

const fn default_addr(kind: NodeKind) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), kind.default_port())
}

/// For a command that acts on one particular node.
pub(super) fn for_one_node() -> Vec<String> {
    vec![DEFAULT.to_string()]
}

/// For requests to a cluster of raft-node.
pub(super) fn for_requests() -> Vec<String> {
    choose(&[NodeKind::Raft], false).unwrap_or_else(for_one_node)
}

/// For a command that only shows the state of nodes of these kinds.
pub(super) fn for_view(kinds: &[NodeKind]) -> Vec<String> {
    choose(kinds, true).unwrap_or_else(for_one_node)
}

/// Returns the running nodes of a local cluster. Omits its stopped nodes, because other servers may have their ports.
fn choose(kinds: &[NodeKind], is_view: bool) -> Option<Vec<String>> {
    let clusters: Vec<_> = process::running_clusters().filter(|cluster| kinds.contains(&cluster.kind)).collect();
    let default = DEFAULT.to_string();
    if let Some(cluster) = clusters.iter().find(|cluster| cluster.running.contains(&default)) {
        let mut nodes = cluster.running.clone();
        nodes.sort_by_key(|addr| *addr != default);
        return Some(nodes);
    }
    let here: Vec<_> = kinds.iter().filter_map(|kind| kind.default_cluster()).collect();
    if clusters.is_empty() && here.is_empty() || !is_refused(DEFAULT) {
        return None;
    }
    if let Some(nodes) = nodes_around(&clusters, DEFAULT) {
        return Some(nodes);
    }
    if let Some(cluster) = here.iter().find(|cluster| process::running(cluster).next().is_some()) {
        let dir = cluster.dir.display();
        if is_view {
            tracing::info!("nothing listens on {DEFAULT}, so this is the cluster in {dir}");
            return Some(Running::of(cluster).running);
        }
        tracing::warn!("the cluster in {dir} has other addresses. Use it with --nodes {}", cluster.addrs().join(","));
        return None;
    }
    let replicas =
        nodes_around(&clusters, default_addr(NodeKind::Replica)).filter(|_| kinds.contains(&NodeKind::Replica));
    if let (None, Some(cluster)) = (&replicas, here.first()) {
        tracing::warn!("the cluster in {} is down. Start it with {}", cluster.dir.display(), cluster.kind.up());
    }
    replicas
}

/// Returns the running nodes of the cluster that has `addr`, if exactly one cluster has it.
fn nodes_around(clusters: &[Running], addr: SocketAddr) -> Option<Vec<String>> {
    let mut owners = clusters.iter().filter(|cluster| cluster.addrs.contains(&addr.to_string()));
    owners.next().filter(|_| owners.next().is_none()).map(|cluster| cluster.running.clone())
}

fn is_refused(addr: SocketAddr) -> bool {
    let connection = TcpStream::connect_timeout(&addr, Duration::from_secs(1));
    connection.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}
