//! Delivers each event of the state machine to the request that waits for it, or to the clients' event streams.

use std::sync::Arc;

use netbelt_protocols::replica::{Answer, RequestError, RequestId};

use crate::http::exchange::pending::PendingRequests;
use crate::http::monitoring::feed::Feed;

/// The state machine's response to a request.
pub(super) type RequestResult = Result<Answer, RequestError>;

/// The pending requests and the event feed of a node. Cheap to clone.
#[derive(Clone)]
pub struct Subscribers {
    pub(super) requests: Arc<PendingRequests<RequestResult>>,
    pub feed: Feed,
}

impl Subscribers {
    /// `first` is the id of the first event. It must be higher than every event id that this node used before it restarted.
    pub fn new(first: u64) -> Self {
        Self { requests: Arc::default(), feed: Feed::new(first) }
    }

    /// Delivers the response to the pending request `id`.
    pub fn answer(&self, id: RequestId, answer: Result<Answer, RequestError>) {
        self.requests.answer(id.0, answer);
    }

    /// Fails all pending requests and ends all event streams.
    pub fn give_up(&self) {
        self.requests.abandon_all();
        self.feed.end();
    }
}
