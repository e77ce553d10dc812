//! The handshake in which two nodes verify each other's identity during a connection [upgrade](super::upgrade). It applies to all nodes
//! that have a data directory, whatever their protocol.
//!
//! Each side checks the other against its [known peers](crate::identity::known_peers) before any message is exchanged. Every response,
//! even a rejection, therefore contains the [`hello`](super::hello) headers. If either node has a new, empty data directory, the response
//! is a 503. Nodes that are forming a new cluster confirm each other's identity from the headers of that 503.
//!
//! The handshake also detects an outdated copy of a data directory. Each start of a node has a sequence number and a random id, and a copy
//! lacks the ids of later starts. In `netbelt-knows`, a node sends the number of the last start of its peer that it has seen. The peer must
//! return that start's id in `netbelt-start`. If a rejection asks the dialling node for such an id, the node dials again with the id.

use hyper::StatusCode;
use hyper::header::HeaderMap;
use netbelt_wire::node_id::NodeId;

use super::dial_outcome::{REMOVED, rejection_in};
use super::hello::{hello_in, introduce};
use super::peers::Verdict;
use super::upgrade::DialError;
use crate::identity::known_peers::{Hello, KnownPeers, PeerRejected};
use crate::identity::random_id::MemberAddr;
use crate::reply::{Refusal, Reply, error};

/// Error message for a peer that sends no identity headers.
pub(crate) const NO_HELLO: &str =
    "the handshake lacks the incarnation and boot history: run the same version everywhere";

/// The dialling node's side of the handshake. The peer may request proof of identity: the random id of an earlier start of this node. The
/// dial is then retried once with that id.
pub(crate) struct Handshake<'a> {
    known: &'a KnownPeers,
    to: NodeId,
    /// Whether this node's data directory was new when the handshake started.
    was_new: bool,
    /// Sequence number of an earlier start of this node, if the peer has requested that start's random id as proof of identity.
    requested_boot: Option<u64>,
}

impl<'a> Handshake<'a> {
    pub(crate) fn new(known: &'a KnownPeers, to: NodeId) -> Self {
        Self { known, to, was_new: known.is_new(), requested_boot: None }
    }

    /// Writes this node's identity into `headers`.
    pub(crate) fn introduce(&self, headers: &mut HeaderMap) {
        introduce(&self.known.hello(self.to.as_str(), self.requested_boot), headers);
    }

    /// Decides how to proceed after the peer's response. `member` is the peer's entry in the cluster configuration, if any.
    pub(crate) fn judge(&mut self, status: StatusCode, headers: &HeaderMap, member: Option<&MemberAddr>) -> Verdict {
        let Self { known, to, was_new, .. } = *self;
        let is_upgraded = status == StatusCode::SWITCHING_PROTOCOLS;
        let hello = hello_in(headers);
        if self.requested_boot.is_none() && !is_upgraded {
            self.requested_boot = hello.as_ref().and_then(|hello| known.boot_to_prove(hello));
            if self.requested_boot.is_some() {
                return Verdict::Retry;
            }
        }
        let verified = hello.as_ref().map(|hello| {
            known.record_dialled(to.as_str(), hello);
            let verified = verify_peer(known, to, hello, member);
            verified.map_err(|rejected| known.turn_away(to.as_str(), &rejected)).is_ok()
        });
        if !is_upgraded {
            let is_one_new = was_new || hello.is_some_and(|hello| !hello.has_begun);
            let is_waiting = verified.is_some() && is_one_new && status == StatusCode::SERVICE_UNAVAILABLE;
            return if is_waiting { Verdict::Skip } else { Verdict::RejectedByPeer };
        }
        match verified {
            None => Verdict::Reject("its handshake lacks its identity: run the same version everywhere"),
            Some(true) if !was_new => Verdict::Accept,
            Some(_) => Verdict::Skip,
        }
    }
}

/// Records the result of dialling the peer `to`. Returns true if the peer responded with 409 (identity conflict) while this node's data
/// directory is new and empty. That error is expected, so the caller need not log it.
pub(crate) fn record_dial<T>(known: &KnownPeers, to: NodeId, dialled: &Result<T, DialError>) -> bool {
    match dialled {
        Ok(_) => known.refused_by(to.as_str(), None),
        Err(DialError::Refused {
            status:
                status @ (StatusCode::CONFLICT
                | StatusCode::FORBIDDEN
                | StatusCode::UPGRADE_REQUIRED
                | StatusCode::MISDIRECTED_REQUEST),
            reason,
            ..
        }) => {
            known.refused_by(to.as_str(), Some(reason));
            if rejection_in(dialled).is_some_and(|rejection| rejection.code == Some(REMOVED)) {
                known.record_removal(to.as_str());
            }
            return known.is_new() && *status == StatusCode::CONFLICT;
        }
        Err(DialError::Refused { .. }) => {}
        Err(DialError::Connect { .. } | DialError::Http { .. } | DialError::TimedOut { .. }) => {
            known.record_unreachable(to.as_str());
        }
    }
    false
}

/// Verifies and records the identity that `peer` sent. `member` is the peer's entry in the cluster configuration, if any.
pub(crate) fn verify_peer(
    known: &KnownPeers,
    peer: NodeId,
    hello: &Hello,
    member: Option<&MemberAddr>,
) -> Result<(), PeerRejected> {
    let result = known.meet(peer.as_str(), hello, member);
    known.record_hello(peer.as_str(), hello);
    result
}

/// Records that this node has rejected the peer `from`, and builds the error response.
pub(crate) fn reject(known: &KnownPeers, from: NodeId, hello: &Hello, rejected: &PeerRejected) -> Box<Reply> {
    // A peer looks like an outdated copy if it does not send the random id of its last start that this node saw. Do not record that
    // rejection if the peer can still retry with the id.
    if !matches!(rejected, PeerRejected::OtherPast { start, .. } if hello.may_prove(*start)) {
        known.turn_away(from.as_str(), rejected);
    }
    let status = match rejected {
        PeerRejected::OtherCluster { .. }
        | PeerRejected::OtherIncarnation { .. }
        | PeerRejected::Emptied { .. }
        | PeerRejected::OtherPast { .. } => StatusCode::CONFLICT,
        PeerRejected::Removed { .. } | PeerRejected::NotAMember { .. } => StatusCode::FORBIDDEN,
        PeerRejected::Forgetful { .. } => StatusCode::SERVICE_UNAVAILABLE,
    };
    let why = known.rejection_message(rejected);
    let reply = if known.is_removal(rejected) {
        Refusal::with_code(status, REMOVED, &why).into_reply()
    } else {
        error(status, &why)
    };
    with_identity(known, from, hello, reply)
}

/// Accepts a verified peer, and returns this node's identity headers for the response. Fails with a 503 response if either node has a new,
/// empty data directory.
pub(crate) fn accept(known: &KnownPeers, id: NodeId, from: NodeId, hello: &Hello) -> Result<HeaderMap, Box<Reply>> {
    let new = if known.is_new() { Some(id) } else { (!hello.has_begun).then_some(from) };
    if let Some(new) = new {
        let why = format!("{new} has a new, empty data directory and waits for its peers");
        return Err(with_identity(known, from, hello, error(StatusCode::SERVICE_UNAVAILABLE, &why)));
    }
    let mut own = HeaderMap::new();
    introduce_to(known, from, hello, &mut own);
    Ok(own)
}

fn with_identity(known: &KnownPeers, from: NodeId, hello: &Hello, refusal: Reply) -> Box<Reply> {
    let mut refusal = Box::new(refusal);
    introduce_to(known, from, hello, refusal.headers_mut());
    refusal
}

fn introduce_to(known: &KnownPeers, from: NodeId, hello: &Hello, headers: &mut HeaderMap) {
    introduce(&known.hello(from.as_str(), hello.last_boot_of(known.incarnation())), headers);
}
