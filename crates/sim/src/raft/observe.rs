//! Describes Raft machines and messages for traces.

use serde::Serialize;
use serde_json::{Value, json};

use crate::observe::{Facts, Label, Look, Observable, facts};
use netbelt_protocols::node_id::NodeId;
use netbelt_protocols::raft::{
    self, AppendOutcome, Ballot, Body, Entry, InstallSnapshot, Member, Payload, Position, Raft, RoleName,
};
use netbelt_protocols::raft_kv::{self, Application, Forwarding, Replicated};

/// The description of a log entry in traces and script output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct EntryLabel {
    pub index: u64,
    pub term: u64,
    /// The entry's command as text or, for a membership change, the list of members. A question mark identifies a learner.
    pub data: Option<String>,
    /// One of `command`, `noop` and `configuration`.
    pub kind: &'static str,
}

impl EntryLabel {
    pub fn new(entry: &Entry) -> Self {
        let (kind, data) = match &entry.payload {
            Payload::Noop => ("noop", None),
            Payload::Configuration(configuration) => {
                let members = configuration.members().iter();
                let member = |(id, member): (&NodeId, &Member)| format!("{id}{}", if member.voter { "" } else { "?" });
                ("configuration", Some(members.map(member).collect::<Vec<_>>().join(" ")))
            }
            Payload::Command(bytes) => ("command", Some(String::from_utf8_lossy(bytes).into_owned())),
        };
        Self { index: entry.position.index.0, term: entry.position.term.0, data, kind }
    }
}

/// The message types that a script can name.
pub const MESSAGE_TYPES: &[&str] = &[
    "pre_vote",
    "pre_vote_reply",
    "request_vote",
    "request_vote_reply",
    "append_entries",
    "append_entries_reply",
    "heartbeat",
    "read_index",
    "read_index_reply",
    "install_snapshot",
    "install_snapshot_reply",
    "timeout_now",
];

/// Returns true if `message` has the type that scripts call `name`. An append without entries also matches `heartbeat`.
pub(super) fn is_called(message: &raft::Message, name: &str) -> bool {
    match &message.body {
        Body::Append(append) if name == "heartbeat" => append.entries.is_empty(),
        _ => name != "heartbeat" && Raft::label(message).kind == name,
    }
}

/// Returns the node's role for a trace: its state, term and leader, the number of voters, and whether a pre-vote is running.
fn role(raft: &Raft, number: impl Fn(NodeId) -> usize) -> Facts {
    let mut role = facts([
        ("state", json!(raft.role().as_str())),
        ("term", json!(raft.hard_state().current_term.0)),
        ("leader", json!(raft.leader().map(number))),
        ("voters", json!(raft.configuration().voters().count())),
    ]);
    if raft.role() == RoleName::PreCandidate {
        role.insert("pre_vote".to_owned(), json!(true));
    }
    role
}

impl Observable for Raft {
    fn looks(&self, number: impl Fn(NodeId) -> usize) -> Vec<Look> {
        let mut looks = vec![Look::new("role", role(self, number))];
        let commit = self.commit_index().0;
        if commit > 0 {
            looks.push(Look::new("commit", facts([("commit", json!(commit))])));
        }
        looks
    }

    fn label(message: &raft::Message) -> Label {
        let (kind, details) = match &message.body {
            Body::RequestVote { ballot, last, transfer } => {
                let mut details = position_facts("last_index", "last_term", *last).to_vec();
                details.extend(transfer.then_some(("transfer", json!(true))));
                let kind = match ballot {
                    Ballot::PreVote => "pre_vote",
                    Ballot::Vote => "request_vote",
                };
                (kind, details)
            }
            Body::Vote { ballot, granted } => (
                match ballot {
                    Ballot::PreVote => "pre_vote_reply",
                    Ballot::Vote => "request_vote_reply",
                },
                vec![("granted", json!(granted))],
            ),
            Body::Append(append) => {
                let mut details = position_facts("prev_index", "prev_term", append.prev).to_vec();
                details.push(("entries", append.entries.iter().map(|entry| json!(EntryLabel::new(entry))).collect()));
                details.push(("commit", json!(append.commit.0)));
                ("append_entries", details)
            }
            Body::Appended { outcome, .. } => (
                "append_entries_reply",
                match outcome {
                    AppendOutcome::Matched(index) => vec![("success", json!(true)), ("match_index", json!(index.0))],
                    AppendOutcome::Conflict { prev, first, .. } => vec![
                        ("success", json!(false)),
                        ("prev_index", json!(prev.index.0)),
                        ("try_index", json!(first.0)),
                    ],
                },
            ),
            Body::ReadIndex { .. } => ("read_index", Vec::new()),
            Body::ReadIndexIs { index, .. } => ("read_index_reply", vec![("index", json!(index.0))]),
            Body::InstallSnapshot(InstallSnapshot { last, number, done, .. }) => {
                let mut details = position_facts("last_index", "last_term", *last).to_vec();
                details.extend([("chunk", json!(number)), ("done", json!(done))]);
                ("install_snapshot", details)
            }
            Body::Installing { last, next } => {
                let mut details = position_facts("last_index", "last_term", *last).to_vec();
                details.push(("next_chunk", json!(next)));
                ("install_snapshot_reply", details)
            }
            Body::TimeoutNow => ("timeout_now", Vec::new()),
            Body::Heartbeat { .. } => ("heartbeat", Vec::new()),
            Body::HeartbeatReply { .. } => ("heartbeat_reply", Vec::new()),
        };
        labelled(kind, message.term, details)
    }
}

fn position_facts(index: &'static str, term: &'static str, position: Position) -> [(&'static str, Value); 2] {
    [(index, json!(position.index.0)), (term, json!(position.term.0))]
}

fn labelled(kind: &'static str, term: raft::Term, details: Vec<(&'static str, Value)>) -> Label {
    Label::new(kind, facts([("term", json!(term.0))].into_iter().chain(details)))
}

impl<A: Application> Observable for Replicated<A> {
    fn looks(&self, number: impl Fn(NodeId) -> usize) -> Vec<Look> {
        self.raft().looks(number)
    }

    fn label(message: &raft_kv::Message) -> Label {
        match message {
            raft_kv::Message::Raft(message) => Raft::label(message),
            raft_kv::Message::Forward { id, term, .. } => labelled("forward", *term, vec![("request", json!(id.0))]),
            raft_kv::Message::Administer { id, term, .. } => {
                labelled("administer", *term, vec![("request", json!(id.0))])
            }
            raft_kv::Message::Forwarded { id, term, result } => {
                let result = match result {
                    Forwarding::Applied(_) => "applied",
                    Forwarding::NotLeader => "not_leader",
                    Forwarding::Overloaded => "overloaded",
                    Forwarding::Done => "done",
                    Forwarding::Refused(_) => "refused",
                };
                labelled("forward_reply", *term, vec![("request", json!(id.0)), ("result", json!(result))])
            }
        }
    }
}
