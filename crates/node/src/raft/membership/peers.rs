//! Dials and admits Raft peers during a connection [upgrade](crate::peering::upgrade).
//!
//! Each side verifies the identity of the other before any message is exchanged. See [`handshake`].

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderName};
use netbelt_wire::defaults::RECONNECT;
use netbelt_wire::node_id::NodeId;

use super::copies;
use super::endpoint::{Endpoint, is_at};
use crate::identity::known_peers::{Hello, PeerRejected};
use crate::limits::quota::Quota;
use crate::net::header::parse_header;
use crate::net::lane::LaneKind;
use crate::net::link::{Connection, Outbox};
use crate::net::links::Links;
use crate::peering::handshake::{self, Handshake};
use crate::peering::hello::hello_in;
use crate::peering::peers::{self, Call, Verdict};
use crate::peering::upgrade::{Admission, DialError, PeerProtocol, Revoked, Version};
use crate::reply::{Reply, error};

/// The highest id of a request that the dialler's name has forwarded to the receiver in this term.
pub(crate) const FORWARDED: HeaderName = HeaderName::from_static("netbelt-forwarded");
/// How often a node checks whether the operator's address works again.
const RETURN_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the link to the peer `to` at `addr` up.
pub(crate) async fn keep_up(addr: &str, from: &Arc<Endpoint>, to: NodeId, outbox: &Outbox) {
    let name = format!("{to} at {addr}");
    tokio::select! {
        () = peers::keep_up(&**from, to, &name, outbox, |lane| dial(addr, from, to, lane)) => {}
        never = search(addr, from, to, outbox) => match never {},
    }
}

/// Moves the link to another address of the peer while `addr` fails, and back once the operator's address works.
async fn search(addr: &str, from: &Arc<Endpoint>, to: NodeId, outbox: &Outbox) -> Infallible {
    loop {
        tokio::time::sleep(*RECONNECT.end()).await;
        let better =
            if outbox.is_up() { working_option(addr, from, to).await } else { fallback(addr, from, to, outbox).await };
        if let Some(other) = better {
            tracing::info!("dialling {to} at {other} instead of {addr}");
            from.members.record_found(to, other);
        }
    }
}

async fn working_option(addr: &str, from: &Arc<Endpoint>, to: NodeId) -> Option<String> {
    let preferred = from.members.preferred_addr(to).filter(|preferred| preferred != addr)?;
    let start = from.members.known_peers().start_of(to.as_str())?;
    if is_at(&preferred, from, to, start).await {
        return Some(preferred);
    }
    tokio::time::sleep(RETURN_INTERVAL).await;
    None
}

/// Refusals do not count, because they may be another node's. A call on the main lane would end the connection of a link that has
/// just come up.
async fn fallback(addr: &str, from: &Arc<Endpoint>, to: NodeId, outbox: &Outbox) -> Option<String> {
    for other in from.members.ordered_addrs(to) {
        if other != addr && !outbox.is_up() && matches!(call(&other, from, to, LaneKind::Urgent).await, Ok(Some(_))) {
            // `addr` may only be slower, or the peer may have started since the link's last attempt.
            let start = from.members.known_peers().start_of(to.as_str())?;
            return (!is_at(addr, from, to, start).await && !outbox.is_up()).then_some(other);
        }
    }
    None
}

/// Connects to the peer `to` at `addr`. Returns `None` if the data directory of either node is still new, or if the peer's identity has
/// changed, which this function logs itself.
async fn dial(addr: &str, from: &Arc<Endpoint>, to: NodeId, lane: LaneKind) -> Result<Option<Connection>, DialError> {
    let dialled = call(addr, from, to, lane).await;
    if handshake::record_dial(from.members.known_peers(), to, &dialled) { Ok(None) } else { dialled }
}

async fn call(addr: &str, from: &Arc<Endpoint>, to: NodeId, lane: LaneKind) -> Result<Option<Connection>, DialError> {
    let once = async |unchecked| {
        let call =
            RaftCall { from, to, addr, lane, handshake: Handshake::new(from.members.known_peers(), to), unchecked };
        peers::dial(addr, from.settings.protocol(), from.dialling(), to, lane, call).await
    };
    let first = OnceLock::new();
    let second = OnceLock::new();
    let dialled = once(&first).await;
    let Some(hello) = first.get() else { return dialled };
    copies::check(from, to, hello.clone(), Some(addr.to_owned())).await;
    once(&second).await
}

/// One attempt to dial a Raft peer, including the identity handshake.
struct RaftCall<'a> {
    from: &'a Endpoint,
    to: NodeId,
    addr: &'a str,
    lane: LaneKind,
    handshake: Handshake<'a>,
    /// Gets the peer's identity if it may be that of a copy.
    unchecked: &'a OnceLock<Hello>,
}

impl Call for RaftCall<'_> {
    fn introduce(&self, headers: &mut HeaderMap) {
        self.handshake.introduce(headers);
        self.from.introduce_settings(headers);
    }

    fn judge(&mut self, status: StatusCode, headers: &HeaderMap) -> Verdict {
        let members = &self.from.members;
        if members.check_backup(self.to, headers).is_some() {
            let own = Verdict::Reject("it has not started from the same backup");
            return if status.is_client_error() { Verdict::RejectedByPeer } else { own };
        }
        let hello = hello_in(headers);
        if let Some(hello) = &hello
            && copies::addrs_to_ask(self.from, self.to, hello).iter().any(|addr| addr != self.addr)
        {
            self.unchecked.get_or_init(|| hello.clone());
            return Verdict::Skip;
        }
        let verdict = self.handshake.judge(status, headers, members.member_addr(self.to).as_ref());
        if verdict == Verdict::Accept {
            members.record_version(self.to, Version::in_headers(headers));
            if self.lane == LaneKind::Main
                && let Some(hello) = hello
            {
                members.record_reached(self.to, self.addr, hello.starts.latest());
            }
            if let Some(forwarded) = parse_header::<u64>(headers, &FORWARDED).filter(|id| *id < u64::MAX / 2) {
                self.from.next_request.fetch_max(forwarded + 1, Ordering::Relaxed);
            }
        }
        verdict
    }

    fn on_addr_advertised(&self, own: String) {
        self.from.members.reached_at(own);
    }
}

impl Admission for Endpoint {
    type Hello = Hello;

    type Peer = NodeId;

    fn peer(from: NodeId) -> NodeId {
        from
    }

    fn id(&self) -> NodeId {
        self.settings.id
    }

    fn protocol(&self) -> PeerProtocol {
        self.settings.protocol()
    }

    fn peers_option(&self) -> &'static str {
        self.members.known_peers().names().peers
    }

    fn links(&self) -> &Links<NodeId> {
        self.members.links()
    }

    fn hello_in(headers: &HeaderMap) -> Result<Hello, &'static str> {
        hello_in(headers).ok_or(handshake::NO_HELLO)
    }

    fn admit(
        &self,
        from: NodeId,
        hello: &Hello,
        addr: Option<&str>,
        version: Option<Version>,
    ) -> Result<HeaderMap, Box<Reply>> {
        let id = self.settings.id;
        let refuse = |status, why: &str| Box::new(error(status, why));
        if self.members.is_cut(from) {
            return Err(refuse(StatusCode::FORBIDDEN, &format!("{id} ignores {from}, as POST /cut asked")));
        }
        let known = self.members.known_peers();
        if let Err(rejected) = handshake::verify_peer(known, from, hello, self.members.member_addr(from).as_ref()) {
            if matches!(rejected, PeerRejected::NotAMember { .. }) && self.members.is_empty() {
                // This node is joining, and has no member list yet. Members often dial it this early, so the rejection is only temporary.
                let why = format!("{id} does not know its cluster yet");
                return Err(refuse(StatusCode::SERVICE_UNAVAILABLE, &why));
            }
            return Err(handshake::reject(known, from, hello, &rejected));
        }
        self.members.record_version(from, version);
        if let Some(addr) = addr {
            self.members.record_addr(from, addr, hello.starts.latest());
        }
        handshake::accept(known, id, from, hello)
    }

    fn quota(&self) -> Option<&Quota> {
        self.quota.as_deref()
    }

    async fn screen(&self, from: NodeId) -> impl FnMut(Bytes) -> Option<Bytes> + Send {
        self.members.links().restart_grace(from);
        Some
    }

    async fn wait_until_revoked(&self, from: NodeId) -> Revoked {
        tokio::select! {
            () = self.members.wait_until_cut(from) => Revoked::Cut,
            () = self.members.wait_until_removed(from) => Revoked::Removed,
        }
    }

    fn on_receive_error(&self, from: NodeId, why: &str, was_established: bool) {
        self.members.known_peers().log_disconnect(from.as_str(), why, was_established);
    }
}
