//! The specification of the store. It keeps a full copy of the keys at every version, and runs a transaction step by step on another copy.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::kv::entry::Entry;
use netbelt_protocols::kv::leases::{LeaseId, Leases, MAX_TICK};
use netbelt_protocols::kv::record::{Item, Record};
use netbelt_protocols::kv::request::{LeaseInfo, OpResult, Rejection, Reply, Request};
use netbelt_protocols::kv::txn::{Compare, Get, Lifetime, Op, Order, Put, Relation, Span, Target, Txn};
use netbelt_protocols::kv::{Changes, Operation, Outcome, SessionId, SessionRequest, Versioned};
use netbelt_protocols::memory::MAX_HISTORY_BYTES;

/// What a change counts against the limit of the history, beyond its key and values.
const STEP_MEMORY: usize = 256;

pub(super) type Keys = BTreeMap<Bytes, Record>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Event {
    pub(super) version: u64,
    pub(super) key: Bytes,
    pub(super) new: Option<Record>,
    old: Option<Record>,
}

/// Returns what a real history has after a version, or `None` if that is gone.
pub(super) fn events_in(changes: &Changes, after: u64) -> Option<Vec<Event>> {
    let events = changes.steps_after(after).ok()?.map(|step| Event {
        version: step.version(),
        key: step.key().to_vec().into(),
        new: step.record(),
        old: step.previous(),
    });
    Some(events.collect())
}

/// Returns the version after which a real history is complete.
pub(super) fn base_of(changes: &Changes) -> u64 {
    changes.steps_after(0).err().map_or(0, |gone| gone.oldest - 1)
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Lease {
    pub(super) ttl: Duration,
    /// The log index of the grant or of the latest keep-alive.
    pub(super) renewed_by: usize,
    end: Duration,
    ends_with_keys: bool,
}

#[derive(Clone, Default)]
pub(super) struct Model {
    /// The keys before each version.
    copies: Vec<Rc<Keys>>,
    /// The keys at the latest version, and with the writes of the running request.
    settled: Rc<Keys>,
    keys: Rc<Keys>,
    events: Vec<Event>,
    pub(super) leases: BTreeMap<LeaseId, Lease>,
    /// Only supplies the ids of leases, which are arbitrary.
    ids: Leases,
    cluster: Option<u64>,
    clock: Duration,
    switched_at: Option<u64>,
    /// Every node has the changes after this version.
    base: u64,
    compacted: Option<u64>,
    history_limit: Option<u64>,
    /// The first response to each request, and the oldest version that it depends on.
    sessions: BTreeMap<SessionId, (Reply, u64)>,
    index: usize,
}

/// Writes.
impl Model {
    /// Applies the entry at `index`. The entries of a leader have no response.
    pub(super) fn apply(&mut self, index: usize, entry: &Entry) -> Option<Reply> {
        self.index = index;
        let session = match entry {
            Entry::Plain(SessionRequest { session, .. }) => session.as_ref(),
            Entry::Request(session, _) if self.switched_at.is_some() => session.as_ref().map(|(id, _)| id),
            Entry::Request(..) | Entry::Signed(..) | Entry::Skip(_) | Entry::Tick(_) | Entry::LimitHistory(_) => None,
        };
        if let Some((first, oldest)) = session.and_then(|id| self.sessions.get(id)) {
            return Some(self.repeat(first.clone(), *oldest));
        }
        let mut response = None;
        let mut oldest = self.version();
        match entry {
            Entry::Plain(request) => response = Some(Reply::Outcome(self.plain(&request.operation))),
            Entry::Request(_, request) => {
                if let Request::Txn(txn) = request {
                    oldest = self.past_reads(txn).fold(oldest, u64::min);
                }
                response = Some(self.answer(request, self.base));
            }
            Entry::Signed(..) => unreachable!("no simulated client logs in"),
            Entry::Skip(_) => unreachable!("no simulated client skips versions"),
            Entry::Tick(elapsed) => self.tick(*elapsed),
            Entry::LimitHistory(limit) => self.history_limit = Some(*limit),
        }
        self.leases.retain(|id, lease| !lease.ends_with_keys || self.keys.values().any(|key| key.lease == Some(*id)));
        self.trim();
        if let (Some(id), Some(response)) = (session, &response) {
            self.sessions.insert(id.clone(), (response.clone(), oldest));
        }
        response
    }

    fn repeat(&self, first: Reply, oldest: u64) -> Reply {
        match first {
            Reply::Txn { version, succeeded, results } => {
                Reply::Txn { version, succeeded, results: if oldest >= self.base { results } else { None } }
            }
            Reply::Leases { leases, .. } => self.describe(leases.iter().map(|lease| &lease.id), false),
            Reply::Rejected { why, .. } => self.reject(why, self.base),
            Reply::Done { .. } | Reply::Restored { .. } | Reply::Record(_) | Reply::Outcome(_) | Reply::Skipped => {
                first
            }
        }
    }

    /// Ignores conditions, which the Raft scenario covers.
    fn plain(&mut self, operation: &Operation) -> Outcome {
        match operation {
            Operation::Set { key, value, .. } => {
                self.put(&Put::new(key.clone(), value.clone()));
                Outcome::Set { version: self.settle() }
            }
            Operation::Delete { key, .. } => {
                let existed = !self.delete(|other, _| other == key).is_empty();
                self.settle();
                Outcome::Deleted { existed }
            }
            Operation::InitCluster { cluster, .. } => {
                Outcome::ClusterInitialized { cluster: *self.cluster.get_or_insert(*cluster) }
            }
        }
    }

    /// Runs a read or a write on a node that has the changes after `base`.
    pub(super) fn answer(&mut self, request: &Request, base: u64) -> Reply {
        self.execute(request, base).unwrap_or_else(|why| self.reject(why, base))
    }

    fn execute(&mut self, request: &Request, base: u64) -> Result<Reply, Rejection> {
        match request {
            Request::Switch | Request::SwitchTo4 if self.switched_at.is_some() => {}
            Request::Switch | Request::SwitchTo4 => {
                (self.switched_at, self.base) = (Some(self.version()), self.version());
            }
            _ if self.switched_at.is_none() && !request.is_read() => return Err(Rejection::NotSwitched),
            Request::Txn(txn) => {
                self.admit(txn, base)?;
                let (succeeded, results) = self.run(txn);
                return Ok(Reply::Txn { version: self.settle(), succeeded, results: Some(results) });
            }
            Request::Grant { id: Some(id), .. } if self.leases.contains_key(id) => return Err(Rejection::LeaseExists),
            Request::Grant { id, ttl } => {
                let id = self.grant(*id, *ttl, false);
                return Ok(self.describe([&id], false));
            }
            Request::KeepAlive(ids) => {
                for id in ids {
                    if let Some(&Lease { ttl, ends_with_keys, .. }) = self.leases.get(id) {
                        self.grant(Some(*id), ttl, ends_with_keys);
                    }
                }
                return Ok(self.describe(ids, false));
            }
            Request::Revoke(id) if !self.leases.contains_key(id) => return Err(Rejection::NoLease),
            Request::Revoke(id) => self.revoke(*id),
            Request::Restore(_) => unreachable!("no simulated client restores a backup"),
            Request::Users(_) => unreachable!("no simulated client adds a user"),
            Request::Alarm { .. } => {} // it affects only what a leader proposes
            Request::Lease { id, with_keys } => return Ok(self.describe([id], *with_keys)),
            Request::Leases { after, limit } => {
                let ids = self.leases.keys().filter(|id| Some(**id) > *after);
                return Ok(self.describe(ids.take(*limit as usize), false));
            }
            Request::Compact(version) if Some(*version) <= self.compacted => return Err(Rejection::Compacted),
            Request::Compact(version) if *version > self.version() => return Err(Rejection::Future),
            Request::Compact(version) => {
                (self.compacted, self.base) = (Some(*version), self.base.max(version.saturating_sub(1)));
            }
        }
        Ok(Reply::Done { version: self.version() })
    }

    fn admit(&self, txn: &Txn, base: u64) -> Result<(), Rejection> {
        for op in self.chosen(txn) {
            let Op::Put(Put { key, value, lifetime, .. }) = op else { continue };
            match (value, lifetime) {
                (None, _) | (_, Lifetime::Unchanged) if !self.keys.contains_key(key) => return Err(Rejection::NoKey),
                (_, Lifetime::Lease(id)) if !self.leases.contains_key(id) => return Err(Rejection::NoLease),
                _ => {}
            }
        }
        self.past_reads(txn).try_for_each(|at| match at {
            _ if at > self.version() => Err(Rejection::Future),
            _ if at < base || Some(at) < self.compacted => Err(Rejection::Compacted),
            _ => Ok(()),
        })
    }

    fn run(&mut self, txn: &Txn) -> (bool, Vec<OpResult>) {
        let (succeeded, ops) = self.branch(txn);
        let results = ops.iter().map(|op| match op {
            Op::Put(put) => self.put(put),
            Op::Delete(delete) => {
                let mut items = self.delete(|key, _| is_within(&delete.span, key));
                let deleted = items.len() as u64;
                if !delete.previous {
                    items.clear();
                }
                OpResult::Delete { version: self.running_version(), deleted, items, more: false }
            }
            Op::Get(get) => self.get(get),
            Op::Txn(txn) => {
                let (succeeded, results) = self.run(txn);
                OpResult::Txn { succeeded, results }
            }
        });
        (succeeded, results.collect())
    }

    fn put(&mut self, Put { key, value, lifetime, previous }: &Put) -> OpResult {
        let version = self.version() + 1;
        let old = self.keys.get(key).cloned();
        let lease = match *lifetime {
            Lifetime::Unlimited => None,
            Lifetime::Unchanged => self.keys[key].lease,
            Lifetime::Lease(id) => Some(id),
            Lifetime::Ttl(ttl) => Some(self.grant(None, ttl, true)),
        };
        let value = value.clone().unwrap_or_else(|| self.keys[key].current.value.clone());
        let continued = if self.switched_at.is_some() { old.as_ref() } else { None };
        let (created, writes) = continued.map_or((version, 1), |old| (old.created, old.writes + 1));
        let new = Record { current: Versioned { value, version }, created, writes, lease };
        Rc::make_mut(&mut self.keys).insert(key.clone(), new.clone());
        let items = match &old {
            Some(old) if *previous => vec![item((key, old))],
            _ => Vec::new(),
        };
        self.events.push(Event { version, key: key.clone(), new: Some(new), old });
        OpResult::Put { version, lease, items, more: false }
    }

    fn delete(&mut self, is_chosen: impl Fn(&Bytes, &Record) -> bool) -> Vec<Item> {
        let items: Vec<_> = self.keys.iter().filter(|(key, record)| is_chosen(key, record)).map(item).collect();
        for Item { key, .. } in &items {
            let old = Rc::make_mut(&mut self.keys).remove(key);
            self.events.push(Event { version: self.version() + 1, key: key.clone(), new: None, old });
        }
        items
    }

    /// Ends a version, if a key has changed. Returns the latest version.
    fn settle(&mut self) -> u64 {
        if self.running_version() > self.version() {
            self.copies.push(std::mem::replace(&mut self.settled, Rc::clone(&self.keys)));
        }
        self.version()
    }

    fn grant(&mut self, id: Option<LeaseId>, ttl: Duration, ends_with_keys: bool) -> LeaseId {
        let id = id.unwrap_or_else(|| self.ids.choose_id(self.cluster.unwrap_or(0)));
        self.leases.insert(id, Lease { ttl, renewed_by: self.index, end: self.clock + ttl, ends_with_keys });
        id
    }

    fn revoke(&mut self, id: LeaseId) {
        self.leases.remove(&id);
        self.delete(|_, record| record.lease == Some(id));
        self.settle();
    }

    fn tick(&mut self, elapsed: Duration) {
        self.clock += elapsed;
        while let Some((end, id)) = self.leases.iter().map(|(id, lease)| (lease.end, *id)).min()
            && end + MAX_TICK <= self.clock
        {
            self.revoke(id);
        }
    }

    fn trim(&mut self) {
        let mut memory = 0;
        let limit = self.history_limit.unwrap_or(MAX_HISTORY_BYTES);
        let first_beyond = self.events_after(self.base).iter().rev().find(|Event { version, key, new, old }| {
            let values: usize = new.iter().chain(old).map(|record| record.current.value.len()).sum();
            memory += (STEP_MEMORY + key.len() + values) as u64;
            memory > limit && *version < self.version()
        });
        self.base = first_beyond.map_or(self.base, |event| event.version);
    }
}

/// Reads.
impl Model {
    pub(super) const fn version(&self) -> u64 {
        self.copies.len() as u64
    }

    fn running_version(&self) -> u64 {
        self.events.last().map_or(0, |event| event.version)
    }

    pub(super) fn keys_at(&self, version: u64) -> &Keys {
        self.copies.get(version as usize).unwrap_or(&self.settled)
    }

    pub(super) fn events_after(&self, version: u64) -> &[Event] {
        &self.events[self.events.partition_point(|event| event.version <= version)..]
    }

    /// Checks where the history of a node begins. Its part from before the switch is not replicated, and can have any length.
    pub(super) fn check_base(&self, base: u64) -> Result<(), String> {
        if self.switched_at.is_some_and(|switch| switch.max(base) != self.base) {
            let version = self.version();
            let expected = self.base;
            return Err(format!("history: at version {version}, it begins after {base} instead of {expected}"));
        }
        Ok(())
    }

    fn branch<'t>(&self, txn: &'t Txn) -> (bool, &'t [Op]) {
        let succeeded = txn.compares.iter().all(|compare| {
            let mut found = self.settled.iter().filter(|(key, _)| is_within(&compare.span, key)).peekable();
            (found.peek().is_some() || holds(compare, None)) && found.all(|(_, record)| holds(compare, Some(record)))
        });
        (succeeded, if succeeded { &txn.success } else { &txn.failure })
    }

    fn chosen<'t>(&self, txn: &'t Txn) -> Vec<&'t Op> {
        let leaves = |op: &'t Op| if let Op::Txn(txn) = op { self.chosen(txn) } else { vec![op] };
        self.branch(txn).1.iter().flat_map(leaves).collect()
    }

    fn past_reads(&self, txn: &Txn) -> impl Iterator<Item = u64> {
        self.chosen(txn).into_iter().filter_map(|op| if let Op::Get(get) = op { get.at } else { None })
    }

    fn get(&self, get: &Get) -> OpResult {
        let keys = get.at.map_or(&*self.keys, |version| self.keys_at(version));
        let mut items: Vec<_> = keys.iter().filter(|(key, _)| is_within(&get.span, key)).map(item).collect();
        let count = if get.count { items.len() as u64 } else { 0 };
        items.retain(|Item { record, .. }| {
            (get.versions.0..=get.versions.1).contains(&record.current.version)
                && (get.created.0..=get.created.1).contains(&record.created)
        });
        let rank = |Item { key, record }: &Item| match get.order {
            Order::Key => (0, key.clone()),
            Order::Value => (0, record.current.value.clone()),
            Order::Version => (record.current.version, Bytes::new()),
            Order::Created => (record.created, Bytes::new()),
            Order::Writes => (record.writes, Bytes::new()),
        };
        items.sort_by(|a, b| if get.descending { rank(b).cmp(&rank(a)) } else { rank(a).cmp(&rank(b)) });
        if get.keys_only {
            for item in &mut items {
                item.record.current.value.clear();
            }
        }
        let all = items.len();
        let mut bytes = 0;
        items.truncate(get.limit as usize);
        items.retain(|Item { key, record }| {
            let has_room = bytes < get.max_bytes;
            bytes += (key.len() + record.current.value.len()) as u64;
            has_room
        });
        OpResult::Get { version: self.running_version(), count, more: items.len() < all, items }
    }

    fn describe<'i>(&self, ids: impl IntoIterator<Item = &'i LeaseId>, with_keys: bool) -> Reply {
        let leases = ids.into_iter().filter_map(|&id| {
            let Lease { ttl, end, .. } = *self.leases.get(&id)?;
            let keys = self.keys.iter().filter(|(_, record)| with_keys && record.lease == Some(id));
            let keys = keys.map(|(key, _)| key.clone()).collect();
            Some(LeaseInfo { id, ttl, remaining: end.saturating_sub(self.clock), keys })
        });
        Reply::Leases { version: self.version(), leases: leases.collect() }
    }

    fn reject(&self, why: Rejection, base: u64) -> Reply {
        let base = if self.switched_at.is_some() { self.base } else { base };
        Reply::Rejected { version: self.version(), oldest: base.max(self.compacted.unwrap_or(0)), why }
    }
}

fn item((key, record): (&Bytes, &Record)) -> Item {
    Item { key: key.clone(), record: record.clone() }
}

fn is_within(span: &Span, key: &Bytes) -> bool {
    match span {
        Span::Key(only) => key == only,
        Span::Between(start, end) => (start..end).contains(&key),
        Span::From(start) => key >= start,
    }
}

fn holds(compare: &Compare, record: Option<&Record>) -> bool {
    let order = match (&compare.target, record) {
        (Target::Value(_), None) => return false,
        (Target::Version(n) | Target::Created(n) | Target::Writes(n) | Target::Lease(n), None) => 0.cmp(n),
        (Target::Value(value), Some(record)) => record.current.value.cmp(value),
        (Target::Version(n), Some(record)) => record.current.version.cast_signed().cmp(n),
        (Target::Created(n), Some(record)) => record.created.cast_signed().cmp(n),
        (Target::Writes(n), Some(record)) => record.writes.cast_signed().cmp(n),
        (Target::Lease(n), Some(record)) => record.lease.map_or(0, LeaseId::get).cmp(n),
    };
    match order {
        Ordering::Equal => compare.relation == Relation::Equal,
        Ordering::Less => matches!(compare.relation, Relation::Less | Relation::NotEqual),
        Ordering::Greater => matches!(compare.relation, Relation::Greater | Relation::NotEqual),
    }
}
