//! All watch streams of a node, without I/O. The hub scans each change once, and serves the streams in turn, in short rounds.
//!
//! A stream gets one page of events at a time. A slow client therefore holds one page, and its watchers stay behind in the history.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::mem;
use std::sync::Arc;

use netbelt_protocols::kv::changes::{Changes, Step};
use netbelt_protocols::mutant;
use tokio::sync::Notify;

use super::index::Index;
use super::stream::{Registry, Stream};
use super::watcher::{Allowance, RESPONSE_WORK};
use crate::http::etcd::messages::{WatchRequest, WatchResponse};

/// A round scans this many steps, and serves for as long again. That is about a millisecond, including the sending.
pub(super) const ROUND_WORK: usize = 16_384;
const MAX_PAGE_BYTES: usize = 1 << 20;
/// A page takes at most this part of the free memory, so pages shrink while many clients are slow.
const PAGE_SHARE: usize = 32;
/// Memory of a stream and its task.
const STREAM_MEMORY: usize = 4096;

#[derive(Debug)]
pub(super) struct Hub {
    registry: Registry,
    streams: HashMap<u64, Entry>,
    next_id: u64,
    /// Streams that have work, and hold no page.
    ready: VecDeque<u64>,
    /// Streams that report progress once this version is scanned.
    waiting: BTreeSet<(u64, u64)>,
    /// The size of all pages that are not sent yet, and its limit.
    held: usize,
    max_held: usize,
}

#[derive(Debug)]
struct Entry {
    stream: Stream,
    /// Signals that the outbox has responses.
    bell: Arc<Notify>,
    held: usize,
    is_ready: bool,
    /// The version under which the stream is in `waiting`.
    awaits: Option<u64>,
}

impl Hub {
    /// `room` limits the memory of streams and watchers, and `max_held` that of unsent events.
    pub(super) fn new(room: usize, max_held: usize) -> Self {
        Self {
            registry: Registry { index: Index::default(), scanned: 0, room },
            streams: HashMap::new(),
            next_id: 0,
            ready: VecDeque::new(),
            waiting: BTreeSet::new(),
            held: 0,
            max_held,
        }
    }

    /// Returns the id of a new stream, or `None` if there are too many.
    pub(super) fn open(&mut self, bell: Arc<Notify>) -> Option<u64> {
        self.registry.room =
            self.registry.room.checked_sub(STREAM_MEMORY).or(mutant!("watch_streams_unlimited").then_some(0))?;
        self.next_id += 1;
        let entry = Entry { stream: Stream::new(self.next_id), bell, held: 0, is_ready: false, awaits: None };
        self.streams.insert(self.next_id, entry);
        Some(self.next_id)
    }

    pub(super) fn close(&mut self, id: u64) {
        let Some(mut entry) = self.streams.remove(&id) else { return };
        entry.stream.clear(&mut self.registry);
        self.registry.room += STREAM_MEMORY;
        self.held -= entry.held;
        if let Some(version) = entry.awaits {
            self.waiting.remove(&(version, id));
        }
    }

    /// Handles a request of the stream `id`. `now` is the current version of the store, which can be ahead of the `published` one.
    pub(super) fn request(&mut self, id: u64, request: &WatchRequest, now: u64, published: u64) {
        if self.registry.index.is_empty() {
            self.registry.scanned = self.registry.scanned.max(published);
        }
        let stream = &mut entry(&mut self.streams, id).stream;
        if let Some(create) = &request.create_request {
            stream.create(create, now, &mut self.registry);
        } else if let Some(cancel) = &request.cancel_request {
            stream.cancel(cancel.watch_id, now, &mut self.registry);
        } else if request.progress_request.is_some() {
            stream.request_progress(now);
        }
        self.schedule(id);
    }

    pub(super) fn notify_progress(&mut self, id: u64) {
        entry(&mut self.streams, id).stream.notify_progress();
        self.schedule(id);
    }

    /// Returns the responses to send. The stream gets no further events until [`Self::sent`] is called.
    pub(super) fn take(&mut self, id: u64) -> Vec<WatchResponse> {
        mem::take(&mut entry(&mut self.streams, id).stream.outbox)
    }

    pub(super) fn sent(&mut self, id: u64) {
        let entry = entry(&mut self.streams, id);
        // Otherwise a page has arrived while responses without events were sent.
        if entry.stream.outbox.is_empty() {
            self.held -= mem::take(&mut entry.held);
            self.schedule(id);
        }
    }

    /// Returns true if the stream has neither watchers nor responses.
    pub(super) fn is_drained(&self, id: u64) -> bool {
        self.streams.get(&id).is_none_or(|entry| entry.stream.is_empty() && entry.stream.outbox.is_empty())
    }

    pub(super) fn has_watchers(&self) -> bool {
        !self.registry.index.is_empty()
    }

    /// Returns true if unsent pages take so much memory that the slow streams must end.
    pub(super) const fn is_short_of_memory(&self) -> bool {
        self.held > self.max_held / 2
    }

    pub(super) fn can_serve(&self) -> bool {
        !self.ready.is_empty() && self.held < self.max_held
    }

    pub(super) fn has_work(&self, published: u64) -> bool {
        self.can_serve() || self.has_watchers() && self.registry.scanned < published
    }

    /// Does a bounded part of the work. No change after the version `published` is sent.
    pub(super) fn round(&mut self, changes: &Changes, published: u64) {
        self.scan(changes, published);
        let mut work = ROUND_WORK;
        while work > 0
            && self.held < self.max_held
            && let Some(id) = self.ready.pop_front()
        {
            let Some(entry) = self.streams.get_mut(&id) else { continue };
            let bytes = MAX_PAGE_BYTES.min((self.max_held - self.held).div_ceil(PAGE_SHARE));
            let mut allowance = Allowance { work, bytes, used_bytes: 0 };
            entry.stream.serve(changes, &mut self.registry, &mut allowance);
            if !entry.stream.outbox.is_empty() {
                entry.held = allowance.used_bytes + entry.stream.outbox.len() * size_of::<WatchResponse>();
                entry.bell.notify_one();
                self.held += entry.held;
                // Each stream may need a system call, and each byte is copied.
                allowance.charge(4 * RESPONSE_WORK + entry.held / 256);
            }
            (entry.is_ready, work) = (false, allowance.work.saturating_sub(1));
            self.schedule(id);
        }
    }

    fn scan(&mut self, changes: &Changes, published: u64) {
        let Registry { index, scanned, .. } = &mut self.registry;
        if *scanned >= published {
            return;
        }
        let (mut woken, mut work, mut through) = (Vec::new(), 0, published);
        match changes.steps_after(*scanned) {
            Ok(steps) => {
                for change in steps.map(Step::change).take_while(|change| change.version <= published) {
                    if change.version > *scanned && work >= ROUND_WORK {
                        through = *scanned;
                        break;
                    }
                    *scanned = change.version;
                    if mutant!("watch_wakes_all_watchers") {
                        index.record_gap((change.version, change.version), &mut woken);
                    }
                    work += index.record(&change.key, change.version, &mut woken);
                }
            }
            // A snapshot or a compaction has passed the scan. The watchers that need these versions find them compacted.
            Err(gone) => {
                through = published.min(gone.oldest - 1);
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

    /// Brings `ready` and `waiting` up to date with a stream.
    fn schedule(&mut self, id: u64) {
        let (entry, scanned) = (entry(&mut self.streams, id), self.registry.scanned);
        if !entry.is_ready && entry.held == 0 && entry.stream.has_work(scanned) {
            entry.is_ready = true;
            self.ready.push_back(id);
        }
        if let Some(version) = entry.awaits {
            self.waiting.remove(&(version, id));
        }
        entry.awaits = entry.stream.awaited_version().filter(|version| *version > scanned);
        self.waiting.extend(entry.awaits.map(|version| (version, id)));
    }
}

fn entry(streams: &mut HashMap<u64, Entry>, id: u64) -> &mut Entry {
    streams.get_mut(&id).expect("a stream is open until its task closes it")
}
