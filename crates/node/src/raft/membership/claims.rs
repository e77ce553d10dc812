//! Detects that a node without peers has replaced the lost directory of a member. Only the other members know that, and they keep dialling.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_wire::node_id::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

/// A node that has started with its own data serves again this long after the last call, because a wrong address may have caused it.
const EXPIRY: Duration = Duration::from_secs(5);
const MAX_CLAIMS: usize = 16;

#[derive(Debug)]
pub(crate) struct Claims {
    /// The peers that know this node by another directory, each with the expiry and the message of its latest call.
    calls: watch::Sender<BTreeMap<NodeId, (Option<Instant>, String)>>,
    /// Claims on a new directory never expire, because the calls also end when the operator removes the member.
    is_new: bool,
}

impl Claims {
    pub(crate) fn new(is_new: bool) -> Self {
        Self { calls: watch::Sender::default(), is_new }
    }

    pub(super) const fn is_new(&self) -> bool {
        self.is_new
    }

    pub(crate) fn record(&self, peer: NodeId, why: &str, is_final: bool) {
        let expiry = (!is_final).then(|| Instant::now() + EXPIRY);
        self.calls.send_modify(|claims| {
            if claims.len() == MAX_CLAIMS {
                claims.pop_first();
            } else if !claims.contains_key(&peer) {
                tracing::warn!("{why}");
            }
            claims.insert(peer, (expiry, why.to_owned()));
        });
    }

    /// Drops the claim of a peer that has given up its own directory.
    pub(crate) fn withdraw(&self, peer: NodeId) {
        self.calls.send_if_modified(|claims| claims.remove(&peer).is_some());
    }

    /// Returns the reason why this node must not serve.
    pub(crate) fn reason(&self) -> Option<String> {
        self.calls
            .borrow()
            .values()
            .find(|(expiry, _)| expiry.is_none_or(|at| Instant::now() < at))
            .map(|(_, why)| why.clone())
    }

    pub(crate) async fn wait_until_none(&self) {
        let _ = self.calls.subscribe().wait_for(BTreeMap::is_empty).await; // cannot fail: `self` owns the sender
    }
}
