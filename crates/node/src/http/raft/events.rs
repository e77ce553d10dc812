//! Publishes the events of `GET /events`: changes of the node's role, and of its connections to its peers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::members_table::Members;
use crate::http::feed::Feed;
use crate::net::driver::Handle;
use netbelt_protocols::node_id::NodeId;
use netbelt_protocols::raft::RoleName;
use netbelt_protocols::replicated::{Application, Replicated};

/// Interval at which the connections to the peers are checked. A lost leader is thus reported before the next election.
const LINK_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Publishes events until the driver of the node stops.
pub(super) async fn publish(node: Handle<Replicated<impl Application>>, members: Arc<Members>, feed: Feed) {
    tokio::select! {
        () = publish_roles(&node, feed.clone()) => {}
        () = publish_links(&members, &feed) => {}
    }
}

async fn publish_roles(node: &Handle<Replicated<impl Application>>, feed: Feed) {
    let mut published = None;
    let watch = node.until(move |machine| {
        let raft = machine.raft();
        let current @ (role, term, leader) = (raft.role(), raft.hard_state().current_term, raft.leader());
        if published.replace(current) != Some(current) {
            // `state` is the name of the role in `/status` and in traces. `role` is its name in the events of the other tools.
            let event = json!({
                "event": "role", "role": role.as_str(), "state": role.as_str(), "pre_vote": role == RoleName::PreCandidate,
                "term": term.0, "leader": leader.as_ref().map(NodeId::as_str), "reason": raft.reason().as_str(),
            });
            feed.tell("role", &event);
        }
        None::<()>
    });
    let _ = watch.await; // fails when the driver stops
}

async fn publish_links(members: &Members, feed: &Feed) {
    let mut published = BTreeSet::new();
    loop {
        let links = members.links().states().into_iter();
        let connected: BTreeSet<_> = links.filter_map(|(peer, link)| link.is_up.then_some(peer)).collect();
        for peer in connected.symmetric_difference(&published) {
            let event = if connected.contains(peer) { "peer_up" } else { "peer_down" };
            feed.tell(event, &json!({ "event": event, "peer": peer.as_str() }));
        }
        published = connected;
        tokio::time::sleep(LINK_CHECK_INTERVAL).await;
    }
}
