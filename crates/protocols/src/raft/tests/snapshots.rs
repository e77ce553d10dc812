//! Tests of taking, sending and installing snapshots, and of log compaction (Raft §7, Figure 13).

use std::assert_matches;

use super::*;

/// Returns a follower that has applied `through` entries of term 1.
fn follower_with_applied(through: u64) -> TestNode {
    let mut node = TestNode::with(3, vec![hard_state_record(1, None)]);
    node.append(2, 1, (0, 0), &vec![1; through as usize], through);
    assert_eq!(node.machine.last_applied(), Index(through));
    node
}

impl TestNode {
    pub(super) fn snapshot(&mut self) -> Vec<Record> {
        let mut records = self.step(Input::Requested(Command::BeginSnapshot)).persisted;
        records.extend(self.step(Input::Requested(Command::SnapshotChunk(Bytes::from_static(b"all")))).persisted);
        records.extend(self.step(Input::Requested(Command::EndSnapshot)).persisted);
        records
    }

    fn install(&mut self, term: u64, last: Position, number: u64, done: bool) -> StepEffects {
        let data = Bytes::from(format!("part {number}"));
        let configuration = Configuration::of_voters((1..=3).map(n));
        let part = InstallSnapshot { last, configuration, number, data, done };
        self.receive(2, term, Body::InstallSnapshot(part))
    }
}

impl StepEffects {
    fn next_chunk_numbers(&self) -> Vec<u64> {
        let next = |(_, message): &(NodeId, Message)| match message.body {
            Body::Installing { next, .. } => Some(next),
            _ => None,
        };
        self.sent.iter().filter_map(next).collect()
    }

    fn chunks_sent(&self) -> Vec<u64> {
        let number = |(_, message): &(NodeId, Message)| match &message.body {
            Body::InstallSnapshot(part) => Some(part.number),
            _ => None,
        };
        self.sent.iter().filter_map(number).collect()
    }

    pub(super) fn chunks_wanted(&self) -> Vec<u64> {
        let wanted = |event: &Event| if let Event::ChunkWanted { number, .. } = event { Some(*number) } else { None };
        self.events.iter().filter_map(wanted).collect()
    }
}

fn without_retained_entries(mut node: TestNode) -> TestNode {
    node.machine.config.retained_bytes = 0;
    node
}

fn leader_with_compacted_log() -> TestNode {
    let mut node = without_retained_entries(TestNode::leader(2, &[1, 1]));
    node.matched(2, 2, 3);
    node.snapshot();
    node
}

/// Returns the rejection with which an empty follower answers the leader's first append.
fn empty_log() -> Body {
    let outcome = AppendOutcome::Conflict { prev: at(1, 2), first: Index(1), term: None };
    Body::Appended { round: Round(0), outcome }
}

#[test]
fn snapshot_replaces_only_applied_entries() {
    let mut node = without_retained_entries(follower_with_applied(3));
    node.append(2, 1, (1, 3), &[1], 3);
    let records = node.snapshot();
    assert_matches!(&records[0], Record::SnapshotBegin(Checkpoint { last, .. }) if *last == at(1, 3));
    assert_eq!(records[1], Record::SnapshotTail(entries(4, &[1])), "what came after it is kept with it");
    assert_eq!((node.machine.log().first_index(), node.machine.snapshot()), (Index(4), at(1, 3)));
}

#[test]
fn long_log_is_compacted_in_batches_with_pauses() {
    let mut node = without_retained_entries(follower_with_applied(1500));
    node.snapshot();
    assert_eq!((node.machine.log().first_index(), node.machine.snapshot()), (Index(513), at(1, 1500)));
    assert_eq!(node.fire(Timer::Compact).timers[&Timer::Compact].start().as_millis(), 4);
    assert_eq!(node.machine.log().first_index(), Index(1025));
    assert!(node.fire(Timer::Compact).timers.is_empty());
    assert!(node.machine.log().is_empty());
}

#[test]
fn compaction_retains_latest_entries_for_lagging_followers() {
    let mut node = follower_with_applied(5);
    node.machine.config.retained_bytes = 2 * entries(1, &[1])[0].size();
    node.snapshot();
    assert_eq!((node.machine.log().first_index(), node.machine.snapshot()), (Index(4), at(1, 5)));
}

/// Records reach the disk in order, so a crash can lose only the newest records. Recovery must work however many of them are lost.
#[test]
fn crash_during_snapshot_loses_no_entries() {
    let mut node = without_retained_entries(TestNode::with(3, vec![]));
    let mut records = vec![hard_state_record(1, None)];
    records.extend(node.append(2, 1, (0, 0), &[1, 1, 1, 1], 3).persisted);
    let before = records.len();
    records.extend(node.step(Input::Requested(Command::BeginSnapshot)).persisted);
    records.extend(node.append(2, 1, (1, 4), &[1], 4).persisted);
    records.extend(node.step(Input::Requested(Command::SnapshotChunk(Bytes::from_static(b"one")))).persisted);
    records.extend(node.receive(3, 2, Body::Vote { ballot: Ballot::Vote, granted: false }).persisted);
    records.extend(node.step(Input::Requested(Command::SnapshotChunk(Bytes::from_static(b"two")))).persisted);
    records.extend(node.step(Input::Requested(Command::EndSnapshot)).persisted);
    let config = || Config::new(n(ME), 0, (1..=3).map(n));
    for cut in before..=records.len() {
        let raft = Raft::recover(config(), records[..cut].iter().cloned()).unwrap();
        let appended = records[..cut].contains(&Record::Append(entries(5, &[1])));
        assert_eq!(raft.log().last(), at(1, if appended { 5 } else { 4 }), "cut at {cut}");
        let whole = cut == records.len();
        assert_eq!(raft.last_applied(), Index(if whole { 3 } else { 0 }), "cut at {cut}");
    }
    // Once the snapshot is complete, recovery does not need the records before it.
    let without = Raft::recover(config(), records[before..].iter().cloned()).unwrap();
    assert_eq!(without, Raft::recover(config(), records.clone()).unwrap());
    assert_eq!(without.hard_state(), node.machine.hard_state());
    let unfinished = Raft::recover(config(), records[before..records.len() - 1].iter().cloned());
    assert_matches!(unfinished, Err(ConfigError::Incomplete(_)), "but before that it is");
}

#[test]
fn recovery_ignores_incomplete_snapshot() {
    let mut recovery = Recovery::new(Configuration::default());
    let begin = |index| {
        let configuration = Configuration::default();
        Record::SnapshotBegin(Checkpoint { hard_state: HardState::default(), last: at(1, index), configuration })
    };
    let chunk = |text: &'static str| Record::SnapshotChunk(Bytes::from_static(text.as_bytes()));
    assert_eq!(recovery.push(chunk("stray")), Recovered::Nothing);
    assert_eq!(recovery.push(begin(7)), Recovered::Begun);
    assert_eq!(recovery.push(chunk("a")), Recovered::Chunk(Bytes::from_static(b"a")));
    // An `Append` record in the middle of a snapshot means that the follower abandoned the snapshot and received entries instead.
    assert_eq!(recovery.push(Record::Append(entries(1, &[1]))), Recovered::Nothing);
    assert_eq!(recovery.push(chunk("b")), Recovered::Nothing);
    assert_eq!(recovery.push(Record::SnapshotEnd), Recovered::Nothing);
    assert_eq!(recovery.push(begin(7)), Recovered::Begun);
    assert_eq!(recovery.push(Record::SnapshotEnd), Recovered::Whole);
    let raft = Raft::recovered(Config::new(n(ME), 0, (1..=3).map(n)), recovery).unwrap();
    assert_eq!((raft.log().base(), raft.commit_index()), (at(1, 7), Index(7)));
}

#[test]
fn follower_persists_snapshot_chunks_before_acknowledging() {
    let mut node = TestNode::with(3, vec![]);
    assert_eq!(node.install(1, at(1, 9), 0, false).next_chunk_numbers(), [1]);
    assert_eq!(node.install(1, at(1, 9), 1, false).next_chunk_numbers(), [2]);
    let effects = node.install(1, at(1, 9), 2, true);
    assert_eq!(
        effects.order[..5],
        ["persist", "emit", "persist", "emit", "send"],
        "its end is durable before anybody is told"
    );
    assert_eq!(effects.outcomes(), [AppendOutcome::Matched(Index(9))]);
    assert_matches!(effects.events[1], Event::Restored { last } if last == at(1, 9));
    assert_eq!((node.machine.log().base(), node.machine.last_applied()), (at(1, 9), Index(9)));
    node.append(2, 1, (1, 9), &[1], 10);
    assert_eq!(node.machine.commit_index(), Index(10), "the log goes on from there");
}

#[test]
fn duplicate_or_reordered_chunks_are_harmless() {
    let mut node = TestNode::with(3, vec![]);
    assert_eq!(node.install(1, at(1, 9), 1, true).next_chunk_numbers(), [0]);
    assert_eq!(node.machine.last_applied(), Index(0));
    node.install(1, at(1, 9), 0, false);
    assert_eq!(node.install(1, at(1, 9), 0, false).next_chunk_numbers(), [1], "the first part twice");
    node.install(1, at(1, 9), 1, false);
    let again = node.install(1, at(1, 9), 1, false);
    assert_eq!((again.next_chunk_numbers(), again.persisted.len()), (vec![2], 0));
    assert_eq!(node.install(1, at(1, 8), 2, true).next_chunk_numbers(), [0], "a part of another snapshot");
    assert_eq!(node.install(1, at(1, 9), 0, false).next_chunk_numbers(), [1], "it begins anew");
}

#[test]
fn follower_ignores_outdated_snapshot() {
    let mut node = follower_with_applied(5);
    let effects = node.install(1, at(1, 4), 0, true);
    assert_eq!((effects.persisted.len(), effects.outcomes()), (0, vec![AppendOutcome::Matched(Index(4))]));
    assert_eq!(node.machine.log().last(), at(1, 5));
}

/// A follower keeps the entries that follow a matching snapshot (Raft, Figure 13, InstallSnapshot RPC, rule 6).
#[test]
fn follower_keeps_newer_entries_if_snapshot_matches_its_log() {
    let mut node = TestNode::with_log(1, &[1, 1, 1]);
    let effects = node.install(1, at(1, 2), 0, true);
    assert_eq!(effects.persisted[1], Record::SnapshotTail(entries(3, &[1])));
    assert_eq!((node.machine.log().base(), node.machine.log().last()), (at(1, 2), at(1, 3)));
    let mut other = TestNode::with_log(2, &[1, 1, 1]);
    other.install(2, at(2, 2), 0, true);
    assert_eq!((other.machine.log().base(), other.machine.log().last()), (at(2, 2), at(2, 2)), "another log goes");
}

#[test]
fn leader_sends_snapshot_if_follower_needs_compacted_entries() {
    let mut node = leader_with_compacted_log();
    assert_eq!(node.machine.log().first_index(), Index(4));
    let effects = node.receive(3, 2, empty_log());
    assert_eq!(effects.chunks_wanted(), [0]);
    let offer = |number, done| Command::OfferChunk { to: n(3), number, data: Bytes::from_static(b"x"), done };
    let effects = node.step(Input::Requested(offer(0, false)));
    assert_matches!(&effects.sent[0].1.body, Body::InstallSnapshot(part) if part.last == at(2, 3) && part.number == 0);
    let request_chunk = |next| Body::Installing { last: at(2, 3), next };
    assert_eq!(node.receive(3, 2, request_chunk(1)).chunks_wanted(), [1]);
    node.step(Input::Requested(offer(1, false)));
    assert!(node.receive(3, 2, request_chunk(1)).chunks_wanted().is_empty(), "a late answer");
    assert_eq!(node.receive(3, 2, request_chunk(0)).chunks_wanted(), [0], "the follower has restarted");
    node.step(Input::Requested(offer(0, true)));
    node.propose("y");
    node.fire(Timer::Flush);
    let effects = node.matched(3, 2, 3);
    assert!(effects.events.iter().any(|event| matches!(event, Event::ChunksUnwanted { to } if *to == n(3))));
    assert_eq!(effects.appends()[0].1.prev, at(2, 3), "and then the entries that follow it");
}

/// Passes a message of n3 to the leader, and supplies the chunks that it wants. Returns the numbers of the chunks that it sends.
fn supply(node: &mut TestNode, from_follower: Body) -> Vec<u64> {
    let mut effects = node.receive(3, 2, from_follower);
    let mut sent = effects.chunks_sent();
    while let [number] = effects.chunks_wanted()[..] {
        let offer = Command::OfferChunk { to: n(3), number, data: Bytes::from_static(b"x"), done: number == 9 };
        effects = node.step(Input::Requested(offer));
        sent.extend(effects.chunks_sent());
    }
    sent
}

fn wants(next: u64) -> Body {
    Body::Installing { last: at(2, 3), next }
}

fn acknowledges(round: u64) -> Body {
    Body::Appended { round: Round(round), outcome: AppendOutcome::Matched(Index(0)) }
}

#[test]
fn window_of_chunks_grows_with_each_acknowledgement() {
    let mut node = leader_with_compacted_log();
    assert_eq!(supply(&mut node, empty_log()), [0]);
    assert_eq!(supply(&mut node, wants(1)), [1, 2]);
    assert_eq!(supply(&mut node, wants(3)), [3, 4, 5, 6]);
    assert_eq!(supply(&mut node, wants(2)), [0; 0], "an overtaken response");
    assert_eq!(supply(&mut node, wants(6)), [7, 8, 9]);
    assert_eq!(node.machine.installed_bytes(n(3)), Some(6));

    let mut node = leader_with_compacted_log();
    node.observe(Observation::RoundTrip(n(3), Duration::from_millis(400)));
    assert_eq!(supply(&mut node, empty_log()), [0]);
    assert_eq!(supply(&mut node, wants(1)), Vec::from_iter(1..10), "a measured link starts with a large window");
}

#[test]
fn chunk_is_resent_only_if_later_append_is_acknowledged_first() {
    let mut node = leader_with_compacted_log();
    for message in [empty_log(), wants(1), wants(3)] {
        supply(&mut node, message);
    }
    for _ in 0..30 {
        node.advance_time(Duration::from_secs(1));
        node.matched(2, 2, 3);
        assert_eq!(node.fire(Timer::Heartbeat).chunks_sent(), [0; 0]);
    }
    assert_eq!(supply(&mut node, acknowledges(0)), [0; 0], "that append was ahead of the chunks");
    assert_eq!(supply(&mut node, acknowledges(1)), [3]);
    assert_eq!(supply(&mut node, wants(5)), [5, 6, 7, 8, 9], "chunk 4 had arrived");
}

/// A follower that cannot decode the snapshot acknowledges heartbeats but no chunks. It must not block the leader's log compaction.
#[test]
fn leader_restarts_snapshot_transfer_after_timeout() {
    let mut node = leader_with_compacted_log();
    assert_eq!(node.receive(3, 2, empty_log()).chunks_wanted(), [0]);
    let offer = Command::OfferChunk { to: n(3), number: 0, data: Bytes::from_static(b"x"), done: false };
    node.step(Input::Requested(offer));
    for heartbeat in 1..=200 {
        node.advance_time(Duration::from_millis(50));
        node.matched(2, 2, 3);
        node.receive(3, 2, empty_log());
        let effects = node.fire(Timer::Heartbeat);
        let is_aborted =
            effects.events.iter().any(|event| matches!(event, Event::ChunksUnwanted { to } if *to == n(3)));
        assert_eq!(is_aborted, heartbeat == 200, "after {:?}", node.now);
    }
    assert_eq!(node.receive(3, 2, empty_log()).chunks_wanted(), [0]);
}

/// A node with a large state rarely takes a snapshot, so its log grows long. Without a memory limit, the log could use as much memory as
/// the state itself.
#[test]
fn node_frees_old_entries_if_log_exceeds_memory_limit() {
    let mut node = TestNode::with(3, vec![hard_state_record(1, None)]);
    node.machine.config.memory_bytes = entries(1, &[1, 1]).iter().map(Entry::size).sum();
    node.append(2, 1, (0, 0), &[1; 10], 7);
    assert_eq!(node.machine.log().first_index(), Index(8), "what is not applied stays");
    node.append(2, 1, (1, 10), &[], 10);
    assert_eq!(node.machine.log().first_index(), Index(9), "and so does what there is memory for");
    assert_eq!(node.machine.snapshot(), Position::ORIGIN);
    assert_eq!(node.snapshot().len(), 3, "begin, part and end: nothing has been lost for a snapshot");

    let mut node = TestNode::leader(2, &[1, 1]);
    node.machine.config.memory_bytes = 0;
    node.matched(3, 2, 0);
    node.matched(2, 2, 3);
    assert_eq!(node.machine.log().first_index(), Index(1), "n3 is there, and has none");
    node.matched(3, 2, 2);
    node.propose("x");
    node.fire(Timer::Flush);
    node.matched(2, 2, 4);
    assert_eq!(node.machine.log().first_index(), Index(3));
}

/// Based on the etcd-io/raft test `slow_follower_after_compaction`. Unlike in etcd, a heartbeat response does not free the send window.
#[test]
fn slow_follower_gets_snapshot_after_log_compaction() {
    let mut node = TestNode::leader(2, &[1]);
    node.machine.config.retained_bytes = 1;
    node.machine.config.window.appends = 2;
    node.matched(2, 2, 2);
    node.matched(3, 2, 2);
    for _ in 0..4 {
        node.propose("x");
        node.fire(Timer::Flush);
        node.matched(3, 2, node.machine.log().last().index.0);
    }
    assert_eq!(node.machine.progress().unwrap()[&n(2)].next_index, Index(5), "its window is full");
    node.snapshot();
    assert_eq!(node.machine.log().first_index(), Index(3), "a reachable follower keeps its entries");
    node.advance_time(Duration::from_millis(150));
    node.matched(3, 2, 6);
    node.fire(Timer::Heartbeat);
    let prev = node.fire(Timer::Heartbeat).appends()[0].1.prev;
    assert_eq!(prev, Position::ORIGIN, "what came before its next entry is gone");
    assert_eq!(node.matched(2, 2, 0).chunks_wanted(), [0]);
}

#[test]
fn unreachable_follower_gets_no_snapshot() {
    let mut node = leader_with_compacted_log();
    assert_eq!(supply(&mut node, empty_log()), [0]);
    node.advance_time(Duration::from_secs(60));
    node.matched(2, 2, 3);
    let effects = node.fire(Timer::Heartbeat);
    assert!(effects.events.iter().any(|event| matches!(event, Event::ChunksUnwanted { to } if *to == n(3))));
    node.propose("x");
    assert!(node.fire(Timer::Flush).chunks_wanted().is_empty());
    // The follower becomes reachable again and acknowledges a heartbeat.
    let effects = node.receive(3, 2, Body::Appended { round: Round(0), outcome: AppendOutcome::Matched(Index(0)) });
    assert_eq!(effects.chunks_wanted(), [0]);
}

#[test]
fn follower_accepts_append_that_overlaps_its_snapshot() {
    let mut node = without_retained_entries(follower_with_applied(3));
    node.snapshot();
    let effects = node.append(2, 1, (1, 1), &[1, 1, 1], 4);
    assert_eq!(effects.outcomes(), [AppendOutcome::Matched(Index(4))]);
    assert_eq!(effects.persisted, [Record::Append(entries(4, &[1]))]);
    assert_eq!(node.append(2, 1, (0, 0), &[1], 4).outcomes(), [AppendOutcome::Matched(Index(1))]);
}
