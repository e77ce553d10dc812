//! Finds out under which address the peers can reach a node.

use std::net::{Ipv4Addr, SocketAddr};

use netbelt_base::address::resolve;
use netbelt_base::interfaces::own_addresses;

use super::waiting::JOIN_REMINDER;
use crate::net::advertise::{OutOfReach, ServerAddress, local_toward};
use crate::net::setting_names::SettingNames;

/// Returns the address that a node advertises before it has reached a peer. If `addr` is a wildcard, the node uses the source address of
/// the default route. Without a default route, it uses any non-loopback IPv4 address.
pub fn guess_advertised_addr(addr: SocketAddr) -> SocketAddr {
    if !addr.ip().is_unspecified() {
        return addr;
    }
    let far = SocketAddr::from((Ipv4Addr::new(192, 0, 2, 1), 9)); // reserved for documentation (RFC 5737); no packet is sent
    let outward = local_toward(far).map(|local| local.ip()).ok();
    let known = || own_addresses().unwrap_or_default().into_iter().find(|ip| ip.is_ipv4() && !ip.is_loopback());
    SocketAddr::new(outward.or_else(known).unwrap_or(Ipv4Addr::LOCALHOST.into()), addr.port())
}

/// Logs one warning if a peer cannot reach this node, because the cluster could then end up with no leader or with several leaders.
pub(crate) async fn warn_if_unreachable(place: ServerAddress, mut peers: Vec<String>, names: SettingNames) {
    while matches!(place, ServerAddress::Listening(_)) && !peers.is_empty() {
        let mut unresolved = Vec::new();
        for peer in peers {
            let Ok(found) = resolve(&peer).await else {
                unresolved.push(peer); // the peer's name may resolve only after it has started
                continue;
            };
            if let Some(why) = out_of_reach(&place, &found) {
                tracing::warn!("{peer} cannot reach this node: {}", why.message(&names));
                return;
            }
        }
        peers = unresolved;
        tokio::time::sleep(JOIN_REMINDER).await;
    }
}

/// If none of the peers in `others` can reach this node, returns the reason. Returns `None` if a peer can, or if this is unknown.
pub fn out_of_reach(place: &ServerAddress, others: &[SocketAddr]) -> Option<OutOfReach> {
    let mut results = others.iter().filter_map(|at| Some(place.toward(local_toward(*at).ok()?, *at)));
    let first = results.next()?.err()?;
    results.all(|result| result.is_err()).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_advertises_real_address_instead_of_wildcard() {
        let own = own_addresses().unwrap();
        for every in ["0.0.0.0:7001", "[::]:7001"] {
            let likely = guess_advertised_addr(every.parse().unwrap());
            assert!(likely.port() == 7001 && own.contains(&likely.ip()), "{likely} of {own:?}");
        }
        assert_eq!(guess_advertised_addr("127.0.0.1:1".parse().unwrap()), "127.0.0.1:1".parse().unwrap());
    }
}
