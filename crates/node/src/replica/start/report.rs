//! Passes the events of a node to its caller, and to the subscribers of its event stream.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use netbelt_client::documents::stamped;
use netbelt_os::lock::Mutex;
use netbelt_protocols::replica::{Event, Rejected, RoleName, Rule};
use netbelt_wire::node_id::NodeId;
use serde_json::Value;

use crate::http::monitoring::feed::Feed;
use crate::peering::roster::Roster;
use crate::replica::api::{ReplicaProtocol, event_json, minority_leader_warning};

/// Something that a node reports.
#[derive(Clone, Copy, Debug)]
pub enum Report<'a> {
    Event(&'a Event),
    /// The node rolls back this many writes, and has saved them in the file.
    Rejected(usize, &'a Path),
    NotSaved(&'a str),
    /// The warning of a leader without a majority, or its end.
    Warning(Option<&'a str>),
}

/// Receives each report with its JSON. It must not block.
pub type Print = Arc<dyn Fn(Report<'_>, &Value) + Send + Sync>;

#[derive(Clone)]
pub(super) struct Reporter {
    id: NodeId,
    print: Print,
    feed: Feed,
    rule: Rule,
    roster: Arc<Roster<ReplicaProtocol>>,
    warning_state: Arc<Mutex<WarningState>>,
}

/// The data needed to warn the user when this node is the leader but cannot reach a majority.
#[derive(Debug, Default)]
struct WarningState {
    is_leader: bool,
    alive: BTreeSet<NodeId>,
    warning: Option<String>,
}

impl Reporter {
    pub(super) fn new(id: NodeId, print: Print, feed: Feed, rule: Rule, roster: Arc<Roster<ReplicaProtocol>>) -> Self {
        Self { id, print, feed, rule, roster, warning_state: Arc::default() }
    }

    pub(super) fn event(&self, event: &Event) {
        if let Some((name, json)) = event_json::of(event) {
            self.publish(name, &json, Report::Event(event));
            self.update_warning(event);
        }
    }

    /// Reports that writes were saved in `file` and will be rolled back.
    pub(super) fn rejected(&self, rejected: &Rejected, path: &Path) {
        let count = rejected.writes.len();
        let file = path.display();
        let json = event_json::rejected(rejected.fork, count, rejected.complete, &file);
        let acknowledged = rejected.writes.iter().filter(|write| write.acknowledged == Some(true)).count();
        let lacks = if rejected.complete { "" } else { ". A snapshot had already replaced some other writes" };
        tracing::warn!(
            "the leader does not have {count} writes of this node, and {acknowledged} of them were acknowledged to clients: this node \
             rolls them back and keeps them in {file}{lacks}"
        );
        self.publish("rejected", &json, Report::Rejected(count, path));
    }

    /// Reports that the writes to be rolled back could not be saved to a file.
    pub(super) fn not_saved(&self, why: &str) {
        tracing::error!("{why}");
        self.publish("not_saved", &event_json::not_saved(why), Report::NotSaved(why));
    }

    fn update_warning(&self, event: &Event) {
        let mut seen = self.warning_state.lock();
        match event {
            Event::RoleChanged { role, .. } => seen.is_leader = *role == RoleName::Leader,
            Event::PeerUp { peer } => drop(seen.alive.insert(*peer)),
            Event::PeerDown { peer } => drop(seen.alive.remove(peer)),
            Event::Answered { .. }
            | Event::Rejected(_)
            | Event::Cut { .. }
            | Event::InSync { .. }
            | Event::Resync { .. }
            | Event::Differs { .. } => return,
        }
        let nodes = self.roster.peers().len() + self.roster.unnamed().len() + 1;
        let warning = minority_leader_warning(self.rule, seen.is_leader, seen.alive.len(), nodes);
        if warning == seen.warning {
            return;
        }
        match &warning {
            Some(warning) => tracing::warn!("{warning}"),
            None => tracing::info!("the last warning no longer applies"),
        }
        self.publish("warning", &event_json::warning(warning.as_deref()), Report::Warning(warning.as_deref()));
        seen.warning = warning;
    }

    fn publish(&self, name: &str, json: &Value, report: Report<'_>) {
        let json = &stamped(self.id.as_str(), json.clone());
        self.feed.tell(name, json);
        (self.print)(report, json);
    }
}
