//! One watcher: a cursor in the history, which turns steps into events.

use std::mem;

use bytes::Bytes;
use netbelt_protocols::defaults::MAX_KEY_BYTES;
use netbelt_protocols::kv::changes::{Changes, Step};
use netbelt_protocols::kv::txn::Span;
use netbelt_protocols::mutant;

use crate::http::etcd::convert::{key_value, revision, span};
use crate::http::etcd::messages::{
    Event, EventType, FilterType, KeyValue, ResponseHeader, WatchCreateRequest, WatchResponse,
};
use crate::http::watch::{Allowance, Group};
use crate::net::budget::Budget;

/// Memory of a watcher with a group of its own, without its keys.
const WATCHER_MEMORY: usize = 1536;
/// A fragment has at most this size, or one event.
const FRAGMENT_BYTES: usize = 1 << 20;
/// Making an event and sending it takes about as long as reading this many steps.
const EVENT_WORK: usize = 8;
/// Likewise for a response.
pub(super) const RESPONSE_WORK: usize = 32;

#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) span: Span,
    /// The version before the first one that the client has requested.
    pub(super) after: u64,
    /// The first version that may have an unsent event. It never decreases.
    next: u64,
    wants_puts: bool,
    wants_deletes: bool,
    wants_previous: bool,
    wants_fragments: bool,
    pub(super) wants_progress: bool,
    /// False if the watcher has had an event since the last periodic progress notification.
    pub(super) is_quiet: bool,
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

    /// Appends the events of whole versions up to `limit` to `out`.
    pub(super) fn advance(
        &mut self,
        id: i64,
        (changes, limit): (&Changes, u64),
        group: &Group,
        allowance: &mut Allowance,
        out: &mut Vec<WatchResponse>,
    ) -> Position {
        let mut events = Vec::new();
        let position = self.read(changes, limit, group, allowance, &mut events);
        if events.is_empty() {
            return position;
        }
        self.is_quiet = false;
        allowance.charge(RESPONSE_WORK);
        let empty = response(id, limit.min(self.next - 1));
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
        changes: &Changes,
        limit: u64,
        group: &Group,
        allowance: &mut Allowance,
        events: &mut Vec<Event>,
    ) -> Position {
        loop {
            allowance.charge(EVENT_WORK);
            let (first, last) = match group.next_run(changes, self.next - 1) {
                Ok(Some(run)) => run,
                Ok(None) => return Position::Idle,
                Err(gone) => return Position::Compacted(gone.oldest),
            };
            self.next = first;
            if first > limit {
                return Position::AtLimit;
            }
            let steps = changes.steps_after(first - 1).expect("the next run is in the history");
            let last = last.min(limit);
            // The number of events and their size before the version `next`.
            let mut whole = (events.len(), allowance.used_bytes);
            for step in steps.take_while(|step| step.change().version <= last) {
                if step.change().version > self.next {
                    self.next = step.change().version;
                    whole = (events.len(), allowance.used_bytes);
                    if allowance.is_spent() {
                        return Position::Behind;
                    }
                }
                allowance.charge(1);
                let Some(event) = self.event(step) else { continue };
                allowance.charge(EVENT_WORK);
                allowance.used_bytes += size(&event);
                events.push(event);
                // A revision is never split. If it is too large, it counts as compacted, so that the client lists the keys again.
                if allowance.used_bytes - whole.1 > Budget::of_process().results() {
                    events.truncate(whole.0);
                    events.shrink_to_fit();
                    allowance.used_bytes = whole.1;
                    return Position::Compacted(self.next + 1);
                }
            }
            let Some((next, _)) = group.run_from(last + 1) else {
                self.next = last + 1;
                return Position::Idle;
            };
            self.next = next;
            if next <= limit && allowance.is_spent() {
                return Position::Behind;
            }
        }
    }

    fn event(&self, step: &Step) -> Option<Event> {
        let change = step.change();
        let is_wanted = if change.value.is_some() { self.wants_puts } else { self.wants_deletes };
        if !is_wanted || !self.span.contains(&change.key) {
            return None;
        }
        let key = || change.key.clone();
        let deleted = || KeyValue { key: key(), mod_revision: revision(change.version), ..KeyValue::default() };
        Some(Event {
            r#type: if change.value.is_some() { EventType::Put } else { EventType::Delete },
            kv: Some(step.record().map_or_else(deleted, |record| key_value(key(), &record))),
            prev_kv: step.previous().filter(|_| self.wants_previous).map(|record| key_value(key(), record)),
        })
    }
}

fn size(event: &Event) -> usize {
    size_of::<Event>() + event.kv.iter().chain(&event.prev_kv).map(|kv| kv.key.len() + kv.value.len()).sum::<usize>()
}
