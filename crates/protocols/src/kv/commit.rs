//! Replaces the keys of the store with those of a [staged](super::staging) restore. This is one entry, which is applied in slices.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::command::Versioned;
use super::follow::{Changed, Update};
use super::job::{Commit, Phase};
use super::leases::{LeaseId, SavedLease};
use super::lock;
use super::record::{Item, Record};
use super::rejection::Rejection;
use super::staging::{Restore, Scope, Staged, Staging, Summary};
use super::state::State;

impl State {
    /// Returns the commit that must run, if `restore` starts one.
    pub(super) fn stage(&mut self, restore: &Restore) -> Result<Option<Commit>, Rejection> {
        let clock = self.store.leases.clock();
        let has_keys = !self.store.is_empty();
        let check_scope = |scope| if scope == Scope::Empty && has_keys { Err(Rejection::NotEmpty) } else { Ok(()) };
        match *restore {
            Restore::Begin { id, .. } if self.store.staging.is_of(id) => {}
            Restore::Begin { id, plan } => {
                check_scope(plan.scope)?;
                self.replace_staging(Staging::begin(id, plan, clock));
            }
            Restore::Part { id, number, ref bytes } => self.store.staging.add(id, number, bytes, clock)?,
            Restore::Follow(ref update) => self.follow(update)?,
            Restore::Commit { id, .. } if !self.store.staging.is_of(id) => return Err(Rejection::NoRestore),
            Restore::Commit { parts, .. } => {
                let Some(staged) = self.store.staging.open() else { return Ok(None) };
                check_scope(staged.plan.scope)?;
                let staged = self.store.staging.take_whole(parts).ok_or(Rejection::BadRestore)?;
                return Ok(Some(Commit::begin(staged, self)));
            }
        }
        Ok(None)
    }

    /// The leases of the changes must exist before the update.
    fn follow(&mut self, update: &Update) -> Result<(), Rejection> {
        if update.changes.iter().filter_map(|change| change.lease).any(|id| !self.store.leases.contains(id)) {
            return Err(Rejection::NoLease);
        }
        for lease in &update.leases {
            self.store.leases.revive(*lease);
        }
        for changes in update.changes.chunk_by(|one, next| one.revision == next.revision) {
            let version = self.store.version() + 1;
            for Changed { key, value, writes, lease, .. } in changes {
                if *writes == 0 {
                    self.change(key, |store| store.remove(version, key));
                    continue;
                }
                let created = match self.store.record(key) {
                    Some(old) if *writes > 1 => old.created,
                    _ => version,
                };
                let current = Versioned { value: Bytes::copy_from_slice(value), version };
                let record = Record { current, created, writes: version.min(*writes), lease: *lease };
                self.change(key, |store| store.put_as_is(key, record));
            }
        }
        Ok(())
    }

    pub(super) fn replace_staging(&mut self, staging: Staging) {
        self.litter.extend(std::mem::replace(&mut self.store.staging, staging).chunks());
    }
}

impl Commit {
    fn begin(staged: Staged, state: &mut State) -> Self {
        let before = state.store.version();
        let base = staged.plan.skip_to.map_or(before, |version| version.max(before + 1));
        let commit = Self {
            staged,
            phase: Phase::Write,
            before,
            base,
            granted: BTreeSet::new(),
            displaced: BTreeSet::new(),
            summary: Summary::default(),
        };
        if commit.ends_history() {
            state.store.skip_to(commit.version());
        }
        commit
    }

    /// The version of the store after the commit.
    const fn version(&self) -> u64 {
        let ranks = self.staged.plan.ranks;
        // After a skip, the version before this one is readable too, and must have no newer key.
        self.base + ranks + (ranks == 0 || self.ends_history()) as u64
    }

    const fn ends_history(&self) -> bool {
        self.staged.plan.skip_to.is_some()
    }

    /// Returns true once the commit is complete.
    pub(super) fn advance(&mut self, state: &mut State, budget: &mut usize) -> bool {
        while *budget > 0 {
            match self.phase.clone() {
                Phase::Write => self.write_part(state, budget),
                Phase::DeleteKeysAfter(last) => self.delete_keys(state, last.as_deref(), budget),
                Phase::EndLeasesAfter(last) => {
                    let Some((&id, _)) = state.store.leases.after(last).next() else {
                        state.store.staging = Staging::Committed(self.staged.id, self.summary);
                        return true;
                    };
                    self.end_lease_if_unused(state, id);
                    self.phase = Phase::EndLeasesAfter(Some(id));
                    *budget -= 1;
                }
            }
        }
        false
    }

    fn write_part(&mut self, state: &mut State, budget: &mut usize) {
        let Some(part) = self.staged.parts.pop() else {
            self.phase = Phase::DeleteKeysAfter(None);
            return;
        };
        let bytes: usize = part.items.iter().map(|item| item.record.current.value.len()).sum();
        *budget = budget.saturating_sub(part.leases.len() + part.items.len() + bytes / 1024);
        for lease @ SavedLease { id, .. } in part.leases {
            if self.staged.plan.scope == Scope::All || !state.store.leases.contains(id) {
                state.store.leases.revive(lease);
                self.granted.insert(id);
            }
        }
        for Item { key, record } in part.items {
            if self.takes(state, &key, &record) {
                self.write(state, &key, record);
            } else {
                self.displaced.extend(record.lease.filter(|id| self.granted.contains(id)));
            }
        }
    }

    fn takes(&self, state: &State, key: &[u8], record: &Record) -> bool {
        if self.staged.plan.scope == Scope::All {
            return record.lease.is_none_or(|id| self.granted.contains(&id));
        }
        // The owner of a live lease has left the lock if the store lacks its key. It would never delete the key again.
        record.lease.is_none_or(|id| state.store.leases.contains(id))
            && !self.is_live_contender(state, key, record)
            && !state.store.record(key).is_some_and(|old| self.keeps(state, key, old))
    }

    fn keeps(&self, state: &State, key: &[u8], old: &Record) -> bool {
        old.current.version <= self.before
            && self.staged.plan.scope != Scope::All
            && (old.lease.is_some() || self.is_live_contender(state, key, old))
    }

    /// Returns true if `key` is in the queue of a lock for a lease that the store had before the restore.
    fn is_live_contender(&self, state: &State, key: &[u8], record: &Record) -> bool {
        let is_live = |id| state.store.leases.contains(id) && !self.granted.contains(&id);
        state.is_contender(key, record) && lock::lease_in(key).is_some_and(is_live)
    }

    /// Each restored key counts as created after all others, so a restored contender waits behind the holder of its lock.
    fn write(&mut self, state: &mut State, key: &[u8], mut record: Record) {
        let ends_history = self.ends_history();
        record.created += self.base;
        record.current.version = if ends_history { self.base + record.current.version } else { self.version() };
        record.writes = record.writes.min(record.current.version);
        record.current.value = Bytes::copy_from_slice(&record.current.value); // a reference would keep the whole part alive
        state.change(
            key,
            |store| if ends_history { store.load(key, Some(record)) } else { store.put_as_is(key, record) },
        );
        self.summary.written += 1;
    }

    fn delete_keys(&mut self, state: &mut State, after: Option<&[u8]>, budget: &mut usize) {
        let mut last = None;
        let mut old_keys = Vec::new();
        for (key, record) in state.store.after(after).take(*budget) {
            *budget -= 1;
            last = Some(key);
            if self.keeps(state, key, record) {
                self.summary.kept += 1;
            } else if record.current.version <= self.before {
                old_keys.push(key.clone());
            }
        }
        self.phase = last.map_or(Phase::EndLeasesAfter(None), |last| Phase::DeleteKeysAfter(Some(last.to_bytes())));
        self.summary.deleted += old_keys.len() as u64;
        for key in old_keys {
            state.change(&key, |store| {
                if self.ends_history() { store.load(&key, None) } else { _ = store.remove(self.version(), &key) }
            });
        }
    }

    /// The keep-alives of a lease must not succeed after the restore has taken its keys away.
    fn end_lease_if_unused(&self, state: &mut State, id: LeaseId) {
        let is_replaced = self.staged.plan.scope == Scope::All && !self.granted.contains(&id);
        if is_replaced || (self.displaced.contains(&id) && state.store.leases.keys_of(id).next().is_none()) {
            state.store.leases.remove(id);
        }
    }
}
