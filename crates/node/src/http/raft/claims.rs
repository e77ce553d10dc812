//! Detects that a node without peers has replaced the lost directory of a member. Only the other members know that, and they keep dialling.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_protocols::node_id::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

/// A node that has had a leader serves again this long after the last call, because a wrong address may have caused it.
const EXPIRY: Duration = Duration::from_secs(5);
const MAX_CLAIMS: usize = 16;

/// The peers that know this node by another directory, each with the time and the message of its latest call.
#[derive(Debug, Default)]
pub(crate) struct Claims(watch::Sender<BTreeMap<NodeId, (Instant, String)>>);

impl Claims {
    pub(super) fn record(&self, peer: NodeId, why: &str) {
        self.0.send_modify(|claims| {
            if claims.len() == MAX_CLAIMS {
                claims.pop_first();
            } else if !claims.contains_key(&peer) {
                tracing::warn!("{why}");
            }
            claims.insert(peer, (Instant::now(), why.to_owned()));
        });
    }

    /// Drops the claim of a peer that has given up its own directory.
    pub(super) fn withdraw(&self, peer: NodeId) {
        self.0.send_if_modified(|claims| claims.remove(&peer).is_some());
    }

    /// Returns the reason why this node must not serve.
    pub(super) fn reason(&self, has_leader: bool) -> Option<String> {
        self.0.borrow().values().find(|(at, _)| !has_leader || at.elapsed() < EXPIRY).map(|(_, why)| why.clone())
    }

    pub(crate) async fn wait_until_none(&self) {
        let _ = self.0.subscribe().wait_for(BTreeMap::is_empty).await; // cannot fail: `self` owns the sender
    }
}
