//! Applying committed entries, and persisting the commit index.

use std::assert_matches;

use super::*;

#[test]
fn large_commit_is_applied_in_batches() {
    let mut node = TestNode::with_log(1, &[1; 10_000]);
    let effects = node.append(3, 1, (1, 10_000), &[], 10_000);
    assert_eq!((effects.committed().len(), node.machine.commit_index()), (4096, Index(10_000)));
    assert!(effects.timers.contains_key(&Timer::Apply));
    node.step(Input::Requested(Command::Read { ticket: Ticket(1) }));
    node.fire(Timer::Flush);
    let early = node.receive(3, 1, Body::ReadIndexIs { question: 0, index: Index(10_000) });
    assert!(early.events.is_empty(), "4096 of 10000 are applied: {:?}", early.events);
    assert_eq!(node.fire(Timer::Apply).committed().len(), 4096);
    let effects = node.fire(Timer::Apply);
    assert_eq!((effects.committed().last(), effects.timers.len()), (Some(&Index(10_000)), 0));
    assert_matches!(effects.events.last(), Some(Event::ReadReady { .. }));
}

/// The commit index is persisted, so that a restarted node can serve its committed data even without a majority.
#[test]
fn restarted_node_applies_committed_entries_without_leader() {
    let mut node = TestNode::with_log(1, &[1]);
    node.machine.config.note_commit = Duration::from_millis(1);
    let mut records = vec![hard_state_record(1, None), Record::Append(entries(1, &[1]))];
    let effects = node.append(2, 1, (1, 1), &[1, 1], 2);
    assert!(effects.timers.contains_key(&Timer::Note));
    assert_matches!(effects.persisted[..], [Record::Append(_)], "it is not known before the append: {effects:?}");
    records.extend(effects.persisted);
    let effects = node.append(2, 1, (1, 3), &[1], 3);
    assert!(
        matches!(effects.persisted[..], [Record::Committed(Index(2)), Record::Append(_)]),
        "the next append takes it along: {effects:?}"
    );
    records.extend(effects.persisted);
    let effects = node.fire(Timer::Note);
    assert_matches!(effects.persisted[..], [Record::Committed(Index(3))], "nothing else comes: {effects:?}");
    records.extend(effects.persisted);
    assert!(node.fire(Timer::Note).persisted.is_empty(), "once is enough");

    let config = node.machine.config.clone();
    let mut restarted = TestNode::unstarted(Raft::recover(config, records).unwrap());
    let events = restarted.step(Input::Started).events;
    assert_matches!(&events[..], [Event::Committed(entries)] if entries.len() == 3, "{events:?}");
    assert_eq!((restarted.machine.commit_index(), restarted.machine.log().last().index), (Index(3), Index(4)));
}

#[test]
fn commit_index_is_persisted_again_after_snapshot() {
    let mut node = TestNode::with_log(1, &[1]);
    node.machine.config.note_commit = Duration::from_millis(1);
    node.append(2, 1, (1, 1), &[1, 1], 3);
    node.fire(Timer::Note);
    let begin_records = node.step(Input::Requested(Command::BeginSnapshot)).persisted;
    let end_records = node.step(Input::Requested(Command::EndSnapshot)).persisted;
    node.append(2, 1, (1, 3), &[1], 4);
    let effects = node.append(2, 1, (1, 4), &[1], 4).persisted;
    assert_matches!(effects[..], [Record::Committed(Index(4)), Record::Append(_)], "{effects:?}");
    let raft = Raft::recover(node.machine.config.clone(), begin_records.into_iter().chain(end_records)).unwrap();
    assert_eq!((raft.commit_index(), raft.last_applied()), (Index(3), Index(3)));
}
