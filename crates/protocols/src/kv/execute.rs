//! Applies the [entries](Entry) of raft-node to the state, and answers [requests](Request).

use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;

use super::command::{EncodedRequest, Operation, Outcome, SessionId, SessionRequest};
use super::entry::Entry;
use super::leases::{ATTACHMENT_MEMORY, LEASE_MEMORY, Lease, LeaseId, MAX_ENDS_PER_TICK};
use super::past::Past;
use super::request::{LeaseInfo, MAX_REPLY_ITEMS, Rejection, Reply, Request};
use super::results;
use super::sessions::{Effect, Known};
use super::state::State;
use super::store::{KEY_MEMORY, Switch};
use super::txn::{Get, Lifetime, Op, Put, Txn};
use crate::mutant;

/// Writes.
impl State {
    /// Applies an entry. The reply to a [`Request`] is built only if it `is_awaited`, and the entries of a leader have none.
    #[doc(hidden)]
    pub fn apply_entry(&mut self, entry: Entry, is_awaited: bool) -> Option<Reply> {
        let mut reply = None;
        match entry {
            Entry::Plain(request) => return Some(Reply::Outcome(self.apply(request).0)),
            Entry::Skip(version) => {
                self.store.skip_to(version);
                return Some(Reply::Skipped);
            }
            Entry::Request(session, request) => {
                let effect = self.execute_once(session, &request);
                reply = is_awaited.then(|| effect.map_or_else(Reply::Outcome, |effect| self.reply(&request, effect)));
            }
            Entry::Tick(elapsed) => self.tick(elapsed),
            Entry::LimitHistory(bytes) => self.store.history_limit = Some(bytes),
        }
        self.store.end_command(); // after the reply, which may read the oldest version
        reply
    }

    /// Executes `request`, or returns the effect of its first attempt. Fails if its session is unusable.
    fn execute_once(&mut self, session: Option<(SessionId, u32)>, request: &Request) -> Result<Effect, Outcome> {
        let session = session.filter(|_| self.is_switched() && !mutant!("txn_retry_runs_again"));
        if let Some((id, checksum)) = &session {
            if let Some(effect) = self.sessions.effect_of(id, *checksum) {
                return Ok(effect);
            }
            match self.sessions.look_up(id, *checksum, self.store.version()) {
                Known::New => {}
                Known::Forgotten => return Err(Outcome::Forgotten),
                Known::NameForgotten => return Err(Outcome::NameForgotten),
                Known::Answered(_) | Known::Failed | Known::Taken => return Err(Outcome::NameTaken),
            }
        }
        let effect = self.execute_request(request).unwrap_or_else(Effect::Rejected);
        if let Some((id, checksum)) = &session {
            self.sessions.remember_effect(id, *checksum, effect, self.store.version());
        }
        Ok(effect)
    }

    fn execute_request(&mut self, request: &Request) -> Result<Effect, Rejection> {
        match request {
            Request::Switch => {
                self.sessions.keep_forgotten();
                self.store.switch();
            }
            _ if !self.is_switched() => return Err(Rejection::NotSwitched),
            Request::Txn(txn) => return self.execute_txn(txn),
            Request::Grant { id: Some(id), .. } if self.store.leases.contains(*id) => {
                return Err(Rejection::LeaseExists);
            }
            Request::Grant { id, ttl } => return Ok(Effect::Granted(self.grant(*id, *ttl, false))),
            Request::KeepAlive(ids) => ids.iter().for_each(|id| self.store.leases.renew(*id)),
            Request::Revoke(id) if !self.store.leases.contains(*id) => return Err(Rejection::NoLease),
            Request::Revoke(id) => _ = self.revoke(*id),
            Request::Compact(version) => self.compact(*version)?,
            Request::Alarm { member, is_active: true } => _ = self.store.alarms.insert(*member),
            Request::Alarm { member, is_active: false } => _ = self.store.alarms.remove(member),
            Request::Lease { .. } | Request::Leases { .. } => {}
        }
        Ok(Effect::Done { version: self.store.version() })
    }

    fn execute_txn(&mut self, txn: &Txn) -> Result<Effect, Rejection> {
        let before = self.store.version();
        let (succeeded, ops) = self.choose(txn, before, self.store.shared_base())?;
        if mutant!("txn_compare_sees_own_writes") {
            self.run_lazily(txn, before + 1);
        } else {
            ops.into_iter().for_each(|op| self.run(op, before + 1));
        }
        let version = self.store.version();
        Ok(Effect::Txn { version, succeeded, has_changed: version > before })
    }

    pub(super) fn run(&mut self, op: &Op, version: u64) {
        match op {
            Op::Put(Put { key, value, lifetime, .. }) => {
                let lease = match *lifetime {
                    Lifetime::Unlimited => None,
                    Lifetime::Unchanged => self.store.record(key).and_then(|record| record.lease),
                    Lifetime::Lease(id) => Some(id),
                    Lifetime::Ttl(ttl) => Some(self.grant(None, ttl, true)),
                };
                // Copy the value, because a reference would keep the whole buffer of received requests alive.
                let value = value.as_deref().map(Bytes::copy_from_slice);
                let value = value.or_else(|| Some(self.store.get(key)?.value.clone())).unwrap_or_default();
                self.change(key, |store| store.put(version, key, value, lease));
            }
            Op::Delete(delete) => {
                let mut keys = Vec::new();
                Past::present(&self.store).visit(&delete.span, false, |key, _| {
                    keys.push(key.clone());
                    ControlFlow::Continue(())
                });
                self.remove_all(keys, version);
            }
            Op::Get(_) | Op::Txn(_) => {}
        }
    }

    fn remove_all(&mut self, keys: Vec<Bytes>, version: u64) {
        for key in keys {
            self.change(&key, |store| store.remove(version, &key));
        }
    }

    fn grant(&mut self, id: Option<LeaseId>, ttl: Duration, ends_with_keys: bool) -> LeaseId {
        let cluster = self.cluster().unwrap_or_default();
        let id = id.unwrap_or_else(|| self.store.leases.choose_id(cluster));
        self.store.leases.grant(id, ttl, ends_with_keys);
        id
    }

    /// Returns the number of deleted keys.
    fn revoke(&mut self, id: LeaseId) -> usize {
        let (keys, version): (Vec<_>, _) = (self.store.leases.keys_of(id).cloned().collect(), self.store.version() + 1);
        let count = keys.len();
        self.remove_all(keys, version);
        self.store.leases.remove(id);
        if mutant!("lease_end_takes_version") {
            self.store.skip_to(version);
        }
        count
    }

    fn tick(&mut self, elapsed: Duration) {
        self.store.leases.advance(elapsed);
        let mut work = 0;
        while work < MAX_ENDS_PER_TICK
            && let Some(id) = self.store.leases.first_due()
        {
            work += 1 + self.revoke(id);
        }
    }

    /// Succeeds even if the history has trimmed `version` by itself, because a client cannot know that.
    fn compact(&mut self, version: u64) -> Result<(), Rejection> {
        if Some(version) <= self.store.compacted() {
            return Err(Rejection::Compacted);
        } else if version > self.store.version() {
            return Err(Rejection::Future);
        }
        self.store.switch = self.store.switch.map(|switch| Switch { compacted: Some(version), ..switch });
        self.store.drop_history_before(version);
        Ok(())
    }

    /// Returns true if `request` would grow the memory of the store beyond `limit`. The retry of an applied request never does.
    #[doc(hidden)]
    pub fn would_exceed(&self, request: &EncodedRequest, limit: u64) -> bool {
        /// A put takes at least 12 bytes of a request, and its key counts twice if it has a lease.
        const MOST_PER_BYTE: usize = (KEY_MEMORY + ATTACHMENT_MEMORY + LEASE_MEMORY) / 12 + 2;
        let limit = if self.store.alarms.is_empty() { limit } else { 0 };
        let (bytes, room) = (request.as_bytes(), limit.saturating_sub(self.store.memory()));
        if (bytes.len() * MOST_PER_BYTE) as u64 <= room {
            return false;
        }
        let is_new = |id: &SessionId, checksum| self.sessions.look_up(id, checksum, self.store.version()) == Known::New;
        match Entry::decode(bytes.clone()) {
            Ok(Entry::Plain(SessionRequest {
                session,
                operation: ref operation @ Operation::Set { ref key, ref value, .. },
            })) => {
                self.store.growth(key, value.len()) > room && session.is_none_or(|id| is_new(&id, operation.checksum()))
            }
            Ok(Entry::Request(session, request)) => {
                self.growth(&request) > room && session.is_none_or(|(id, checksum)| is_new(&id, checksum))
            }
            Ok(Entry::Plain(_) | Entry::Skip(_) | Entry::Tick(_) | Entry::LimitHistory(_)) | Err(_) => false,
        }
    }

    /// Returns the memory that `request` adds, regardless of what it deletes.
    fn growth(&self, request: &Request) -> u64 {
        let of_put = |op: &Op| {
            let Op::Put(Put { key, value, lifetime, .. }) = op else { return 0 };
            let of_lease = match lifetime {
                Lifetime::Unlimited | Lifetime::Unchanged => 0,
                _ if self.store.record(key).is_some_and(|record| record.lease.is_some()) => 0,
                Lifetime::Lease(_) => ATTACHMENT_MEMORY + key.len(),
                Lifetime::Ttl(_) => ATTACHMENT_MEMORY + key.len() + LEASE_MEMORY,
            };
            self.store.growth(key, value.as_ref().map_or(0, Bytes::len)) + of_lease as u64
        };
        if let Request::Txn(txn) = request {
            let mut ops = Vec::new();
            flatten(txn, Past::present(&self.store), &mut ops);
            return ops.into_iter().map(of_put).sum();
        }
        if matches!(request, Request::Grant { .. }) { LEASE_MEMORY as u64 } else { 0 }
    }
}

/// Reads and replies.
impl State {
    #[doc(hidden)]
    pub const fn is_switched(&self) -> bool {
        self.store.switch.is_some()
    }

    /// Answers a request that [only reads](Request::is_read).
    #[doc(hidden)]
    pub fn read(&self, request: &Request) -> Reply {
        let version = self.store.version();
        let read = if let Request::Txn(txn) = request { self.read_at(txn, version) } else { None };
        read.unwrap_or_else(|| self.reply(request, Effect::Done { version }))
    }

    /// Runs a transaction that only reads as if the store were at `version`. Returns `None` if the history does not reach back so far.
    #[doc(hidden)]
    pub fn read_at(&self, txn: &Txn, version: u64) -> Option<Reply> {
        let base = self.store.changes.base_version();
        if version < base {
            return None;
        } else if reads_past(txn)
            && let Err(why) = self.choose(txn, version, base)
        {
            return Some(self.rejection(why));
        }
        let (succeeded, results) = results::of(txn, &self.store, version, version)?;
        Some(Reply::Txn { version, succeeded, results: Some(results) })
    }

    /// Returns whether the compares hold at `version`, and the operations to run. Fails if one of them cannot run with the history after
    /// `base`.
    fn choose<'t>(&self, txn: &'t Txn, version: u64, base: u64) -> Result<(bool, Vec<&'t Op>), Rejection> {
        let (mut ops, oldest) = (Vec::new(), base.max(self.store.compacted().unwrap_or(0)));
        let succeeded = flatten(txn, Past::at_version(&self.store, version), &mut ops);
        for op in &ops {
            let Op::Put(put) = op else { continue };
            if (put.value.is_none() || put.lifetime == Lifetime::Unchanged) && self.store.record(&put.key).is_none() {
                return Err(Rejection::NoKey);
            } else if matches!(put.lifetime, Lifetime::Lease(id) if !self.store.leases.contains(id)) {
                return Err(Rejection::NoLease);
            }
        }
        for op in &ops {
            let Op::Get(Get { at: Some(at), .. }) = op else { continue };
            if !(oldest..=version).contains(at) {
                return Err(if *at > version { Rejection::Future } else { Rejection::Compacted });
            }
        }
        Ok((succeeded, ops))
    }

    fn reply(&self, request: &Request, effect: Effect) -> Reply {
        let leases = &self.store.leases;
        let info = |id: LeaseId, lease: &Lease, with_keys: bool| {
            let keys = leases.keys_of(id).take(if with_keys { MAX_REPLY_ITEMS as usize } else { 0 }).cloned().collect();
            LeaseInfo { id, ttl: lease.ttl, remaining: leases.remaining(lease), keys }
        };
        let existing = |ids: &[LeaseId], with_keys| {
            let leases = ids.iter().filter_map(|id| Some(info(*id, leases.get(*id)?, with_keys))).collect();
            Reply::Leases { version: self.store.version(), leases }
        };
        match (effect, request) {
            (Effect::Rejected(why), _) => self.rejection(why),
            (Effect::Granted(id), _) => existing(&[id], false),
            (Effect::Txn { version, succeeded, has_changed }, Request::Txn(txn)) => {
                let results = results::of(txn, &self.store, version.saturating_sub(has_changed.into()), version);
                Reply::Txn { version, succeeded, results: results.map(|(_, results)| results) }
            }
            (_, Request::KeepAlive(ids)) => existing(ids, false),
            (_, Request::Lease { id, with_keys }) => existing(&[*id], *with_keys),
            (_, Request::Leases { after, limit }) => {
                let found = leases.after(*after).take((*limit).min(MAX_REPLY_ITEMS) as usize);
                Reply::Leases {
                    version: self.store.version(),
                    leases: found.map(|(id, lease)| info(*id, lease, false)).collect(),
                }
            }
            (Effect::Done { version } | Effect::Txn { version, .. }, _) => Reply::Done { version },
        }
    }

    pub(super) fn rejection(&self, why: Rejection) -> Reply {
        let base = if self.is_switched() { self.store.shared_base() } else { self.store.changes.base_version() };
        Reply::Rejected { version: self.store.version(), oldest: base.max(self.store.compacted().unwrap_or(0)), why }
    }
}

/// Appends the operations of the branches that `past` selects. Returns whether the outermost compares hold.
fn flatten<'t>(txn: &'t Txn, past: Past<'_>, ops: &mut Vec<&'t Op>) -> bool {
    let succeeded = past.satisfies(txn);
    for op in if succeeded { &txn.success } else { &txn.failure } {
        if let Op::Txn(txn) = op { _ = flatten(txn, past, ops) } else { ops.push(op) }
    }
    succeeded
}

fn reads_past(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match op {
        Op::Get(get) => get.at.is_some(),
        Op::Txn(txn) => reads_past(txn),
        Op::Put(_) | Op::Delete(_) => false,
    })
}
