//! Encodes changes into pages, which are size-limited batches of events. Watchers with the same prefix and position share one page.

use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};

use bytes::{BufMut, Bytes, BytesMut};
use serde::Serialize;

use netbelt_protocols::kv::changes::{Change, Changes, Gone};
use netbelt_protocols::wire::sse;

/// Maximum number of changes that are checked against watchers' prefixes in one step. A step blocks the node for tens of microseconds.
pub(super) const WATCH_SCAN_LIMIT: usize = 1000;
/// Maximum size of a batch of events (a page). A watcher uses memory for at most three pages, plus its socket buffer.
const WATCH_PAGE_BYTES: usize = 16 << 10;
/// Batches of events end at versions that are multiples of this number, so that different watchers can share cached batches.
const WATCH_BLOCK: u64 = 256;
/// Size of the cache of encoded events, in bytes. Watchers with the same prefix can share encoded events through this cache. The size is
/// enough for watchers that are a second or two apart.
const WATCH_PAGES_BYTES: usize = 8 << 20;

/// A watcher's position in the stream of changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cursor {
    /// All changes up to this version were sent, or do not match the watcher's prefix.
    pub(super) after: u64,
    /// A large value is sent in pieces. This is the number of its bytes that have been sent, or 0 if no value is partly sent.
    pub(super) value_offset: usize,
}

impl Cursor {
    /// Returns the position directly after the change with `version`.
    pub(super) const fn after(version: u64) -> Self {
        Self { after: version, value_offset: 0 }
    }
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
    /// Encodes the changes to keys that start with `prefix` as one page. The page starts at the position `from`, and includes no version
    /// newer than `through`.
    fn encode(changes: &Changes, through: u64, prefix: &[u8], from: Cursor) -> Result<Self, Gone> {
        let (mut out, mut end) = (BytesMut::new(), from);
        for change in changes.after(from.after)?.take(WATCH_SCAN_LIMIT).take_while(|change| change.version <= through) {
            if change.key.starts_with(prefix) {
                let len_before = out.len();
                let is_small = end.value_offset == 0 && change.size() <= WATCH_PAGE_BYTES;
                if is_small {
                    put(&mut out, change);
                }
                if !is_small || out.len() > WATCH_PAGE_BYTES {
                    out.truncate(len_before);
                    if len_before == 0 {
                        end = put_piece(&mut out, change, end);
                    }
                    break;
                }
            }
            end = Cursor::after(change.version);
            // Always end a page at a multiple of `WATCH_BLOCK`, so that different watchers need the same pages and can share them.
            if !out.is_empty() && change.version % WATCH_BLOCK == 0 {
                break;
            }
        }
        Ok(Self { bytes: out.freeze(), end })
    }
}

/// A cache of recently encoded pages, which holds at most [`WATCH_PAGES_BYTES`]. The key is a page's start position and key prefix.
#[derive(Debug, Default)]
pub(super) struct Pages {
    pages: BTreeMap<(Cursor, Bytes), Page>,
    oldest_first: VecDeque<(Cursor, Bytes)>,
    bytes: usize,
}

impl Pages {
    /// Returns the page of events that starts at the position `from`. Uses the cache only if several watchers have this prefix (`shared`).
    pub(super) fn next(
        &mut self,
        changes: &Changes,
        through: u64,
        prefix: &Bytes,
        from: Cursor,
        shared: bool,
    ) -> Result<Page, Gone> {
        if !shared {
            return Page::encode(changes, through, prefix, from);
        }
        let key = (from, prefix.clone());
        if let Some(page) = self.pages.get(&key) {
            return Ok(page.clone());
        }
        let page = Page::encode(changes, through, prefix, from)?;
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

#[derive(Serialize)]
struct Data<'a> {
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Cow<'a, str>>,
    version: u64,
}

fn put(out: &mut BytesMut, Change { version, key, value }: &Change) {
    let name = if value.is_some() { "set" } else { "delete" };
    let value = value.as_ref().map(|value| String::from_utf8_lossy(value));
    sse::put(out, Some(*version), name, &Data { key: String::from_utf8_lossy(key), value, version: *version });
}

/// Number of bytes of a large value that are encoded at a time. JSON escaping expands each byte to at most six bytes.
const STEP: usize = 1 << 10;

/// Appends the next piece of an event that is too large to send at once. Returns the position after the piece.
fn put_piece(out: &mut BytesMut, change: &Change, mut at: Cursor) -> Cursor {
    let value = change.value.as_deref().unwrap_or_default();
    if at.value_offset == 0 {
        let key = serde_json::to_string(&String::from_utf8_lossy(&change.key)).expect("a string");
        out.put_slice(format!("id: {}\nevent: set\ndata: {{\"key\":{key},\"value\":\"", change.version).as_bytes());
    }
    while at.value_offset < value.len() {
        if out.len() + 6 * STEP > WATCH_PAGE_BYTES {
            return at;
        }
        let mut end = value.len().min(at.value_offset + STEP);
        // Move `end` back to a UTF-8 character boundary. A character has at most four bytes.
        for _ in 0..3 {
            end -= usize::from(value.get(end).is_some_and(|byte| byte & 0xc0 == 0x80));
        }
        let text = serde_json::to_string(&String::from_utf8_lossy(&value[at.value_offset..end])).expect("a string");
        out.put_slice(&text.as_bytes()[1..text.len() - 1]); // strip the quotes
        at.value_offset = end;
    }
    out.put_slice(format!("\",\"version\":{}}}\n\n", change.version).as_bytes());
    Cursor::after(change.version)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use netbelt_protocols::wire::sse::Parser;

    fn changes_of(all: &[(String, Option<String>)]) -> Changes {
        let mut changes = Changes::default();
        for (version, (key, value)) in (1..).zip(all) {
            let value = value.as_ref().map(|value| Bytes::from(value.clone()));
            changes.push(Change { version, key: Bytes::from(key.clone()), value });
        }
        changes
    }

    fn value() -> impl Strategy<Value = String> {
        let text = prop_oneof![Just("\0"), Just("é"), Just("🦀"), Just("\u{7ff}"), Just("\""), Just("a")];
        (proptest::collection::vec(text, 0..7), 0usize..6000).prop_map(|(part, times)| part.concat().repeat(times))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn each_matching_change_is_encoded_exactly_once(
            all in proptest::collection::vec(("[ab]{1,2}", proptest::option::of(value())), 1..12),
            from in 0u64..12,
            shared: bool,
        ) {
            let (changes, prefix) = (changes_of(&all), Bytes::from_static(b"a"));
            let through = changes.latest() - changes.latest().min(1);
            let (mut pages, mut at, mut parser) = (Pages::default(), Cursor::after(from.min(through)), Parser::new(1 << 20));
            let mut received = Vec::new();
            while at.after < through {
                let page = pages.next(&changes, through, &prefix, at, shared).unwrap();
                prop_assert!(page.bytes.len() <= WATCH_PAGE_BYTES && at < page.end);
                at = page.end;
                parser.push(&page.bytes);
                while let Some(message) = parser.next_message().unwrap() {
                    received.push((message.id.unwrap(), message.data));
                }
            }
            let expected: Vec<_> = (1u64..)
                .zip(&all)
                .filter(|(version, (key, _))| *version > from && *version <= through && key.starts_with('a'))
                .map(|(version, (key, value))| {
                    let data = Data { key: key.into(), value: value.as_ref().map(Cow::from), version };
                    (version, serde_json::to_string(&data).unwrap())
                })
                .collect();
            prop_assert_eq!(received, expected);
        }
    }

    #[test]
    fn watchers_share_cache_even_if_start_versions_differ() {
        let all: Vec<_> = (0..1000).map(|number| (format!("k{number}"), Some("v".to_owned()))).collect();
        let (changes, prefix, mut pages) = (changes_of(&all), Bytes::new(), Pages::default());
        let mut places_from = |after| {
            let (mut at, mut places) = (Cursor::after(after), Vec::new());
            while at.after < 1000 {
                at = pages.next(&changes, 1000, &prefix, at, true).unwrap().end;
                places.push(at);
            }
            places.retain(|at| at.after >= WATCH_BLOCK);
            places
        };
        let places = places_from(3);
        assert!(places.len() > 3 && [40, 77, 255].map(&mut places_from).iter().all(|others| *others == places));
        let [first, second] = [(); 2].map(|()| pages.next(&changes, 1000, &prefix, places[0], true).unwrap().bytes);
        assert!(!first.is_empty() && std::ptr::eq(first.as_ptr(), second.as_ptr()));
    }
}
