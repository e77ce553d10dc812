//! Unit tests that drive one replica with scripted inputs.

#![expect(clippy::wildcard_enum_match_arm, reason = "a test looks for one thing among many")]

mod copies;
mod leaders;
mod node;
mod rollback;
mod rules;

use bytes::Bytes;

use super::message::{Ask, Body, Command, Message, RequestId};
use super::node::Replica;
use super::types::{Epoch, Offset, Position, Rule};
use super::{Config, Promise, Record};
use crate::kv::command::{Operation, SessionRequest};
use crate::node_id::NodeId;
use crate::protocol::Input;
use crate::protocol::testing::{Bench, StepEffects};

fn id(number: usize) -> NodeId {
    NodeId::numbered(number)
}

/// Returns the configuration of node 1 in a cluster of size `nodes`. By default, the leader is chosen without voting.
fn config(nodes: usize) -> Config {
    Config::new(id(1), 7, (2..=nodes).map(id))
}

fn message_from(from: usize, term: u64, body: Body) -> Input<Replica> {
    Input::Received { from: id(from), message: Message { term: super::Term(term), body } }
}

/// Returns node 1 as the leader. All its peers have reported empty logs.
fn leader(config: Config) -> Bench<Replica> {
    let peers: Vec<_> = config.peers.iter().copied().collect();
    let rule = config.rule;
    let mut bench = Bench::start(Replica::recover(config, []).unwrap());
    for peer in peers {
        let body = Body::Alive { last: Position::ORIGIN, leader: None };
        bench.step(Input::Received { from: peer, message: Message { term: super::Term(0), body } });
        if rule == Rule::Vote {
            for body in [Body::Willing, Body::Promise] {
                bench.step(Input::Received { from: peer, message: Message { term: super::Term(1), body } });
            }
        }
    }
    assert_eq!(bench.machine.role(), super::RoleName::Leader);
    bench
}

fn epoch(bench: &Bench<Replica>) -> Epoch {
    bench.machine.log().last().epoch
}

/// Sends a write request to the leader, and flushes the write to the log.
fn put(bench: &mut Bench<Replica>, number: u64, key: &str, value: &str) -> StepEffects<Replica> {
    let (key, value) = (Bytes::from(key.to_owned()), Bytes::from(value.to_owned()));
    let request = SessionRequest::once(Operation::Set { key, value, condition: None }).encode();
    let ask = Ask::Write { request, term: None };
    bench.step(Input::Requested(Command::Ask {
        id: RequestId(number),
        ask,
        timeout: std::time::Duration::from_secs(5),
    }));
    bench.fire(super::Timer::Flush)
}

/// Delivers an acknowledgement of all entries up to `offset` from the follower `from`.
fn appended(bench: &mut Bench<Replica>, from: usize, offset: u64) -> StepEffects<Replica> {
    let epoch = epoch(bench);
    let sent = bench.now;
    bench.step(message_from(from, epoch.term.0, Body::Appended { epoch, sent, matched: Offset(offset) }))
}
