//! State for Raft scripts: the commands, each node's options and application state, and the state that all nodes share.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netbelt_protocols::raft::{self, Config, Index, Raft, Recovered, Recovery, Ticket};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::trace::facts::object;
use serde_json::json;

use super::writes::Writes;
use crate::raft::checker::Checker;
use crate::script::{Late, Node};

pub enum Own {
    /// Proposes a command on a node.
    Propose(usize, String),
    /// Sends a client's write to any node.
    Write(usize, String),
    /// Requests a linearizable read from a node.
    Read(usize),
    /// Makes a node take a snapshot and compact its log.
    Snapshot(usize),
    /// Transfers leadership from the first node to the second.
    Transfer(usize, usize),
    /// Requests the leader to add a node. The given options override the default settings for the new node.
    Add(usize, Vec<Setting>),
    /// Requests the leader to remove a node.
    Remove(usize),
    /// Shows how far a leader has replicated its log to each follower.
    Progress(usize),
}

#[derive(Clone, Default)]
pub struct RaftScript {
    pub(super) checker: Checker,
    pub(super) latest_ticket: u64,
    /// Results of reads and writes that the script has not reported yet.
    pub(super) answers: Vec<Late>,
    /// The result of the latest read on each node, as `expect` shows it.
    pub(super) latest_reads: BTreeMap<usize, String>,
    pub(super) refused: BTreeMap<Ticket, raft::Refusal>,
    /// Each node's log as last written to the trace: the first index, and the term of each entry.
    pub(super) shown_logs: BTreeMap<usize, (u64, Vec<u64>)>,
}

impl RaftScript {
    /// Returns every entry that a node has ever committed.
    pub(crate) fn committed(&self) -> impl Iterator<Item = &raft::Entry> {
        self.checker.committed.values().map(|(entry, _)| entry)
    }

    /// Reports a read. `found` is `None` if the node has abandoned it.
    pub(super) fn answer(&mut self, node: usize, found: Option<&Application>) {
        self.latest_reads.insert(node, found.map_or("none".to_owned(), |state| state.data.join(",")));
        let json = match found {
            Some(state) => json!({ "id": node, "read": state.data, "index": state.applied.0 }),
            None => json!({ "id": node, "read": null, "error": "no leader" }),
        };
        self.answers.push(Late { ok: found.is_some(), facts: object(json) });
    }
}

#[derive(Clone, Copy)]
pub enum Setting {
    /// True if elections start with a pre-vote (Raft thesis §9.6).
    PreVote(bool),
    /// If true, a leader steps down when it loses its majority, and a node rejects vote requests while it has a live leader (Raft thesis
    /// §4.2.3, §6.2).
    CheckQuorum(bool),
    /// Size limit of an append in bytes. With a limit of 1, each append carries one entry.
    MaxAppend(usize),
}

#[derive(Clone, Copy)]
pub struct Settings {
    pub(super) pre_vote: bool,
    pub(super) check_quorum: bool,
    pub(super) max_append: Option<usize>,
}

impl Default for Settings {
    fn default() -> Self {
        Self { pre_vote: true, check_quorum: true, max_append: None }
    }
}

#[derive(Clone, Default)]
pub struct Application {
    /// The commit index that script output shows. Updated only when the node has no pending disk writes.
    pub(super) commit: Index,
    pub(super) applied: Index,
    pub(super) data: Vec<String>,
    /// The snapshot chunks received from the leader so far.
    pub(super) incoming: Vec<Bytes>,
    /// The snapshot chunks that followers need, as pairs of follower and chunk number.
    pub(super) requested_chunks: Vec<(NodeId, u64)>,
    pub(super) pending_reads: BTreeSet<Ticket>,
    pub(super) writes: Writes,
}

/// Rebuilds a node's Raft state and application state from its disk.
pub(super) fn recover(state: &Node<RaftScript>, node: usize, initial_nodes: usize) -> (Raft, Application) {
    let config = config(state, node, initial_nodes);
    let mut recovery = Recovery::new(config.initial.clone());
    let mut parts = Vec::new();
    let mut data = Vec::new();
    for record in state.disk.iter().cloned() {
        match recovery.push(record) {
            Recovered::Nothing => {}
            Recovered::Begun => parts.clear(),
            Recovered::Chunk(part) => parts.push(part),
            Recovered::Whole => data = decode(&parts),
        }
    }
    let raft = Raft::recovered(config, recovery).expect("a disk has what became durable, from the beginning");
    let commit = raft.commit_index();
    let applied = raft.last_applied();
    let writes = Writes::since(raft.hard_state().current_term);
    (raft, Application { commit, applied, data, writes, ..Application::default() })
}

/// Returns the Raft configuration of a node. A node that is added later starts with an empty member list.
fn config(state: &Node<RaftScript>, node: usize, initial_nodes: usize) -> Config {
    let Settings { pre_vote, check_quorum, max_append } = state.settings;
    let known = if node <= initial_nodes { initial_nodes } else { 0 };
    let voters = (1..=known).map(NodeId::numbered);
    let usual = Config::new(NodeId::numbered(node), (state.boot + 1) << 32, voters);
    Config {
        pre_vote,
        check_quorum,
        max_append_bytes: max_append.unwrap_or(usual.max_append_bytes),
        retained_bytes: 0,    // a snapshot compacts the log immediately
        apply_batch: 1 << 32, // apply all committed entries within one script line
        ..usual
    }
}

/// Encodes the list of applied commands as a snapshot.
pub(super) fn encode(data: &[String]) -> Bytes {
    serde_json::to_vec(data).expect("texts are JSON").into()
}

pub(super) fn decode(parts: &[Bytes]) -> Vec<String> {
    serde_json::from_slice(&parts.concat()).expect("the parts are those that were made")
}

/// Returns the number in a node name, such as 3 for `n3`.
pub(super) fn number(node: NodeId) -> usize {
    node.as_str().strip_prefix('n').and_then(|number| number.parse().ok()).expect("simulated nodes are numbered")
}
