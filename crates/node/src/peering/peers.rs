//! Dials and accepts peer connections for any protocol, using an HTTP [upgrade].
//!
//! [`Admission`] decides which incoming peers a node accepts. [`Call`] evaluates the response when the node dials a peer.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use hyper::{Request, StatusCode};
use netbelt_os::lock::Mutex;
use netbelt_protocols::protocol::{Observation, Protocol};
use netbelt_wire::Wire;
use netbelt_wire::defaults::LINK_STABLE_AFTER;
use netbelt_wire::node_id::NodeId;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::upgrade::{self, Admission, Answered, DialError, PeerProtocol};
use crate::limits::offers::Offer;
use crate::limits::quota::{Capacity, Quota};
use crate::net::driver::Handle;
use crate::net::lane::LaneKind;
use crate::net::link::{self, Connection, Outbox, ReceiveError, Sign};
use crate::net::session::Session;
use crate::reply::Reply;

const LANE: HeaderName = HeaderName::from_static("netbelt-lane");
const URGENT: &str = "urgent";

/// The protocol-specific steps of one attempt to dial a peer. The default methods add no headers and do not verify the peer's identity.
pub(crate) trait Call {
    /// Adds protocol-specific headers that identify the dialler.
    fn introduce(&self, _headers: &mut HeaderMap) {}

    /// Decides how to proceed after the peer's response.
    fn judge(&mut self, status: StatusCode, _headers: &HeaderMap) -> Verdict {
        if status == StatusCode::SWITCHING_PROTOCOLS { Verdict::Accept } else { Verdict::RejectedByPeer }
    }

    /// Called after a peer has accepted the connection. The argument is the address that this node advertised to the peer.
    fn on_addr_advertised(&self, _own: String) {}
}

/// What this node does after it has dialled a peer and received a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Accept,
    /// Close the connection without reporting an error, because the problem is temporary or has already been logged.
    Skip,
    /// The peer rejected this node. The response contains the reason.
    RejectedByPeer,
    /// This node rejects the peer for the given reason.
    Reject(&'static str),
    /// Dial again immediately.
    Retry,
}

/// Dials a peer. The parameters `to` and `addr` are the peer's name and address.
///
/// # Errors
/// Fails if no node responds in time, if a node other than the expected peer responds, or if either side rejects the other.
pub(crate) async fn dial(
    addr: &str,
    protocol: PeerProtocol,
    from: upgrade::Dialling<'_>,
    to: NodeId,
    lane: LaneKind,
    mut call: impl Call,
) -> Result<Option<Connection>, DialError> {
    loop {
        let introduce = |headers: &mut HeaderMap| {
            call.introduce(headers);
            if lane == LaneKind::Urgent {
                headers.insert(LANE, HeaderValue::from_static(URGENT));
            }
        };
        let Answered { response, advertised, took } =
            upgrade::send_request(addr, protocol, from, Some(to), introduce).await?;
        let status = response.status();
        if let Some(own) = advertised
            && status == StatusCode::SWITCHING_PROTOCOLS
        {
            call.on_addr_advertised(own);
        }
        return match call.judge(status, response.headers()) {
            Verdict::Accept => {
                let (stream, session) = upgrade::into_stream(addr, response).await?;
                Ok(Some(Connection { stream, session: session.tied_to(from.2), round_trip: took }))
            }
            Verdict::Skip => Ok(None),
            Verdict::RejectedByPeer => Err(upgrade::read_rejection(addr, response).await),
            Verdict::Reject(why) => {
                Err(DialError::Refused { addr: addr.to_owned(), status, reason: why.to_owned(), code: None })
            }
            Verdict::Retry => continue,
        };
    }
}

/// Keeps the link to `peer` up, and reports to the machine what each dial shows. `name` describes the peer in the log.
pub(crate) async fn keep_up<A: Admission, F>(
    node: &A,
    peer: NodeId,
    name: &str,
    outbox: &Outbox,
    dial: impl Fn(LaneKind) -> F,
) where
    F: Future<Output = Result<Option<Connection>, DialError>>,
{
    // Only the first refusal is news. A firewall may go on refusing while the peer's messages arrive.
    let was_connected = &AtomicBool::new(false);
    let observed = |lane| {
        let dialling = dial(lane);
        async move {
            let dialled = dialling.await;
            if lane == LaneKind::Main {
                outbox.set_unanswered(matches!(dialled, Err(DialError::Connect { .. })));
            }
            match &dialled {
                Ok(Some(connection)) => {
                    was_connected.store(true, Ordering::Relaxed);
                    node.links().observe(Observation::RoundTrip(A::peer(peer), connection.round_trip));
                }
                Err(DialError::Connect { source, .. })
                    if source.kind() == io::ErrorKind::ConnectionRefused
                        && lane == LaneKind::Main
                        && was_connected.swap(false, Ordering::Relaxed) =>
                {
                    node.links().observe(Observation::Refused(A::peer(peer)));
                }
                Ok(None) | Err(_) => {}
            }
            dialled
        }
    };
    link::keep_lanes_up(name, outbox, observed, || node.links().observe(Observation::Connected(A::peer(peer)))).await;
}

/// The cancellation token of each peer's current incoming streams, and the parent of all these tokens.
#[derive(Debug, Default)]
pub(crate) struct Streams(Mutex<BTreeMap<(NodeId, LaneKind), CancellationToken>>, pub(crate) CancellationToken);

impl Streams {
    /// Registers a new stream from the given peer, and cancels that peer's previous stream. Returns the new stream's cancellation token.
    fn register(&self, from: NodeId, lane: LaneKind) -> CancellationToken {
        let replaced = self.1.child_token();
        let mut streams = self.0.lock();
        if let Some(older) = streams.insert((from, lane), replaced.clone()) {
            older.cancel();
        }
        replaced
    }
}

pub(crate) fn is_urgent(headers: &HeaderMap) -> bool {
    headers.get(LANE).is_some_and(|lane| lane == URGENT)
}

/// Responds to a peer's upgrade request. If the peer is accepted, forwards its messages to the state machine.
pub(crate) fn accept<A, P>(
    request: Request<Incoming>,
    admission: &Arc<A>,
    streams: &Arc<Streams>,
    handle: &Handle<P>,
) -> Reply
where
    A: Admission<Peer: Send> + Send + Sync + 'static,
    P: Protocol<Peer = A::Peer, Message: Wire + Send, Command: Send, Timer: Send> + 'static,
{
    let policy = Arc::clone(admission);
    let streams = Arc::clone(streams);
    let handle = handle.clone();
    let capacity = Capacity::in_headers(request.headers());
    let offer = Offer::in_headers(request.headers());
    let is_urgent = is_urgent(request.headers());
    let lane = if is_urgent { LaneKind::Urgent } else { LaneKind::Main };
    upgrade::accept(request, &**admission, async move |from, stream| {
        if let Some(quota) = policy.quota() {
            quota.record(from, capacity);
            quota.record_offer(from, offer);
        }
        let replaced = streams.register(from, lane);
        tracing::debug!("{from} is connected");
        let mut screen = policy.screen(from).await;
        let received_bytes = policy.links().received_bytes(A::peer(from));
        let screen = move |message: Bytes| {
            received_bytes.fetch_add(message.len() as u64, Ordering::Relaxed);
            screen(message)
        };
        let since = Instant::now();
        let on_sign = |sign| {
            if let (Sign::Pulse(pulse), Some(offers)) = (sign, policy.quota().and_then(Quota::offers))
                && let Some(bytes) = pulse.spare_disk
            {
                offers.update_disk(from, bytes);
            }
            policy.links().on_sign(A::peer(from), sign);
        };
        tokio::select! {
            received = link::receive_lane(A::peer(from), (stream, Session::Plain), lane, &handle, screen, on_sign) => match received {
                Ok(()) => tracing::debug!("{from} has hung up"),
                Err(ReceiveError::Io(error)) if is_urgent => tracing::debug!("lost the urgent connection of {from}: {error}"),
                Err(error) => policy.on_receive_error(from, &error.to_string(), since.elapsed() > LINK_STABLE_AFTER),
            },
            () = replaced.cancelled() => tracing::debug!("{from} has connected anew"),
            why = policy.wait_until_revoked(from) => if !is_urgent {
                why.log(from);
            },
        }
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::net::SocketAddr;
    use std::time::Duration;

    use bytes::{BufMut, BytesMut};
    use netbelt_protocols::protocol::{Effects, Input, NoRecord};
    use netbelt_wire::time::Time;
    use netbelt_wire::{WireError, at_end};
    use tokio::net::TcpListener;
    use tokio::sync::mpsc;

    use super::upgrade::Version;
    use super::*;
    use crate::http::connection::server;
    use crate::http::connection::server::AsyncHandler;
    use crate::net::advertise::ServerAddress;
    use crate::net::driver::Driver;
    use crate::net::links::Links;
    use crate::net::writer::NoJournal;

    const TEST_PROTOCOL: PeerProtocol = PeerProtocol { name: "netbelt-parrot", number: 7 };

    /// A test protocol that sends a word on request and emits an event for each word that it receives.
    struct Parrot;

    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    struct Word(u8);

    impl Wire for Word {
        fn encode(&self, out: &mut BytesMut) {
            out.put_u8(self.0);
        }

        fn decode(mut bytes: Bytes) -> Result<Self, WireError> {
            let word = bytes.split_to(1.min(bytes.len())).first().copied().ok_or(WireError::Truncated)?;
            at_end(&bytes).map(|()| Self(word))
        }
    }

    impl Protocol for Parrot {
        type Peer = NodeId;
        type Message = Word;
        type Command = (NodeId, Word);
        type Timer = ();
        type Record = NoRecord;
        type Event = (NodeId, Word);

        fn step(&mut self, _now: Time, input: Input<Self>, out: &mut Effects<Self>) {
            match input {
                Input::Requested((to, word)) => out.send(to, word),
                Input::Received { from, message } => out.emit((from, message)),
                Input::Started | Input::Elapsed(()) | Input::Synced { .. } => {}
            }
        }
    }

    /// Accepts any peer, provided that the peer addresses this node by the correct name.
    struct AcceptAll(NodeId, Links<NodeId>);

    impl Admission for AcceptAll {
        fn protocol(&self) -> PeerProtocol {
            TEST_PROTOCOL
        }
        type Hello = ();
        type Peer = NodeId;

        fn peer(from: NodeId) -> NodeId {
            from
        }

        fn id(&self) -> NodeId {
            self.0
        }

        fn links(&self) -> &Links<NodeId> {
            &self.1
        }

        fn hello_in(_: &HeaderMap) -> Result<(), &'static str> {
            Ok(())
        }

        fn admit(&self, _: NodeId, (): &(), _: Option<&str>, _: Option<Version>) -> Result<HeaderMap, Box<Reply>> {
            Ok(HeaderMap::new())
        }
    }

    struct Plain;

    impl Call for Plain {}

    #[derive(Clone)]
    struct TestNode(Arc<AcceptAll>, Arc<Streams>, Handle<Parrot>);

    impl AsyncHandler for TestNode {
        async fn answer(&self, request: Request<Incoming>, _: bool) -> Reply {
            accept(request, &self.0, &self.1, &self.2)
        }
    }

    /// Starts node `id`, which dials `others`. Returns its handle and a channel of the messages that it receives.
    fn start(
        id: NodeId,
        listener: TcpListener,
        others: &BTreeMap<NodeId, String>,
    ) -> (Handle<Parrot>, mpsc::UnboundedReceiver<(NodeId, Word)>) {
        let own_addr = ServerAddress::Listening(listener.local_addr().unwrap());
        let links = Links::default();
        links.set(others, |to, addr: String, outbox: Arc<Outbox>| {
            let own_addr = own_addr.clone();
            async move {
                let dial = |lane| dial(&addr, TEST_PROTOCOL, (id, &own_addr, None), to, lane, Plain);
                link::keep_lanes_up(&addr, &outbox, dial, || ()).await;
            }
        });
        let (sender, receiver) = mpsc::unbounded_channel();
        let on_event = move |event| sender.send(event).unwrap_or_default();
        let (mut driver, handle) = Driver::new(Parrot, 1, Duration::ZERO, NoJournal, links.clone(), on_event);
        tokio::spawn(async move { driver.run(CancellationToken::new()).await });
        let node = TestNode(Arc::new(AcceptAll(id, links)), Arc::default(), handle.clone());
        tokio::spawn(server::serve(listener, node, CancellationToken::new()));
        (handle, receiver)
    }

    #[tokio::test]
    async fn peers_connect_only_if_name_and_protocol_match() {
        let n1 = NodeId::numbered(1);
        let n2 = NodeId::numbered(2);
        let listeners =
            [TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap()];
        let addrs: Vec<SocketAddr> = listeners.iter().map(|listener| listener.local_addr().unwrap()).collect();
        let [first, second] = listeners;
        let (one, mut inbox_one) = start(n1, first, &BTreeMap::from([(n2, addrs[1].to_string())]));
        let (two, mut inbox_two) = start(n2, second, &BTreeMap::from([(n1, addrs[0].to_string())]));
        for (sender, to, from, inbox) in [(&one, n2, n1, &mut inbox_two), (&two, n1, n2, &mut inbox_one)] {
            // Messages are dropped until the link is up, so retry.
            let received = loop {
                sender.request((to, Word(9))).await.unwrap();
                if let Ok(received) = tokio::time::timeout(Duration::from_millis(20), inbox.recv()).await {
                    break received;
                }
            };
            assert_eq!(received, Some((from, Word(9))));
        }
        let own_addr = ServerAddress::Said("n3.example:1".to_owned());
        let n3 = (NodeId::numbered(3), &own_addr, None);
        let other = dial(&addrs[0].to_string(), TEST_PROTOCOL, n3, n2, LaneKind::Main, Plain).await.unwrap_err();
        assert_matches!(&other, DialError::Refused { status: StatusCode::MISDIRECTED_REQUEST, .. }, "{other}");
        let newer = PeerProtocol { number: 8, ..TEST_PROTOCOL };
        let other = dial(&addrs[0].to_string(), newer, n3, n1, LaneKind::Main, Plain).await.unwrap_err().to_string();
        assert!(other.contains("speaks netbelt-parrot/7") && other.contains("speaks netbelt-parrot/8"), "{other}");
    }
}
