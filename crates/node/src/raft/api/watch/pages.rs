//! Encodes changes into pages, which are size-limited batches of events. Watchers with the same prefix and position share one page.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::{Arguments, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{BufMut, Bytes, BytesMut};
use netbelt_protocols::kv::Versioned;
use netbelt_protocols::kv::changes::{Changes, Gone, Step};
use netbelt_protocols::kv::record::Record;

use crate::kv::binary::Named;

/// Maximum number of changes that are read for one page. That blocks the node for tens of microseconds.
pub(super) const WATCH_SCAN_LIMIT: usize = 1000;
/// Maximum size of a batch of events (a page). A watcher uses memory for at most three pages, plus its socket buffer.
const WATCH_PAGE_BYTES: usize = 16 << 10;
/// Batches of events end at versions that are multiples of this number, so that different watchers can share cached batches.
const WATCH_BLOCK: u64 = 256;
/// Size of the cache of encoded events, in bytes. Watchers with the same prefix can share encoded events through this cache. The size is
/// enough for watchers that are a second or two apart.
const WATCH_PAGES_BYTES: usize = 8 << 20;

/// What a watcher receives.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::raft) struct Filter {
    pub(in crate::raft) prefix: Bytes,
    /// Whether each event has the record that it has replaced.
    pub(in crate::raft) previous: bool,
}

/// A watcher's position in the stream of changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cursor {
    /// All changes up to this version were sent, or do not match the watcher's prefix.
    pub(super) after: u64,
    /// The same holds for this many changes of the next version.
    steps: u64,
    /// Set while a large event is sent in pieces.
    piece: Option<Piece>,
}

/// A position in the values of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Piece {
    is_previous: bool,
    offset: usize,
    is_text: bool,
}

impl Cursor {
    /// Returns the position directly after the changes with `version`.
    pub(super) const fn after(version: u64) -> Self {
        Self { after: version, steps: 0, piece: None }
    }

    pub(super) const fn is_within_event(&self) -> bool {
        self.piece.is_some()
    }
}

/// The versions that a page can include.
#[derive(Clone, Copy, Debug)]
pub(super) struct Versions<'a> {
    pub(super) through: u64,
    /// If set, no other version matches. The first one directly follows the page's cursor.
    pub(super) only: Option<&'a [u64]>,
}

/// One or more encoded events, or a piece of one large event.
#[derive(Clone, Debug)]
pub(super) struct Page {
    /// The encoded events, at most [`WATCH_PAGE_BYTES`] long. Empty if none of the scanned changes matches the watcher's prefix.
    pub(super) bytes: Bytes,
    /// The position at which the next page starts.
    pub(super) end: Cursor,
}

impl Page {
    /// Encodes the changes that pass `filter` as one page, which starts at the position `from`.
    fn encode(changes: &Changes, versions: Versions<'_>, filter: &Filter, from: Cursor) -> Result<Self, Gone> {
        let Versions { through, only } = versions;
        let steps = changes.steps_from(from.after, from.steps)?;
        let Some(only) = only else {
            return Self::encode_steps(changes, steps, through, filter, from);
        };
        let steps = only.iter().flat_map(|&version| {
            let skip = if version == from.after + 1 { from.steps } else { 0 };
            let steps = changes.steps_from(version - 1, skip).expect("the cursor is in the history");
            steps.take_while(move |step| step.version() == version)
        });
        Self::encode_steps(changes, steps, through, filter, from)
    }

    fn encode_steps<'a>(
        changes: &Changes,
        steps: impl Iterator<Item = Step<'a>>,
        through: u64,
        filter: &Filter,
        from: Cursor,
    ) -> Result<Self, Gone> {
        let mut out = BytesMut::new();
        let mut end = from;
        let is_match = |step: Step<'_>| step.key().starts_with(&filter.prefix);
        let mut steps = steps.take_while(|step| step.version() <= through).peekable();
        for _ in 0..WATCH_SCAN_LIMIT {
            let Some(step) = steps.next() else {
                end = end.max(Cursor::after(through));
                break;
            };
            let version = step.version();
            end.after = version - 1; // a restore can leave a gap before its version
            let is_same_version = |next: &Step<'_>| next.version() == version;
            let has_sibling = steps.peek().is_some_and(is_same_version);
            if is_match(step) {
                let is_last = !has_sibling
                    || !changes.steps_from(end.after, end.steps + 1)?.take_while(is_same_version).any(is_match);
                let event = Event {
                    step,
                    record: step.record(),
                    previous: filter.previous.then(|| step.previous()).flatten(),
                    id: is_last.then_some(version),
                };
                let len_before = out.len();
                let is_small = end.piece.is_none() && event.size() <= WATCH_PAGE_BYTES;
                if is_small {
                    event.put(&mut out, None, usize::MAX);
                }
                if !is_small || out.len() > WATCH_PAGE_BYTES {
                    out.truncate(len_before);
                    if len_before > 0 {
                        break;
                    }
                    end.piece = event.put(&mut out, end.piece, WATCH_PAGE_BYTES);
                    if end.piece.is_some() {
                        break;
                    }
                }
            }
            end = if has_sibling { Cursor { steps: end.steps + 1, ..end } } else { Cursor::after(version) };
            // Always end a page at a multiple of `WATCH_BLOCK`, so that different watchers need the same pages and can share them.
            if !out.is_empty() && !has_sibling && version % WATCH_BLOCK == 0 {
                break;
            }
        }
        Ok(Self { bytes: out.freeze(), end })
    }
}

/// A cache of recently encoded pages, which holds at most [`WATCH_PAGES_BYTES`]. The key is a page's start position and filter.
#[derive(Debug, Default)]
pub(super) struct Pages {
    pages: BTreeMap<(Cursor, Filter), Page>,
    oldest_first: VecDeque<(Cursor, Filter)>,
    bytes: usize,
}

impl Pages {
    /// Returns the page of events that starts at the position `from`. Uses the cache only if several watchers have this prefix (`shared`).
    pub(super) fn next(
        &mut self,
        changes: &Changes,
        versions: Versions<'_>,
        filter: &Filter,
        from: Cursor,
        shared: bool,
    ) -> Result<Page, Gone> {
        if !shared {
            return Page::encode(changes, versions, filter, from);
        }
        let key = (from, filter.clone());
        if let Some(page) = self.pages.get(&key) {
            return Ok(page.clone());
        }
        let page = Page::encode(changes, versions, filter, from)?;
        if !page.bytes.is_empty() {
            self.bytes += page.bytes.len();
            self.oldest_first.push_back(key.clone());
            self.pages.insert(key, page.clone());
            while self.bytes > WATCH_PAGES_BYTES
                && let Some(oldest) = self.oldest_first.pop_front().and_then(|key| self.pages.remove(&key))
            {
                self.bytes -= oldest.bytes.len();
            }
        }
        Ok(page)
    }
}

/// Number of bytes of a value that are encoded at a time. JSON escaping expands each byte to at most six bytes. Base64 needs a multiple of 3.
const SLICE: usize = 1023;
/// The most that an event has between or after its values.
const SUFFIX_BYTES: usize = 160;

struct Event<'a> {
    step: Step<'a>,
    record: Option<Record>,
    previous: Option<Record>,
    id: Option<u64>,
}

impl Event<'_> {
    fn size(&self) -> usize {
        self.step.key().len()
            + self.record.iter().chain(&self.previous).map(|record| record.current.value.len()).sum::<usize>()
    }

    /// Appends the event, or its rest after the position `at`, until `out` would exceed `limit`. Returns the position if a rest remains.
    fn put(&self, out: &mut BytesMut, mut at: Option<Piece>, limit: usize) -> Option<Piece> {
        let version = self.step.version();
        let key = self.step.key();
        let value = self.record.as_ref().map(|record| &record.current.value);
        let text = |out: &mut BytesMut, text: Arguments<'_>| out.write_fmt(text).expect("memory takes all");
        if at.is_none() {
            self.id.inspect(|id| text(out, format_args!("id: {id}\n")));
            text(out, format_args!("event: {}\ndata: ", if value.is_some() { "set" } else { "delete" }));
            serde_json::to_writer(out.writer(), &Named("key", key)).expect("memory takes all");
            out.truncate(out.len() - 1); // the object continues
        }
        if at.is_none_or(|at| !at.is_previous) {
            if let Some(value) = value {
                let piece = at.take().unwrap_or_else(|| open_value(out, ",", value, false));
                if let Some(rest) = put_value(out, value, piece, limit) {
                    return Some(rest);
                }
            }
            text(out, format_args!(",\"version\":{version}"));
            self.record
                .as_ref()
                .and_then(|record| record.lease)
                .inspect(|id| text(out, format_args!(",\"lease\":\"{id}\"")));
        }
        if let Some(Record { current: Versioned { value, version }, .. }) = &self.previous {
            let piece = at.unwrap_or_else(|| open_value(out, ",\"previous\":{", value, true));
            if let Some(rest) = put_value(out, value, piece, limit) {
                return Some(rest);
            }
            text(out, format_args!(",\"version\":{version}}}"));
        }
        out.put_slice(b"}\n\n");
        None
    }
}

fn open_value(out: &mut BytesMut, before: &str, value: &[u8], is_previous: bool) -> Piece {
    let is_text = str::from_utf8(value).is_ok();
    out.put_slice(before.as_bytes());
    out.put_slice(if is_text { b"\"value\":\"" } else { b"\"value_base64\":\"" });
    Piece { is_previous, offset: 0, is_text }
}

/// Continues an open JSON string, and closes it if the rest of `value` fits. Otherwise returns the position of that rest.
fn put_value(out: &mut BytesMut, value: &[u8], mut at: Piece, limit: usize) -> Option<Piece> {
    while at.offset < value.len() {
        if out.len() + 6 * SLICE + SUFFIX_BYTES > limit {
            return Some(at);
        }
        let mut end = value.len().min(at.offset + SLICE);
        if at.is_text {
            // Move `end` back to a UTF-8 character boundary.
            while value.get(end).is_some_and(|byte| byte & 0xc0 == 0x80) {
                end -= 1;
            }
            let text = serde_json::to_string(&String::from_utf8_lossy(&value[at.offset..end])).expect("a string");
            out.put_slice(&text.as_bytes()[1..text.len() - 1]); // strip the quotes
        } else {
            out.put_slice(STANDARD.encode(&value[at.offset..end]).as_bytes());
        }
        at.offset = end;
    }
    out.put_u8(b'"');
    None
}

#[cfg(test)]
mod tests {
    use netbelt_protocols::kv::entry::Entry;
    use netbelt_protocols::kv::record::Item;
    use netbelt_protocols::kv::request::Request;
    use netbelt_protocols::kv::staging::{Part, Plan, Restore, Scope};
    use netbelt_protocols::kv::txn::{Delete, Op, Put, Span, Txn};
    use netbelt_protocols::kv::{State, Versioned};
    use netbelt_wire::sse::Parser;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    type Write = (String, Option<Vec<u8>>);

    const fn up_to(through: u64) -> Versions<'static> {
        Versions { through, only: None }
    }

    /// Applies each list of writes as one transaction.
    fn state_after(txns: &[BTreeMap<String, Option<Vec<u8>>>]) -> State {
        let op = |(key, value): Write| match value {
            Some(value) => Op::Put(Put::new(key.into(), value.into())),
            None => Op::Delete(Delete { span: Span::Key(key.into()), previous: false }),
        };
        let txns =
            txns.iter().map(|writes| Txn { success: writes.clone().into_iter().map(op).collect(), ..Txn::default() });
        let mut state = State::default();
        for request in [Request::Switch].into_iter().chain(txns.map(Request::Txn)) {
            state.apply_entry(Entry::Request(None, request), false);
        }
        state
    }

    fn value() -> impl Strategy<Value = Vec<u8>> {
        let parts = ["\0", "é", "🦀", "\u{7ff}", "\"", "a"].map(str::as_bytes).into_iter().chain([&b"\xff"[..]]);
        let part = proptest::sample::select(parts.collect::<Vec<_>>());
        (proptest::collection::vec(part, 0..5), 0usize..5000).prop_map(|(part, times)| part.concat().repeat(times))
    }

    fn expected_data(step: &Step<'_>, with_previous: bool) -> Value {
        let of = |value: Option<&Bytes>, version: u64| {
            let mut object = value.map_or_else(|| json!({}), |value| json!(Named("value", value)));
            object["version"] = version.into();
            object
        };
        let mut data = of(step.record().map(|record| record.current.value).as_ref(), step.version());
        data["key"] = str::from_utf8(step.key()).unwrap().into();
        if let Some(Record { current, .. }) = step.previous()
            && with_previous
        {
            data["previous"] = of(Some(&current.value), current.version);
        }
        data
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]
        #[test]
        fn each_matching_change_is_encoded_once_and_only_the_last_of_a_version_has_an_id(
            txns in proptest::collection::vec(proptest::collection::btree_map("[ab]{1,2}", proptest::option::of(value()), 1..4), 1..8),
            from in 0u64..4,
            (shared, previous) in any::<(bool, bool)>(),
        ) {
            let state = state_after(&txns);
            let filter = Filter { prefix: Bytes::from_static(b"a"), previous };
            let changes = state.store().changes();
            let through = changes.latest().saturating_sub(1);
            let mut pages = Pages::default();
            let mut at = Cursor::after(from.min(through));
            let mut parser = Parser::new(1 << 20);
            let mut received = Vec::new();
            while at.after < through {
                let page = pages.next(changes, up_to(through), &filter, at, shared).unwrap();
                prop_assert!(page.bytes.len() <= WATCH_PAGE_BYTES && at < page.end);
                at = page.end;
                parser.push(&page.bytes);
                while let Some(message) = parser.next_message().unwrap() {
                    received.push((message.id, serde_json::from_str::<Value>(&message.data).unwrap()));
                }
            }
            let is_wanted = |step: &Step<'_>| step.version() <= through && step.key().starts_with(b"a");
            let steps: Vec<_> = changes.steps_after(from).unwrap().filter(is_wanted).collect();
            let expected = steps.iter().enumerate().map(|(place, step)| {
                let version = step.version();
                let is_last = steps.get(place + 1).is_none_or(|next| next.version() > version);
                (is_last.then_some(version), expected_data(step, previous))
            });
            prop_assert_eq!(received, expected.collect::<Vec<_>>());
        }
    }

    #[test]
    fn page_that_ends_within_a_version_after_a_gap_names_that_version() {
        let mut state = state_after(&[[("a".to_owned(), Some(vec![b'v']))].into()]);
        let record = Record::from(Versioned { value: vec![b'v'; WATCH_PAGE_BYTES / 2].into(), version: 9 });
        let items = ["b", "c"].map(|key| Item { key: key.into(), record: record.clone() }).into();
        let plan = Plan { scope: Scope::Permanent, memory: 1 << 20, ranks: 9, skip_to: None };
        let part = Restore::Part { id: 1, number: 0, bytes: Part { leases: Vec::new(), items }.encode() };
        let steps = [Restore::Begin { id: 1, plan }, part, Restore::Commit { id: 1, parts: 1 }].map(Request::Restore);
        for request in [Request::SwitchTo4].into_iter().chain(steps) {
            state.apply_entry(Entry::Request(None, request), false);
        }
        let filter = Filter { prefix: Bytes::new(), previous: false };
        let page = Page::encode(state.store().changes(), up_to(10), &filter, Cursor::after(0)).unwrap();
        assert_eq!((page.end.after, page.end.steps), (9, 1));
    }

    #[test]
    fn watchers_share_cache_even_if_start_versions_differ() {
        let all: Vec<_> = (0..1000).map(|number| [(format!("k{number}"), Some(vec![b'v']))].into()).collect();
        let changes = state_after(&all).store().changes().clone();
        let mut pages = Pages::default();
        let prefix = Filter { prefix: Bytes::new(), previous: false };
        let mut places_from = |after| {
            let mut at = Cursor::after(after);
            let mut places = Vec::new();
            while at.after < 1000 {
                at = pages.next(&changes, up_to(1000), &prefix, at, true).unwrap().end;
                places.push(at);
            }
            places.retain(|at| at.after >= WATCH_BLOCK);
            places
        };
        let places = places_from(3);
        assert!(places.len() > 3 && [40, 77, 255].map(&mut places_from).iter().all(|others| *others == places));
        let [first, second] =
            [(); 2].map(|()| pages.next(&changes, up_to(1000), &prefix, places[0], true).unwrap().bytes);
        assert!(!first.is_empty() && std::ptr::eq(first.as_ptr(), second.as_ptr()));
    }
}
