//! This node's copy of the queues of the locks that have requests here. It follows the history, so a change wakes only the waiters that it
//! concerns, and a waiter finds the contender before it without a scan. The copy never decides that a contender holds its lock.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netbelt_os::lock::Mutex;
use netbelt_protocols::kv::lock::{self, Place};
use netbelt_protocols::kv::record::{Item, Record};
use netbelt_protocols::kv::state::State;
use netbelt_protocols::kv::{KeyValue, StoreNode};
use netbelt_protocols::replicated::Application;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use crate::net::driver::{Handle, Stopped};

/// A few milliseconds of work. After more steps, all waiters look again.
const MAX_SCANNED_STEPS: usize = 65_536;
/// The end of one lease can wake all waiters. Only this many look at once, so that their reads neither time out nor keep others out.
const MAX_WOKEN: usize = 256;

pub(crate) struct LockQueues {
    machine: Handle<StoreNode>,
    table: Arc<Mutex<Table>>,
    turns: Semaphore,
}

impl LockQueues {
    /// Follows `machine` until its driver stops.
    pub(crate) fn start(machine: Handle<StoreNode>) -> Self {
        let queues = Self { machine: machine.clone(), table: Arc::default(), turns: Semaphore::new(MAX_WOKEN) };
        let table = Arc::clone(&queues.table);
        let follow = move |machine: &StoreNode| {
            table.lock().follow(machine.application());
            None::<()>
        };
        tokio::spawn(async move { machine.until(follow).await });
        queues
    }

    /// Keeps a copy of the queue of `name` until the result is dropped.
    pub(crate) fn open<'a>(&'a self, name: &'a [u8]) -> OpenQueue<'a> {
        self.table.lock().open(name);
        OpenQueue { queues: self, name }
    }

    async fn with_table<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Table, &KeyValue) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        let table = Arc::clone(&self.table);
        self.machine.inspect(move |machine| call(&mut table.lock(), machine.application())).await
    }
}

pub(crate) struct OpenQueue<'a> {
    queues: &'a LockQueues,
    pub(crate) name: &'a [u8],
}

impl OpenQueue<'_> {
    /// Returns the place of `own` and the version of the store, or `None` if only a read of the store can tell.
    pub(crate) async fn place(&self, own: &Item) -> Result<Option<(Place, u64)>, Stopped> {
        let own = Contender::of(own);
        self.queues.with_table(move |table, store| Some((table.place(store, &own)?, store.version()))).await
    }

    /// Waits until one of `items`, which this node has read, may have left the queue. Returns the turn to look again.
    pub(crate) async fn until_either_leaves(&self, items: [&Item; 2]) -> Result<SemaphorePermit<'_>, Stopped> {
        let contenders = items.map(Contender::of);
        let watch = move |table: &mut Table, store: &KeyValue| contenders.map(|one| table.watch(store, &one));
        if let [Some(first), Some(second)] = self.queues.with_table(watch).await? {
            first.run_until_cancelled(second.cancelled()).await;
        }
        Ok(self.queues.turns.acquire().await.expect("the semaphore is never closed"))
    }
}

impl Drop for OpenQueue<'_> {
    fn drop(&mut self) {
        self.queues.table.lock().close(self.name);
    }
}

/// Sorts in the order of the queue.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Contender {
    created: u64,
    key: Bytes,
}

impl Contender {
    fn of(item: &Item) -> Self {
        Self { created: item.record.created, key: item.key.clone() }
    }

    /// Returns the record, unless the contender has left the queue.
    fn record<'a>(&self, state: &'a State) -> Option<&'a Record> {
        let record = state.store().record(&self.key)?;
        (record.created == self.created && state.is_contender(&self.key, record)).then_some(record)
    }
}

#[derive(Default)]
struct Queue {
    requests: usize,
    /// False until `contenders` has been read from the store.
    is_complete: bool,
    /// A contender that has had a waiter has a token, which is cancelled when the contender leaves.
    contenders: BTreeMap<Contender, Option<CancellationToken>>,
}

#[derive(Default)]
struct Table {
    queues: HashMap<Bytes, Queue>,
    /// The queues have all changes up to this version.
    version: u64,
    /// The contenders whose key lacks its lease. The end of such a lease leaves no step in the history.
    unattached: BTreeSet<Contender>,
    /// The clock and the number of the leases when `unattached` was checked.
    leases: (Duration, usize),
}

impl Table {
    fn open(&mut self, name: &[u8]) {
        self.queues.entry(Bytes::copy_from_slice(name)).or_default().requests += 1;
    }

    fn close(&mut self, name: &[u8]) {
        let queue = self.queues.get_mut(name).expect("an open queue is in the table");
        queue.requests -= 1;
        if queue.requests == 0 {
            self.queues.remove(name);
        }
    }

    fn queue_of(&mut self, key: &[u8]) -> Option<&mut Queue> {
        self.queues.get_mut(lock::name_of(key)?)
    }

    /// Applies the changes since the previous call.
    fn follow(&mut self, store: &KeyValue) {
        let state = store.state();
        let version = store.version();
        if !self.queues.is_empty() && version != self.version && !self.scan(state, version) {
            for queue in self.queues.values_mut() {
                queue.is_complete = false;
                for token in std::mem::take(&mut queue.contenders).into_values().flatten() {
                    token.cancel();
                }
            }
        }
        self.version = version;
        let leases = (state.store().leases().clock(), state.store().leases().count());
        if std::mem::replace(&mut self.leases, leases) != leases {
            for contender in &std::mem::take(&mut self.unattached) {
                self.update(state, contender);
            }
        }
    }

    /// Applies the steps up to `version`. Returns false if they are too many, or if a snapshot, a restore or a compaction has left a gap.
    fn scan(&mut self, state: &State, version: u64) -> bool {
        let Ok(steps) = state.store().changes().steps_from(self.version, 0) else { return false };
        for (count, step) in steps.take_while(|step| step.version() <= version).enumerate() {
            if count == MAX_SCANNED_STEPS || step.version() > self.version + 1 {
                return false;
            }
            self.version = step.version();
            if self.queue_of(step.key()).is_some() {
                let key = Bytes::copy_from_slice(step.key());
                for Record { created, .. } in step.previous().into_iter().chain(step.record()) {
                    self.update(state, &Contender { created, key: key.clone() });
                }
            }
        }
        self.version == version
    }

    /// Adds `contender` to its queue, or removes it, according to `state`.
    fn update(&mut self, state: &State, contender: &Contender) {
        let Some(queue) = self.queue_of(&contender.key) else { return };
        if let Some(record) = contender.record(state) {
            queue.contenders.entry(contender.clone()).or_default();
            if !lock::is_attached(&contender.key, record) {
                self.unattached.insert(contender.clone());
            }
        } else if let Some(Some(token)) = queue.contenders.remove(contender) {
            token.cancel();
        }
    }

    fn place(&mut self, store: &KeyValue, own: &Contender) -> Option<Place> {
        self.follow(store);
        let state = store.state();
        if own.record(state).is_none() {
            return (own.created <= store.version() && !store.is_busy()).then_some(Place::Lost);
        }
        if let Queue { is_complete: false, requests, .. } = *self.queue_of(&own.key)? {
            // A single request would not repay this scan, which is not sliced.
            if requests == 1 {
                return None;
            }
            let all = state.contenders(lock::name_of(&own.key)?, state.store().version())?;
            for item in &all {
                self.update(state, &Contender::of(item));
            }
        }
        let queue = self.queue_of(&own.key)?;
        queue.is_complete = true;
        let mut before = queue.contenders.range(..Contender { created: own.created, key: Bytes::new() }).rev();
        let rival =
            before.find_map(|(rival, _)| Some(Item { key: rival.key.clone(), record: rival.record(state)?.clone() }));
        rival.map(Place::Behind)
    }

    /// Returns a token that is cancelled when `contender` may have left, or `None` if it has left.
    fn watch(&mut self, store: &KeyValue, contender: &Contender) -> Option<CancellationToken> {
        self.follow(store);
        self.update(store.state(), contender);
        Some(self.queue_of(&contender.key)?.contenders.get_mut(contender)?.get_or_insert_default().clone())
    }
}

#[cfg(test)]
mod tests {
    use netbelt_protocols::kv::entry::Entry;
    use netbelt_protocols::kv::leases::LeaseId;
    use netbelt_protocols::kv::request::Request;
    use netbelt_protocols::kv::txn::{Delete, Op, Put, Span};
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const NAMES: [&[u8]; 2] = [b"a", b"a/1"];

    fn apply(store: &mut KeyValue, entry: Entry) {
        store.apply(entry, false);
        while store.is_busy() || store.has_chores() {
            store.resume();
        }
    }

    fn request(store: &mut KeyValue, request: Request) {
        apply(store, Entry::Request(None, request));
    }

    fn lease(number: i64) -> LeaseId {
        LeaseId::new(number).unwrap()
    }

    fn enter(store: &mut KeyValue, name: &[u8], number: i64) {
        request(store, Request::Grant { id: Some(lease(number)), ttl: Duration::from_secs(1) });
        request(store, Request::Txn(lock::enter(name, lease(number), Bytes::new())));
    }

    fn contenders(store: &KeyValue, name: &[u8]) -> Vec<Item> {
        store.state().contenders(name, store.version()).unwrap()
    }

    /// Returns a store whose lock `a` has the contenders 1 to `count`.
    fn store_with(count: i64) -> KeyValue {
        let mut store = KeyValue::default();
        request(&mut store, Request::SwitchTo4);
        for number in 1..=count {
            enter(&mut store, b"a", number);
        }
        store
    }

    /// Returns a table that watches the queue of `a`, and the tokens.
    fn watch_all(store: &KeyValue) -> (Table, Vec<CancellationToken>) {
        let mut table = Table::default();
        table.open(b"a");
        let tokens =
            contenders(store, b"a").iter().map(|item| table.watch(store, &Contender::of(item)).unwrap()).collect();
        (table, tokens)
    }

    fn woken(tokens: &[CancellationToken]) -> Vec<bool> {
        tokens.iter().map(CancellationToken::is_cancelled).collect()
    }

    #[test]
    fn change_wakes_only_the_waiters_of_its_key() {
        let mut store = store_with(3);
        let (mut table, tokens) = watch_all(&store);
        enter(&mut store, b"a", 4);
        request(&mut store, Request::Txn(Op::Put(Put::new("a/1".into(), "overwritten".into())).into()));
        request(&mut store, Request::Revoke(lease(2)));
        table.follow(&store);
        assert_eq!(woken(&tokens), [false, true, false]);
        let version = store.version();
        request(&mut store, Request::Revoke(lease(1)));
        table.follow(&store);
        assert_eq!((woken(&tokens), store.version()), (vec![true, true, false], version), "a lease without keys");
        table.close(b"a");
        assert!(table.queues.is_empty());
    }

    #[test]
    fn snapshot_wakes_the_waiter_with_or_without_the_history() {
        for is_compacted in [false, true] {
            let mut follower = store_with(2);
            let mut leader = store_with(2);
            let (mut table, tokens) = watch_all(&follower);
            request(&mut leader, Request::Revoke(lease(1)));
            for number in 3..6 {
                enter(&mut leader, b"b", number);
            }
            if is_compacted {
                let version = leader.version();
                request(&mut leader, Request::Compact(version));
            }
            follower.restore(leader.state().clone());
            table.follow(&follower);
            assert_eq!(woken(&tokens), [true, is_compacted]);
        }
    }

    #[test]
    fn queue_is_copied_only_for_a_second_request() {
        let store = store_with(2);
        let mut table = Table::default();
        let [first, second] = &contenders(&store, b"a")[..] else { panic!("two contenders") };
        for expected in [None, Some(Place::Behind(first.clone()))] {
            table.open(b"a");
            assert_eq!(table.place(&store, &Contender::of(second)), expected);
        }
    }

    /// A restore can change keys without a step, after a skip.
    #[test]
    fn skip_of_one_version_wakes_all() {
        let mut store = store_with(1);
        let (mut table, tokens) = watch_all(&store);
        apply(&mut store, Entry::Skip(2));
        enter(&mut store, b"b", 1);
        table.follow(&store);
        assert_eq!(woken(&tokens), [true]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn copy_agrees_with_the_store(actions in vec((0..10, 0..2_usize, 1..6_i64, any::<bool>()), 60)) {
            let mut store = store_with(0);
            let mut table = Table::default();
            let mut waiters = Vec::<(Item, CancellationToken)>::new();
            for name in NAMES.iter().chain(&NAMES) {
                table.open(name);
            }
            for (action, name, number, ends_batch) in actions {
                let key = lock::key(NAMES[name], lease(number));
                let version = store.version();
                match action {
                    0 => request(&mut store, Request::Revoke(lease(number))),
                    1 => request(&mut store, Request::Txn(Op::Put(Put::new(key, Bytes::new())).into())),
                    2 => request(&mut store, Request::Txn(Op::Delete(Delete { span: Span::Key(key), previous: false }).into())),
                    3 => request(&mut store, Request::Compact(version)),
                    4 | 5 => apply(&mut store, Entry::Tick(Duration::from_millis(250))),
                    _ => enter(&mut store, NAMES[name], number),
                }
                if !ends_batch {
                    continue;
                }
                apply(&mut store, Entry::Tick(Duration::from_millis(1)));
                table.follow(&store);
                for (item, token) in std::mem::take(&mut waiters) {
                    let is_lost = store.state().place_of(&item) == Place::Lost;
                    prop_assert!(token.is_cancelled() || !is_lost);
                    prop_assert_eq!(table.place(&store, &Contender::of(&item)) == Some(Place::Lost), is_lost);
                }
                for item in NAMES.iter().flat_map(|name| contenders(&store, name)) {
                    waiters.push((item.clone(), table.watch(&store, &Contender::of(&item)).unwrap()));
                }
                for (item, _) in &waiters {
                    prop_assert_eq!(table.place(&store, &Contender::of(item)).unwrap_or(Place::Holds), store.state().place_of(item));
                }
            }
        }
    }
}
