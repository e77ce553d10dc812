//! Sends changes to all watchers from a single task. A node has one thread, and waking a thousand tasks on every commit would leave little
//! time for writes.
//!
//! The task scans each new change once and compares its key with the watchers' prefixes. Watchers with matching changes are queued and
//! served round-robin. A watcher gets one batch of events (a page) at a time, and only after it has consumed the previous page. A watcher
//! whose keys do not change costs nothing.
//!
//! The time spent in this task and in the watchers' connections is limited to 1/[`WATCH_SHARE`] of the thread's time. Above that limit,
//! changes wait and are sent in batches. Watchers may therefore fall behind, but writes do not.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use serde_json::json;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::pages::{Cursor, Filter, Pages, WATCH_SCAN_LIMIT};
use crate::http::events;
use crate::http::hangup::TimeSpent;
use crate::http::reply::BrokenOff;
use crate::net::driver::Handle;
use netbelt_protocols::defaults::CLIENT_STALL;
use netbelt_protocols::kv::changes::Changes;
use netbelt_protocols::mutant;
use netbelt_protocols::protocol::Protocol;
use netbelt_protocols::wire::sse;

/// Maximum number of watchers served in one round, which takes about half a millisecond. The state machine can run between rounds.
const WATCH_TURNS: usize = 32;
/// Time limit for one round of sending events to watchers. A round can be slow if it must search many changes for matching keys.
const WATCH_SLICE: Duration = Duration::from_micros(500);
/// Serving watchers may use at most 1/`WATCH_SHARE` of a node's time, because writes have priority.
const WATCH_SHARE: u32 = 8;
/// Maximum time that a node may spend on sending events in one burst after an idle period. This is enough for a few hundred batches.
const WATCH_BURST: Duration = Duration::from_millis(5);
/// Maximum deficit of the time budget for sending events. The deficit can only get this large if the process is suspended while it sends.
/// Without this limit, the node would pause its sending for too long after such a suspension.
const WATCH_DEBT: Duration = Duration::from_millis(50);
/// Interval at which a node checks whether watchers with a full channel can accept more events.
const WATCH_PAUSE: Duration = Duration::from_millis(20);
/// Interval at which a node checks which watchers need a keep-alive message.
const WATCH_REVIEW: Duration = Duration::from_secs(2);
/// Interval between keep-alive messages to an idle watcher. It is well below the idle timeouts of proxies.
pub(crate) const WATCH_KEEP_ALIVE: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(super) struct Watcher {
    pub(super) filter: Filter,
    /// The position in the stream of changes up to which this watcher has been served.
    pub(super) cursor: Cursor,
    /// The channel to the watcher's connection. It holds one batch of events.
    pub(super) parts: mpsc::Sender<Result<Bytes, BrokenOff>>,
    /// Cancelling this token aborts the connection.
    pub(super) abort: CancellationToken,
}

#[derive(Debug)]
pub(super) enum Order {
    Join(Watcher),
    /// End all streams, for this reason.
    EndAll(String),
}

/// Sends the store's changes to watchers. Returns when the node stops or `orders` is closed.
pub(super) async fn run<P: Protocol + 'static>(
    node: Handle<P>,
    changes_of: fn(&P) -> &Changes,
    mut orders: mpsc::Receiver<Order>,
    mut announced: watch::Receiver<u64>,
    spent: TimeSpent,
) {
    let clock = Clock::start();
    let (mut dispatcher, mut budget) = (Dispatcher::default(), TimeBudget::default());
    loop {
        if !dispatcher.has_work(*announced.borrow()) {
            let pause = if dispatcher.waiting.is_empty() { WATCH_REVIEW } else { WATCH_PAUSE };
            tokio::select! {
                order = orders.recv() => match order {
                    Some(order) => dispatcher.execute(order, *announced.borrow()),
                    None => return,
                },
                changed = announced.changed(), if !dispatcher.watchers.is_empty() => if changed.is_err() { return },
                () = sleep(pause), if !dispatcher.watchers.is_empty() => {}
            }
        }
        while let Ok(order) = orders.try_recv() {
            dispatcher.execute(order, *announced.borrow());
        }
        dispatcher.requeue(Instant::now());
        let through = *announced.borrow_and_update();
        if dispatcher.has_work(through) {
            let round = node.inspect(move |machine| {
                let start = Instant::now();
                dispatcher.dispatch(changes_of(machine), through, start);
                (dispatcher, start.elapsed())
            });
            let Ok((returned, took)) = round.await else { return };
            dispatcher = returned;
            spent.add(took);
        }
        // The watchers' connection tasks were woken before this task, so `spent` already includes the time that they took to send.
        if let Some(pause) = budget.charge(spent.take(), clock.read()) {
            sleep(pause).await;
        }
    }
}

/// All watchers and the queues that schedule them.
#[derive(Debug, Default)]
struct Dispatcher {
    watchers: BTreeMap<u64, Entry>,
    /// Watcher ids by prefix.
    groups: BTreeMap<Bytes, BTreeSet<u64>>,
    next_id: u64,
    /// Store version up to which changes have been checked against the watchers' prefixes. A watcher that is not queued has been sent all
    /// matching changes up to this version.
    scanned_version: u64,
    /// Round-robin queue of the watchers that may have changes to receive.
    ready: VecDeque<u64>,
    /// Watchers whose channel is still full, because their connection has not sent the previous events yet.
    waiting: Vec<u64>,
    pages: Pages,
    last_stall_check: Option<Instant>,
    last_keep_alive_check: Option<Instant>,
}

#[derive(Debug)]
struct Entry {
    watcher: Watcher,
    /// When data was last sent to the watcher.
    last_send: Option<Instant>,
    /// When the watcher's channel was first found full. `None` once the channel has space again.
    stall_start: Option<Instant>,
    /// Whether the watcher is in the `ready` or the `waiting` list. The watcher's `cursor` is kept up to date only while this is true.
    is_queued: bool,
}

/// What to do with a watcher after it has been served.
enum Next {
    /// Queue the watcher to be served again.
    Turn,
    /// Wait until the watcher's channel has space again.
    Wait,
    /// The watcher is up to date.
    Idle,
    Remove,
}

impl Dispatcher {
    /// Returns true if a watcher is waiting to be served, or if changes up to version `through` still need to be scanned.
    fn has_work(&self, through: u64) -> bool {
        !self.ready.is_empty() || (!self.watchers.is_empty() && self.scanned_version < through)
    }

    fn execute(&mut self, order: Order, through: u64) {
        match order {
            Order::Join(watcher) => self.join(watcher, through),
            Order::EndAll(_) if mutant!("watch_outlives_leader") => {}
            Order::EndAll(why) => self.end_all(&why),
        }
    }

    /// Sends each watcher its position and the reason, and closes its stream.
    fn end_all(&mut self, why: &str) {
        for mut entry in std::mem::take(&mut self.watchers).into_values() {
            if !entry.is_queued {
                entry.queue(self.scanned_version);
            }
            let Watcher { cursor, parts, abort, .. } = entry.watcher;
            let mut last = BytesMut::new();
            sse::put(&mut last, Some(cursor.after), "unavailable", &json!({ "error": why }));
            // No event can follow a partly sent one.
            if cursor.is_within_event() || parts.try_send(Ok(last.freeze())).is_err() {
                abort.cancel();
            }
        }
        *self = Self::default();
    }

    fn join(&mut self, watcher: Watcher, through: u64) {
        if self.watchers.is_empty() {
            self.scanned_version = through; // without watchers, earlier changes can be skipped
        }
        let id = self.next_id;
        self.next_id += 1;
        self.groups.entry(watcher.filter.prefix.clone()).or_default().insert(id);
        self.watchers.insert(id, Entry { watcher, last_send: None, stall_start: None, is_queued: true });
        self.ready.push_back(id);
    }

    fn remove(&mut self, id: u64) {
        let Some(Entry { watcher, .. }) = self.watchers.remove(&id) else { return };
        if let Some(group) = self.groups.get_mut(&watcher.filter.prefix) {
            group.remove(&id);
            if group.is_empty() {
                self.groups.remove(&watcher.filter.prefix);
            }
        }
    }

    /// Moves watchers to the `ready` queue: those that have space again, have stalled for too long, have disconnected or need a keep-alive.
    fn requeue(&mut self, now: Instant) {
        let passed = |since: Option<Instant>, time| since.is_none_or(|since| now - since >= time);
        let Self { watchers, ready, .. } = self;
        if passed(self.last_stall_check, WATCH_PAUSE) {
            self.last_stall_check = Some(now);
            self.waiting.retain(|id| {
                let is_blocked = watchers.get(id).is_some_and(|Entry { watcher, stall_start, .. }| {
                    watcher.parts.capacity() == 0 && !watcher.parts.is_closed() && !passed(*stall_start, CLIENT_STALL)
                });
                if !is_blocked {
                    ready.push_back(*id);
                }
                is_blocked
            });
        }
        if passed(self.last_keep_alive_check, WATCH_REVIEW) {
            self.last_keep_alive_check = Some(now);
            for (id, entry) in watchers.iter_mut().filter(|(_, entry)| !entry.is_queued) {
                if passed(entry.last_send, WATCH_KEEP_ALIVE) || entry.watcher.parts.is_closed() {
                    entry.queue(self.scanned_version);
                    ready.push_back(*id);
                }
            }
        }
    }

    /// Scans new changes up to version `through`, then serves the watchers in the `ready` queue for a short time.
    fn dispatch(&mut self, changes: &Changes, through: u64, now: Instant) {
        self.scan(changes, through);
        // Serve each watcher at most once. A watcher's channel holds one batch, and cannot be emptied before this function returns.
        for _ in 0..self.ready.len().min(WATCH_TURNS) {
            let Some(id) = self.ready.pop_front() else { break };
            match self.turn(id, changes, now) {
                Next::Turn => self.ready.push_back(id),
                Next::Wait => self.waiting.push(id),
                Next::Idle => {}
                Next::Remove => self.remove(id),
            }
            if now.elapsed() > WATCH_SLICE {
                break;
            }
        }
    }

    /// Scans the next changes up to version `through`, and queues the watchers whose prefix matches a changed key.
    fn scan(&mut self, changes: &Changes, through: u64) {
        let from = self.scanned_version;
        if from >= through {
            return;
        }
        let new = changes.after(from).map(|new| {
            let mut keys: Vec<&[u8]> = Vec::new();
            self.scanned_version = through;
            for change in new {
                if change.version > self.scanned_version {
                    break;
                }
                keys.push(&change.key);
                if keys.len() == WATCH_SCAN_LIMIT {
                    self.scanned_version = change.version; // the rest of this version belongs to the scan
                }
            }
            keys.sort_unstable();
            keys
        });
        if new.is_err() {
            self.scanned_version = through; // the store has dropped changes that were not scanned yet, so queue every watcher
        }
        for (prefix, group) in &self.groups {
            let is_theirs = new.as_ref().map_or(true, |keys| {
                let first = keys.partition_point(|key| key < prefix);
                keys.get(first).is_some_and(|key| key.starts_with(prefix))
            });
            if !is_theirs {
                continue;
            }
            for id in group {
                let Some(entry) = self.watchers.get_mut(id) else { continue };
                if !entry.is_queued && entry.watcher.cursor.after < self.scanned_version {
                    entry.queue(from);
                    self.ready.push_back(*id);
                }
            }
        }
    }

    fn turn(&mut self, id: u64, changes: &Changes, now: Instant) -> Next {
        let Some(Entry { watcher, last_send, stall_start, is_queued }) = self.watchers.get_mut(&id) else {
            return Next::Remove;
        };
        let permit = match watcher.parts.try_reserve() {
            Ok(permit) => permit,
            Err(TrySendError::Closed(())) => return Next::Remove,
            Err(TrySendError::Full(())) => {
                if now - *stall_start.get_or_insert(now) < CLIENT_STALL {
                    return Next::Wait;
                }
                watcher.abort.cancel();
                return Next::Remove;
            }
        };
        *stall_start = None;
        let is_shared = self.groups.get(&watcher.filter.prefix).is_some_and(|group| group.len() > 1);
        if last_send.is_none() {
            *last_send = Some(now);
            permit.send(Ok(events::keep_alive(watcher.cursor.after)));
            return Next::Turn;
        }
        let (bytes, next) =
            match self.pages.next(changes, self.scanned_version, &watcher.filter, watcher.cursor, is_shared) {
                Ok(page) if !page.bytes.is_empty() => {
                    watcher.cursor = page.end;
                    (page.bytes, Next::Turn)
                }
                Ok(page) => {
                    watcher.cursor = page.end;
                    if watcher.cursor.after < self.scanned_version {
                        return Next::Turn; // more changes remain to be checked
                    }
                    *is_queued = false;
                    if last_send.is_some_and(|last_send| now - last_send < WATCH_KEEP_ALIVE) {
                        return Next::Idle;
                    }
                    (events::keep_alive(watcher.cursor.after), Next::Idle)
                }
                Err(gone) if mutant!("watch_skips_lost_changes") => {
                    watcher.cursor = Cursor::after(gone.oldest - 1);
                    return Next::Turn;
                }
                Err(gone) if !watcher.cursor.is_within_event() => {
                    (events::gone(&json!({ "error": gone.to_string(), "oldest": gone.oldest })), Next::Remove)
                }
                Err(_) => {
                    watcher.abort.cancel(); // an event is only partly sent, so an error event cannot follow; abort the connection instead
                    return Next::Remove;
                }
            };
        permit.send(Ok(bytes));
        *last_send = Some(now);
        next
    }
}

impl Entry {
    /// Marks the watcher as queued, and advances its cursor to `version`. A cursor that is already further ahead stays unchanged.
    fn queue(&mut self, version: u64) {
        self.is_queued = true;
        if self.watcher.cursor < Cursor::after(version) || mutant!("watch_cursor_rewinds") {
            self.watcher.cursor = Cursor::after(version);
        }
    }
}

impl Drop for Dispatcher {
    /// Aborts the connections of watchers that have stopped reading. These connections would delay the node's shutdown.
    fn drop(&mut self) {
        for Entry { watcher, .. } in self.watchers.values().filter(|entry| entry.stall_start.is_some()) {
            watcher.abort.cancel();
        }
    }
}

/// Measures the time available to this thread: the elapsed time minus the time spent waiting for a processor.
struct Clock {
    started: Instant,
    /// The thread's Linux `schedstat` file. Its second field is the time spent waiting for a processor, in nanoseconds.
    schedstat: Option<File>,
}

impl Clock {
    fn start() -> Self {
        Self { started: Instant::now(), schedstat: File::open("/proc/thread-self/schedstat").ok() }
    }

    fn read(&self) -> Duration {
        let mut text = [0; 64];
        let len = self.schedstat.as_ref().and_then(|file| file.read_at(&mut text, 0).ok()).unwrap_or_default();
        let waited = std::str::from_utf8(&text[..len]).ok().and_then(|text| text.split(' ').nth(1)?.parse().ok());
        self.started.elapsed().saturating_sub(Duration::from_nanos(waited.unwrap_or_default()))
    }
}

/// The time budget for sending changes, implemented as a token bucket.
#[derive(Debug, Default)]
struct TimeBudget {
    /// Time that may still be spent on sending changes, in nanoseconds. If it is negative, sending must pause.
    balance: i64,
    last_update: Duration,
}

impl TimeBudget {
    /// Adds the budget earned up to `now` and subtracts `spent`. If the budget is then negative, returns how long to pause.
    fn charge(&mut self, spent: Duration, now: Duration) -> Option<Duration> {
        let nanos = |time: Duration| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX);
        let earned = nanos(now.saturating_sub(self.last_update) / WATCH_SHARE);
        let left = self.balance.saturating_add(earned).min(nanos(WATCH_BURST)).saturating_sub(nanos(spent));
        self.balance = left.max(-nanos(WATCH_DEBT));
        self.last_update = now;
        u64::try_from(-self.balance).ok().filter(|debt| *debt > 0).map(|debt| Duration::from_nanos(debt) * WATCH_SHARE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use netbelt_protocols::kv::changes::Change;

    fn changes(keys: &[&str]) -> Changes {
        let mut changes = Changes::default();
        for (version, key) in (1..).zip(keys) {
            changes.push(Change {
                version,
                key: Bytes::from((*key).to_owned()),
                value: Some(Bytes::from_static(b"v")),
            });
        }
        changes
    }

    type PageReceiver = mpsc::Receiver<Result<Bytes, BrokenOff>>;

    fn join(dispatcher: &mut Dispatcher, prefix: &str, after: u64, through: u64) -> (PageReceiver, CancellationToken) {
        let (parts, receiver) = mpsc::channel(1);
        let abort = CancellationToken::new();
        let (prefix, cursor) = (Bytes::from(prefix.to_owned()), Cursor::after(after));
        dispatcher
            .join(Watcher { filter: Filter { prefix, previous: false }, cursor, parts, abort: abort.clone() }, through);
        (receiver, abort)
    }

    /// Runs the dispatcher until it is idle, and returns the text that each receiver got.
    fn run_until_idle(
        dispatcher: &mut Dispatcher,
        receivers: &mut [&mut PageReceiver],
        changes: &Changes,
        through: u64,
    ) -> Vec<String> {
        let mut received = vec![String::new(); receivers.len()];
        loop {
            dispatcher.dispatch(changes, through, Instant::now());
            let mut any = false;
            for (receiver, received) in receivers.iter_mut().zip(&mut received) {
                while let Ok(part) = receiver.try_recv() {
                    received.push_str(std::str::from_utf8(&part.unwrap()).unwrap());
                    any = true;
                }
            }
            if !any && !dispatcher.has_work(through) {
                return received;
            }
        }
    }

    fn ids(text: &str) -> Vec<&str> {
        text.lines().filter_map(|line| line.strip_prefix("id: ")).collect()
    }

    #[test]
    fn watcher_gets_only_changes_with_its_prefix() {
        let (mut dispatcher, all) = (Dispatcher::default(), changes(&["a/1", "b/1", "a/2", "b/2", "a/3", "a"]));
        let (mut a, _) = join(&mut dispatcher, "a/", 0, 0);
        let (mut b, _) = join(&mut dispatcher, "b/", 1, 0);
        let (mut other, _) = join(&mut dispatcher, "a/4", 0, 0);
        let received = run_until_idle(&mut dispatcher, &mut [&mut a, &mut b, &mut other], &all, 4);
        assert_eq!(
            received.iter().map(|received| ids(received)).collect::<Vec<_>>(),
            [vec!["0", "1", "3"], vec!["1", "2", "4"], vec!["0"]]
        );
        dispatcher.scan(&all, 6);
        assert_eq!(dispatcher.ready, [0], "of three, one has something to hear");
        let received = run_until_idle(&mut dispatcher, &mut [&mut a, &mut b, &mut other], &all, 6);
        assert_eq!(received.iter().map(|received| ids(received)).collect::<Vec<_>>(), [vec!["5"], vec![], vec![]]);
    }

    #[test]
    fn watcher_skips_long_series_of_unrelated_changes() {
        let (mut dispatcher, mut keys) = (Dispatcher::default(), vec!["other"; 3 * WATCH_SCAN_LIMIT]);
        keys.push("mine");
        let (through, all) = (keys.len() as u64, changes(&keys));
        let (mut receiver, _) = join(&mut dispatcher, "mine", 0, 0);
        assert_eq!(ids(&run_until_idle(&mut dispatcher, &mut [&mut receiver], &all, 0)[0]), ["0"]);
        assert_eq!(
            ids(&run_until_idle(&mut dispatcher, &mut [&mut receiver], &all, through)[0]),
            [through.to_string()]
        );
    }

    #[test]
    fn watcher_is_disconnected_if_it_stops_reading() {
        let (mut dispatcher, all) = (Dispatcher::default(), changes(&["a"; 100]));
        let (stalled, abort) = join(&mut dispatcher, "", 0, 0);
        let (mut active, _) = join(&mut dispatcher, "", 0, 0);
        let received = run_until_idle(&mut dispatcher, &mut [&mut active], &all, 100);
        assert_eq!(ids(&received[0]).len(), 101);
        assert_eq!((stalled.len(), dispatcher.waiting.clone(), abort.is_cancelled()), (1, vec![0], false));
        let late = Instant::now() + CLIENT_STALL + WATCH_PAUSE;
        dispatcher.requeue(late);
        dispatcher.dispatch(&all, 100, late);
        assert!(abort.is_cancelled() && dispatcher.watchers.len() == 1);
    }

    #[test]
    fn watcher_can_start_at_future_version() {
        let (mut dispatcher, all) = (Dispatcher::default(), changes(&["a"; 9]));
        let (mut receiver, _) = join(&mut dispatcher, "", 5, 2);
        assert_eq!(ids(&run_until_idle(&mut dispatcher, &mut [&mut receiver], &all, 4)[0]), ["5"]);
        assert_eq!(ids(&run_until_idle(&mut dispatcher, &mut [&mut receiver], &all, 7)[0]), ["6", "7"]);
    }

    #[test]
    fn watcher_is_notified_if_it_has_missed_changes() {
        let mut dispatcher = Dispatcher::default();
        let (mut receiver, _) = join(&mut dispatcher, "other", 0, 0);
        run_until_idle(&mut dispatcher, &mut [&mut receiver], &Changes::default(), 0);
        let received = run_until_idle(&mut dispatcher, &mut [&mut receiver], &Changes::starting_after(7), 7);
        assert!(
            received[0].starts_with("event: gone\ndata: {") && received[0].ends_with("\n\nid: gone\n\n"),
            "{received:?}"
        );
        assert!(dispatcher.watchers.is_empty() && dispatcher.groups.is_empty());
    }

    #[test]
    fn ended_stream_gives_position_without_unsent_changes() {
        let (mut dispatcher, all) = (Dispatcher::default(), changes(&["a", "b", "b", "b"]));
        let (mut idle, _) = join(&mut dispatcher, "a", 0, 0);
        run_until_idle(&mut dispatcher, &mut [&mut idle], &all, 1);
        dispatcher.scan(&all, 4);
        let (mut behind, _) = join(&mut dispatcher, "b", 2, 4);
        dispatcher.execute(Order::EndAll("no leader".to_owned()), 4);
        for (receiver, id) in [(&mut idle, 4), (&mut behind, 2)] {
            let expected = format!("id: {id}\nevent: unavailable\ndata: {{\"error\":\"no leader\"}}\n\n");
            assert_eq!(receiver.try_recv().unwrap().unwrap(), expected);
            assert!(receiver.is_closed());
        }
    }

    #[test]
    fn watchers_get_limited_share_of_cpu_time() {
        let (mut credit, mut now, mut spent) = (TimeBudget::default(), Duration::ZERO, Duration::ZERO);
        while now < Duration::from_secs(10) {
            let turn = Duration::from_micros(700);
            (now, spent) = (now + turn, spent + turn);
            now += credit.charge(turn, now).unwrap_or_default();
        }
        let share = now.as_secs_f64() / spent.as_secs_f64();
        assert!((share - f64::from(WATCH_SHARE)).abs() < 0.5, "one in {share}");
        assert_eq!(credit.charge(WATCH_BURST, now + Duration::from_secs(60)), None, "who has rested may spend at once");
        let clock = Clock::start();
        assert!(clock.schedstat.is_some() && clock.read() <= clock.started.elapsed());
    }
}
