//! Draws random requests on a few keys and leases, so that they meet.

use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::kv::Operation;
use netbelt_protocols::kv::leases::LeaseId;
use netbelt_protocols::kv::request::Request;
use netbelt_protocols::kv::txn::{Compare, Delete, Get, Lifetime, Op, Order, Put, Relation, Span, Target, Txn};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

use crate::faults::pick;

/// They sort after the keys of the lock, so that no span has those.
const KEYS: [&[u8]; 6] = [b"x", b"x\0", b"x/1", b"x\xff", b"y", b"\xff"];

pub(super) struct Dice<'a> {
    pub(super) rng: &'a mut ChaCha8Rng,
    /// A recent version of the store.
    pub(super) version: u64,
    /// Positive, and different for each request.
    pub(super) serial: u64,
}

impl Dice<'_> {
    pub(super) fn below(&mut self, end: u64) -> u64 {
        u64::from(self.rng.next_u32()) % end
    }

    pub(super) fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    pub(super) fn millis(&mut self, most: u64) -> Duration {
        Duration::from_micros(1000 + self.below(most * 1000))
    }

    pub(super) fn key(&mut self) -> Bytes {
        Bytes::from_static(pick(self.rng, &KEYS))
    }

    pub(super) fn plain(&mut self) -> Operation {
        let key = self.key();
        let value = self.serial.to_string().into();
        let condition = None;
        if self.one_in(4) { Operation::Delete { key, condition } } else { Operation::Set { key, value, condition } }
    }

    /// Returns a valid request. No two transactions or keep-alives are equal.
    pub(super) fn request(&mut self) -> Request {
        let lease = self.lease();
        let request = match self.below(32) {
            0..3 => Request::Grant { id: Some(lease), ttl: self.millis(1500) },
            3..6 => self.keep_alive(lease),
            6 => Request::Revoke(lease),
            7 => Request::Lease { id: lease, with_keys: !self.one_in(4) },
            8 => Request::Leases { after: self.one_in(2).then_some(lease), limit: self.below(6) },
            9 if self.one_in(2) => Request::Compact(self.near_version()),
            9..16 => Request::Txn(self.txn(2, false)),
            _ => {
                let mut txn = self.txn(2, true);
                let target = Target::Version(self.serial.cast_signed());
                txn.compares.push(Compare { span: Span::Key("absent".into()), relation: Relation::Less, target });
                Request::Txn(txn)
            }
        };
        if request.validate(None).is_ok() { request } else { self.request() }
    }

    /// The second lease never exists. It identifies the request in the log.
    pub(super) fn keep_alive(&self, lease: LeaseId) -> Request {
        Request::KeepAlive([lease].into_iter().chain(LeaseId::new(-self.serial.cast_signed())).collect())
    }

    fn lease(&mut self) -> LeaseId {
        LeaseId::new(1 + self.below(3).cast_signed()).expect("the id is positive")
    }

    fn near_version(&mut self) -> u64 {
        let reach = if self.one_in(4) { 40 } else { 6 };
        (self.version + 1).saturating_sub(self.below(reach))
    }

    fn value(&mut self) -> Bytes {
        pick(self.rng, &["", "a", "b", "a longer value"]).into()
    }

    fn span(&mut self) -> Span {
        match self.below(6) {
            0 => Span::From(self.key()),
            1 => Span::Between(self.key(), self.key()),
            2 => Span::prefix(self.key()),
            _ => Span::Key(self.key()),
        }
    }

    fn txn(&mut self, depth: u32, may_write: bool) -> Txn {
        let compares = (0..self.below(3)).map(|_| self.compare()).collect();
        let [success, failure] = [4, 2].map(|most| (0..=self.below(most)).map(|_| self.op(depth, may_write)).collect());
        Txn { compares, success, failure }
    }

    fn compare(&mut self) -> Compare {
        let target = match self.below(5) {
            0 => Target::Value(self.value()),
            1 => Target::Version(self.near_version().cast_signed()),
            2 => Target::Created(self.near_version().cast_signed()),
            3 => Target::Writes(self.below(4).cast_signed() - 1),
            _ => Target::Lease(self.below(3).cast_signed()),
        };
        let relation = pick(self.rng, &[Relation::Equal, Relation::NotEqual, Relation::Greater, Relation::Less]);
        Compare { span: self.span(), relation, target }
    }

    fn op(&mut self, depth: u32, may_write: bool) -> Op {
        match self.below(8) {
            0 if depth > 0 => Op::Txn(self.txn(depth - 1, may_write)),
            1 if may_write => Op::Delete(Delete { span: self.span(), previous: self.one_in(2) }),
            2..6 if may_write => {
                let lifetime = match self.below(10) {
                    0 => Lifetime::Unchanged,
                    1 => Lifetime::Ttl(self.millis(1000)),
                    2 | 3 => Lifetime::Lease(self.lease()),
                    _ => Lifetime::Unlimited,
                };
                let value = (!self.one_in(12)).then(|| self.value());
                Op::Put(Put { key: self.key(), value, lifetime, previous: self.one_in(2) })
            }
            _ => Op::Get(self.get()),
        }
    }

    fn get(&mut self) -> Get {
        let [limit, max_bytes] = [4, 20].map(|end| if self.one_in(4) { self.below(end) } else { u64::MAX });
        let [versions, created] = [(); 2].map(|()| match self.below(10) {
            0 => (self.near_version(), u64::MAX),
            1 => (0, self.near_version()),
            _ => (0, u64::MAX),
        });
        Get {
            span: if self.one_in(3) { Span::From(Bytes::new()) } else { self.span() },
            at: self.one_in(4).then(|| self.near_version()),
            limit,
            max_bytes,
            keys_only: self.one_in(4),
            count: self.one_in(2),
            order: pick(
                self.rng,
                &[Order::Key, Order::Key, Order::Version, Order::Created, Order::Writes, Order::Value],
            ),
            descending: self.one_in(2),
            versions,
            created,
        }
    }
}
