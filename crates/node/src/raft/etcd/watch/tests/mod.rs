mod resuming;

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
use super::watcher::LARGE_BYTES;
use crate::raft::etcd::convert::{revision, span};
use crate::raft::etcd::framing::Encoding;
use crate::raft::etcd::messages::{
    EventType, FilterType, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use crate::raft::etcd::streams::frame;
use crate::raft::etcd::wire::Message;
use crate::raft::watch::{Hub, ROUND_WORK};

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
    let key = key.to_owned().into();
    let range_end = range_end.to_owned().into();
    WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() }
}

fn all(start_revision: i64) -> WatchCreateRequest {
    watch("", "\0", start_revision)
}

/// Shows a response as its watcher's id and its content. An event is `KEY@REVISION`, after `-` for a deletion.
fn show(response: &WatchResponse) -> String {
    let events = response.events.iter().map(|event| {
        let kv = event.kv.as_ref().unwrap();
        let sign = if event.r#type == EventType::Delete { "-" } else { "" };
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
        self.hub.open(|id| Stream::new(id, Arc::default(), Default::default()))
    }

    fn apply(&mut self, request: Request) {
        self.state.apply_entry(Entry::Request(None, request), false);
    }

    fn write(&mut self, success: impl IntoIterator<Item = Op>) {
        self.apply(Request::Txn(Txn { success: success.into_iter().collect(), ..Txn::default() }));
    }

    /// Puts each key at a revision of its own. The first revision of a store is 2.
    fn put(&mut self, keys: &[&str]) {
        for key in keys {
            self.write([put(key, "v")]);
        }
    }

    fn compact(&mut self, revision: u64) {
        self.apply(Request::Compact(revision - 1));
    }

    /// Trims all versions but the newest, and lets holds use `data_limit`.
    fn shorten_history(&mut self, data_limit: u64) {
        self.state.allow_holds(data_limit);
        self.state.apply_entry(Entry::LimitHistory(0), false);
    }

    /// Writes the keys `k/0` and so on.
    fn fill(&mut self, count: usize, value: &Bytes) {
        let numbers: Vec<_> = (0..count).collect();
        for chunk in numbers.chunks(128) {
            self.write(chunk.iter().map(|number| put(&format!("k/{number}"), value.clone())));
        }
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
        self.hub.round(self.state.store(), self.version(), Instant::now());
    }

    fn page(&mut self, stream: u64) -> Vec<WatchResponse> {
        let page = self.hub.take(stream);
        self.hub.sent(stream);
        assert!(page.piece.is_none() && !page.is_broken);
        page.responses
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
    for request in [watch("a", "", 0), watch("a", "", 4), all(1)] {
        node.create(1, request);
    }
    assert_eq!(node.read(), ["0: created", "1: created", "2: created", "1: a@4", "2: a@2 b@3 a@4"]);
    node.write([put("c", "v"), delete("a")]);
    assert_eq!(node.read(), ["0: -a@5", "1: -a@5", "2: c@5 -a@5"]);
}

#[test]
fn negative_revision_is_rejected_and_the_stream_continues() {
    let mut node = Node::new();
    node.put(&["a"]);
    for request in [all(-1), all(i64::MIN), all(1)] {
        node.create(1, request);
    }
    let rejected = "-1: etcdserver: mvcc: required revision has been compacted";
    assert_eq!(node.read(), [rejected, rejected, "0: created", "0: a@2"]);
}

#[test]
fn filters_and_previous_values_apply_to_one_watcher() {
    let mut node = Node::new();
    node.create(1, WatchCreateRequest { filters: vec![FilterType::NoPut], ..all(0) });
    node.create(1, WatchCreateRequest { filters: vec![FilterType::NoDelete], prev_kv: true, ..all(0) });
    for op in [put("a", "1"), put("a", "2"), delete("a")] {
        node.write([op]);
    }
    let responses = node.drain(1).split_off(2);
    assert_eq!(responses.iter().map(show).collect::<Vec<_>>(), ["0: -a@4", "1: a@2 a@3"]);
    let previous = responses.into_iter().flat_map(|response| response.events).map(|event| Some(event.prev_kv?.value));
    assert_eq!(previous.collect::<Vec<_>>(), [None, None, Some("1".into())]);
}

#[test]
fn ids_are_unique_on_a_stream_and_a_cancel_follows_the_last_event() {
    let mut node = Node::new();
    let named = WatchCreateRequest { watch_id: 1, ..all(0) };
    for request in [named.clone(), named, all(0), all(0), watch("b", "b", 0)] {
        node.create(1, request);
    }
    let duplicate = "-1: mvcc: duplicate watch ID provided on the WatchStream";
    assert_eq!(node.read(), ["1: created", duplicate, "0: created", "2: created", "-1: mvcc: watcher range is empty"]);
    node.put(&["a"]);
    node.round();
    node.put(&["b"]);
    for id in [0, 1, 9] {
        node.cancel(id);
    }
    assert_eq!(node.read(), ["0: a@2", "1: a@2", "2: a@2", "0: canceled", "1: canceled", "2: b@3"]);
}

#[test]
fn unpublished_change_is_not_sent() {
    let mut node = Node::new();
    node.create(1, all(0));
    node.put(&["a", "b"]);
    node.hub.round(node.state.store(), 1, Instant::now());
    assert_eq!(node.page(1).iter().map(show).collect::<Vec<_>>(), ["0: created", "0: a@2"]);
}

#[test]
fn progress_follows_all_events_even_under_continuous_writes() {
    let mut node = Node::new();
    let value = Bytes::from(vec![0; 600_000]);
    for _ in 0..6 {
        node.write([put("a", value.clone())]);
    }
    for request in [all(2), all(2)] {
        node.create(1, request);
    }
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
    for request in [notified("a"), notified("b"), watch("c", "", 0)] {
        node.create(1, request);
    }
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
    for request in [all(3), all(2)] {
        node.create(1, request);
    }
    assert_eq!(node.read()[2..], ["0: -a@3", "1: compacted 3"]);
}

#[test]
fn starved_watcher_is_cancelled_and_idle_one_is_not() {
    let mut node = Node::new();
    for request in [watch("a", "", 0), watch("b", "", 0)] {
        node.create(1, request);
    }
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
    for key in ["a", "b", "c"] {
        node.write([put(key, vec![0; 400_000])]);
    }
    for fragment in [false, true] {
        node.create(1, WatchCreateRequest { prev_kv: true, fragment, ..all(0) });
    }
    node.write([delete("")]);
    assert_eq!(node.read()[2..], ["0: -a@5 -b@5 -c@5", "1: -a@5 -b@5 ...", "1: -c@5"]);
}

/// Returns a node whose only watcher is about to get a revision with 8 large events.
fn before_large_revision(fragment: bool) -> Node {
    let mut node = Node::new();
    node.fill(8, &vec![0; LARGE_BYTES / 7].into());
    node.create(1, WatchCreateRequest { prev_kv: true, fragment, watch_id: 5, ..all(0) });
    node.read();
    node.write([delete("")]);
    node
}

#[test]
fn pieces_of_a_large_revision_form_one_message() {
    let mut node = before_large_revision(false);
    let mut pieces = Vec::new();
    while node.hub.has_work(node.version()) {
        node.round();
        let is_within = !node.hub.accepts_requests(1) && node.hub.take_farewell(1).is_empty();
        let piece = node.hub.take(1).piece;
        assert_eq!(piece.is_some(), is_within);
        pieces.extend(piece);
        node.hub.sent(1);
    }
    let [grpc, json] = [Encoding::Grpc, Encoding::Json]
        .map(|encoding| pieces.iter().map(|piece| piece.encode(encoding)).collect::<Vec<_>>().concat());
    let whole = WatchResponse::decode(grpc[5..].to_vec().into()).unwrap();
    assert_eq!((pieces.len(), whole.events.len(), whole.watch_id), (8, 8, 5));
    assert!(json == format!("{{\"result\":{}}}\n", whole.to_json()).as_bytes() && grpc == frame(&[whole]));
}

#[test]
fn only_the_last_fragment_of_a_large_revision_ends_it() {
    let expected = (0..8).map(|number| format!("5: -k/{number}@3{}", if number < 7 { " ..." } else { "" }));
    assert_eq!(before_large_revision(true).read(), expected.collect::<Vec<_>>());
}

#[test]
fn stream_breaks_if_the_rest_of_a_revision_is_freed() {
    let mut node = before_large_revision(false);
    while node.hub.take(1).piece.is_none() {
        node.round();
    }
    node.hub.sent(1);
    node.shorten_history(0);
    node.put(&["a"]);
    node.round();
    assert!(node.hub.take(1).is_broken);
}

#[test]
fn large_delete_reaches_its_watchers_in_short_rounds_and_cancels_no_other() {
    let mut node = Node::new();
    let count = ROUND_WORK + 1000;
    node.fill(count, &Bytes::new());
    node.shorten_history(1 << 30);
    for request in [watch("a", "", 0), watch("k/9999", "", 0)] {
        node.create(1, request);
    }
    node.read();
    let deleted_at = revision(node.version() + 1);
    node.write([delete("k/")]);
    node.put(&["b", "a"]);
    node.round();
    assert!(node.page(1).is_empty());
    node.create(2, WatchCreateRequest { fragment: true, ..watch("k/0", "k/2", deleted_at) });
    assert_eq!(node.read(), [format!("0: a@{}", deleted_at + 2), format!("1: -k/9999@{deleted_at}")]);
    let expected = (0..count).filter(|number| number.to_string().as_str() < "2").count();
    assert_eq!(node.drain(2).iter().map(|response| response.events.len()).sum::<usize>(), expected);
}

#[test]
fn compaction_cancels_new_watchers_but_none_that_keeps_up() {
    let mut node = Node::new();
    node.state.allow_holds(1 << 20);
    node.create(1, watch("a", "", 0));
    node.read();
    node.put(&["a", "a", "b"]);
    node.compact(4);
    for request in [watch("a", "", 3), watch("c", "", 3)] {
        node.create(1, request);
    }
    assert_eq!(node.read()[2..], ["0: a@2 a@3", "1: compacted 4", "2: compacted 4"]);
}

#[test]
fn stuck_stream_holds_only_the_free_memory() {
    let mut node = Node::new();
    let value = Bytes::from(vec![0; 1000]);
    node.shorten_history(20_000);
    for stream in [1, 2] {
        node.create(stream, watch("a", "", 0));
    }
    node.read();
    for version in 1..50 {
        node.write([put("a", value.clone())]);
        assert_eq!(node.read(), [format!("0: a@{}", revision(version))]);
        assert!(node.state.store().changes().trimmed_memory() < 20_000);
    }
    assert_eq!(node.drain(2).iter().map(show).collect::<Vec<_>>(), ["0: created", "0: compacted 50"]);
}

#[test]
fn watcher_resumes_below_the_history_only_if_its_range_is_unchanged() {
    let mut node = Node::new();
    node.fill(ROUND_WORK + 1000, &Bytes::new());
    node.put(&["deleted/1", "quiet", "written"]);
    node.shorten_history(0);
    let start = revision(node.version() + 1);
    node.write([delete("deleted/"), put("written", "2")]);
    node.put(&["z", "quiet"]);
    let ranges = [("absent", ""), ("quiet", ""), ("k/", "k0"), ("deleted/", "deleted0"), ("written", "")];
    for (key, end) in ranges {
        node.create(1, watch(key, end, start));
    }
    let last = start + 2;
    assert_eq!(
        node.read()[5..],
        [format!("1: quiet@{last}"), format!("3: compacted {last}"), format!("4: compacted {last}")]
    );
}

#[test]
fn farewell_has_the_position_of_idle_watchers_that_asked_unless_a_page_is_unsent() {
    let mut node = Node::new();
    for (key, start, progress_notify) in [("a", 0, true), ("b", 0, true), ("c", 9, true), ("d", 0, false)] {
        node.create(1, WatchCreateRequest { progress_notify, ..watch(key, "", start) });
    }
    node.read();
    node.put(&["a"]);
    node.round();
    node.put(&["b"]);
    node.round();
    assert_eq!(node.hub.take_farewell(1).iter().map(show).collect::<Vec<_>>(), ["0: a@2", "0: progress 3"]);
    node.hub.sent(1);
    node.round();
    node.hub.take(1);
    assert!(node.hub.take_farewell(1).is_empty());
}

#[test]
fn slow_stream_holds_one_page_and_delays_no_other() {
    let mut node = Node::with_memory(1 << 20, 1 << 20);
    for stream in [1, 2] {
        node.create(stream, all(0));
    }
    for _ in 0..100 {
        node.write([put("a", vec![0; 10_000])]);
    }
    let count = |responses: Vec<WatchResponse>| responses.iter().map(|response| response.events.len()).sum::<usize>();
    assert_eq!((count(node.drain(1)), count(node.page(2))), (100, 4));
    assert_eq!(count(node.drain(2)), 96);
}

#[test]
fn pages_wait_for_memory_until_the_slow_stream_is_closed() {
    let mut node = Node::with_memory(1 << 20, 100_000);
    for stream in [2, 1] {
        node.create(stream, all(0));
    }
    node.write([put("a", vec![0; 100_000])]);
    assert_eq!((node.read(), node.hub.is_short_of_memory()), (vec!["0: created".to_owned()], true));
    node.hub.close(2);
    assert_eq!((node.read(), node.hub.is_short_of_memory()), (vec!["0: a@2".to_owned()], false));
}

#[test]
fn streams_and_watchers_are_limited_by_their_memory() {
    let mut node = Node::with_memory(10_000, 1 << 20);
    for request in [all(0), all(0)] {
        node.create(1, request);
    }
    assert_eq!(node.read(), ["0: created", "-1: this node has too many watchers"]);
    assert_eq!(node.open(), None);
    node.hub.close(1);
    assert!(!node.hub.has_watchers() && node.open().is_some());
}

#[test]
fn many_watchers_are_served_in_short_rounds_and_cost_nothing_when_idle() {
    let mut node = Node::new();
    for _ in 0..10_000 {
        node.create(1, watch("a", "", 0));
    }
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
    /// The limits of the history and of the data.
    Limit(u64, u64),
    Progress,
    Round,
    Read,
}

impl Node {
    /// Returns the responses that the action has read.
    fn perform(&mut self, action: Action) -> Vec<WatchResponse> {
        match action {
            Action::Write(ops) => self.write(ops),
            Action::Create(..) => unreachable!("each test records its watchers"),
            Action::Compact(back) => self.apply(Request::Compact(self.version().saturating_sub(back))),
            Action::Limit(history, data) => {
                self.state.allow_holds(data);
                self.state.apply_entry(Entry::LimitHistory(history), false);
            }
            Action::Progress => self.request_progress(),
            Action::Round => self.round(),
            Action::Read => return self.page(1),
        }
        Vec::new()
    }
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
        1 => (0..3000_u64, 0..6000_u64).prop_map(|(history, data)| Action::Limit(history, data)),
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
        let mut node = Node::with_memory(1 << 20, 20_000);
        let mut watchers = vec![];
        let mut history = vec![];
        let mut responses = vec![];
        for action in actions {
            let before = node.version();
            match action {
                Action::Create(request, start) => {
                    let start_revision = (revision(before) + start).max(2);
                    watchers.push((span(request.key.clone(), request.range_end.clone()), start_revision));
                    node.create(1, WatchCreateRequest { start_revision, ..request });
                }
                other => responses.extend(node.perform(other)),
            }
            let changes = node.state.store().changes().steps_after(before).unwrap();
            history.extend(changes.map(|step| (revision(step.version()), Bytes::copy_from_slice(step.key()))));
        }
        responses.extend(node.drain(1));
        // The events that each watcher still expects, and the highest revision that it has seen or skipped.
        let mut open = BTreeMap::new();
        for response in responses {
            let id = response.watch_id;
            let reached = response.header.unwrap().revision;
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
