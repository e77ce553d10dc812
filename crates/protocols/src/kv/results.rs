//! Builds the results of a transaction from the history, after its writes.
//!
//! Only the node that answers does this work. A retry gets the same results in the same way, so sessions need not store them.

use std::cmp::Ordering;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::changes::{Position, Step};
use super::key::KeyCopier;
use super::past::Past;
use super::record::{Item, Record};
use super::request::{MAX_REPLY_BYTES, MAX_REPLY_ITEMS, OpResult};
use super::store::Store;
use super::txn::{Delete, Get, Op, Order, Put, Txn};

/// Returns whether the compares of `txn` held, and its results. `txn` has taken the store from version `before` to `after`. Returns `None`
/// if the history lacks a step that the results need.
pub(super) fn of(txn: &Txn, store: &Store, before: u64, after: u64) -> Option<(bool, Vec<OpResult>)> {
    let start = Past::at_version(store, before);
    let end = store.changes.position_after(after);
    let room = Room { items: MAX_REPLY_ITEMS, bytes: MAX_REPLY_BYTES };
    (before >= store.changes.base_version()).then_some(Replay { start, now: start, end, before, room })?.txn(txn)
}

/// Walks through the steps of one transaction.
struct Replay<'a> {
    start: Past<'a>,
    now: Past<'a>,
    end: Position,
    before: u64,
    room: Room,
}

/// What a reply or a result can still take.
#[derive(Clone, Copy)]
struct Room {
    items: u64,
    bytes: u64,
}

impl Room {
    /// Returns false if the room was used up before.
    fn take(&mut self, bytes: usize) -> bool {
        let has_room = self.items > 0 && self.bytes > 0;
        *self = Self { items: self.items.saturating_sub(1), bytes: self.bytes.saturating_sub(bytes as u64) };
        has_room
    }
}

/// The records of one result.
struct Items<'r> {
    items: Vec<Item>,
    more: bool,
    keys_only: bool,
    own: Room,
    shared: &'r mut Room,
}

impl Items<'_> {
    fn push(&mut self, key: Bytes, record: &Record) {
        let bytes = key.len() + if self.keys_only { 0 } else { record.current.value.len() };
        self.more = self.more || !self.own.take(bytes) || !self.shared.take(bytes);
        if !self.more {
            let mut record = record.clone();
            if self.keys_only {
                record.current.value = Bytes::new();
            }
            self.items.reserve_exact(self.items.is_empty().into()); // instead of four
            self.items.push(Item { key, record });
        }
    }
}

impl<'a> Replay<'a> {
    fn txn(&mut self, txn: &Txn) -> Option<(bool, Vec<OpResult>)> {
        let succeeded = self.start.satisfies(txn);
        let results = if succeeded { &txn.success } else { &txn.failure }.iter().map(|op| match op {
            Op::Put(put) => self.put(put),
            Op::Delete(delete) => Some(self.delete(delete)),
            Op::Get(get) => self.get(get),
            Op::Txn(txn) => self.txn(txn).map(|(succeeded, results)| OpResult::Txn { succeeded, results }),
        });
        Some((succeeded, results.collect::<Option<_>>()?))
    }

    fn put(&mut self, put: &Put) -> Option<OpResult> {
        let step = self.next_step_if(|step| step.key() == put.key)?;
        let version = self.version();
        let mut found = self.items();
        put.previous.then(|| step.previous()).flatten().inspect(|record| found.push(put.key.clone(), record));
        Some(OpResult::Put { version, lease: step.record()?.lease, items: found.items, more: found.more })
    }

    fn delete(&mut self, delete: &Delete) -> OpResult {
        let first = self.now.position;
        // The steps of a delete are adjacent, and no later operation finds a key in its span. So a binary search finds their end.
        let mut high = self.end;
        while self.now.position < high {
            let middle = self.now.position.midpoint(high);
            match self.now.store.changes.get(middle) {
                Some(step) if step.is_deletion() && delete.span.contains(step.key()) => {
                    self.now.position = middle + 1;
                }
                Some(_) | None => high = middle,
            }
        }
        let version = self.version();
        let Past { store, position } = self.now;
        let mut found = self.items();
        if delete.previous {
            for step in (first..position).filter_map(|at| store.changes.get(at)) {
                if let Some(record) = step.previous() {
                    found.push(Bytes::copy_from_slice(step.key()), &record);
                }
                if found.more {
                    break;
                }
            }
        }
        OpResult::Delete { version, deleted: position - first, items: found.items, more: found.more }
    }

    fn get(&mut self, get: &Get) -> Option<OpResult> {
        let past = match get.at {
            Some(version) if version < self.now.store.changes.base_version() => return None,
            Some(version) => Past::at_version(self.now.store, version),
            None => self.now,
        };
        let version = self.version();
        let own = Room { items: get.limit, bytes: get.max_bytes };
        let mut found = Items { own, keys_only: get.keys_only, ..self.items() };
        let mut count = 0;
        let is_within = |(lowest, highest): (u64, u64), version| (lowest..=highest).contains(&version);
        let is_by_key = get.order == Order::Key || get.limit == 0;
        let mut keys = KeyCopier::default();
        let mut unsorted = Vec::new();
        past.visit(&get.span, is_by_key && get.descending, |key, record| {
            count += u64::from(get.count);
            if !found.more && is_within(get.versions, record.current.version) && is_within(get.created, record.created)
            {
                if is_by_key { found.push(keys.bytes_of(key), &record) } else { unsorted.push((key, record)) }
            }
            if found.more && !get.count { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        unsorted
            .sort_by(|(_, a), (_, b)| if get.descending { compare(get.order, b, a) } else { compare(get.order, a, b) });
        for (key, record) in unsorted {
            found.push(keys.bytes_of(key), &record);
        }
        Some(OpResult::Get { version, count, items: found.items, more: found.more })
    }

    fn next_step_if(&mut self, is_own: impl FnOnce(&Step<'_>) -> bool) -> Option<Step<'a>> {
        let step = self
            .now
            .store
            .changes
            .get(self.now.position)
            .filter(|step| self.now.position < self.end && is_own(step))?;
        self.now.position += 1;
        Some(step)
    }

    fn version(&self) -> u64 {
        self.before + u64::from(self.now.position > self.start.position)
    }

    fn items(&mut self) -> Items<'_> {
        Items { items: Vec::new(), more: false, keys_only: false, own: self.room, shared: &mut self.room }
    }
}

fn compare(order: Order, a: &Record, b: &Record) -> Ordering {
    match order {
        Order::Key => Ordering::Equal,
        Order::Version => a.current.version.cmp(&b.current.version),
        Order::Created => a.created.cmp(&b.created),
        Order::Writes => a.writes.cmp(&b.writes),
        Order::Value => a.current.value.cmp(&b.current.value),
    }
}
