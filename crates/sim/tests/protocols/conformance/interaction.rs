//! Replays etcd's recorded cluster tests (transcripts) on netbelt's Raft state machine.
//!
//! A transcript is a list of commands with etcd's output. After each command, the roles, logs, hard states (term, vote, commit index) and
//! match indices must equal those of etcd. Individual messages are not compared, because the two implementations send different numbers of
//! them. The replay compensates for three differences:
//!
//! - etcd starts in term 0 with a snapshot of term 1. netbelt does not allow this, so the snapshot gets term 0.
//! - etcd's leader sends a new commit index immediately. netbelt's leader sends it with the next append or heartbeat, so the replay
//!   fires a heartbeat.
//! - etcd batches proposals until its output is read. The replay flushes each proposal immediately.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use bytes::Bytes;
use netbelt_protocols::protocol::{Effect, Effects, Input, Protocol};
use netbelt_protocols::raft::progress::Window;
use netbelt_protocols::raft::{
    Body, Checkpoint, Command, Config, Entry, Event, HardState, Index, Message, Payload, Position, Raft, Record,
    RoleName, Term, Ticket, Timer,
};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

use super::transcript::{Case, read};
use super::{print_uncaptured, vectors};

const JOINT: &str = "joint configurations: here members change one at a time (thesis §4.1)";
const APPLIED: &str = "a configuration counts when it is applied in etcd, and when it is appended here (thesis §4.1)";
const FORGET: &str = "forget-leader is etcd's own";
const UNASKED: &str = "etcd's application sends a snapshot that Raft did not ask for; here only Raft sends one";
const ASYNC: &str =
    "etcd's own interface to a disk thread; here it is the barrier, tested in crates/protocols/src/host.rs";

/// All transcripts. `Ok` means that the transcript is replayed, and `Err` gives the reason why it is skipped.
const TRANSCRIPTS: &[(&str, Result<(), &str>)] = &[
    ("async_storage_writes.txt", Err(ASYNC)),
    ("async_storage_writes_append_aba_race.txt", Err(ASYNC)),
    ("campaign.txt", Ok(())),
    ("campaign_learner_must_vote.txt", Err(APPLIED)),
    ("checkquorum.txt", Ok(())),
    ("confchange_disable_validation.txt", Err(JOINT)),
    ("confchange_v1_add_single.txt", Err(APPLIED)),
    ("confchange_v1_remove_leader.txt", Err(APPLIED)),
    ("confchange_v1_remove_leader_stepdown.txt", Err(APPLIED)),
    ("confchange_v2_add_double_auto.txt", Err(JOINT)),
    ("confchange_v2_add_double_implicit.txt", Err(JOINT)),
    ("confchange_v2_add_single_auto.txt", Err(JOINT)),
    ("confchange_v2_add_single_explicit.txt", Err(JOINT)),
    ("confchange_v2_replace_leader.txt", Err(JOINT)),
    ("confchange_v2_replace_leader_stepdown.txt", Err(JOINT)),
    ("forget_leader.txt", Err(FORGET)),
    ("forget_leader_prevote_checkquorum.txt", Err(FORGET)),
    ("forget_leader_read_only_lease_based.txt", Err(FORGET)),
    ("heartbeat_resp_recovers_from_probing.txt", Ok(())),
    ("lagging_commit.txt", Ok(())),
    ("prevote.txt", Ok(())),
    ("prevote_checkquorum.txt", Ok(())),
    ("probe_and_replicate.txt", Ok(())),
    ("replicate_pause.txt", Ok(())),
    ("single_node.txt", Ok(())),
    ("slow_follower_after_compaction.txt", Ok(())),
    ("snapshot_succeed_via_app_resp.txt", Ok(())),
    ("snapshot_succeed_via_app_resp_behind.txt", Err(UNASKED)),
];

#[test]
fn raft_reaches_same_states_as_etcd() {
    let Some(folder) = vectors("etcd-raft/interaction") else { return };
    let entries = fs::read_dir(&folder).expect("a folder");
    let found: BTreeSet<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    let known: BTreeSet<_> = TRANSCRIPTS.iter().map(|(name, _)| (*name).to_owned()).collect();
    assert_eq!(found, known, "each transcript is in the table");

    let mut differ = Vec::new();
    for (name, fate) in TRANSCRIPTS {
        match fate {
            Err(reason) => print_uncaptured(&format!("left out  {name}: {reason}")),
            Ok(()) => {
                let mut cluster = Cluster::default();
                for case in read(&folder.join(name)) {
                    cluster.run(&case);
                    cluster.compare(&case);
                }
                print_uncaptured(&format!(
                    "{} {name}: {} facts compared",
                    if cluster.differences.is_empty() { "replayed " } else { "DIFFERS  " },
                    cluster.compared
                ));
                differ.extend(cluster.differences);
            }
        }
    }
    assert!(differ.is_empty(), "{differ:#?}");
}

/// A cluster that a transcript controls. Node numbers start at 1.
#[derive(Default)]
struct Cluster {
    nodes: Vec<TestNode>,
    /// Messages in flight, in the order in which they were sent.
    network: Vec<(usize, usize, Message)>,
    compared: usize,
    differences: Vec<String>,
}

struct TestNode {
    raft: Raft,
    now: Time,
    /// Effects that have not been processed yet.
    ready: Vec<Effect<Raft>>,
    /// The last commit index that this node sent to its followers while it was the leader.
    sent_commit: Index,
}

impl TestNode {
    fn step(&mut self, input: Input<Raft>) {
        let mut effects = Effects::new();
        self.raft.step(self.now, input, &mut effects);
        for effect in effects.drain() {
            match effect {
                // The test has no application state, so a snapshot is a single empty chunk.
                Effect::Emit(Event::ChunkWanted { to, number }) => {
                    let offer = Command::OfferChunk { to, number, data: Bytes::new(), done: true };
                    self.step(Input::Requested(offer));
                }
                effect => self.ready.push(effect),
            }
        }
        if let Some(flush) = self.ready.iter().position(|e| matches!(e, Effect::SetTimer(Timer::Flush, _))) {
            self.ready.remove(flush);
            self.step(Input::Elapsed(Timer::Flush));
        }
    }

    fn fire(&mut self, timer: Timer) {
        self.step(Input::Elapsed(timer));
    }

    fn is_leader(&self) -> bool {
        self.raft.role() == RoleName::Leader
    }

    fn has_unsent_commit(&self) -> bool {
        self.is_leader() && self.raft.commit_index() > self.sent_commit
    }

    /// Formats the log like etcd's `raft-log` command.
    fn log(&self) -> Vec<String> {
        let first = self.raft.log().first_index().0;
        let last = self.raft.log().last().index.0;
        if last < first {
            return vec![format!("log is empty: first index={first}, last index={last}")];
        }
        (first..=last)
            .map(|index| self.raft.log().get(Index(index)).expect("within the log"))
            .map(format_entry)
            .collect()
    }

    /// Formats the node's state like etcd's `raft-state` command.
    fn state(&self, number: usize) -> String {
        let role = match self.raft.role() {
            RoleName::Follower => "StateFollower",
            RoleName::PreCandidate => "StatePreCandidate",
            RoleName::Candidate => "StateCandidate",
            RoleName::Leader => "StateLeader",
        };
        let voter = if self.raft.configuration().is_voter(name(number)) { "Voter" } else { "Non-Voter" };
        let lead = self.raft.leader().map_or(0, number_of);
        format!("{number}: {role} ({voter}) Term:{} Lead:{lead}", self.raft.hard_state().current_term.0)
    }

    /// Formats each follower's match index like etcd's `status` command, without the flow-control fields. The leader's own match index is
    /// omitted, because it differs: etcd advances it after the disk sync, but netbelt advances it before the sync.
    fn matched(&self) -> Vec<String> {
        let followers = self.raft.progress().into_iter().flatten();
        followers.map(|(id, progress)| format!("{}: match={}", number_of(*id), progress.match_index.0)).collect()
    }

    /// Formats the hard state like etcd's `HardState`, which omits zero fields.
    fn hard_state(&self) -> String {
        let HardState { current_term, voted_for } = self.raft.hard_state();
        let vote = voted_for.map_or(0, number_of);
        let parts = [("Term", current_term.0), ("Vote", vote as u64), ("Commit", self.raft.commit_index().0)];
        let parts = parts.iter().filter(|(_, value)| *value > 0).map(|(key, value)| format!("{key}:{value}"));
        parts.collect::<Vec<_>>().join(" ")
    }
}

fn format_entry(entry: &Entry) -> String {
    let Position { term, index } = entry.position;
    let data = match &entry.payload {
        Payload::Noop => "",
        Payload::Command(bytes) => std::str::from_utf8(bytes).expect("text was proposed"),
        Payload::Configuration(_) => unreachable!("transcripts that change the members are left out"),
    };
    format!("{}/{} EntryNormal {data:?}", term.0, index.0)
}

fn name(number: usize) -> NodeId {
    NodeId::numbered(number)
}

fn number_of(id: NodeId) -> usize {
    id.as_str()[1..].parse().expect("nodes are numbered")
}

fn numbers(words: &[String]) -> Vec<usize> {
    words.iter().map(|word| word.parse().expect("a node's number")).collect()
}

impl Cluster {
    fn run(&mut self, case: &Case) {
        let one = || -> usize { case.words[0].parse().expect("a node's number") };
        match case.command.as_str() {
            "log-level" | "status" | "raft-state" | "raft-log" | "set-randomized-election-timeout" => {}
            "add-nodes" => self.add_nodes(case),
            "campaign" => self.node(one()).fire(Timer::Election),
            "propose" => {
                let command = Bytes::from(case.words[1].clone());
                self.node(one()).step(Input::Requested(Command::Propose { ticket: Ticket(0), command }));
            }
            "process-ready" => {
                for number in numbers(&case.words) {
                    self.process_ready(number);
                }
            }
            "deliver-msgs" => self.deliver(case),
            "stabilize" if case.words.is_empty() => self.stabilize(&(1..=self.nodes.len()).collect::<Vec<_>>()),
            "stabilize" => self.stabilize(&numbers(&case.words)),
            "tick-heartbeat" => self.node(one()).fire(Timer::Heartbeat),
            "tick-election" => {
                // Advance the clock by one election timeout. A leader sends one heartbeat before the clock advances and one afterwards. Do
                // not fire a follower's election timer, because only the `campaign` command should start an election.
                let node = self.node(one());
                let is_leader = node.is_leader();
                if is_leader {
                    node.fire(Timer::Heartbeat);
                }
                node.now = node.now + *node.raft.config().election_timeout.start();
                if is_leader {
                    node.fire(Timer::Heartbeat);
                }
            }
            "compact" => {
                // Compact the log by taking a snapshot. It covers all applied entries, which include all entries that etcd compacts here.
                let node = self.node(one());
                assert!(node.raft.last_applied().0 >= case.words[1].parse().expect("an index"), "{}", case.location);
                node.step(Input::Requested(Command::BeginSnapshot));
                node.step(Input::Requested(Command::EndSnapshot));
            }
            // netbelt's Raft detects an unreachable peer from missing responses, so this command is ignored.
            "report-unreachable" => {}
            other => panic!("{}: unknown command {other}", case.location),
        }
    }

    fn node(&mut self, number: usize) -> &mut TestNode {
        &mut self.nodes[number - 1]
    }

    fn add_nodes(&mut self, case: &Case) {
        let count: usize = case.words[0].parse().expect("how many");
        let voters: Vec<usize> = case.list("voters").into_iter().flatten().map(|id| id.parse().unwrap()).collect();
        let base = Index(case.option("index").map_or(0, |index| index.parse().expect("an index")));
        let set = |key| case.option(key) == Some("true");
        for _ in 0..count {
            let id = name(self.nodes.len() + 1);
            let usual = Config::new(id, 0, voters.iter().copied().map(name));
            let appends = case.option("inflight").map_or(64, |window| window.parse().expect("a window"));
            let config = Config {
                pre_vote: set("prevote"),
                check_quorum: set("checkquorum"),
                window: Window { appends, ..usual.window },
                retained_bytes: 0,
                ..usual
            };
            let last = Position { term: Term(0), index: base };
            let configuration = config.initial.clone();
            let begin = Record::SnapshotBegin(Checkpoint { hard_state: HardState::default(), last, configuration });
            let raft = Raft::recover(config, [begin, Record::SnapshotEnd]).expect("a configuration that works");
            let mut node = TestNode { raft, now: Time::ZERO, ready: Vec::new(), sent_commit: base };
            if voters.len() > 1 {
                node.step(Input::Started); // skipped for a sole voter, which would elect itself before the `campaign` command
                node.ready.clear();
            }
            self.nodes.push(node);
        }
    }

    /// Sends the node's pending messages and discards its other effects. Records count as durable immediately.
    fn process_ready(&mut self, number: usize) {
        let node = self.node(number);
        if node.has_unsent_commit() {
            node.sent_commit = node.raft.commit_index();
            node.fire(Timer::Heartbeat);
        }
        let sent: Vec<_> = std::mem::take(&mut node.ready)
            .into_iter()
            .filter_map(|effect| match effect {
                Effect::Send { to, message } => Some((number, number_of(to), message)),
                Effect::Persist(_)
                | Effect::Meanwhile { .. }
                | Effect::Emit(_)
                | Effect::EmitAtOnce(_)
                | Effect::SetTimer(..)
                | Effect::CancelTimer(_) => None,
            })
            .collect();
        self.network.extend(sent);
    }

    fn has_ready(&self, number: usize) -> bool {
        let node = &self.nodes[number - 1];
        node.has_unsent_commit() || node.ready.iter().any(|e| matches!(e, Effect::Send { .. } | Effect::Persist(_)))
    }

    fn deliver(&mut self, case: &Case) {
        let drop: Vec<usize> = case.list("drop").into_iter().flatten().map(|id| id.parse().unwrap()).collect();
        let kind = case.option("type");
        for number in numbers(&case.words) {
            self.deliver_to(number, kind);
        }
        self.network.retain(|(_, to, _)| !drop.contains(to));
    }

    /// Delivers the messages in flight to a node, optionally only those of one `kind`. Returns true if any message was delivered.
    fn deliver_to(&mut self, number: usize, kind: Option<&str>) -> bool {
        let due =
            self.network.extract_if(.., |(_, to, message)| *to == number && kind.is_none_or(|k| k == kind_of(message)));
        let due: Vec<_> = due.collect();
        for (from, _, message) in &due {
            let input = Input::Received { from: name(*from), message: message.clone() };
            self.node(number).step(input);
        }
        !due.is_empty()
    }

    fn stabilize(&mut self, numbers: &[usize]) {
        for _ in 0..1000 {
            let mut quiet = true;
            for &number in numbers {
                if self.has_ready(number) {
                    self.process_ready(number);
                    quiet = false;
                }
            }
            for &number in numbers {
                quiet &= !self.deliver_to(number, None);
            }
            if quiet {
                return;
            }
        }
        panic!("the nodes {numbers:?} never come to rest");
    }

    /// Compares the nodes with etcd's output for `case`, and records the differences.
    fn compare(&mut self, case: &Case) {
        let facts: Vec<(String, String)> = match case.command.as_str() {
            "raft-state" => {
                let ours = self.nodes.iter().zip(1..).map(|(node, number)| node.state(number));
                ours.zip(&case.output).map(|(ours, theirs)| (ours, theirs.clone())).collect()
            }
            "status" => {
                let leader = numbers(&case.words)[0];
                let theirs = case.output.iter().filter_map(|line| match_of(line, leader));
                self.node(leader).matched().into_iter().zip(theirs).collect()
            }
            "raft-log" => {
                let ours = self.node(numbers(&case.words)[0]).log();
                vec![(ours.join("; "), case.output.join("; "))]
            }
            _ => {
                let ours = |(number, theirs): (usize, String)| {
                    (format!("{number} {}", self.node(number).hard_state()), format!("{number} {theirs}"))
                };
                hard_states(case).into_iter().map(ours).collect()
            }
        };
        for (ours, theirs) in facts {
            self.compared += 1;
            if ours != theirs {
                self.differences.push(format!("{} {}: {ours}, not {theirs}", case.location, case.command));
            }
        }
    }
}

/// Returns the last hard state of each node in the output of `case`.
fn hard_states(case: &Case) -> BTreeMap<usize, String> {
    let mut states = BTreeMap::new();
    let mut number = (case.command == "process-ready").then(|| numbers(&case.words)[0]);
    for line in &case.output {
        let words: Vec<_> = line.split_whitespace().collect();
        match words.as_slice() {
            [">", of, "handling", "Ready"] => number = Some(of.parse().expect("a node's number")),
            ["HardState", rest @ ..] => {
                let rest: Vec<_> = rest.iter().copied().filter(|part| !part.ends_with(":0")).collect();
                states.insert(number.expect("a hard state is somebody's"), rest.join(" "));
            }
            _ => {}
        }
    }
    states
}

/// Shortens `1: StateReplicate match=5 next=6` to `1: match=5`. Returns `None` for the leader's own line.
fn match_of(line: &str, leader: usize) -> Option<String> {
    let words: Vec<_> = line.split(' ').collect();
    (words[0] != format!("{leader}:")).then(|| format!("{} {}", words[0], words[2]))
}

/// Returns etcd's name for the type of `message`.
fn kind_of(message: &Message) -> &'static str {
    match &message.body {
        Body::RequestVote { .. } => "MsgVote",
        Body::Vote { .. } => "MsgVoteResp",
        Body::Append(_) => "MsgApp",
        Body::Appended { .. } => "MsgAppResp",
        Body::ReadIndex { .. } => "MsgReadIndex",
        Body::ReadIndexIs { .. } => "MsgReadIndexResp",
        Body::InstallSnapshot(_) => "MsgSnap",
        Body::Installing { .. } => "MsgSnapResp",
        Body::TimeoutNow => "MsgTimeoutNow",
        Body::Heartbeat { .. } => "MsgHeartbeat",
        Body::HeartbeatReply { .. } => "MsgHeartbeatResp",
    }
}
