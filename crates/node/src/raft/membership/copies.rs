//! Keeps a copy of a directory from displacing the member that runs on the original.
//!
//! A copy that was made after the member's latest start looks like a restart. So before a node stores another start of a member, it asks
//! for the known start.

use std::sync::Arc;

use netbelt_wire::node_id::NodeId;

use super::endpoint::{Endpoint, ask};
use crate::identity::boot_history::Boot;
use crate::identity::known_peers::Hello;

/// Returns the addresses that must be asked before `hello` is accepted.
pub(crate) fn addrs_to_ask(from: &Endpoint, peer: NodeId, hello: &Hello) -> Vec<String> {
    let known = from.members.known_peers().start_replaced_by(peer.as_str(), hello);
    known.map_or_default(|known| from.members.addrs_of_start(peer, known))
}

/// Stores the start in `hello`, either as the member or as a copy. It is the response of `dialled`, or else a call. The check
/// continues if the caller gives up.
pub(crate) async fn check(from: &Arc<Endpoint>, peer: NodeId, hello: Hello, dialled: Option<String>) {
    let turn = {
        let mut checks = from.members.copy_checks.lock();
        Arc::clone(checks.entry(peer).or_default())
    };
    let turn = turn.lock_owned().await;
    let from = Arc::clone(from);
    let checking = tokio::spawn(async move {
        let _turn = turn;
        let members = &from.members;
        let start = hello.starts.latest();
        let Some(known) = members.known_peers().start_replaced_by(peer.as_str(), &hello) else { return };
        let is_copy = tokio::select! {
            is_copy = has_rival(&from, peer, known, &hello, dialled.as_deref()) => is_copy,
            () = members.wait_until_reached(peer, start) => return,
        };
        if is_copy {
            members.known_peers().record_copy(peer.as_str(), start);
        } else {
            // The next handshake reports a failure.
            drop(members.known_peers().meet(peer.as_str(), &hello, members.member_addr(peer).as_ref()));
        }
    });
    drop(checking.await);
}

/// Returns true if the `known` start still answers. If both processes are new, the one at the better address is the member.
async fn has_rival(from: &Endpoint, peer: NodeId, known: Boot, hello: &Hello, dialled: Option<&str>) -> bool {
    let mut is_first = None;
    for addr in addrs_to_ask(from, peer, hello) {
        let answer = if Some(addr.as_str()) == dialled { Some(hello.clone()) } else { ask(&addr, from, peer).await };
        match answer.filter(|answer| answer.incarnation == hello.incarnation) {
            Some(answer) if answer.starts.latest() == known => return true,
            Some(answer) if answer.proves(known) => _ = is_first.get_or_insert(answer.proves(hello.starts.latest())),
            Some(_) | None => {}
        }
    }
    is_first == Some(false)
}
