//! A stream of server-sent events on the engine in `watch`. It has one watcher, which gets a page only after its connection has
//! taken the previous one.

use std::mem;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use netbelt_protocols::kv::Gone;
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::roles::Access;
use netbelt_protocols::kv::txn::Span;
use netbelt_wire::defaults::CLIENT_STALL;
use netbelt_wire::{mutant, sse};
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::pages::{Cursor, Filter, Pages, Versions};
use crate::http::access::logins::Pass;
use crate::http::exchange::events::{self, WATCH_KEEP_ALIVE};
use crate::raft::watch::{CatchUp, Hub, Next, ROUND_WORK, Registry, Served, Stream, Turn};
use crate::reply::BrokenOff;

/// Maximum number of watchers served in one round, which takes about half a millisecond. The state machine can run between rounds.
const WATCH_TURNS: usize = 32;
/// Time limit for one round of sending events to watchers. A round can be slow if it must search many changes for matching keys.
const WATCH_SLICE: Duration = Duration::from_micros(500);
/// Interval at which a node checks which watchers need a keep-alive message.
pub(super) const WATCH_REVIEW: Duration = Duration::from_secs(2);
/// The id of the only watcher on a stream.
const ONLY: i64 = 0;

#[derive(Debug)]
pub(super) struct Connection {
    /// Holds one page.
    pub(super) parts: mpsc::Sender<Result<Bytes, BrokenOff>>,
    /// Cancelling this token aborts the connection.
    pub(super) abort: CancellationToken,
    pub(super) pass: Pass,
}

#[derive(Debug)]
pub(super) struct Watcher {
    id: u64,
    filter: Filter,
    span: Span,
    /// The position up to which this watcher has been served. It is up to date only while the watcher is queued.
    cursor: Cursor,
    catch_up: CatchUp,
    /// False while the watcher is idle in its group.
    is_queued: bool,
    connection: Connection,
    last_send: Option<Instant>,
    /// When the channel was first found full. `None` once it has space again.
    stall_start: Option<Instant>,
}

/// A watcher whose channel was full at its turn. It gets no further turn until [`Hub::unblock`] is called.
#[derive(Debug)]
pub(super) struct Blocked {
    pub(super) id: u64,
    pub(super) parts: mpsc::Sender<Result<Bytes, BrokenOff>>,
}

#[derive(Debug, Default)]
pub(super) struct Shared {
    pages: Pages,
    blocked: Vec<Blocked>,
    last_keep_alive_check: Option<Instant>,
    is_stopped: bool,
}

impl Hub<Watcher> {
    /// The hub needs no limits of its own, because `MAX_WATCHERS` and the size of a page bound the memory.
    pub(super) fn for_events() -> Self {
        Self::new(usize::MAX, usize::MAX)
    }

    /// Adds a watcher of the changes after the version `after`. Returns `None` if the hub has stopped.
    pub(super) fn join(&mut self, filter: Filter, after: u64, connection: Connection, published: u64) -> Option<()> {
        if self.shared.is_stopped {
            return None;
        }
        self.skip_unwatched(published);
        let span = Span::prefix(filter.prefix.clone());
        let cursor = Cursor::after(after);
        let id = self.open(|id| Watcher {
            id,
            filter,
            span,
            cursor,
            catch_up: CatchUp::default(),
            is_queued: true,
            connection,
            last_send: None,
            stall_start: None,
        })?;
        self.update(id, |watcher, registry| registry.join(&watcher.span));
        Some(())
    }

    pub(super) fn take_blocked(&mut self) -> Vec<Blocked> {
        mem::take(&mut self.shared.blocked)
    }

    /// Queues a blocked watcher, unless its stream has ended meanwhile.
    pub(super) fn unblock(&mut self, id: u64) {
        if self.stream(id).is_some() {
            self.release(id);
        }
    }

    /// Queues the idle watchers that have disconnected or need a keep-alive.
    pub(super) fn review(&mut self, now: Instant) {
        let passed = |since: Option<Instant>, time| since.is_none_or(|since| now - since >= time);
        if passed(self.shared.last_keep_alive_check, WATCH_REVIEW) {
            self.shared.last_keep_alive_check = Some(now);
            self.queue(|watcher| passed(watcher.last_send, WATCH_KEEP_ALIVE) || watcher.connection.parts.is_closed());
        }
    }

    /// Queues the idle watchers that are due, at the scanned version.
    fn queue(&mut self, is_due: impl Fn(&Watcher) -> bool) {
        for id in self.ids(|watcher| !watcher.is_queued && is_due(watcher)) {
            self.update(id, |watcher, registry| {
                registry.index.group(&watcher.span).idle.remove(&(id, ONLY));
                watcher.wake(ONLY, registry.scanned + 1);
            });
        }
    }

    fn ids(&self, is_wanted: impl Fn(&Watcher) -> bool) -> Vec<u64> {
        self.streams().filter(|watcher| is_wanted(watcher)).map(|watcher| watcher.id).collect()
    }

    fn close_all(&mut self) -> Vec<Watcher> {
        self.shared = Shared { is_stopped: self.shared.is_stopped, ..Shared::default() };
        self.ids(|_| true).into_iter().filter_map(|id| self.close(id)).collect()
    }

    /// Sends each watcher its position and the reason, and closes its stream.
    pub(super) fn end_all(&mut self, why: &str) {
        if mutant!("watch_outlives_leader") {
            return;
        }
        self.queue(|_| true);
        for watcher in self.close_all() {
            watcher.end(why);
        }
    }

    /// Sends each watcher its position, and closes all streams for good. Aborts the connections that have stalled, because they would delay
    /// the node's shutdown.
    pub(super) fn stop(&mut self) {
        self.shared.is_stopped = true;
        self.queue(|_| true);
        for Watcher { cursor, connection, stall_start, .. } in self.close_all() {
            if stall_start.is_some() && connection.parts.capacity() == 0 {
                connection.abort.cancel();
            } else if !cursor.is_within_event() {
                drop(connection.parts.try_send(Ok(events::keep_alive(cursor.after))));
            }
        }
    }
}

impl Stream for Watcher {
    type Shared = Shared;

    fn wake(&mut self, _: i64, version: u64) {
        self.is_queued = true;
        self.skip_through(version - 1);
    }

    fn has_work(&self, _: u64) -> bool {
        self.is_queued
    }

    fn needed_version(&self) -> Option<u64> {
        self.is_queued.then_some(self.cursor.after)
    }

    fn serve(&mut self, turn: &mut Turn<'_, Shared>) -> Served {
        let served = self.send(turn);
        turn.allowance.charge(if turn.round_start.elapsed() > WATCH_SLICE {
            ROUND_WORK
        } else {
            ROUND_WORK / WATCH_TURNS
        });
        served
    }

    fn clear(&mut self, registry: &mut Registry) {
        registry.index.leave(&self.span, (self.id, ONLY));
    }
}

impl Watcher {
    /// Skips the versions up to `version`, which do not concern this watcher.
    fn skip_through(&mut self, version: u64) {
        if self.cursor < Cursor::after(version) || mutant!("watch_cursor_rewinds") {
            self.cursor = Cursor::after(version);
        }
    }

    /// Sends the position and the reason as the last event.
    fn end(&self, why: &str) {
        let mut last = BytesMut::new();
        sse::put(&mut last, Some(self.cursor.after), "unavailable", &json!({ "error": why }));
        // No event can follow a partly sent one.
        if self.cursor.is_within_event() || self.connection.parts.try_send(Ok(last.freeze())).is_err() {
            self.connection.abort.cancel();
        }
    }

    fn send(&mut self, turn: &mut Turn<'_, Shared>) -> Served {
        let now = turn.round_start;
        if self.connection.parts.is_closed() {
            return Served::Ended;
        }
        if self.connection.parts.capacity() == 0 {
            if now - *self.stall_start.get_or_insert(now) < CLIENT_STALL {
                turn.shared.blocked.push(Blocked { id: self.id, parts: self.connection.parts.clone() });
                return Served::Holds(0);
            }
            self.connection.abort.cancel();
            return Served::Ended;
        }
        self.stall_start = None;
        if let Err(denial) = self.connection.pass.permits(Need::Keys(Access::Read, &self.span))
            && !mutant!("users_watch_outlives_revocation")
        {
            self.end(&denial.to_string());
            return Served::Ended;
        }
        let (bytes, served) = match self.encode(turn) {
            Ok(bytes) => (bytes, Served::Free),
            // An error event cannot follow a partly sent event.
            Err(_) if self.cursor.is_within_event() => {
                self.connection.abort.cancel();
                return Served::Ended;
            }
            Err(gone) => (events::gone(&json!({ "error": gone.to_string(), "oldest": gone.oldest })), Served::Ended),
        };
        if !bytes.is_empty() {
            self.last_send = Some(now);
            let _ = self.connection.parts.try_send(Ok(bytes)); // the channel has space, and no other sender
        }
        served
    }

    /// Returns the next page or keep-alive, or no bytes.
    fn encode(&mut self, turn: &mut Turn<'_, Shared>) -> Result<Bytes, Gone> {
        let Some(last_send) = self.last_send else { return Ok(events::keep_alive(self.cursor.after)) };
        let scanned = turn.registry.scanned;
        let group = turn.registry.index.group(&self.span);
        let mut versions = Versions { through: scanned, only: None };
        match group.next(
            (turn.store, scanned),
            (&self.span, self.cursor.after),
            &mut self.catch_up,
            &mut turn.allowance.work,
        ) {
            Next::Idle => {
                self.skip_through(scanned);
                self.is_queued = false;
                group.idle.insert((self.id, ONLY));
                let is_due = turn.round_start - last_send >= WATCH_KEEP_ALIVE;
                return Ok(if is_due { events::keep_alive(self.cursor.after) } else { Bytes::new() });
            }
            Next::Run(first, _) => self.cursor = self.cursor.max(Cursor::after(first - 1)),
            Next::Only(only, through) => {
                self.cursor = self.cursor.max(Cursor::after(only.first().map_or(through, |first| first - 1)));
                versions = Versions { through, only: Some(only) };
            }
            Next::Pending => return Ok(Bytes::new()),
            Next::Gone(_) => {} // the cache can still have the page
        }
        let page =
            turn.shared.pages.next(turn.store.changes(), versions, &self.filter, self.cursor, group.is_shared())?;
        self.cursor = page.end;
        Ok(page.bytes)
    }
}

#[cfg(test)]
mod tests {
    use netbelt_protocols::kv::entry::Entry;
    use netbelt_protocols::kv::request::Request;
    use netbelt_protocols::kv::txn::{Delete, Op, Put, Txn};
    use netbelt_protocols::kv::{Operation, SessionRequest, State};
    use proptest::prelude::*;

    use super::*;
    use crate::raft::api::watch::pages::WATCH_SCAN_LIMIT;

    fn changes(keys: &[&str]) -> State {
        let mut state = State::default();
        state.keep_history(1 << 20);
        set(&mut state, keys);
        state
    }

    fn set(state: &mut State, keys: &[&str]) {
        for key in keys {
            let operation = Operation::Set { key: (*key).to_owned().into(), value: "v".into(), condition: None };
            state.apply(SessionRequest::once(operation));
        }
    }

    type PageReceiver = mpsc::Receiver<Result<Bytes, BrokenOff>>;

    fn join(hub: &mut Hub<Watcher>, prefix: &str, after: u64, through: u64) -> (PageReceiver, CancellationToken) {
        let (parts, receiver) = mpsc::channel(1);
        let abort = CancellationToken::new();
        let filter = Filter { prefix: Bytes::from(prefix.to_owned()), previous: false };
        hub.join(filter, after, Connection { parts, abort: abort.clone(), pass: Pass::default() }, through).unwrap();
        (receiver, abort)
    }

    /// Runs rounds until the hub is idle, and returns the text that each receiver got.
    fn run_until_idle(
        hub: &mut Hub<Watcher>,
        receivers: &mut [&mut PageReceiver],
        state: &State,
        through: u64,
    ) -> Vec<String> {
        let mut received = vec![String::new(); receivers.len()];
        loop {
            hub.round(state.store(), through, Instant::now());
            let mut any = false;
            for (receiver, received) in receivers.iter_mut().zip(&mut received) {
                while let Ok(part) = receiver.try_recv() {
                    received.push_str(std::str::from_utf8(&part.unwrap()).unwrap());
                    any = true;
                }
            }
            if !any && !hub.has_work(through) {
                return received;
            }
        }
    }

    fn ids(text: &str) -> Vec<&str> {
        text.lines().filter_map(|line| line.strip_prefix("id: ")).collect()
    }

    #[test]
    fn watcher_gets_only_changes_with_its_prefix() {
        let mut hub = Hub::for_events();
        let all = changes(&["a/1", "b/1", "a/2", "b/2", "a/3", "a"]);
        let (mut a, _) = join(&mut hub, "a/", 0, 0);
        let (mut b, _) = join(&mut hub, "b/", 1, 0);
        let (mut other, _) = join(&mut hub, "a/4", 0, 0);
        let received = run_until_idle(&mut hub, &mut [&mut a, &mut b, &mut other], &all, 4);
        assert_eq!(
            received.iter().map(|received| ids(received)).collect::<Vec<_>>(),
            [vec!["0", "1", "3"], vec!["1", "2", "4"], vec!["0"]]
        );
        hub.scan(all.store().changes(), 6);
        let queued: Vec<_> = hub.streams().filter(|watcher| watcher.is_queued).map(|watcher| watcher.id).collect();
        assert_eq!(queued, [1], "the changes concern one of three watchers");
        let received = run_until_idle(&mut hub, &mut [&mut a, &mut b, &mut other], &all, 6);
        assert_eq!(received.iter().map(|received| ids(received)).collect::<Vec<_>>(), [vec!["5"], vec![], vec![]]);
    }

    #[test]
    fn watcher_skips_long_series_of_unrelated_changes() {
        let mut hub = Hub::for_events();
        let mut keys = vec!["other"; 3 * WATCH_SCAN_LIMIT];
        keys.push("mine");
        let through = keys.len() as u64;
        let all = changes(&keys);
        let (mut receiver, _) = join(&mut hub, "mine", 0, 0);
        assert_eq!(ids(&run_until_idle(&mut hub, &mut [&mut receiver], &all, 0)[0]), ["0"]);
        assert_eq!(ids(&run_until_idle(&mut hub, &mut [&mut receiver], &all, through)[0]), [through.to_string()]);
    }

    #[test]
    fn resuming_watcher_gets_its_scattered_changes_in_one_page() {
        let keys = [vec!["mine"], vec!["other"; WATCH_SCAN_LIMIT]].concat().repeat(8);
        let mut hub = Hub::for_events();
        let mut all = changes(&[]);
        all.keep_history(1 << 30);
        set(&mut all, &keys);
        let through = all.store().version();
        let (mut receiver, _) = join(&mut hub, "mine", 0, through);
        let mut pages = Vec::new();
        while hub.has_work(through) {
            hub.round(all.store(), through, Instant::now());
            pages.push(receiver.try_recv().map_or(0, |page| ids(str::from_utf8(&page.unwrap()).unwrap()).len()));
        }
        assert_eq!(pages, [1, 8, 0], "its position, the events, and the turn in which it becomes idle");
    }

    /// Generates a transaction: some keys of `a` or `b`, whose values can exceed a page, between many others.
    fn txn() -> impl Strategy<Value = Vec<Op>> {
        let put = |key: String, size| Op::Put(Put::new(key.into(), vec![b'v'; size].into()));
        let own = prop::collection::btree_map("[ab][0-3]", prop::sample::select(vec![0, 1, 1, 1, 9000, 20_000]), 0..4);
        let puts = (own, 0..60_usize).prop_map(move |(own, count)| {
            let others = (0..count).map(|number| put(format!("z{number}"), 0));
            let mut ops: Vec<_> = own.into_iter().map(|(key, size)| put(key, size)).chain(others).collect();
            ops.rotate_right(count / 2);
            ops
        });
        let delete = |key: String| vec![Op::Delete(Delete { span: Span::prefix(key.into()), previous: false })];
        prop_oneof![5 => puts, 1 => "[ab][0-3]?".prop_map(delete)]
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        #[test]
        fn resuming_watchers_get_the_bytes_of_a_plain_scan(
            txns in prop::collection::vec(txn(), 20..50),
            watchers in prop::collection::vec(("[ab][01]?", any::<bool>(), 0..10_u64), 1..5),
        ) {
            let mut hub = Hub::for_events();
            let mut state = State::default();
            let txns = txns.into_iter().map(|success| Request::Txn(Txn { success, ..Txn::default() }));
            for request in [Request::Switch].into_iter().chain(txns) {
                state.apply_entry(Entry::Request(None, request), false);
            }
            let through = state.store().version();
            let mut receivers = Vec::new();
            let mut expected = Vec::new();
            for (prefix, previous, after) in watchers {
                let filter = Filter { prefix: prefix.into(), previous };
                let (parts, receiver) = mpsc::channel(1);
                let mut cursor = Cursor::after(after);
                let mut bytes = events::keep_alive(after).to_vec();
                while cursor.after < through {
                    let all = Versions { through, only: None };
                    let page = Pages::default().next(state.store().changes(), all, &filter, cursor, false).unwrap();
                    bytes.extend_from_slice(&page.bytes);
                    cursor = page.end;
                }
                expected.push(String::from_utf8(bytes).unwrap());
                hub.join(filter, after, Connection { parts, abort: CancellationToken::new(), pass: Pass::default() }, through).unwrap();
                receivers.push(receiver);
            }
            let received = run_until_idle(&mut hub, &mut receivers.iter_mut().collect::<Vec<_>>(), &state, through);
            prop_assert!(received == expected);
        }
    }

    #[test]
    fn watcher_is_disconnected_if_it_stops_reading() {
        let mut hub = Hub::for_events();
        let all = changes(&["a"; 100]);
        let (stalled, abort) = join(&mut hub, "", 0, 0);
        let (mut active, _) = join(&mut hub, "", 0, 0);
        let received = run_until_idle(&mut hub, &mut [&mut active], &all, 100);
        assert_eq!(ids(&received[0]).len(), 101);
        let blocked: Vec<_> = hub.take_blocked().iter().map(|blocked| blocked.id).collect();
        assert_eq!((stalled.len(), blocked, abort.is_cancelled()), (1, vec![1], false));
        let late = Instant::now() + CLIENT_STALL;
        hub.unblock(1);
        hub.round(all.store(), 100, late);
        assert!(abort.is_cancelled() && hub.streams().count() == 1);
    }

    #[test]
    fn watcher_can_start_at_future_version() {
        let mut hub = Hub::for_events();
        let all = changes(&["a"; 9]);
        let (mut receiver, _) = join(&mut hub, "", 5, 2);
        assert_eq!(ids(&run_until_idle(&mut hub, &mut [&mut receiver], &all, 4)[0]), ["5"]);
        assert_eq!(ids(&run_until_idle(&mut hub, &mut [&mut receiver], &all, 7)[0]), ["6", "7"]);
    }

    #[test]
    fn watcher_is_notified_if_it_has_missed_changes() {
        let mut hub = Hub::for_events();
        let (mut receiver, _) = join(&mut hub, "other", 0, 0);
        let mut state = changes(&[]);
        run_until_idle(&mut hub, &mut [&mut receiver], &state, 0);
        state.apply_entry(Entry::Skip(8), false);
        let received = run_until_idle(&mut hub, &mut [&mut receiver], &state, 8);
        assert!(
            received[0].starts_with("event: gone\ndata: {") && received[0].ends_with("\n\nid: gone\n\n"),
            "{received:?}"
        );
        assert!(hub.streams().count() == 0 && !hub.has_watchers());
    }

    #[test]
    fn only_quiet_watcher_resumes_below_the_history() {
        let mut hub = Hub::for_events();
        let mut state = changes(&["a", "b"]);
        state.keep_history(0);
        set(&mut state, &["b", "c", "a"]);
        let [(mut a, _), (mut b, _)] = ["a", "b"].map(|prefix| join(&mut hub, prefix, 2, 5));
        let received = run_until_idle(&mut hub, &mut [&mut a, &mut b], &state, 5);
        assert_eq!([ids(&received[0]), ids(&received[1])], [["2", "5"], ["2", "gone"]]);
    }

    #[test]
    fn hub_holds_trimmed_changes_until_they_are_sent() {
        let mut hub = Hub::for_events();
        let mut state = changes(&[]);
        state.keep_history(0);
        state.allow_holds(1 << 20);
        let (mut receiver, _) = join(&mut hub, "a", 0, 0);
        hub.round(state.store(), 0, Instant::now());
        set(&mut state, &["a", "a", "b"]);
        hub.round(state.store(), 3, Instant::now());
        set(&mut state, &["b"]);
        assert_eq!(receiver.try_recv().unwrap().unwrap(), "id: 0\n\n");
        hub.unblock(1);
        assert_eq!(ids(&run_until_idle(&mut hub, &mut [&mut receiver], &state, 4)[0]), ["1", "2"]);
        set(&mut state, &["b"]);
        assert_eq!(state.store().changes().trimmed_memory(), 0);
    }

    #[test]
    fn ended_stream_gives_position_without_unsent_changes() {
        let mut hub = Hub::for_events();
        let all = changes(&["a", "b", "b", "b"]);
        let (mut idle, _) = join(&mut hub, "a", 0, 0);
        run_until_idle(&mut hub, &mut [&mut idle], &all, 1);
        hub.scan(all.store().changes(), 4);
        let (mut behind, _) = join(&mut hub, "b", 2, 4);
        hub.end_all("no leader");
        for (receiver, id) in [(&mut idle, 4), (&mut behind, 2)] {
            let expected = format!("id: {id}\nevent: unavailable\ndata: {{\"error\":\"no leader\"}}\n\n");
            assert_eq!(receiver.try_recv().unwrap().unwrap(), expected);
            assert!(receiver.is_closed());
        }
    }

    #[test]
    fn late_watcher_catches_up_over_more_runs_than_its_group_remembers() {
        let mut hub = Hub::for_events();
        let all = changes(&["a", "b", "b"].repeat(400));
        let (mut early, _) = join(&mut hub, "a", 0, 0);
        let expected = run_until_idle(&mut hub, &mut [&mut early], &all, 1200);
        assert_eq!(ids(&expected[0]).len(), 401);
        let (mut late, _) = join(&mut hub, "a", 0, 1200);
        assert_eq!(run_until_idle(&mut hub, &mut [&mut late], &all, 1200), expected);
    }

    #[test]
    fn idle_watcher_gets_its_position_as_keep_alive_and_then_further_changes() {
        let mut hub = Hub::for_events();
        let all = changes(&["b", "b", "a"]);
        let (mut receiver, _) = join(&mut hub, "a", 0, 0);
        assert_eq!(ids(&run_until_idle(&mut hub, &mut [&mut receiver], &all, 2)[0]), ["0"]);
        let late = Instant::now() + WATCH_KEEP_ALIVE;
        hub.review(late);
        hub.round(all.store(), 2, late);
        assert_eq!(receiver.try_recv().unwrap().unwrap(), "id: 2\n\n");
        assert_eq!(ids(&run_until_idle(&mut hub, &mut [&mut receiver], &all, 3)[0]), ["3"]);
    }

    #[test]
    fn stop_closes_all_streams_and_aborts_only_the_stalled_ones() {
        let mut hub = Hub::for_events();
        let (_stalled, stalled_abort) = join(&mut hub, "", 0, 0);
        let (mut active, active_abort) = join(&mut hub, "", 0, 0);
        run_until_idle(&mut hub, &mut [&mut active], &changes(&["a"]), 1);
        hub.stop();
        assert_eq!(active.try_recv().unwrap().unwrap(), "id: 1\n\n");
        assert!(stalled_abort.is_cancelled() && !active_abort.is_cancelled() && active.is_closed());
        let connection =
            Connection { parts: mpsc::channel(1).0, abort: CancellationToken::new(), pass: Pass::default() };
        assert!(hub.join(Filter { prefix: Bytes::new(), previous: false }, 0, connection, 1).is_none());
    }
}
