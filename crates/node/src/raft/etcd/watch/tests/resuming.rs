//! Watchers that start far behind. A round has a fixed amount of work, so the tests count rounds.

use netbelt_protocols::kv::record::Record;

use super::*;
use crate::raft::etcd::messages::Event;

impl Node {
    /// Puts the keys in transactions of 50.
    fn put_all(&mut self, keys: impl Iterator<Item = String>) {
        for keys in keys.collect::<Vec<_>>().chunks(50) {
            self.write(keys.iter().map(|key| put(key, "v")));
        }
    }

    /// Returns the number of rounds until stream 1 has all events, and the number of events.
    fn count_rounds(&mut self) -> (usize, usize) {
        let mut rounds = 0;
        let mut events = 0;
        self.page(1);
        while self.hub.has_work(self.version()) {
            self.round();
            rounds += 1;
            events += self.page(1).iter().map(|response| response.events.len()).sum::<usize>();
        }
        (rounds, events)
    }
}

fn prefix(prefix: &str, start_revision: i64) -> WatchCreateRequest {
    watch(&format!("{prefix}/"), &format!("{prefix}0"), start_revision)
}

#[test]
fn watchers_of_own_keys_and_prefixes_share_the_work_of_a_few_scans() {
    let mut node = Node::new();
    let own = || (0..300).map(|number| format!("own/{number}/k"));
    node.put_all(own());
    node.put_all((0..ROUND_WORK).map(|number| format!("other/{}", number % 100)));
    for key in own() {
        node.write([delete(&key)]);
    }
    for (number, key) in own().enumerate() {
        node.create(1, if number % 2 == 0 { watch(&key, "", 1) } else { prefix(&format!("own/{number}"), 1) });
    }
    let (rounds, events) = node.count_rounds();
    assert!(rounds <= 5 && events == 600, "{rounds} rounds, {events} events");
}

#[test]
fn watchers_of_a_wide_prefix_take_at_most_half_as_long_again_as_a_scan() {
    let mut node = Node::new();
    node.put_all((0..ROUND_WORK / 2).map(|number| format!("wide/{number}")));
    let start = revision(node.version() + 1);
    node.put_all((0..ROUND_WORK / 16).map(|number| format!("other/{number}")));
    node.put(&["wide/1"]);
    for _ in 0..160 {
        node.create(1, prefix("wide", start));
    }
    let (rounds, events) = node.count_rounds();
    assert!(rounds <= 17 && events == 160, "{rounds} rounds, {events} events");
}

#[test]
fn slow_stream_searches_the_runs_that_its_groups_have_merged() {
    let mut node = Node::new();
    for number in 0..32 {
        node.create(1, watch(&format!("own/{number}"), "", 0));
    }
    for _ in 0..40 {
        node.put_all((0..32).map(|number| format!("own/{number}")));
        node.put_all((0..300).map(|number| format!("other/{number}")));
        node.round();
    }
    let (rounds, events) = node.count_rounds();
    assert!(rounds <= 7 && events > 39 * 32 - 1, "{rounds} rounds, {events} events");
}

#[test]
fn compaction_during_the_catch_up_cancels_a_watcher_only_if_its_events_are_freed() {
    for is_held in [true, false] {
        let mut node = Node::with_memory(1 << 20, 1 << 10);
        node.state.allow_holds(u64::from(is_held) << 30);
        for _ in 0..3 {
            node.put(&["a"]);
            node.put_all((0..200).map(|number| format!("other/{number}")));
        }
        node.create(1, watch("a", "", 1));
        node.round();
        assert_eq!(node.page(1).iter().map(show).collect::<Vec<_>>(), ["0: created", "0: a@2"]);
        node.shorten_history(u64::from(is_held) << 30);
        node.compact(16);
        for _ in 0..3 {
            node.put(&["b"]);
        }
        assert_eq!(node.read(), if is_held { &["0: a@7", "0: a@12"][..] } else { &["0: compacted 19"] });
    }
}

/// An event's revision, key, value and previous value.
type Seen = (i64, Bytes, Option<Bytes>, Option<Bytes>);

fn seen(Event { r#type, kv, prev_kv }: Event) -> Seen {
    let kv = kv.unwrap();
    (kv.mod_revision, kv.key, (r#type == EventType::Put).then_some(kv.value), prev_kv.map(|kv| kv.value))
}

fn scan(history: &[Seen], request: &WatchCreateRequest) -> Vec<Seen> {
    let span = span(request.key.clone(), request.range_end.clone());
    let is_wanted = |(at, key, value, _): &&Seen| {
        let filter = if value.is_some() { FilterType::NoPut } else { FilterType::NoDelete };
        *at >= request.start_revision && span.contains(key) && !request.filters.contains(&filter)
    };
    let events = history.iter().filter(is_wanted).cloned();
    events.map(|(at, key, value, previous)| (at, key, value, if request.prev_kv { previous } else { None })).collect()
}

fn long_action() -> impl Strategy<Value = Action> {
    let key = || "[abc]/[0-2]";
    let noise = |count| (0..count).map(|number| put(&format!("z/{number}"), "v"));
    let puts = (prop::collection::btree_map(key(), "[0-9]{2}", 0..3), 0..40)
        .prop_map(move |(puts, count)| puts.into_iter().map(|(key, value)| put(&key, value)).chain(noise(count)));
    let range = prop_oneof![key().prop_map(|key| watch(&key, "", 0)), "[abcz]".prop_map(|name| prefix(&name, 0))];
    let filters = prop::sample::select(vec![vec![], vec![], vec![FilterType::NoPut], vec![FilterType::NoDelete]]);
    let create = (range, filters, any::<bool>(), -150..2_i64).prop_map(|(range, filters, prev_kv, start)| {
        Action::Create(WatchCreateRequest { filters, prev_kv, ..range }, start)
    });
    prop_oneof![
        100 => puts.prop_map(|puts| Action::Write(puts.collect())),
        15 => "[abc]/[0-2]?".prop_map(|key| Action::Write(vec![delete(&key)])),
        10 => create,
        1 => (0..150_u64).prop_map(Action::Compact),
        1 => (0..500_000_u64, 0..1_000_000_u64).prop_map(|(history, data)| Action::Limit(history, data)),
        30 => Just(Action::Round),
        30 => Just(Action::Read),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn resuming_watchers_get_the_events_of_a_plain_scan(actions in prop::collection::vec(long_action(), 100..400)) {
        let mut node = Node::with_memory(1 << 20, 50_000);
        let mut requests = vec![];
        let mut history = vec![];
        let mut responses = vec![];
        for action in actions {
            let before = node.version();
            match action {
                Action::Create(request, start) => {
                    requests.push(WatchCreateRequest { start_revision: (revision(before) + start).max(2), ..request });
                    node.create(1, requests[requests.len() - 1].clone());
                }
                other => responses.extend(node.perform(other)),
            }
            let value = |record: Option<Record>| record.map(|record| record.current.value);
            history.extend(node.state.store().changes().steps_after(before).unwrap().map(|step| {
                (revision(step.version()), Bytes::copy_from_slice(step.key()), value(step.record()), value(step.previous()))
            }));
        }
        responses.extend(node.drain(1));
        for (id, request) in (0..).zip(&requests) {
            let own = || responses.iter().filter(|response| response.watch_id == id);
            let events: Vec<_> = own().flat_map(|response| response.events.clone()).map(seen).collect();
            let mut expected = scan(&history, request);
            if own().any(|response| response.canceled) {
                let last = events.last().map_or(0, |(at, ..)| *at);
                expected.retain(|(at, ..)| *at <= last);
            }
            prop_assert_eq!(events, expected);
        }
    }
}
