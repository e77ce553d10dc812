//! Keeps a copy of a directory from displacing the member that runs on the original.
//!
//! A copy that was made after the member's latest start looks like a restart. So before a node stores another start of a member, it asks
//! for the known start.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use netbelt_protocols::node_id::NodeId;

use super::peers::{Dialler, ask};
use crate::net::identity::boot_history::Boot;
use crate::net::identity::known_peers::Hello;

/// Allows one check at a time for each member.
#[derive(Debug, Default)]
pub(super) struct Checks(Mutex<BTreeMap<NodeId, Arc<tokio::sync::Mutex<()>>>>);

/// Returns the addresses that must be asked before `hello` is accepted. It is the response of `dialled`, or else a call.
pub(super) fn addrs_to_ask(from: &Dialler, peer: NodeId, hello: &Hello, dialled: Option<&str>) -> Vec<String> {
    let Some(known) = from.members.known_peers().start_replaced_by(peer.as_str(), hello) else { return Vec::new() };
    let mut addrs = from.members.addrs_of_start(peer, known);
    addrs.retain(|addr| Some(addr.as_str()) != dialled);
    addrs
}

/// Stores the start in `hello`, either as the member or as a copy. The check continues if the caller gives up.
pub(super) async fn check(from: &Dialler, peer: NodeId, hello: Hello, dialled: Option<String>) {
    let turn = {
        let mut checks = from.members.copy_checks.0.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(checks.entry(peer).or_default())
    };
    let (turn, from) = (turn.lock_owned().await, from.clone());
    let checking = tokio::spawn(async move {
        let (_turn, members, start) = (turn, &from.members, hello.starts.latest());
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
async fn has_rival(from: &Dialler, peer: NodeId, known: Boot, hello: &Hello, dialled: Option<&str>) -> bool {
    let mut is_first = dialled.map(|_| true);
    for addr in addrs_to_ask(from, peer, hello, dialled) {
        match ask(&addr, from, peer).await.filter(|answer| answer.incarnation == hello.incarnation) {
            Some(answer) if answer.starts.latest() == known => return true,
            Some(answer) if answer.proves(known) => _ = is_first.get_or_insert(answer.proves(hello.starts.latest())),
            Some(_) | None => {}
        }
    }
    is_first == Some(false)
}
