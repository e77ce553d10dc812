//! Bootstrapping: joins a network by querying known addresses until a node responds.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;
use netbelt_base::address::resolve;
use netbelt_base::backoff::Backoff;
use netbelt_base::helpers::counted;
use netbelt_protocols::kademlia::{Command, Endpoint, Family};
use tokio::task::JoinSet;

use super::handle::{BootstrapState, NodeHandle, Notice, Observer, RETRY};
use crate::net::advertise::local_toward;

const RESOLVE_INTERVAL: Duration = Duration::from_secs(30);

/// Returns the address families for a node that listens on `addr`.
pub(super) fn families(addr: SocketAddr) -> Vec<Family> {
    match addr {
        SocketAddr::V4(_) => vec![Family::V4],
        SocketAddr::V6(v6) if !v6.ip().is_unspecified() => vec![Family::V6],
        SocketAddr::V6(_) => vec![Family::V4, Family::V6],
    }
}

/// Returns true if the host has a route to global IPv6 addresses (RFC 4291, 2.4). No packet is sent.
pub(super) fn has_ipv6_route() -> bool {
    local_toward((Ipv6Addr::new(0x2000, 0, 0, 0, 0, 0, 0, 1), 9).into()).is_ok()
}

/// For a node on loopback, reports the first of `names` that has none of the addresses of this host.
pub(super) async fn check_loopback(names: Vec<String>, host: Vec<IpAddr>, observer: Observer) {
    let is_here = |addr: &SocketAddr| addr.ip().to_canonical().is_loopback() || host.contains(&addr.ip());
    for name in names {
        if resolve(&name).await.is_ok_and(|addrs| !addrs.iter().any(is_here)) {
            return observer(Notice::BeyondLoopback(&name));
        }
    }
}

/// Bootstraps a node of a private network again when one of `names` gets a new address, as a restarted container does.
pub(super) async fn follow_names(node: NodeHandle, names: Vec<String>, is_own: impl Fn(SocketAddr) -> bool) {
    loop {
        tokio::time::sleep(RESOLVE_INTERVAL).await;
        let addrs = join_all(names.iter().map(|name| resolve(name))).await.into_iter().flatten().flatten();
        let endpoints: Vec<_> =
            addrs.filter(|addr| !is_own(*addr) && local_toward(*addr).is_ok()).map(Endpoint::from).collect();
        let changed = node.handle.inspect(|node| node.needs_bootstrap(&endpoints).then_some(endpoints));
        if let Ok(Some(endpoints)) = changed.await
            && node.handle.request(Command::Bootstrap(endpoints)).await.is_err()
        {
            return;
        }
    }
}

/// Bootstraps the node whenever it has no contacts, or has lost all contacts of an address family. Each attempt resolves `names` again, and
/// attempts are repeated with exponential backoff.
///
/// The callback `is_own` identifies this node's own addresses. They are skipped, so that all nodes can use the same bootstrap list.
pub(super) async fn stay_joined(node: NodeHandle, names: Vec<String>, is_own: impl Fn(SocketAddr) -> bool) {
    let mut state = node.shared.bootstrap.subscribe();
    let mut backoff = Backoff::new(RETRY..=Duration::from_secs(60));
    let mut last_warning = String::new();
    loop {
        if state.borrow().has_joined() && !std::mem::take(&mut last_warning).is_empty() {
            tracing::info!("a node of the network answers");
        }
        if state.wait_for(|state| !state.has_joined()).await.is_err() {
            return;
        }
        let mut found = JoinSet::new();
        for name in names.clone() {
            found.spawn(async move { (resolve(&name).await, name) });
        }
        let mut endpoints = Vec::new();
        let mut problem = Vec::new();
        let mut has_resolved_all = true;
        // Query each node as soon as its name is resolved, because DNS may be slow for the other names.
        while let Some(Ok((found, name))) = found.join_next().await {
            match found {
                Err(error) => {
                    has_resolved_all = false;
                    problem.push(error.to_string());
                }
                Ok(mut addrs) => {
                    // A search would wait for an address without a route, such as the IPv6 address of a name on a host without IPv6.
                    if addrs.iter().any(|addr| local_toward(*addr).is_ok()) {
                        addrs.retain(|addr| local_toward(*addr).is_ok());
                    }
                    let before = endpoints.len();
                    endpoints.extend(addrs.into_iter().filter(|addr| !is_own(*addr)).map(Endpoint::from));
                    if endpoints.len() > before {
                        problem.push(format!("no node answers at {name}"));
                        if node.handle.request(Command::Bootstrap(endpoints.clone())).await.is_err() {
                            return;
                        }
                        node.shared.bootstrap.send_modify(|state| state.has_addresses = true);
                    }
                }
            }
        }
        problem.sort(); // make the message independent of the order of DNS responses
        let problem = match &problem[..] {
            [one] => one.clone(),
            [one, others @ ..] => {
                let others = counted(others.len() as u64, "other bootstrap node");
                format!("{one}; {others} cannot be reached either")
            }
            [] => return, // the list has no node other than this one
        };
        node.shared.bootstrap.send_modify(|state| {
            state.error.clone_from(&problem);
            // Further attempts cannot restore an address family in which there is no bootstrap node.
            state.lost.retain(|family| !has_resolved_all || endpoints.iter().any(|at| at.family() == *family));
        });
        let pause = backoff.next_pause();
        if tokio::time::timeout(pause, state.wait_for(BootstrapState::has_joined)).await.is_ok() {
            backoff.reset();
            continue;
        }
        let knows_none = || node.handle.inspect(|node| node.contacts().next().is_none());
        // Warn only from the third attempt on. The other nodes may still be starting, and a lost query is repeated after a second.
        // On a far link, joining takes longer than that, although a node has responded.
        let is_alone = state.borrow().known.is_empty();
        if pause > 2 * RETRY && last_warning != problem && is_alone && knows_none().await.unwrap_or(false) {
            tracing::warn!("{problem}. Retrying until a node answers");
            last_warning = problem;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::sync::Arc;

    use netbelt_protocols::kademlia::{Config, Kademlia};

    use super::*;
    use crate::net::udp::Udp;

    /// Returns the families that a node still tries to restore after one attempt. It has lost both, and its bootstrap nodes are a silent
    /// IPv4 address and `other_name`.
    async fn families_to_restore(other_name: Option<&str>) -> Vec<Family> {
        let listen = "127.0.0.1:0";
        let silent = UdpSocket::bind(listen).unwrap();
        let mut names = vec![silent.local_addr().unwrap().to_string()];
        names.extend(other_name.map(str::to_owned));
        let udp = Udp::bind(listen, &[listen.parse().unwrap()]).unwrap();
        let observer = Arc::new(|_: Notice<'_>| {});
        let (node, mut tasks) = NodeHandle::start(Kademlia::new(Config::new(1)), udp, false, observer).await.unwrap();
        node.shared.bootstrap.send_modify(|state| state.lost = [Family::V4, Family::V6].into());
        let mut state = node.shared.bootstrap.subscribe();
        tasks.spawn(stay_joined(node, names, |_| false));
        let attempt = tokio::time::timeout(Duration::from_mins(1), state.wait_for(|state| !state.error.is_empty()));
        attempt.await.unwrap().unwrap().lost.iter().copied().collect()
    }

    #[tokio::test]
    async fn lost_family_without_bootstrap_node_is_not_retried() {
        assert_eq!(families_to_restore(None).await, [Family::V4]);
    }

    #[tokio::test]
    async fn lost_family_is_retried_while_a_name_is_unresolved() {
        // Without a port, the resolution fails before any DNS query.
        assert_eq!(families_to_restore(Some("no-port")).await, [Family::V4, Family::V6]);
    }
}
