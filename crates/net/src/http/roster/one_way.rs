//! Reports to the machine what the connections show about [one-way links](netbelt_protocols::one_way).
//!
//! - The messages of a peer that this node cannot connect to count only as pings. This also covers peers of older releases, which never
//!   send pings.
//! - A node that receives nothing from a peer sends it a name query. If the peer cannot connect to this node, the response has the header
//!   `netbelt-cannot-connect`, with the value `leader` if the peer leads a majority, and `other` if not.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use netbelt_protocols::node_id::NodeId;
use netbelt_protocols::one_way::{Ping, Pinging};
use netbelt_protocols::protocol::Time;
use netbelt_protocols::wire::Wire;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{Roster, RosterProtocol};
use crate::http::upgrade;
use crate::net::advertise::ServerAddress;
use crate::net::driver::{Handle, Stopped};

const CANNOT_CONNECT: HeaderName = HeaderName::from_static("netbelt-cannot-connect");
const LEADER: &str = "leader";

/// A peer is unreachable once the link to it has been down for this time. Until then, the last messages of a peer that has exited count.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(1);
/// Interval between checks whether the link to a peer is up.
const REACH_INTERVAL: Duration = Duration::from_millis(10);

impl<S: RosterProtocol> Roster<S> {
    /// Passes the messages of unreachable peers to the machine `P` as pings. Without this call, they are dropped.
    pub(crate) fn with_pings<P: Pinging<Message: Wire>>(self) -> Self {
        let as_ping = |content| {
            let ping = P::ping_in(&P::Message::decode(content).ok()?).unwrap_or_default();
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
        loop {
            tokio::time::sleep(heartbeat / 2).await;
            let look =
                move |machine: &P| (machine.own_ping(), machine.overdue_peers(Time::after_epoch(epoch.elapsed())));
            let (own, overdue) = handle.inspect(look).await?;
            self.leads_majority.store(own.leads_majority, Ordering::Relaxed);
            reported.retain(|name| overdue.contains(&S::peer(*name)));
            let mut queries = JoinSet::new();
            for (name, addr) in self.peers() {
                if overdue.contains(&S::peer(name)) && self.links.is_up(S::peer(name)) {
                    let (id, own_addr, keys) = (self.id, own_addr.clone(), self.keyring.clone());
                    queries.spawn(async move {
                        let answer = upgrade::query_name(&addr, S::PROTOCOL, (id, &own_addr, keys.as_deref())).await;
                        let (_, headers) = answer.ok().filter(|(stated, _)| *stated == name)?;
                        Some((name, Ping { leads_majority: headers.get(CANNOT_CONNECT)? == LEADER, is_fetched: true }))
                    });
                }
            }
            while let Some(answer) = queries.join_next().await {
                let Ok(Some((name, ping))) = answer else { continue };
                if reported.insert(name) {
                    tracing::warn!(
                        "{name} is up, but cannot connect to this node. Check the firewall and --peer of {name}"
                    );
                }
                handle.received(S::peer(name), P::message_of(ping)).await?;
            }
        }
    }

    /// Adds this node's ping to the response to a name query, if the link to the peer `from` is down.
    pub(super) fn put_ping(&self, from: NodeId, headers: &mut HeaderMap) {
        if self.state().contains_key(&from) && !self.links.is_up(S::peer(from)) {
            let role = if self.leads_majority.load(Ordering::Relaxed) { LEADER } else { "other" };
            headers.insert(CANNOT_CONNECT, HeaderValue::from_static(role));
        }
    }

    /// Gives the link to a peer that has just connected the time to come up, so that the peer's first messages get their responses.
    pub(super) async fn wait_for_link(&self, from: NodeId) {
        let deadline = Instant::now() + UNREACHABLE_AFTER;
        while !self.links.is_up(S::peer(from)) && Instant::now() < deadline {
            tokio::time::sleep(REACH_INTERVAL).await;
        }
    }

    /// Returns the encoded message that the machine receives in place of `content`. `is_ignored` is the state of the peer's connection.
    pub(super) fn screen_message(&self, from: NodeId, content: Bytes, is_ignored: &mut bool) -> Option<Bytes> {
        let is_unreachable = self.links.is_down_for(S::peer(from), UNREACHABLE_AFTER);
        if !std::mem::replace(is_ignored, is_unreachable) && is_unreachable {
            let addr = self.peers().remove(&from).unwrap_or_default();
            tracing::warn!("this node cannot connect to {addr}, so it ignores the messages of {from}");
        }
        if is_unreachable { (self.as_ping)(content) } else { Some(content) }
    }
}
