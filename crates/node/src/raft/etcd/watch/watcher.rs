//! One watcher: a cursor in the history, which turns steps into events.

use std::mem;

use bytes::Bytes;
use netbelt_protocols::kv::Store;
use netbelt_protocols::kv::changes::Step;
use netbelt_protocols::kv::txn::Span;
use netbelt_wire::defaults::MAX_KEY_BYTES;
use netbelt_wire::mutant;

use super::page::{Page, Piece};
use crate::raft::etcd::convert::{key_value, revision, span};
use crate::raft::etcd::messages::{
    Event, EventType, FilterType, KeyValue, ResponseHeader, WatchCreateRequest, WatchResponse,
};
use crate::raft::etcd::wire::Message;
use crate::raft::watch::{Allowance, CatchUp, Group, Next, ROUND_WORK};

/// Memory of a watcher with a group of its own, without its keys.
const WATCHER_MEMORY: usize = 1536;
/// A fragment has at most this size, or one event.
const FRAGMENT_BYTES: usize = 1 << 20;
/// The events of a larger revision are built and sent in parts.
pub(super) const LARGE_BYTES: usize = 6 << 20;
/// The largest message that gRPC's clients accept, less its header.
const MAX_MESSAGE_BYTES: usize = (2 << 30) - 1024;
/// Making an event and sending it takes about as long as reading this many steps.
const EVENT_WORK: usize = 8;
/// Likewise for finding a version in the history.
const SEEK_WORK: usize = 16;
/// Likewise for a response.
pub(super) const RESPONSE_WORK: usize = 32;

#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) span: Span,
    /// The version before the first one that the client has requested.
    pub(super) after: u64,
    /// The first version that may have an unsent event. It never decreases.
    next: u64,
    /// True until the first turn of a watcher that has named its revision.
    may_be_compacted: bool,
    catch_up: CatchUp,
    /// Set if the version `next` is large.
    large: Option<Large>,
    wants_puts: bool,
    wants_deletes: bool,
    wants_previous: bool,
    wants_fragments: bool,
    pub(super) wants_progress: bool,
    /// False if the watcher has had an event since the last periodic progress notification.
    pub(super) is_quiet: bool,
}

/// A revision that is read in several turns, and twice, because a message starts with its size.
#[derive(Clone, Copy, Debug, Default)]
struct Large {
    phase: Phase,
    /// The number of steps that this pass has read.
    read: u64,
    /// This many steps have no event, so the second pass starts after them.
    start: u64,
    /// The encoded size of the events that are measured and not sent.
    bytes: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Measuring,
    Measured,
    Sending,
}

/// What the watchers of a lap read.
#[derive(Clone, Copy)]
pub(super) struct Lap<'a> {
    pub(super) store: &'a Store,
    pub(super) scanned: u64,
    pub(super) limit: u64,
}

pub(super) enum Position {
    /// The allowance has ended before the limit.
    Behind,
    /// The watcher has reached the limit, and later versions concern it.
    AtLimit,
    /// The watcher has received all scanned changes.
    Idle,
    /// The watcher cannot continue before this version.
    Compacted(u64),
}

/// Returns a response without content. The other fields of its header are filled when it is sent.
pub(super) fn response(watch_id: i64, version: u64) -> WatchResponse {
    let header = ResponseHeader { revision: revision(version), ..ResponseHeader::default() };
    WatchResponse { header: Some(header), watch_id, ..WatchResponse::default() }
}

impl Watcher {
    /// Returns `None` if the range is empty. `now` is the current version of the store.
    pub(super) fn new(request: &WatchCreateRequest, now: u64) -> Option<Self> {
        let key = if request.key.is_empty() { &[0] } else { &request.key[..] };
        if !matches!(request.range_end[..], [] | [0]) && *key >= *request.range_end {
            return None;
        }
        // Further bytes change no comparison with a stored key. The copy releases the request's buffer.
        let bound = |key: &[u8]| Bytes::copy_from_slice(&key[..key.len().min(MAX_KEY_BYTES + 1)]);
        let after = if request.start_revision == 0 { now } else { request.start_revision.max(2).cast_unsigned() - 2 };
        Some(Self {
            span: span(bound(key), bound(&request.range_end)),
            after,
            next: after + 1,
            may_be_compacted: request.start_revision != 0,
            catch_up: CatchUp::default(),
            large: None,
            wants_puts: !request.filters.contains(&FilterType::NoPut),
            wants_deletes: !request.filters.contains(&FilterType::NoDelete),
            wants_previous: request.prev_kv,
            wants_fragments: request.fragment,
            wants_progress: request.progress_notify,
            is_quiet: true,
        })
    }

    pub(super) fn memory(&self) -> usize {
        // The index can keep the keys of a member that has left.
        WATCHER_MEMORY
            + 2 * match &self.span {
                Span::Key(key) | Span::From(key) => key.len(),
                Span::Between(start, end) => start.len() + end.len(),
            }
    }

    /// Skips the versions before `version`, which do not concern this watcher.
    pub(super) fn skip_to(&mut self, version: u64) {
        self.next = if mutant!("watch_cursor_rewinds") { version } else { self.next.max(version) };
    }

    /// Returns the version up to which the watcher has all changes.
    pub(super) const fn position(&self) -> u64 {
        self.next - 1
    }

    /// Returns true if only a part of a revision has been sent.
    pub(super) fn is_within_revision(&self) -> bool {
        self.large.is_some_and(|large| large.phase == Phase::Sending)
    }

    /// Appends the events of whole versions up to the limit to `page`, or a part of a large version.
    pub(super) fn advance(
        &mut self,
        id: i64,
        lap: Lap<'_>,
        group: &Group,
        allowance: &mut Allowance,
        page: &mut Page,
    ) -> Position {
        if mem::take(&mut self.may_be_compacted) && Some(self.next) < lap.store.compacted() {
            return Position::Compacted(lap.store.changes().gone().oldest);
        } else if let Some(large) = self.large.take() {
            return self.continue_large(large, id, lap.store, allowance, page);
        }
        let mut events = Vec::new();
        let out = &mut page.responses;
        let position = self.read(lap, group, allowance, &mut events);
        if events.is_empty() {
            return position;
        }
        self.is_quiet = false;
        allowance.charge(RESPONSE_WORK);
        let empty = response(id, lap.limit.min(self.next - 1));
        if self.wants_fragments || mutant!("watch_splits_revision") {
            let mut bytes = 0;
            for event in mem::take(&mut events) {
                bytes += size(&event);
                if bytes > FRAGMENT_BYTES && !events.is_empty() {
                    out.push(WatchResponse { events: mem::take(&mut events), fragment: true, ..empty.clone() });
                    bytes = size(&event);
                }
                events.push(event);
            }
        }
        out.push(WatchResponse { events, ..empty });
        position
    }

    fn read(
        &mut self,
        Lap { store, scanned, limit }: Lap<'_>,
        group: &Group,
        allowance: &mut Allowance,
        events: &mut Vec<Event>,
    ) -> Position {
        loop {
            allowance.charge(EVENT_WORK);
            let (first, last) = match group.next(
                (store, scanned),
                (&self.span, self.next - 1),
                &mut self.catch_up,
                &mut allowance.work,
            ) {
                Next::Run(first, last) => (first, last),
                Next::Only(&[version, ..], _) => {
                    allowance.charge(SEEK_WORK);
                    (version, version)
                }
                Next::Only([], through) => {
                    self.next = through + 1;
                    continue;
                }
                Next::Idle => return Position::Idle,
                Next::Pending => return Position::Behind,
                Next::Gone(gone) => return Position::Compacted(gone.oldest),
            };
            self.next = first;
            if first > limit {
                return Position::AtLimit;
            }
            let steps = store.changes().steps_from(first - 1, 0).expect("the next run is in the history");
            let last = last.min(limit);
            // The number of events and their size before the version `next`.
            let mut whole = (events.len(), allowance.used_bytes);
            let mut steps_of_version = 0;
            for step in steps.take_while(|step| step.version() <= last) {
                if step.version() > self.next {
                    self.next = step.version();
                    whole = (events.len(), allowance.used_bytes);
                    steps_of_version = 0;
                    if allowance.is_spent() {
                        return Position::Behind;
                    }
                }
                allowance.charge(1);
                steps_of_version += 1;
                if let Some(event) = self.event(step) {
                    allowance.charge(EVENT_WORK);
                    allowance.used_bytes += size(&event);
                    events.push(event);
                }
                if allowance.used_bytes - whole.1 > LARGE_BYTES || steps_of_version > ROUND_WORK {
                    events.truncate(whole.0);
                    events.shrink_to_fit();
                    allowance.used_bytes = whole.1;
                    self.large = Some(Large::default());
                    return Position::Behind;
                }
            }
            let Some((next, _)) = group.run_from(last + 1) else {
                self.next = last + 1;
                self.catch_up.end_search();
                return Position::Idle;
            };
            self.next = next;
            if next <= limit && allowance.is_spent() {
                return Position::Behind;
            }
        }
    }

    /// Measures or sends the next part of the version `next`.
    fn continue_large(
        &mut self,
        mut large: Large,
        id: i64,
        store: &Store,
        allowance: &mut Allowance,
        page: &mut Page,
    ) -> Position {
        let Some((events, is_end)) = self.read_part(&mut large.read, store, allowance) else {
            page.is_broken = large.phase == Phase::Sending;
            return Position::Behind;
        };
        let part = WatchResponse { events, ..WatchResponse::default() };
        if large.phase == Phase::Measuring {
            large.bytes += part.encoded_len();
            if large.bytes > MAX_MESSAGE_BYTES && !self.wants_fragments {
                return Position::Compacted(self.next + 1); // so that the client lists the keys again
            } else if large.bytes == 0 {
                large.start = large.read;
            }
            if is_end {
                large.phase = Phase::Measured;
                large.read = large.start;
            }
        } else if !part.events.is_empty() {
            large.bytes -= part.encoded_len();
            allowance.used_bytes += part.events.iter().map(size).sum::<usize>();
            let is_first = mem::replace(&mut large.phase, Phase::Sending) == Phase::Measured;
            let mut part = part;
            if is_first || self.wants_fragments {
                part = WatchResponse { events: part.events, ..response(id, self.next) };
            }
            if self.wants_fragments || (is_first && large.bytes == 0) {
                page.responses.push(WatchResponse { fragment: large.bytes > 0, ..part });
            } else {
                page.piece = Some(Piece { response: part, rest: large.bytes });
            }
            self.is_quiet = false;
        }
        if large.phase == Phase::Measuring || large.bytes > 0 {
            self.large = Some(large);
        } else {
            self.next += 1;
        }
        Position::Behind
    }

    /// Continues the version `next` after `read` steps. Returns the events and whether the version has ended, or `None` if it is freed.
    fn read_part(&self, read: &mut u64, store: &Store, allowance: &mut Allowance) -> Option<(Vec<Event>, bool)> {
        let mut events = Vec::new();
        let mut bytes = 0;
        let start = *read;
        for step in
            store.changes().steps_from(self.next - 1, start).ok()?.take_while(|step| step.version() == self.next)
        {
            let event = self.event(step);
            bytes += event.as_ref().map_or(0, size);
            if *read > start && (allowance.work == 0 || bytes > FRAGMENT_BYTES.min(allowance.bytes)) {
                return Some((events, false));
            }
            allowance.charge(event.as_ref().map_or(1, |_| EVENT_WORK));
            events.extend(event);
            *read += 1;
        }
        Some((events, true))
    }

    fn event(&self, step: Step<'_>) -> Option<Event> {
        let is_wanted = if step.is_deletion() { self.wants_deletes } else { self.wants_puts };
        if !is_wanted || !self.span.contains(step.key()) {
            return None;
        }
        let key = || step.key().to_vec().into();
        let deleted = || KeyValue { key: key(), mod_revision: revision(step.version()), ..KeyValue::default() };
        Some(Event {
            r#type: if step.is_deletion() { EventType::Delete } else { EventType::Put },
            kv: Some(step.record().map_or_else(deleted, |record| key_value(key(), &record))),
            prev_kv: self.wants_previous.then(|| step.previous()).flatten().map(|record| key_value(key(), &record)),
        })
    }
}

fn size(event: &Event) -> usize {
    size_of::<Event>() + event.kv.iter().chain(&event.prev_kv).map(|kv| kv.key.len() + kv.value.len()).sum::<usize>()
}
