//! Forwards the state machine's events to pending requests and watchers.

use std::sync::Arc;

use netbelt_protocols::raft::RoleName;
use netbelt_protocols::replicated::Event;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::answers::RequestResult;
use crate::http::exchange::pending::PendingRequests;
use crate::http::monitoring::feed::Feed;
use crate::raft::store::tally::Tally;

/// Forwards the state machine's events to pending requests and watchers. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Listeners<R> {
    pub(super) requests: Arc<PendingRequests<RequestResult<R>>>,
    /// The latest version that may be sent to watchers.
    pub(super) published_version: Arc<watch::Sender<u64>>,
    /// Cancelled when no more changes will be published.
    pub(super) shutdown: CancellationToken,
    pub(super) feed: Feed,
    pub(super) tally: Arc<Tally>,
}

impl<R> Default for Listeners<R> {
    fn default() -> Self {
        let (requests, published_version, shutdown, feed, tally) = Default::default();
        Self { requests, published_version, shutdown, feed, tally }
    }
}

impl<R: Send + 'static> Listeners<R> {
    /// Handles one event. Responses go to their pending requests, and changes of the store wake the watchers. Role changes and unreadable
    /// snapshots are logged.
    pub(crate) fn on_event(&self, event: Event<R>) {
        if let Event::RoleChanged { leader, .. } = &event {
            self.tally.on_leader(*leader);
        }
        match event {
            Event::Answered { id, answer } => self.requests.answer(id.0, answer),
            Event::MembersChanged(_) => {}
            Event::SnapshotRefused { from, why } => {
                tracing::error!(
                    "cannot read the snapshot of {from}: {why}. This node stays behind until it restarts or another node leads"
                );
            }
            Event::Changed { through } => drop(self.published_version.send_replace(through)),
            Event::RoleChanged { role, term, leader } => match (role, leader) {
                (RoleName::PreCandidate, _) => tracing::info!("asks for pre-votes, still in term {}", term.0),
                (_, Some(leader)) => tracing::info!("{} in term {}, leader {leader}", role.as_str(), term.0),
                (_, None) => tracing::info!("{} in term {}, no leader known", role.as_str(), term.0),
            },
        }
    }

    /// Fails all pending requests and ends all watch streams.
    pub(crate) fn give_up(&self) {
        self.requests.abandon_all();
        self.dismiss_watchers();
    }

    /// Ends all watch streams and event streams, so that the clients reconnect to another node.
    pub(crate) fn dismiss_watchers(&self) {
        self.shutdown.cancel();
        self.feed.end();
    }
}
