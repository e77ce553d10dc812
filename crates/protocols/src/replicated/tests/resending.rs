//! Forwarded requests and new connections.

use std::time::Duration;

use netbelt_wire::node_id::NodeId;

use super::{Forwarding, Message, leader, write};
use crate::kv::request::Request;
use crate::kv::txn::Lifetime;
use crate::kv::{EncodedRequest, StoreNode};
use crate::protocol::testing::Bench;
use crate::protocol::{Input, Observation};
use crate::raft::{self, Ballot, Body, Payload, Term};
use crate::replicated::{Administration, Application, Ask, Command, RequestId, Timer};

const TIMEOUT: Duration = Duration::from_secs(5);

type Sent = Vec<(NodeId, Message)>;

/// Returns a follower of n2, and its three forwards: an untagged write, a transfer and a tagged write.
fn follower_with_forwards() -> (Bench<StoreNode>, Sent) {
    let mut bench = Bench::unstarted(leader());
    bench.follow(Payload::Noop);
    let command = |id, ask| Input::Requested(Command { id: RequestId(id), ask, timeout: TIMEOUT });
    let mut sent = bench.step(command(1, Ask::Write(write(None)))).sent;
    sent.extend(bench.step(command(2, Ask::Administer(Administration::Transfer(None)))).sent);
    bench.follow(Payload::Command(Request::Switch.encode(None).unwrap().into_bytes()));
    assert!(bench.machine.application().uses_tags());
    sent.extend(bench.step(command(3, Ask::Write(write(None)))).sent);
    assert_eq!(sent.len(), 3);
    (bench, sent)
}

fn connect(bench: &mut Bench<StoreNode>, to: usize) -> Sent {
    bench.observe(Observation::Connected(NodeId::numbered(to))).sent
}

#[test]
fn forwards_are_resent_once_and_unchanged_to_their_leader() {
    let (mut bench, sent) = follower_with_forwards();
    assert_eq!([3, 2, 2].map(|to| connect(&mut bench, to)), [vec![], sent, vec![]]);
}

#[test]
fn forwards_are_resent_with_their_term_while_no_leader_is_known() {
    let (mut bench, sent) = follower_with_forwards();
    bench.deliver(3, Term(4), Body::Vote { ballot: Ballot::Vote, granted: false });
    bench.fire(Timer::Raft(raft::Timer::Election));
    assert_eq!(bench.machine.raft().leader(), None);
    assert_eq!(connect(&mut bench, 2), sent);
}

#[test]
fn rejected_forward_is_not_resent() {
    let (mut bench, sent) = follower_with_forwards();
    let message = Message::Forwarded { id: RequestId(1), term: Term(3), result: Forwarding::NotLeader };
    bench.step(Input::Received { from: NodeId::numbered(2), message });
    assert_eq!(connect(&mut bench, 2), sent[1..]);
}

#[test]
fn forwards_that_have_timed_out_are_not_resent() {
    let (mut bench, _) = follower_with_forwards();
    bench.advance_time(TIMEOUT);
    bench.fire(Timer::Deadline);
    assert_eq!(connect(&mut bench, 2), []);
}

#[test]
fn resent_bytes_are_limited_except_on_the_first_connection() {
    let mut bench = Bench::unstarted(leader());
    bench.follow(Payload::Noop);
    for (first_id, resent) in [(10, vec![0, 1, 2, 3]), (20, vec![1, 3])] {
        let mut sent = Sent::new();
        for (id, bytes) in (first_id..).map(RequestId).zip([100_000, 40_000, 40_000, 1]) {
            let set = EncodedRequest::set("k".into(), "v".repeat(bytes).into(), Lifetime::Unlimited, None, None);
            let command = Command { id, ask: Ask::Write(set.unwrap()), timeout: TIMEOUT };
            sent.extend(bench.step(Input::Requested(command)).sent);
        }
        let place = |again| sent.iter().position(|first| *first == again).unwrap();
        assert_eq!(connect(&mut bench, 2).into_iter().map(place).collect::<Vec<_>>(), resent);
    }
}
