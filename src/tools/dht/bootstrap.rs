//! Bootstrapping: joins a network by querying known addresses until a node responds.

use std::net::{Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::task::JoinSet;

use super::node::{BootstrapState, NodeHandle};
use crate::command::args;
use crate::kademlia::{Command, Endpoint, Family};
use crate::net::address::resolve;
use crate::net::advertise::local_toward;
use crate::tools::counted;

/// Range of the exponential backoff with which a DHT node without contacts retries its bootstrap addresses.
pub(super) const BOOTSTRAP_BACKOFF: RangeInclusive<Duration> = Duration::from_millis(250)..=Duration::from_secs(60);
/// The public bootstrap nodes of BitTorrent's Mainline DHT.
const MAINLINE: [&str; 4] =
    ["router.bittorrent.com:6881", "dht.transmissionbt.com:6881", "dht.libtorrent.org:25401", "relay.pkarr.org:6881"];

#[derive(Clone, Debug, clap::Args)]
pub(in crate::tools) struct BootstrapOptions {
    /// Address of any node of the network; separate several with commas
    #[arg(long, env = "DHT_BOOTSTRAP", value_name = "HOST:PORT", value_delimiter = ',', value_parser = bootstrap)]
    bootstrap: Vec<Option<String>>,
    /// Join BitTorrent's public network, the Mainline DHT; netbelt has not been tested there
    #[arg(long)]
    pub(in crate::tools) mainline: bool,
}

/// Parses one address of `--bootstrap`. Returns `None` for an empty list element.
fn bootstrap(text: &str) -> Result<Option<String>, String> {
    if text.trim().is_empty() { Ok(None) } else { args::address(text).map(Some) }
}

impl BootstrapOptions {
    /// Returns the `HOST:PORT` names of all bootstrap nodes.
    pub(in crate::tools) fn names(&self) -> Vec<String> {
        let mainline = MAINLINE.iter().filter(|_| self.mainline).map(|name| (*name).to_owned());
        self.bootstrap.iter().flatten().cloned().chain(mainline).collect()
    }
}

/// Returns the address families for a node that listens on `addr`.
/// A node on `[::]` uses IPv4, and also IPv6 if the host has an IPv6 route or a bootstrap node has an IPv6 address.
pub(in crate::tools) fn families(addr: SocketAddr, names: &[String]) -> Vec<Family> {
    // A global unicast address (RFC 4291, 2.4), used only to check whether the host has an IPv6 route. No packet is sent.
    let global_addr = SocketAddr::from((Ipv6Addr::new(0x2000, 0, 0, 0, 0, 0, 0, 1), 9));
    match addr {
        SocketAddr::V4(_) => vec![Family::V4],
        SocketAddr::V6(v6) if !v6.ip().is_unspecified() => vec![Family::V6],
        SocketAddr::V6(_) => {
            let has_v6 = names.iter().any(|name| name.starts_with('[')) || local_toward(global_addr).is_ok();
            if has_v6 { vec![Family::V4, Family::V6] } else { vec![Family::V4] }
        }
    }
}

/// Bootstraps the node whenever it has no contacts, or has lost all contacts of an address family. Each attempt resolves `names` again, and
/// attempts are repeated with exponential backoff.
///
/// The callback `is_own` identifies this node's own addresses. They are skipped, so that all nodes can use the same bootstrap list. If the
/// first two attempts fail, the cached nodes in `remembered` are queried too.
pub(in crate::tools) async fn stay_joined(
    node: NodeHandle,
    names: Vec<String>,
    remembered: Vec<SocketAddr>,
    is_own: impl Fn(SocketAddr) -> bool,
) {
    let mut state = node.bootstrap_state().subscribe();
    let (mut backoff, mut last_warning) = (*BOOTSTRAP_BACKOFF.start(), String::new());
    loop {
        if state.wait_for(|state| !state.has_joined()).await.is_err() {
            return;
        }
        let mut found = JoinSet::new();
        for name in names.clone() {
            found.spawn(async move { (resolve(&name).await, name) });
        }
        let (mut endpoints, mut problem) = (Vec::new(), Vec::new());
        // Query each node as soon as its name is resolved, because DNS may be slow for the other names.
        while let Some(Ok((found, name))) = found.join_next().await {
            match found {
                Err(error) => problem.push(error.to_string()),
                Ok(addrs) => {
                    let before = endpoints.len();
                    endpoints.extend(addrs.into_iter().filter(|addr| !is_own(*addr)).map(Endpoint::from));
                    if endpoints.len() > before {
                        problem.push(format!("no node answers at {name}"));
                        if node.handle.request(Command::Bootstrap(endpoints.clone())).await.is_err() {
                            return;
                        }
                        node.bootstrap_state().send_modify(|state| state.has_addresses = true);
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
        node.bootstrap_state().send_modify(|state| state.error.clone_from(&problem));
        if tokio::time::timeout(backoff, state.wait_for(BootstrapState::has_joined)).await.is_ok() {
            backoff = *BOOTSTRAP_BACKOFF.start();
            continue;
        }
        let knows_none = || node.handle.inspect(|node| node.contacts().next().is_none());
        if !remembered.is_empty() && backoff > *BOOTSTRAP_BACKOFF.start() && knows_none().await.unwrap_or(false) {
            let all = endpoints.iter().copied().chain(remembered.iter().copied().map(Endpoint::from)).collect();
            if node.handle.request(Command::Bootstrap(all)).await.is_err() {
                return;
            }
            node.bootstrap_state()
                .send_modify(|state| (state.has_addresses, state.bypassed_nodes) = (true, Some(endpoints)));
        }
        // Warn only from the second failed attempt on. During the first attempt, the other nodes may still be starting.
        if backoff > *BOOTSTRAP_BACKOFF.start() && last_warning != problem && state.borrow().known.is_empty() {
            tracing::warn!("{problem}. Retrying until a node answers");
            last_warning = problem;
        }
        backoff = (2 * backoff).min(*BOOTSTRAP_BACKOFF.end());
    }
}
