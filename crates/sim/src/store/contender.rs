//! A client that takes a lock, and increments a counter with a fenced write. It can stall at any step, and then goes on unaware.

use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::lock::{self, Place};
use netbelt_protocols::kv::request::{Reply, Request};
use netbelt_protocols::kv::txn::{Compare, Delete, Get, Op, Put, Relation, Span, Target, Txn};
use netbelt_wire::time::Time;

use super::requests::Dice;

pub(super) const LOCK: &[u8] = b"lock";
/// Its value is the count and the writer's token.
pub(super) const COUNTER: &[u8] = b"counter";

pub(super) fn parse_counter(value: &[u8]) -> Option<(u64, u64)> {
    let (count, token) = std::str::from_utf8(value).ok()?.split_once(' ')?;
    Some((count.parse().ok()?, token.parse().ok()?))
}

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    Entering,
    Waiting,
    Reading,
    Writing(u64),
    Leaving,
}

#[derive(Debug, Default)]
pub(super) struct Contender {
    lease: Option<LeaseId>,
    ttl: Duration,
    /// When the last answered keep-alive was sent.
    renewed: Time,
    token: u64,
    stage: Stage,
}

impl Contender {
    /// Returns true if the contender may rely on the lock. `shortest` converts a time to live to real time.
    pub(super) fn holds(&self, now: Time, shortest: impl Fn(Duration) -> Duration) -> bool {
        matches!(self.stage, Stage::Reading | Stage::Writing(_)) && now < self.renewed + shortest(self.ttl)
    }

    /// `for_links` is the time that a request spends on the links.
    pub(super) fn request(&self, now: Time, for_links: Duration, dice: &mut Dice<'_>) -> Request {
        let Some(lease) = self.lease else {
            return Request::Grant { id: None, ttl: Duration::from_millis(100) + dice.millis(800) + 3 * for_links };
        };
        if now > self.renewed + self.ttl / 3 && dice.one_in(2) {
            return dice.keep_alive(lease);
        }
        let span = Span::Key(lock::key(LOCK, lease));
        Request::Txn(match self.stage {
            Stage::Entering => lock::enter(LOCK, lease, Bytes::new()),
            Stage::Waiting => lock::look(LOCK, lease, self.token),
            Stage::Reading => Op::Get(Get::new(Span::Key(COUNTER.into()))).into(),
            Stage::Writing(count) => {
                let target = Target::Created(self.token.cast_signed());
                let put = Put::new(COUNTER.into(), format!("{} {}", count + 1, self.token).into());
                Txn { compares: vec![Compare { span, relation: Relation::Equal, target }], ..Op::Put(put).into() }
            }
            Stage::Leaving if dice.one_in(3) => return Request::Revoke(lease),
            Stage::Leaving => Op::Delete(Delete { span, previous: false }).into(),
        })
    }

    /// Returns the contender's key if `reply` grants the lock.
    pub(super) fn on_reply(&mut self, sent: Time, reply: &Reply) -> Option<Bytes> {
        match (reply, self.stage) {
            (Reply::Leases { leases, .. }, _) if let Some(lease) = leases.first() => {
                self.lease = Some(lease.id);
                self.ttl = lease.ttl;
                self.renewed = sent;
            }
            (Reply::Leases { .. } | Reply::Done { .. } | Reply::Rejected { .. }, _) => *self = Self::default(),
            (_, Stage::Entering) => {
                self.token = lock::entered(reply)?.record.created;
                self.stage = Stage::Waiting;
            }
            (_, Stage::Waiting) => match lock::place(reply, self.token) {
                Place::Holds => {
                    self.stage = Stage::Reading;
                    return Some(lock::key(LOCK, self.lease?));
                }
                Place::Behind(_) => {}
                Place::Lost => *self = Self::default(),
            },
            (_, Stage::Reading) => {
                let counter = lock::gets(reply).next()?.0.first();
                let counter = counter.and_then(|item| parse_counter(&item.record.current.value));
                self.stage = Stage::Writing(counter.map_or(0, |(count, _)| count));
            }
            (_, Stage::Writing(_)) => self.stage = Stage::Leaving,
            (_, Stage::Leaving) => self.stage = Stage::Entering,
        }
        None
    }
}
