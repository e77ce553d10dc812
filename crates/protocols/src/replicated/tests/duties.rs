//! The lease clock, prompt commits and tagged writes.

use std::time::Duration;

use netbelt_wire::node_id::NodeId;

use super::{answer, leader, write};
use crate::kv::entry::Entry;
use crate::kv::leases::{LeaseId, MAX_TICK, TICK_INTERVAL};
use crate::kv::request::{OpResult, Read, Reply, Request};
use crate::kv::txn::{Delete, Lifetime, Op, Span};
use crate::kv::{EncodedRequest, Outcome, StoreNode};
use crate::protocol::Input;
use crate::protocol::testing::{Bench, StepEffects};
use crate::raft::{self, Append, AppendOutcome, Ballot, Body, Payload, Position, Round, Term};
use crate::replicated::{Answer, Application, Ask, Command, Message, RequestId, Timer};

const TTL: Duration = Duration::from_secs(1);

impl Bench<StoreNode> {
    /// Returns the leader of term 2, with the lease 1. Only n2 has responded to it.
    pub(super) fn with_lease() -> Self {
        let mut bench = Self::unstarted(leader());
        for request in [Request::Switch, Request::Grant { id: LeaseId::new(1), ttl: TTL }] {
            bench.ask(request.encode(None).unwrap());
            bench.commit();
        }
        bench
    }

    pub(super) fn ask(&mut self, request: EncodedRequest) -> StepEffects<StoreNode> {
        let id = RequestId(self.records.len() as u64);
        self.step(Input::Requested(Command { id, ask: Ask::Write(request), timeout: 100 * TTL }))
    }

    pub(super) fn deliver(&mut self, from: usize, term: Term, body: Body) -> StepEffects<StoreNode> {
        let message = Message::Raft(raft::Message { term, body });
        self.step(Input::Received { from: NodeId::numbered(from), message })
    }

    fn acknowledge(&mut self, from: usize) -> StepEffects<StoreNode> {
        let Position { term, index } = self.machine.raft().log().last();
        self.deliver(from, term, Body::Appended { round: Round::default(), outcome: AppendOutcome::Matched(index) })
    }

    pub(super) fn commit(&mut self) -> StepEffects<StoreNode> {
        self.fire(Timer::Raft(raft::Timer::Flush));
        self.acknowledge(2)
    }

    /// Delivers a committed entry from n2, as the leader of term 3.
    pub(super) fn follow(&mut self, payload: Payload) -> StepEffects<StoreNode> {
        let prev = self.machine.raft().log().last();
        let position = Position { term: Term(3), index: prev.index.next() };
        let entries = vec![raft::Entry { position, payload }];
        self.deliver(
            2,
            Term(3),
            Body::Append(Append { prev, entries, commit: position.index, round: Round::default() }),
        )
    }

    fn lease_clock(&self) -> Duration {
        self.machine.store().leases().clock()
    }
}

#[test]
fn correction_applies_only_on_the_leader_and_to_the_expected_address() {
    let correct = |bench: &mut Bench<StoreNode>, node, from: &str, to: &str| {
        bench.machine.correct_addr(NodeId::numbered(node), from.to_owned(), to.to_owned());
        let sent = bench.fire(Timer::Deadline).sent;
        assert!(sent.iter().all(|(_, message)| matches!(message, Message::Raft(_))), "it is never forwarded");
        let members = bench.machine.raft().configuration().members();
        members.values().map(|member| member.addr.clone()).collect::<Vec<_>>()
    };
    let mut bench = Bench::with_lease();
    assert_eq!(correct(&mut bench, 4, "", "removed:1"), ["", "", ""]);
    assert_eq!(correct(&mut bench, 3, "updated:1", "late:1"), ["", "", ""]);
    assert_eq!(correct(&mut bench, 3, "", "new:1"), ["", "", "new:1"]);
    bench.follow(Payload::Noop);
    assert_eq!(correct(&mut bench, 3, "new:1", "newer:1"), ["", "", "new:1"]);
}

#[test]
fn paused_leader_ends_no_lease_whose_keep_alive_waits() {
    let mut bench = Bench::with_lease();
    bench.advance_time(10 * TTL);
    bench.fire(Timer::Deadline);
    bench.ask(Request::KeepAlive(LeaseId::new(1).into_iter().collect()).encode(None).unwrap());
    bench.commit();
    assert_eq!((bench.machine.store().leases().count(), bench.lease_clock()), (1, MAX_TICK));
}

/// The append that deposes the leader also has its successor's tick.
#[test]
fn returning_leader_counts_no_time_twice() {
    let mut bench = Bench::with_lease();
    bench.advance_time(TICK_INTERVAL);
    bench.follow(Payload::Command(Entry::tick(TICK_INTERVAL).into_bytes()));
    bench.deliver(2, Term(3), Body::TimeoutNow);
    bench.deliver(2, Term(4), Body::Vote { ballot: Ballot::Vote, granted: true });
    for _ in 0..2 {
        bench.commit();
        bench.commit();
        assert_eq!(bench.lease_clock(), bench.now.since_epoch());
        bench.advance_time(TICK_INTERVAL);
    }
}

#[test]
fn leader_ignores_forwarded_tick() {
    let mut bench = Bench::with_lease();
    let message = Message::Forward { id: RequestId(1), term: Term(2), request: Entry::tick(TTL).into_bytes() };
    bench.step(Input::Received { from: NodeId::numbered(2), message });
    bench.commit();
    assert_eq!(bench.lease_clock(), Duration::ZERO);
}

#[test]
fn commit_is_announced_also_to_follower_that_answers_its_probe_later() {
    let mut bench = Bench::with_lease();
    bench.follow(Payload::Noop);
    bench.deliver(2, Term(3), Body::TimeoutNow);
    bench.deliver(2, Term(4), Body::Vote { ballot: Ballot::Vote, granted: true });
    let noop = bench.machine.raft().log().last().index;
    for follower in [2, 3] {
        bench.advance_time(Duration::from_millis(5));
        let sent = bench.acknowledge(follower).sent;
        let [(to, Message::Raft(raft::Message { body: Body::Append(notice), .. }))] = &sent[..] else {
            panic!("n{follower}: {sent:?}")
        };
        assert_eq!((*to, notice.commit), (NodeId::numbered(follower), noop));
        bench.fire(Timer::Raft(raft::Timer::Heartbeat)); // the one for n3 ends before the no-op
    }
}

#[test]
fn follower_answers_forwarded_write_from_its_own_log() {
    let mut bench = Bench::with_lease();
    bench.follow(Payload::Noop);
    let Some((_, Message::Forward { request, .. })) = bench.ask(write(None)).sent.pop() else {
        panic!("not forwarded")
    };
    let answered = bench.follow(Payload::Command(request)).events.into_iter().find_map(answer);
    assert_eq!(answered, Some(Ok(Answer::Reply(Reply::Outcome(Outcome::Set { version: 1 })))));
}

#[test]
fn large_delete_delays_entries_and_reads_but_no_heartbeat() {
    let mut bench = Bench::with_lease();
    for number in 0..10_000 {
        let set =
            EncodedRequest::set(format!("a{number}").into(), "v".into(), Lifetime::Unlimited, None, None).unwrap();
        bench.machine.state.apply(Entry::decode(set.into_bytes()).unwrap(), false);
    }
    let delete = Op::Delete(Delete { span: Span::prefix("a".into()), previous: false });
    bench.ask(Request::Txn(delete.into()).encode(None).unwrap());
    let command = |id, ask| Input::Requested(Command { id: RequestId(id), ask, timeout: 100 * TTL });
    bench.step(command(100, Ask::Write(write(None))));
    let mut events = bench.commit().events;
    events.extend(bench.step(command(101, Ask::ReadStale(Read::Key("a9999".into())))).events);
    events.extend(bench.step(command(102, Ask::Snapshot)).events);
    assert!(events.is_empty() && !bench.machine.store().is_empty() && !bench.machine.raft().is_taking_snapshot());
    assert_eq!(bench.fire(Timer::Raft(raft::Timer::Heartbeat)).sent.len(), 2);
    while bench.machine.application().is_busy() {
        events.extend(bench.fire(Timer::Deadline).events);
    }
    let replies: Vec<_> = events.into_iter().filter_map(answer).map(Result::unwrap).collect();
    let results = Some(vec![OpResult::Delete { version: 10_001, deleted: 10_000, items: Vec::new(), more: false }]);
    let deleted = Reply::Txn { version: 10_001, succeeded: true, results };
    assert_eq!(
        replies,
        [deleted, Reply::Outcome(Outcome::Set { version: 10_002 }), Reply::Record(None)].map(Answer::Reply)
    );
    assert!(bench.machine.raft().is_taking_snapshot());
}
