//! Converts the events of the election into the events of `GET /events`.

use netbelt_client::documents::{Name, NodeEvent, RoleEvent};
use netbelt_protocols::bully::{Event, Id, Reason, RoleName, Rule, Term};
use tokio::sync::watch;

use super::status::ServiceState;
use crate::http::monitoring::feed::Feed;

/// Publishes each change of the warning about the service of node `id`.
pub(crate) async fn publish_warnings(feed: Feed, id: Id, mut service: watch::Receiver<ServiceState>) {
    let mut published = None;
    while service.changed().await.is_ok() {
        let warning = service.borrow_and_update().warnings().next();
        if warning != published {
            published.clone_from(&warning);
            feed.publish(id.0, &NodeEvent::Warning { warning });
        }
    }
}

/// Publishes the events of one node.
#[derive(Debug)]
pub struct Publisher {
    feed: Feed,
    id: Id,
    rule: Rule,
    /// The term of the latest leader. A candidate reports this term, because the term of its election is not known yet.
    term: Term,
}

impl Publisher {
    /// Creates the publisher of node `id`, which starts in `term`.
    pub const fn new(feed: Feed, id: Id, rule: Rule, term: Term) -> Self {
        Self { feed, id, rule, term }
    }

    pub(crate) const fn term(&self) -> Term {
        self.term
    }

    pub fn on_event(&mut self, event: Event) {
        match event {
            Event::Election { reason } => self.role(RoleName::Candidate, self.term, None, reason),
            Event::Leader { leader, term, reason } => {
                let role = if leader == self.id { RoleName::Leader } else { RoleName::Follower };
                self.role(role, term, Some(leader), reason);
            }
            Event::StepDown { term, reason } => self.role(RoleName::Follower, term, None, reason),
            Event::Handover { .. } => {} // the role stays the same
            Event::PeerDown { peer } => {
                self.feed.publish(self.id.0, &NodeEvent::PeerDown { peer: Name::Number(peer.0) });
            }
            Event::PeerUp { peer } => self.feed.publish(self.id.0, &NodeEvent::PeerUp { peer: Name::Number(peer.0) }),
        }
    }

    fn role(&mut self, role: RoleName, term: Term, leader: Option<Id>, reason: Reason) {
        self.term = term;
        let leader = leader.map(|leader| Name::Number(leader.0));
        self.feed.publish(
            self.id.0,
            &NodeEvent::Role(RoleEvent::new(role.as_str(), term.0, leader, reason.name(self.rule))),
        );
    }
}
