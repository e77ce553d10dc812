use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use netbelt_protocols::kv::State;
use netbelt_protocols::kv::entry::Entry;
use netbelt_protocols::kv::request::Request;
use netbelt_protocols::kv::txn::{Delete, Op, Put, Span, Txn};
use proptest::prelude::*;
use tokio::time::Instant;

use super::stream::Stream;
use crate::http::etcd::convert::{revision, span};
use crate::http::etcd::messages::{
    EventType, FilterType, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use crate::http::watch::{Hub, ROUND_WORK};
use crate::net::budget::Budget;

/// A store whose changes are published at once, and a hub with the streams 1 and 2.
struct Node {
    state: State,
    hub: Hub<Stream>,
}

fn put(key: &str, value: impl Into<Bytes>) -> Op {
    Op::Put(Put::new(key.to_owned().into(), value.into()))
}

fn delete(prefix: &str) -> Op {
    Op::Delete(Delete { span: Span::prefix(prefix.to_owned().into()), previous: false })
}

fn watch(key: &str, range_end: &str, start_revision: i64) -> WatchCreateRequest {
    let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
    WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() }
}

fn all(start_revision: i64) -> WatchCreateRequest {
    watch("", "\0", start_revision)
}

/// Shows a response as its watcher's id and its content. An event is `KEY@REVISION`, after `-` for a deletion.
fn show(response: &WatchResponse) -> String {
    let events = response.events.iter().map(|event| {
        let (kv, sign) = (event.kv.as_ref().unwrap(), if event.r#type == EventType::Delete { "-" } else { "" });
        format!("{sign}{}@{}", kv.key.escape_ascii(), kv.mod_revision)
    });
    let content = match response {
        WatchResponse { created: true, canceled: true, cancel_reason, .. } => cancel_reason.clone(),
        WatchResponse { created: true, .. } => "created".to_owned(),
        WatchResponse { canceled: true, compact_revision: 0, .. } => "canceled".to_owned(),
        WatchResponse { canceled: true, compact_revision, .. } => format!("compacted {compact_revision}"),
        _ if response.events.is_empty() => format!("progress {}", response.header.as_ref().unwrap().revision),
        _ => events.chain(response.fragment.then(|| "...".to_owned())).collect::<Vec<_>>().join(" "),
    };
    format!("{}: {content}", response.watch_id)
}

impl Node {
    fn new() -> Self {
        Self::with_memory(1 << 30, 128 << 20)
    }

    fn with_memory(room: usize, max_held: usize) -> Self {
        let mut node = Self { state: State::default(), hub: Hub::new(room, max_held) };
        node.apply(Request::Switch);
        assert_eq!([(); 2].map(|()| node.open()), [Some(1), Some(2)]);
        node
    }

    fn open(&mut self) -> Option<u64> {
        self.hub.open(|id| Stream::new(id, Arc::default()))
    }

    fn apply(&mut self, request: Request) {
        self.state.apply_entry(Entry::Request(None, request), false);
    }

    fn write(&mut self, success: impl IntoIterator<Item = Op>) {
        self.apply(Request::Txn(Txn { success: success.into_iter().collect(), ..Txn::default() }));
    }

    /// Puts each key at a revision of its own. The first revision of a store is 2.
    fn put(&mut self, keys: &[&str]) {
        keys.iter().for_each(|key| self.write([put(key, "v")]));
    }

    fn compact(&mut self, revision: u64) {
        self.apply(Request::Compact(revision - 1));
    }

    fn version(&self) -> u64 {
        self.state.store().version()
    }

    fn request(&mut self, stream: u64, request: &WatchRequest) {
        self.hub.request(stream, request, self.version(), self.version());
    }

    fn create(&mut self, stream: u64, request: WatchCreateRequest) {
        self.request(stream, &WatchRequest { create_request: Some(request), ..WatchRequest::default() });
    }

    fn cancel(&mut self, watch_id: i64) {
        self.request(1, &WatchRequest { cancel_request: Some(WatchCancelRequest { watch_id }), ..Default::default() });
    }

    fn request_progress(&mut self) {
        self.request(1, &WatchRequest { progress_request: Some(WatchProgressRequest {}), ..WatchRequest::default() });
    }

    fn round(&mut self) {
        self.hub.round(self.state.store().changes(), self.version(), Instant::now());
    }

    fn page(&mut self, stream: u64) -> Vec<WatchResponse> {
        let page = self.hub.take(stream);
        self.hub.sent(stream);
        page
    }

    fn drain(&mut self, stream: u64) -> Vec<WatchResponse> {
        let mut all = self.page(stream);
        while self.hub.has_work(self.version()) {
            self.round();
            all.extend(self.page(stream));
        }
        all
    }

    fn read(&mut self) -> Vec<String> {
        self.drain(1).iter().map(show).collect()
    }
}

const NOTHING: [&str; 0] = [];

#[test]
fn watcher_starts_at_its_revision_or_after_the_current_one() {
    let mut node = Node::new();
    node.put(&["a", "b", "a"]);
    [watch("a", "", 0), watch("a", "", 4), all(1)].into_iter().for_each(|request| node.create(1, request));
    assert_eq!(node.read(), ["0: created", "1: created", "2: created", "1: a@4", "2: a@2 b@3 a@4"]);
    node.write([put("c", "v"), delete("a")]);
    assert_eq!(node.read(), ["0: -a@5", "1: -a@5", "2: c@5 -a@5"]);
}

#[test]
fn filters_and_previous_values_apply_to_one_watcher() {
    let mut node = Node::new();
    node.create(1, WatchCreateRequest { filters: vec![FilterType::NoPut], ..all(0) });
    node.create(1, WatchCreateRequest { filters: vec![FilterType::NoDelete], prev_kv: true, ..all(0) });
    [put("a", "1"), put("a", "2"), delete("a")].into_iter().for_each(|op| node.write([op]));
    let responses = node.drain(1).split_off(2);
    assert_eq!(responses.iter().map(show).collect::<Vec<_>>(), ["0: -a@4", "1: a@2 a@3"]);
    let previous = responses.into_iter().flat_map(|response| response.events).map(|event| Some(event.prev_kv?.value));
    assert_eq!(previous.collect::<Vec<_>>(), [None, None, Some("1".into())]);
}

#[test]
fn ids_are_unique_on_a_stream_and_a_cancel_follows_the_last_event() {
    let mut node = Node::new();
    let named = WatchCreateRequest { watch_id: 1, ..all(0) };
    [named.clone(), named, all(0), all(0), watch("b", "b", 0)].into_iter().for_each(|request| node.create(1, request));
    let duplicate = "-1: mvcc: duplicate watch ID provided on the WatchStream";
    assert_eq!(node.read(), ["1: created", duplicate, "0: created", "2: created", "-1: mvcc: watcher range is empty"]);
    node.put(&["a"]);
    node.round();
    node.put(&["b"]);
    [0, 1, 9].into_iter().for_each(|id| node.cancel(id));
    assert_eq!(node.read(), ["0: a@2", "1: a@2", "2: a@2", "0: canceled", "1: canceled", "2: b@3"]);
}

#[test]
fn unpublished_change_is_not_sent() {
    let mut node = Node::new();
    node.create(1, all(0));
    node.put(&["a", "b"]);
    node.hub.round(node.state.store().changes(), 1, Instant::now());
    assert_eq!(node.page(1).iter().map(show).collect::<Vec<_>>(), ["0: created", "0: a@2"]);
}

#[test]
fn progress_follows_all_events_even_under_continuous_writes() {
    let mut node = Node::new();
    let value = Bytes::from(vec![0; 600_000]);
    (0..6).for_each(|_| node.write([put("a", value.clone())]));
    [all(2), all(2)].into_iter().for_each(|request| node.create(1, request));
    node.request_progress();
    let mut seen = Vec::new();
    for _ in 0..7 {
        node.round();
        seen.extend(node.page(1).iter().map(show));
        node.write([put("a", value.clone())]);
    }
    let events = |id| ["a@2 a@3", "a@4 a@5", "a@6 a@7"].map(|events| format!("{id}: {events}"));
    assert_eq!(seen[2..9], [&events(0)[..], &events(1), &["-1: progress 7".to_owned()]].concat());
}

#[test]
fn watcher_of_a_future_revision_waits_silently() {
    let mut node = Node::new();
    node.create(1, WatchCreateRequest { progress_notify: true, ..watch("a", "", 5) });
    node.request_progress();
    node.hub.notify_progress(1);
    node.put(&["a", "a"]);
    assert_eq!(node.read(), ["0: created"]);
    node.put(&["b"]);
    assert_eq!(node.read(), ["-1: progress 4"]);
    node.put(&["a"]);
    assert_eq!(node.read(), ["0: a@5"]);
}

#[test]
fn only_quiet_watchers_that_ask_get_periodic_progress() {
    let mut node = Node::new();
    let notified = |key| WatchCreateRequest { progress_notify: true, ..watch(key, "", 0) };
    [notified("a"), notified("b"), watch("c", "", 0)].into_iter().for_each(|request| node.create(1, request));
    node.read();
    node.put(&["a"]);
    node.hub.notify_progress(1);
    assert_eq!(node.read(), ["0: a@2", "1: progress 2"]);
    node.hub.notify_progress(1);
    assert_eq!(node.read(), ["0: progress 2", "1: progress 2"]);
}

#[test]
fn node_that_is_behind_does_not_rewind_a_watcher() {
    let mut node = Node::new();
    node.hub.request(1, &WatchRequest { create_request: Some(all(0)), ..WatchRequest::default() }, 3, 0);
    node.create(1, all(3));
    node.read();
    node.put(&["a", "b", "c", "d"]);
    node.compact(4); // like a snapshot, which passes the scan
    assert_eq!(node.read(), ["1: compacted 4", "0: d@5"]);
}

#[test]
fn deletion_at_the_compacted_revision_is_delivered() {
    let mut node = Node::new();
    node.put(&["a"]);
    node.write([delete("a")]);
    node.compact(3);
    [all(3), all(2)].into_iter().for_each(|request| node.create(1, request));
    assert_eq!(node.read()[2..], ["0: -a@3", "1: compacted 3"]);
}

#[test]
fn starved_watcher_is_cancelled_and_idle_one_is_not() {
    let mut node = Node::new();
    [watch("a", "", 0), watch("b", "", 0)].into_iter().for_each(|request| node.create(1, request));
    for _ in 0..3 {
        node.put(&["a"]);
        node.round();
    }
    node.compact(4);
    node.put(&["b"]);
    assert_eq!(node.read()[2..], ["0: a@2", "0: compacted 4", "1: b@5"]);
}

#[test]
fn large_revision_is_whole_or_in_fragments() {
    let mut node = Node::new();
    ["a", "b", "c"].into_iter().for_each(|key| node.write([put(key, vec![0; 400_000])]));
    [false, true]
        .into_iter()
        .for_each(|fragment| node.create(1, WatchCreateRequest { prev_kv: true, fragment, ..all(0) }));
    node.write([delete("")]);
    assert_eq!(node.read()[2..], ["0: -a@5 -b@5 -c@5", "1: -a@5 -b@5 ...", "1: -c@5"]);
}

#[test]
fn revision_beyond_the_memory_limit_counts_as_compacted() {
    let (mut node, value) = (Node::new(), Bytes::from(vec![0; 1 << 20]));
    (0..Budget::of_process().results().div_ceil(1 << 20))
        .for_each(|number| node.write([put(&number.to_string(), value.clone())]));
    node.create(1, WatchCreateRequest { prev_kv: true, ..all(0) });
    node.write([delete("")]);
    assert_eq!(node.read()[1..], [format!("0: compacted {}", revision(node.version()) + 1)]);
}

#[test]
fn slow_stream_holds_one_page_and_delays_no_other() {
    let mut node = Node::with_memory(1 << 20, 1 << 20);
    [1, 2].into_iter().for_each(|stream| node.create(stream, all(0)));
    (0..100).for_each(|_| node.write([put("a", vec![0; 10_000])]));
    let count = |responses: Vec<WatchResponse>| responses.iter().map(|response| response.events.len()).sum::<usize>();
    assert_eq!((count(node.drain(1)), count(node.page(2))), (100, 4));
    assert_eq!(count(node.drain(2)), 96);
}

#[test]
fn pages_wait_for_memory_until_the_slow_stream_is_closed() {
    let mut node = Node::with_memory(1 << 20, 100_000);
    [2, 1].into_iter().for_each(|stream| node.create(stream, all(0)));
    node.write([put("a", vec![0; 100_000])]);
    assert_eq!((node.read(), node.hub.is_short_of_memory()), (vec!["0: created".to_owned()], true));
    node.hub.close(2);
    assert_eq!((node.read(), node.hub.is_short_of_memory()), (vec!["0: a@2".to_owned()], false));
}

#[test]
fn streams_and_watchers_are_limited_by_their_memory() {
    let mut node = Node::with_memory(10_000, 1 << 20);
    [all(0), all(0)].into_iter().for_each(|request| node.create(1, request));
    assert_eq!(node.read(), ["0: created", "-1: this node has too many watchers"]);
    assert_eq!(node.open(), None);
    node.hub.close(1);
    assert!(!node.hub.has_watchers() && node.open().is_some());
}

#[test]
fn many_watchers_are_served_in_short_rounds_and_cost_nothing_when_idle() {
    let mut node = Node::new();
    (0..10_000).for_each(|_| node.create(1, watch("a", "", 0)));
    node.read();
    node.put(&["b"; 100]);
    node.round();
    assert!(!node.hub.has_work(node.version()));
    node.put(&["a"]);
    node.round();
    let first = node.page(1).len();
    assert!((1..ROUND_WORK / 32).contains(&first), "{first}");
    assert_eq!(first + node.read().len(), 10_000);
    assert_eq!(node.read(), NOTHING);
}

#[derive(Clone, Debug)]
enum Action {
    Write(Vec<Op>),
    /// The start is relative to the current revision.
    Create(WatchCreateRequest, i64),
    Compact(u64),
    Progress,
    Round,
    Read,
}

fn action() -> impl Strategy<Value = Action> {
    let key = || prop::sample::select(vec!["a", "ab", "b", "c"]);
    let puts = prop::collection::btree_set(key(), 1..3).prop_map(|keys| keys.iter().map(|key| put(key, "v")).collect());
    let end = prop::sample::select(vec!["", "\0", "d"]);
    prop_oneof![
        40 => puts.prop_map(Action::Write),
        8 => key().prop_map(|key| Action::Write(vec![delete(key)])),
        4 => (key(), end, -20..5_i64).prop_map(|(key, end, start)| Action::Create(watch(key, end, 0), start)),
        1 => (0..60_u64).prop_map(Action::Compact),
        4 => Just(Action::Progress),
        16 => Just(Action::Round),
        8 => Just(Action::Read),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// Pages are tiny, so that watchers fall behind.
    #[test]
    fn watchers_get_all_their_events_in_order_before_any_progress(actions in prop::collection::vec(action(), 0..400)) {
        let (mut node, mut watchers, mut history, mut responses) = (Node::with_memory(1 << 20, 20_000), vec![], vec![], vec![]);
        for action in actions {
            let before = node.version();
            match action {
                Action::Write(ops) => node.write(ops),
                Action::Create(request, start) => {
                    let start_revision = (revision(before) + start).max(2);
                    watchers.push((span(request.key.clone(), request.range_end.clone()), start_revision));
                    node.create(1, WatchCreateRequest { start_revision, ..request });
                }
                Action::Compact(back) => node.apply(Request::Compact(before.saturating_sub(back))),
                Action::Progress => node.request_progress(),
                Action::Round => node.round(),
                Action::Read => responses.extend(node.page(1)),
            }
            let changes = node.state.store().changes().after(before).unwrap();
            history.extend(changes.map(|change| (revision(change.version), change.key.clone())));
        }
        responses.extend(node.drain(1));
        // The events that each watcher still expects, and the highest revision that it has seen or skipped.
        let mut open = BTreeMap::new();
        for response in responses {
            let (id, reached) = (response.watch_id, response.header.unwrap().revision);
            if response.created {
                let (span, start) = &watchers[id as usize];
                let expected: Vec<_> = history.iter().filter(|(at, key)| at >= start && span.contains(key)).cloned().collect();
                open.insert(id, (expected, start - 1));
            } else if response.canceled {
                prop_assert!(open.remove(&id).unwrap().1 + 1 < response.compact_revision);
            } else {
                let events: Vec<_> = response.events.into_iter().flat_map(|event| event.kv).map(|kv| (kv.mod_revision, kv.key)).collect();
                for (_, (expected, seen)) in open.iter_mut().filter(|(other, _)| id == -1 || id == **other) {
                    let due = expected.partition_point(|(at, _)| *at <= reached);
                    prop_assert_eq!(&expected.drain(..due).collect::<Vec<_>>(), &events);
                    prop_assert!(std::mem::replace(seen, reached) <= reached);
                }
            }
        }
        prop_assert!(open.values().all(|(expected, _)| expected.is_empty()));
    }
}
