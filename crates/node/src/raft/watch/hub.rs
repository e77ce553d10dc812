//! The streams of one API, without I/O. The hub scans each change once, and serves the streams in turn, in short rounds.
//!
//! A stream gets one page of events at a time. A slow client therefore holds one page, and its watchers stay behind in the history. The
//! hub holds the steps that it has not scanned or that a stream still needs, as far as the node's memory allows.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::fmt::Debug;

use netbelt_protocols::kv::Store;
use netbelt_protocols::kv::changes::Changes;
use netbelt_protocols::kv::holds::Hold;
use netbelt_protocols::kv::txn::Span;
use netbelt_wire::mutant;
use tokio::time::Instant;

use super::index::Index;

/// A round scans this many steps, and serves for as long again. That is about a millisecond, including the sending.
pub(crate) const ROUND_WORK: usize = 16_384;
const MAX_PAGE_BYTES: usize = 1 << 20;
/// A page takes at most this part of the free memory, so pages shrink while many clients are slow.
const PAGE_SHARE: usize = 32;
/// Memory of a stream and its task.
const STREAM_MEMORY: usize = 4096;

/// The watchers that share one ordered connection to a client. A watcher is either idle in its group, or its stream has work.
pub(crate) trait Stream: Debug + Send + 'static {
    /// The state that all streams of the API share.
    type Shared: Debug + Default + Send;

    /// Queues an idle watcher, whose keys may have changed at `version`.
    fn wake(&mut self, watcher: i64, version: u64);
    fn has_work(&self, scanned: u64) -> bool;
    /// Returns a version whose scan gives the stream work, even if none of its keys changes.
    fn awaited_version(&self) -> Option<u64> {
        None
    }
    /// Returns a version up to which the watchers that are not idle have all changes.
    fn needed_version(&self) -> Option<u64>;
    /// Encodes at most one page, and charges the allowance for it.
    fn serve(&mut self, turn: &mut Turn<'_, Self::Shared>) -> Served;
    /// Takes all watchers out of the registry.
    fn clear(&mut self, registry: &mut Registry);
}

/// What a stream can use while it is served.
pub(crate) struct Turn<'a, T> {
    pub(crate) store: &'a Store,
    pub(crate) registry: &'a mut Registry,
    pub(crate) shared: &'a mut T,
    pub(crate) allowance: Allowance,
    pub(crate) round_start: Instant,
}

pub(crate) enum Served {
    /// The stream gets another turn when it has work.
    Free,
    /// The stream gets no turn until [`Hub::release`] is called. These bytes count against the hub's limit until then.
    Holds(usize),
    Ended,
}

/// What a slice of serving may still use. It is exceeded by at most one revision.
#[derive(Debug)]
pub(crate) struct Allowance {
    /// In steps of the history.
    pub(crate) work: usize,
    pub(crate) bytes: usize,
    /// The size of the events that were made so far.
    pub(crate) used_bytes: usize,
}

impl Allowance {
    pub(crate) const fn is_spent(&self) -> bool {
        self.work == 0 || self.used_bytes >= self.bytes
    }

    pub(crate) const fn charge(&mut self, work: usize) {
        self.work = self.work.saturating_sub(work);
    }
}

/// The state that the watchers of all streams share.
#[derive(Debug)]
pub(crate) struct Registry {
    pub(crate) index: Index,
    /// The index has recorded all changes up to this version.
    pub(crate) scanned: u64,
    /// Memory that is left for further watchers.
    pub(crate) room: usize,
    /// The index has also recorded this many steps of the next version.
    scanned_steps: u64,
}

impl Registry {
    /// Adds a watcher that is not idle.
    pub(crate) fn join(&mut self, span: &Span) {
        self.index.join(span, self.scanned + self.scanned_steps.min(1));
    }
}

#[derive(Debug)]
pub(crate) struct Hub<S: Stream> {
    pub(crate) shared: S::Shared,
    registry: Registry,
    streams: HashMap<u64, Entry<S>>,
    next_id: u64,
    /// Streams that have work, and hold no page.
    ready: VecDeque<u64>,
    /// Streams that report progress once this version is scanned.
    waiting: BTreeSet<(u64, u64)>,
    /// The version that each busy stream needs.
    needs: BTreeSet<(u64, u64)>,
    hold: Option<Hold>,
    /// The size of all pages that are not sent yet, and its limit.
    held: usize,
    max_held: usize,
}

#[derive(Debug)]
struct Entry<S> {
    stream: S,
    /// The size of the page that is not sent yet.
    held: Option<usize>,
    is_ready: bool,
    /// The version under which the stream is in `waiting`.
    awaits: Option<u64>,
    /// Likewise for `needs`.
    needs: Option<u64>,
}

impl<S: Stream> Hub<S> {
    /// `room` limits the memory of streams and watchers, and `max_held` that of unsent events.
    pub(crate) fn new(room: usize, max_held: usize) -> Self {
        Self {
            shared: S::Shared::default(),
            registry: Registry { index: Index::default(), scanned: 0, room, scanned_steps: 0 },
            streams: HashMap::new(),
            next_id: 0,
            ready: VecDeque::new(),
            waiting: BTreeSet::new(),
            needs: BTreeSet::new(),
            hold: None,
            held: 0,
            max_held,
        }
    }

    /// Adds the stream that `new` makes from its id. Returns the id, or `None` if there are too many streams.
    pub(crate) fn open(&mut self, new: impl FnOnce(u64) -> S) -> Option<u64> {
        if self.registry.room < STREAM_MEMORY && !mutant!("watch_streams_unlimited") {
            return None;
        }
        self.registry.room = self.registry.room.saturating_sub(STREAM_MEMORY);
        self.next_id += 1;
        self.streams.insert(
            self.next_id,
            Entry { stream: new(self.next_id), held: None, is_ready: false, awaits: None, needs: None },
        );
        Some(self.next_id)
    }

    pub(crate) fn close(&mut self, id: u64) -> Option<S> {
        let mut entry = self.streams.remove(&id)?;
        entry.stream.clear(&mut self.registry);
        self.registry.room += STREAM_MEMORY;
        self.held -= entry.held.unwrap_or(0);
        refile(&mut self.waiting, id, &mut entry.awaits, None);
        refile(&mut self.needs, id, &mut entry.needs, None);
        self.hold.take_if(|_| self.registry.index.is_empty());
        Some(entry.stream)
    }

    pub(crate) fn stream(&self, id: u64) -> Option<&S> {
        self.streams.get(&id).map(|entry| &entry.stream)
    }

    pub(crate) fn streams(&self) -> impl Iterator<Item = &S> {
        self.streams.values().map(|entry| &entry.stream)
    }

    /// Changes an open stream, and queues it if it has work afterwards.
    pub(crate) fn update<T>(&mut self, id: u64, change: impl FnOnce(&mut S, &mut Registry) -> T) -> T {
        let result = change(&mut entry(&mut self.streams, id).stream, &mut self.registry);
        self.schedule(id);
        self.hold.take_if(|_| self.registry.index.is_empty());
        result
    }

    /// Records that an open stream has sent its page.
    pub(crate) fn release(&mut self, id: u64) {
        self.held -= entry(&mut self.streams, id).held.take().unwrap_or(0);
        self.schedule(id);
    }

    /// Skips the changes that no watcher needs. The hub does not scan without watchers, so this precedes each new watcher.
    pub(crate) fn skip_unwatched(&mut self, published: u64) {
        if !self.has_watchers() {
            self.registry.scanned = self.registry.scanned.max(published);
            self.registry.scanned_steps = 0;
        }
    }

    /// Keeps a hold of the whole history until the next round, which holds what the new watchers need.
    pub(crate) fn adopt(&mut self, hold: Hold) {
        self.hold = self.has_watchers().then_some(hold);
    }

    pub(crate) fn has_watchers(&self) -> bool {
        !self.registry.index.is_empty()
    }

    /// Returns true if unsent pages take so much memory that the slow streams must end.
    pub(crate) const fn is_short_of_memory(&self) -> bool {
        self.held > self.max_held / 2
    }

    pub(crate) fn can_serve(&self) -> bool {
        !self.ready.is_empty() && self.held < self.max_held
    }

    pub(crate) fn has_work(&self, published: u64) -> bool {
        self.can_serve() || (self.has_watchers() && self.registry.scanned < published)
    }

    /// Does a bounded part of the work. No change after the version `published` is sent.
    pub(crate) fn round(&mut self, store: &Store, published: u64, round_start: Instant) {
        self.scan(store.changes(), published);
        let mut work = ROUND_WORK;
        // A stream gets at most one turn, because its connection cannot send before the round ends.
        for _ in 0..self.ready.len() {
            let Some(id) = self.ready.pop_front_if(|_| work > 0 && self.held < self.max_held) else { break };
            let Some(entry) = self.streams.get_mut(&id) else { continue };
            let bytes = MAX_PAGE_BYTES.min((self.max_held - self.held).div_ceil(PAGE_SHARE));
            let allowance = Allowance { work, bytes, used_bytes: 0 };
            let mut turn =
                Turn { store, registry: &mut self.registry, shared: &mut self.shared, allowance, round_start };
            let served = entry.stream.serve(&mut turn);
            work = turn.allowance.work.saturating_sub(1);
            entry.is_ready = false;
            match served {
                Served::Free => {}
                Served::Holds(bytes) => {
                    entry.held = Some(bytes);
                    self.held += bytes;
                }
                Served::Ended => {
                    self.close(id);
                    continue;
                }
            }
            self.schedule(id);
        }
        let needed = self.needs.first().map_or(u64::MAX, |(version, _)| *version).min(self.registry.scanned);
        self.hold = self.has_watchers().then(|| store.hold(needed));
    }

    /// Queues the watchers that the next changes concern.
    pub(crate) fn scan(&mut self, changes: &Changes, published: u64) {
        let Registry { index, scanned, scanned_steps, .. } = &mut self.registry;
        if *scanned >= published {
            return;
        }
        let mut woken = Vec::new();
        let mut work = 0;
        let mut through = published;
        let mut count = std::mem::take(scanned_steps);
        match changes.steps_from(*scanned, count) {
            Ok(steps) => {
                for step in steps.take_while(|step| step.version() <= published) {
                    if step.version() - 1 > *scanned {
                        *scanned = step.version() - 1;
                        count = 0;
                    }
                    if work >= ROUND_WORK {
                        through = *scanned;
                        *scanned_steps = count;
                        break;
                    }
                    count += 1;
                    work += index.record(step.key(), step.version(), &mut woken);
                }
            }
            // A snapshot, a skip or a lack of memory has passed the scan. Each watcher must prove that these versions do not concern it.
            Err(_) => {
                through = published.min(changes.kept_version());
                index.record_gap((*scanned + 1, through), &mut woken);
            }
        }
        *scanned = through;
        for ((id, watcher), version) in woken {
            entry(&mut self.streams, id).stream.wake(watcher, version);
            self.schedule(id);
        }
        while let Some(&(_, id)) = self.waiting.first().filter(|(version, _)| *version <= through) {
            self.schedule(id);
        }
    }

    /// Brings `ready`, `waiting` and `needs` up to date with a stream.
    fn schedule(&mut self, id: u64) {
        let entry = entry(&mut self.streams, id);
        let scanned = self.registry.scanned;
        if !entry.is_ready && entry.held.is_none() && entry.stream.has_work(scanned) {
            entry.is_ready = true;
            self.ready.push_back(id);
        }
        let awaits = entry.stream.awaited_version().filter(|version| *version > scanned);
        refile(&mut self.waiting, id, &mut entry.awaits, awaits);
        refile(&mut self.needs, id, &mut entry.needs, entry.stream.needed_version());
    }
}

/// Moves the stream `id` in `set` from the version `filed` to `version`.
fn refile(set: &mut BTreeSet<(u64, u64)>, id: u64, filed: &mut Option<u64>, version: Option<u64>) {
    if *filed != version {
        std::mem::replace(filed, version).inspect(|old| _ = set.remove(&(*old, id)));
        set.extend(version.map(|version| (version, id)));
    }
}

fn entry<S>(streams: &mut HashMap<u64, Entry<S>>, id: u64) -> &mut Entry<S> {
    streams.get_mut(&id).expect("the stream is open")
}
