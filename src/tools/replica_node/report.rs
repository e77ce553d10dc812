//! The events of a node as text.

use netbelt_node::replica::start::Report;
use netbelt_protocols::replica::{Event, RoleName};
use netbelt_wire::node_id::NodeId;

pub(super) fn text(id: NodeId, report: Report<'_>) -> String {
    match report {
        Report::Event(event) => event_text(id, event),
        Report::Rejected(count, file) => {
            format!("{id} rolls back {count} writes that its leader does not have: {}", file.display())
        }
        Report::NotSaved(why) => format!("{id} {why}"),
        Report::Warning(Some(warning)) => format!("WARNING: {warning}"),
        Report::Warning(None) => format!("{id}: the last warning no longer applies"),
    }
}

fn event_text(id: NodeId, event: &Event) -> String {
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
        Event::Resync { at, done: false } => format!("{id} starts a full resync, up to offset {}", at.offset.0),
        Event::Resync { at, done: true } => format!("{id} has finished a full resync, up to offset {}", at.offset.0),
        Event::Differs { at, .. } => {
            format!(
                "the data of {id} differs from its leader's at offset {}: {id} rejects reads until a full resync ends",
                at.0
            )
        }
        Event::PeerDown { peer } => format!("{peer} is disconnected"),
        Event::PeerUp { peer } => format!("{peer} is connected"),
        Event::Answered { .. } | Event::Rejected(_) => String::new(),
    }
}
