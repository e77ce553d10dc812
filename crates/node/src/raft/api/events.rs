//! Publishes the events of `GET /events`: changes of the node's role, and of its connections to its peers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use netbelt_client::documents::{Name, NodeEvent, RoleEvent};
use netbelt_protocols::raft::RoleName;
use netbelt_protocols::replicated::{Application, Replicated};
use netbelt_wire::node_id::NodeId;

use crate::http::monitoring::feed::Feed;
use crate::net::driver::Handle;
use crate::raft::membership::Members;

/// Interval at which the connections to the peers are checked. A lost leader is thus reported before the next election.
const LINK_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Publishes events until the driver of the node stops.
pub(super) async fn publish(id: NodeId, node: Handle<Replicated<impl Application>>, members: Arc<Members>, feed: Feed) {
    tokio::select! {
        () = publish_roles(id, &node, feed.clone()) => {}
        () = publish_links(id, &members, &feed) => {}
    }
}

async fn publish_roles(id: NodeId, node: &Handle<Replicated<impl Application>>, feed: Feed) {
    let mut published = None;
    let watch = node.until(move |machine| {
        let raft = machine.raft();
        let current @ (role, term, leader) = (raft.role(), raft.hard_state().current_term, raft.leader());
        if published.replace(current) != Some(current) {
            let event = RoleEvent::new(role.as_str(), term.0, leader.map(Name::from), raft.reason().as_str());
            let pre_vote = Some(role == RoleName::PreCandidate);
            feed.publish(id.as_str(), &NodeEvent::Role(RoleEvent { state: event.role.clone(), pre_vote, ..event }));
        }
        None::<()>
    });
    let _ = watch.await; // fails when the driver stops
}

async fn publish_links(id: NodeId, members: &Members, feed: &Feed) {
    let mut published = BTreeSet::new();
    loop {
        let links = members.links().states().into_iter();
        let connected: BTreeSet<_> = links.filter_map(|(peer, link)| link.is_up.then_some(peer)).collect();
        for peer in connected.symmetric_difference(&published) {
            let is_up = connected.contains(peer);
            let peer = Name::from(*peer);
            feed.publish(id.as_str(), &if is_up { NodeEvent::PeerUp { peer } } else { NodeEvent::PeerDown { peer } });
        }
        published = connected;
        tokio::time::sleep(LINK_CHECK_INTERVAL).await;
    }
}
