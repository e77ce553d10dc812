//! Prints the events of a node as text or as JSON, and also sends them to the subscribers of its event stream.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::command::Output;
use crate::command::events::Events;
use crate::defaults::DRAIN;
use crate::http::feed::Feed;
use crate::http::replica::{ReplicaProtocol, event_json, minority_leader_warning};
use crate::http::roster::Roster;
use crate::node_id::NodeId;
use crate::replica::{Event, Rejected, RoleName, Rule};

/// Reports events without blocking on a slow reader. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Reporter {
    events: Events,
    feed: Feed,
    json: bool,
    id: NodeId,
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
    /// Starts the thread that prints the events of node `id`.
    pub(super) fn start(
        output: &Output,
        feed: Feed,
        id: NodeId,
        rule: Rule,
        roster: Arc<Roster<ReplicaProtocol>>,
    ) -> io::Result<Self> {
        // `Events` cancels the token when stdout closes. Pass an unused token, so that the server keeps running in that case.
        let events = Events::start_on(output.stream(), CancellationToken::new())?;
        Ok(Self { events, feed, json: output.is_json(), id, rule, roster, warning_state: Arc::default() })
    }

    pub(super) fn event(&self, event: &Event) {
        if let Some((name, json)) = event_json::of(event) {
            self.publish(name, &json, || self.text(event));
            self.update_warning(event);
        }
    }

    /// Reports that writes were saved in `file` and will be rolled back.
    pub(super) fn rejected(&self, rejected: &Rejected, file: &Path) {
        let (count, file) = (rejected.writes.len(), file.display());
        let json = event_json::rejected(rejected.fork, count, rejected.complete, &file);
        let acknowledged = rejected.writes.iter().filter(|write| write.acknowledged == Some(true)).count();
        let lacks = if rejected.complete { "" } else { ". A snapshot had already replaced some other writes" };
        tracing::warn!(
            "the leader does not have {count} writes of this node, and {acknowledged} of them were acknowledged to clients: this node \
             rolls them back and keeps them in {file}{lacks}"
        );
        self.publish("rejected", &json, || {
            format!("{} rolls back {count} writes that its leader does not have: {file}", self.id)
        });
    }

    /// Reports that the writes to be rolled back could not be saved to a file.
    pub(super) fn not_saved(&self, why: &str) {
        tracing::error!("{why}");
        self.publish("not_saved", &event_json::not_saved(why), || format!("{} {why}", self.id));
    }

    /// Waits up to one second until all events are printed.
    pub(super) async fn finish(&self) {
        let is_written = self.events.written_within(Duration::min(DRAIN, Duration::from_secs(1))).await;
        if !is_written {
            tracing::debug!("the last events were not printed in time");
        }
    }

    fn update_warning(&self, event: &Event) {
        let mut seen = self.warning_state.lock().unwrap_or_else(PoisonError::into_inner);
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
        let id = self.id;
        self.publish("warning", &event_json::warning(warning.as_deref()), || match &warning {
            Some(warning) => format!("WARNING: {warning}"),
            None => format!("{id}: the last warning no longer applies"),
        });
        seen.warning = warning;
    }

    fn text(&self, event: &Event) -> String {
        let id = self.id;
        match event {
            Event::RoleChanged { role: RoleName::Leader, term, reason, .. } => {
                format!("{id} leads, term {} ({})", term.0, reason.as_str())
            }
            Event::RoleChanged { role: RoleName::Candidate, term, reason, .. } => {
                format!("{id} is a candidate, after term {} ({})", term.0, reason.as_str())
            }
            Event::RoleChanged { role: RoleName::Follower, term, leader, reason } => match leader {
                Some(leader) => format!("{id} follows {leader}, term {} ({})", term.0, reason.as_str()),
                None => format!("{id} has no leader, term {} ({})", term.0, reason.as_str()),
            },
            Event::Cut { last, entries, .. } => {
                format!("{id} rolled back {entries} entries, and its last offset is {}", last.offset.0)
            }
            Event::InSync { nodes } => {
                let nodes: Vec<_> = nodes.iter().map(NodeId::as_str).collect();
                format!("in-sync set: {}", nodes.join(", "))
            }
            Event::Resync { at, done: false } => format!("{id} receives a full copy, up to offset {}", at.offset.0),
            Event::Resync { at, done: true } => format!("{id} has received a full copy, up to offset {}", at.offset.0),
            Event::Differs { at, .. } => {
                format!(
                    "the data of {id} differs from its leader's at offset {}: {id} rejects reads until it has a full copy",
                    at.0
                )
            }
            Event::PeerDown { peer } => format!("{peer} is disconnected"),
            Event::PeerUp { peer } => format!("{peer} is connected"),
            Event::Answered { .. } | Event::Rejected(_) => String::new(),
        }
    }

    fn publish(&self, name: &str, json: &Value, text: impl FnOnce() -> String) {
        self.feed.tell(name, json);
        self.events.put(if self.json { json.to_string() } else { text() });
    }
}
