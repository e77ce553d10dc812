//! Reports to the machine what the connections show about [one-way links](netbelt_protocols::one_way).
//!
//! - The messages of a peer that this node cannot connect to count only as pings.
//! - A node that receives nothing from a peer sends it a name query. If the peer cannot connect to this node, the response has the header
//!   `netbelt-cannot-connect`, whose value is the code of the peer's ping.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use netbelt_protocols::one_way::{Ping, Pinging};
use netbelt_wire::Wire;
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use super::{Roster, RosterProtocol};
use crate::net::advertise::ServerAddress;
use crate::net::driver::{Handle, Stopped};
use crate::net::link::UNREACHABLE_AFTER;
use crate::peering::upgrade;

const CANNOT_CONNECT: HeaderName = HeaderName::from_static("netbelt-cannot-connect");

/// A link that is down for this time is reported to the peer: later than a redial, but before the default timeout of `bully-elect` ends.
const REPORT_AFTER: Duration = Duration::from_millis(400);
/// Interval between checks whether the link to a peer is up.
const REACH_INTERVAL: Duration = Duration::from_millis(10);

impl<S: RosterProtocol> Roster<S> {
    /// Passes the messages of unreachable peers to the machine `P` as pings. Without this call, they are dropped.
    pub(crate) fn with_pings<P: Pinging<Message: Wire>>(self) -> Self {
        let as_ping = |content| {
            let message = P::Message::decode(content).ok()?;
            let tenure = P::is_from_leader(&message).then_some(Duration::ZERO);
            let ping = P::ping_in(&message).unwrap_or_else(|| Ping { tenure, ..Ping::default() });
            let mut encoded = BytesMut::new();
            P::message_of(ping).encode(&mut encoded);
            Some(encoded.freeze())
        };
        Self { as_ping, ..self }
    }

    /// Fetches pings from the peers that have missed a heartbeat, until the machine stops. `epoch` is the origin of the machine's time.
    pub(crate) async fn fetch_pings<P: Pinging<Peer = S::Peer>>(
        self: Arc<Self>,
        handle: Handle<P>,
        (epoch, heartbeat): (Instant, Duration),
        own_addr: ServerAddress,
    ) -> Result<(), Stopped> {
        let mut reported = BTreeSet::new();
        let mut asked = BTreeSet::new();
        // A query may hang for longer than a ping is valid, so no round waits for the queries of an earlier one.
        let mut queries = JoinSet::<(NodeId, Option<Ping>)>::new();
        let mut rounds = tokio::time::interval(heartbeat / 2);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(Ok((name, ping))) = queries.join_next() => {
                    asked.remove(&name);
                    let Some(ping) = ping else { continue };
                    if reported.insert(name) {
                        tracing::warn!("{name} is up, but cannot connect to this node. Check the firewall and --peer of {name}");
                    }
                    handle.received(S::peer(name), P::message_of(ping)).await?;
                    continue;
                }
                _ = rounds.tick() => {}
            }
            let look = move |machine: &P| {
                let now = Time::after_epoch(epoch.elapsed());
                (machine.own_ping(now), machine.overdue_peers(now))
            };
            let (own, overdue) = handle.inspect(look).await?;
            self.own_ping.store(own.code(), Ordering::Relaxed);
            reported.retain(|name| overdue.contains(&S::peer(*name)));
            for (name, addr) in self.peers() {
                if overdue.contains(&S::peer(name)) && self.links.is_up(S::peer(name)) && asked.insert(name) {
                    let id = self.id;
                    let own_addr = own_addr.clone();
                    let keys = self.keyring.clone();
                    queries.spawn(async move {
                        let answer = upgrade::query_name(&addr, S::PROTOCOL, (id, &own_addr, keys.as_deref())).await;
                        (
                            name,
                            answer
                                .ok()
                                .filter(|(stated, _)| *stated == name)
                                .and_then(|(_, headers)| ping_in(&headers)),
                        )
                    });
                }
            }
        }
    }

    /// Adds this node's ping to the response to a name query, if the link to the peer `from` stays down.
    pub(super) fn put_ping(&self, from: NodeId, headers: &mut HeaderMap) {
        if self.links.is_down_for(S::peer(from), REPORT_AFTER) == Some(true) {
            let mut ping = Ping::from_code(self.own_ping.load(Ordering::Relaxed));
            ping.has_partner &= self.links.states().values().any(|link| link.is_up); // the machine learns of lost links later
            headers.insert(CANNOT_CONNECT, HeaderValue::from(ping.code()));
        }
    }

    /// Gives the link to a peer that has just connected the time to come up, so that the peer's first messages get their responses.
    pub(super) async fn wait_for_link(&self, from: NodeId) {
        self.links.restart_grace(S::peer(from));
        let deadline = Instant::now() + UNREACHABLE_AFTER;
        while !self.links.is_up(S::peer(from)) && Instant::now() < deadline {
            tokio::time::sleep(REACH_INTERVAL).await;
        }
    }

    /// Returns the encoded message that the machine receives in place of `content`. `is_ignored` is the state of the peer's connection.
    pub(super) fn screen_message(&self, from: NodeId, content: Bytes, is_ignored: &mut bool) -> Option<Bytes> {
        let is_unreachable = self.links.is_down_for(S::peer(from), UNREACHABLE_AFTER).unwrap_or(true);
        if !std::mem::replace(is_ignored, is_unreachable) && is_unreachable {
            let addr = self.peers().remove(&from).unwrap_or_default();
            tracing::warn!("this node cannot connect to {addr}, so it ignores the messages of {from}");
        }
        if is_unreachable { (self.as_ping)(content) } else { Some(content) }
    }
}

fn ping_in(headers: &HeaderMap) -> Option<Ping> {
    let code = headers.get(CANNOT_CONNECT)?.to_str().ok()?.parse().ok()?;
    Some(Ping { is_fetched: true, ..Ping::from_code(code) })
}
