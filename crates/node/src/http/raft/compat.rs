//! The released functions that take the types of [`raft_kv`](netbelt_protocols::raft_kv).

use std::sync::Arc;

use netbelt_protocols::kv::StoreNode;
use netbelt_protocols::kv::request::Reply;
use netbelt_protocols::protocol::Input;
use netbelt_protocols::raft_kv::{Ask, Command, Event, Query, RaftKv};
use netbelt_protocols::replicated;

use super::listeners::Listeners;
use super::node::RaftApi;
use super::routes::Api;
use super::status::NodeInfo;
use crate::http::machine::Halted;
use crate::net::driver::{Callback, Handle};

/// Forwards the state machine's events to pending requests and watchers. Cheap to clone.
#[derive(Clone, Default)]
pub struct Subscribers(Listeners<Reply>);

impl Subscribers {
    /// Handles one event. Responses go to their pending requests, and changes of the store wake the watchers.
    pub fn on_event(&self, event: Event) {
        self.0.on_event(event.into());
    }

    /// Fails all pending requests and ends all watch streams.
    pub fn give_up(&self) {
        self.0.give_up();
    }

    /// Ends all watch streams and event streams, so that the clients reconnect to another node.
    pub fn dismiss_watchers(&self) {
        self.0.dismiss_watchers();
    }
}

impl Api {
    /// Creates the API of `node`. `first_request` must exceed every request id from earlier starts of this node.
    #[expect(clippy::needless_pass_by_value, reason = "released signature")]
    pub fn new(
        node: Handle<RaftKv>,
        info: NodeInfo,
        subscribers: Subscribers,
        first_request: u64,
        halted: Halted,
    ) -> Self {
        let node = RaftApi::new(node.into_inner(translate), info, &subscribers.0, first_request, halted);
        Self::of_store(Arc::new(node), &subscribers.0)
    }
}

fn translate(input: Input<StoreNode>) -> (Option<Callback<RaftKv>>, Input<RaftKv>) {
    let input = match input {
        Input::Started => Input::Started,
        Input::Received { from, message } => Input::Received { from, message: message.into() },
        Input::Elapsed(timer) => Input::Elapsed(timer),
        Input::Synced { took, more } => Input::Synced { took, more },
        Input::Requested(replicated::Command { id, ask, timeout }) => {
            let start = Command { id, ask: Ask::Read(Query::Version), timeout }; // the staged request runs in its place
            return (Some(Box::new(move |node| node.stage(id, ask))), Input::Requested(start));
        }
    };
    (None, input)
}
