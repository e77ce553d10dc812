//! The thread that runs the synchronisation engine. It passes inputs to the engine, and forwards the engine's messages and notifications.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use netbelt_base::helpers::counted;
use netbelt_wire::time::Time;
use serde_json::{Value, json};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::always_true::AlwaysTrue;
use super::backup::limits::WARNING_INTERVAL;
use super::clock::wall_time;
use super::duty_cycle::DutyCycle;
use super::error::Error;
use super::heap::Heap;
use super::home::Home;
use super::last_in_sync::LastInSync;
use super::paths::put_path;
use super::request::{PendingRequest, RecentNotices, Request, Response};
use super::rules_channel::RulesSender;
use super::status::{Amount, SyncStatus};
use super::trusted_clock::TrustedClock;
use crate::backup::expiry::REMOVED_FOR_SPACE;
use crate::engine::{BUNDLE_BYTES, Clock, Copies, Engine, Keep, Message, Notice, Packet, Work};
use crate::folder::{Change, Disk, IgnoreRules};
use crate::merge::{DeviceId, RelPath, WallTime};

/// Maximum bytes queued for one peer. The value keeps a fast network busy, but does not delay small messages for long.
const MAX_QUEUE_BYTES: usize = 2 << 20;
/// Interval between full scans, which find changes that the file watcher has missed.
const RESCAN_INTERVAL: Duration = Duration::from_secs(3600);
/// Delay from start-up until old file versions are first removed. After that, they are removed once a day.
const FIRST_CLEAN_DELAY: Duration = Duration::from_secs(600);
const DAY: Duration = Duration::from_hours(24);
/// Maximum number of inputs that are handled in one batch, in addition to the first input.
const INPUT_BATCH: usize = 1000;
/// How long the engine takes no input while it writes the contents that it has.
const MAX_INPUT_PAUSE: Duration = Duration::from_millis(100);
/// Number of packets in a group that starts such a pause.
const LARGE_GROUP: usize = 256;
/// Interval between status updates while the engine is busy.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of waiting paths in a status update, and in the response to a command.
const WAITING_IN_UPDATE: usize = 5;
const WAITING_IN_RESPONSE: usize = 1000;

pub(super) enum Input {
    Joined {
        peer: DeviceId,
        outbox: Outbox,
    },
    /// The connection to a peer has ended.
    Left {
        peer: DeviceId,
        connection: u64,
    },
    /// Packets from a peer. `permit` counts them against the memory limit until they are processed.
    Received {
        peer: DeviceId,
        connection: u64,
        packets: Vec<Packet>,
        permit: OwnedSemaphorePermit,
    },
    /// Changes that the file watcher has detected. The second field is the time up to which the watcher has reported all changes.
    Changed(Vec<Change>, WallTime),
    /// The directories that the watcher cannot watch.
    Unwatched(BTreeSet<RelPath>),
    /// No watcher will run, because the engine has only to send what is there.
    ScanOnce,
    /// The send queue of a peer has space again.
    Writable,
    /// A request from a local `sync-peer` command.
    Request {
        request: Request,
        reply_to: oneshot::Sender<Response>,
    },
    /// Closes the engine and ends the thread.
    Stop,
}

/// The send queue of a connection to a peer.
pub(super) struct Outbox {
    pub(super) connection: u64,
    /// Groups of packets, each of which fits into one bundle.
    pub(super) messages: UnboundedSender<Vec<Packet>>,
    pub(super) bytes: Arc<AtomicUsize>,
    /// Closes the connection at once, and discards the queued messages.
    pub(super) disconnect: CancellationToken,
}

impl Outbox {
    /// Queues packets until `max_bytes` wait, and returns true if there were any. They go in groups, because an idle writer would wake up
    /// for each packet, and compress it alone.
    fn fill(&self, max_bytes: usize, mut next: impl FnMut() -> io::Result<Option<Packet>>) -> io::Result<bool> {
        let mut has_queued = false;
        while self.bytes.load(Ordering::Relaxed) < max_bytes {
            let mut group = Vec::new();
            let mut bytes = 0;
            while bytes < BUNDLE_BYTES.min(max_bytes / 2)
                && let Some(packet) = next()?
            {
                bytes += packet.size();
                group.push(packet);
            }
            if group.is_empty() {
                break;
            }
            self.bytes.fetch_add(bytes, Ordering::Relaxed);
            let _ = self.messages.send(group); // if the connection has ended, `Input::Left` follows
            has_queued = true;
        }
        Ok(has_queued)
    }
}

/// Returns the monotonic time since `epoch`, and the wall-clock time.
pub(super) fn clock(epoch: Instant) -> Clock {
    Clock { now: Time::after_epoch(epoch.elapsed()), wall: wall_time() }
}

pub enum Event<'a> {
    Notice(&'a Notice),
    /// A message that the user must see, even from a quiet command.
    Warning(&'a str),
    Joined(DeviceId),
    Left(DeviceId),
    /// The text of a batch of events goes to a peer that lacks it.
    Pushed(&'a [u8]),
    /// A scan of all files in the directory has finished.
    Scanned {
        files: usize,
        took: Duration,
    },
    /// The engine has stopped, after it has run for this time.
    Stopped(Duration),
}

#[derive(Clone, Copy)]
pub struct Config {
    /// Maximum bytes per second in each direction.
    pub rate: Option<usize>,
    /// Limits for the automatic removal of old versions.
    pub keep: Keep,
    pub copies: Copies,
    /// Number of deletions from before the start that the user has confirmed.
    pub yes_delete: Option<usize>,
    pub has_guard: bool,
    /// `None` keeps the setting of the last start.
    pub receives_only: Option<bool>,
    /// False if contents are sent as they are, even to a peer that accepts bundles.
    pub compresses: bool,
    /// True if a peer will probably connect soon.
    pub expects_peer: bool,
    /// True if a peer is in sync only after it has scanned its files.
    pub verifies_peers: bool,
    /// Formats a notice for the response to `Request::Watch`.
    pub describe: fn(&Notice) -> Value,
    /// Formats an error that is only logged, with its remedy.
    pub explain: fn(Error) -> String,
}

/// Runs the engine until it receives `Input::Stop`. Fails if the engine cannot write to the disk.
pub(super) fn run(
    home: &Home,
    (engine, to_watcher): (&mut Engine<Disk>, RulesSender),
    epoch: Instant,
    config: Config,
    inbox: &Receiver<Input>,
    mut on_event: impl FnMut(&Event<'_>),
    mut on_status: impl FnMut(SyncStatus),
) -> io::Result<()> {
    let mut outboxes = BTreeMap::<DeviceId, Outbox>::new();
    let mut pending_requests = Vec::<PendingRequest>::new();
    // With a rate limit, each send queue holds about 100 ms of data, so small messages never wait long in it.
    let max_queue =
        config.rate.map_or(MAX_QUEUE_BYTES, |rate| (rate / 10).clamp(MAX_QUEUE_BYTES / 32, MAX_QUEUE_BYTES));
    let mut recent = RecentNotices::new(config.describe);
    let mut last_in_sync = LastInSync::open(home);
    let mut heap = Heap::new();
    let mut left = Left::default();
    let mut scan_began = Some(epoch);
    let mut paused_until = epoch;
    let (rules, mut watched_rules) = engine.ignore_rules();
    to_watcher.send(rules);
    let mut overriding = Vec::new();
    warn_of_overriding(rules, &mut overriding, &mut on_event);
    // Until the watcher's first report, only a scan finds changes.
    engine.set_unwatched(BTreeSet::from([RelPath::root()]));
    let mut has_watcher = false;
    let mut has_met_peer = false;
    engine.keep_old_versions(config.keep);
    let mut trusted_clock = TrustedClock::open(home.disk().map_err(io::Error::other)?, clock(epoch));
    engine.trust_clock_until(trusted_clock.trusted());
    let mut warn_of_removals_at = epoch;
    engine.keep_copies(config.copies);
    engine.review_git_indexes();
    engine.allow_deletes(config.yes_delete.unwrap_or(0));
    if !config.has_guard {
        engine.turn_guard_off();
    }
    if config.expects_peer {
        engine.expect_peer();
    }
    let mut rescan_at = epoch + RESCAN_INTERVAL;
    let mut clean_at = epoch + FIRST_CLEAN_DELAY;
    let mut status_at = epoch + STATUS_INTERVAL;
    loop {
        trusted_clock.on_clock(clock(epoch));
        let mut wait = match engine.work(clock(epoch))? {
            Work::More => Some(Duration::ZERO),
            Work::Until(time) => time.map(|time| time.since(clock(epoch).now)),
        };
        if Instant::now() >= rescan_at {
            if engine.rescan() {
                scan_began = Some(rescan_at);
            }
            rescan_at += RESCAN_INTERVAL;
            wait = Some(Duration::ZERO);
        }
        if Instant::now() >= clean_at {
            engine.trust_clock_until(trusted_clock.end_day());
            trusted_clock.end_run();
            engine.clean_expired();
            engine.review_git_indexes();
            clean_at += DAY;
            wait = Some(Duration::ZERO);
        }
        for (peer, outbox) in &outboxes {
            let mut report = |packet: &Option<Packet>| {
                if let Some(Packet::Plain(Message::Batch { text, .. })) = packet {
                    on_event(&Event::Pushed(text));
                }
            };
            if outbox.fill(max_queue, || engine.next_packet(*peer).inspect(&mut report))? {
                wait = Some(Duration::ZERO);
            }
        }
        while let Some(notice) = engine.next_notice() {
            let recorded = match notice {
                Notice::Reborn { incarnation } => home.set_incarnation(incarnation),
                Notice::Recovered => home.mark_recovered(),
                _ => Ok(()),
            };
            if let Notice::Conflict { copy, .. } = &notice
                && let Some((_, advice)) = engine.repository_conflicts().find(|(other, _)| *other == copy)
            {
                tracing::error!("{copy}: {advice}");
            }
            recorded.unwrap_or_else(|error| tracing::error!("{}", (config.explain)(error)));
            for request in &mut pending_requests {
                request.on_notice(&notice);
            }
            on_event(&Event::Notice(&notice));
            recent.push(notice);
        }
        let is_idle = wait != Some(Duration::ZERO);
        if engine.has_looked()
            && let Some(began) = scan_began.take()
        {
            on_event(&Event::Scanned { files: engine.files(), took: began.elapsed() });
        }
        if is_idle {
            for request in &mut pending_requests {
                if request.advance(engine)? {
                    wait = Some(Duration::ZERO);
                }
            }
        }
        let now = (is_idle || Instant::now() >= status_at)
            .then(|| current_status(engine, outboxes.keys(), has_watcher, &mut left, WAITING_IN_UPDATE));
        // `once` may stop the engine as soon as it sees this status.
        if now.is_some() {
            last_in_sync
                .record(outboxes.keys().copied().filter(|peer| engine.is_in_step(*peer)), engine.history().count());
        }
        if is_idle && Instant::now() >= warn_of_removals_at && warn_of_removals(engine, &mut on_event) {
            warn_of_removals_at = Instant::now() + WARNING_INTERVAL;
        }
        pending_requests.retain_mut(|request| !request.try_respond(engine, now.as_ref(), is_idle));
        if !config.verifies_peers && !pending_requests.iter().any(PendingRequest::waits_for_peers) {
            engine.end_calls();
        }
        if let Some(now) = now {
            let (rules, version) = engine.ignore_rules();
            if std::mem::replace(&mut watched_rules, version) != version {
                to_watcher.send(rules);
                warn_of_overriding(rules, &mut overriding, &mut on_event);
            }
            status_at = Instant::now() + STATUS_INTERVAL;
            on_status(now);
        }
        let next_at = heap
            .trim_if_due(is_idle)
            .unwrap_or(rescan_at)
            .min(rescan_at)
            .min(clean_at)
            .min(left.stale_until.unwrap_or(clean_at))
            .saturating_duration_since(Instant::now());
        // Further contents would be dropped, and would have to be requested again. Commands must not wait for long, though.
        if !is_idle && engine.has_enough() && Instant::now() < paused_until {
            continue;
        }
        let first = match inbox.recv_timeout(wait.map_or(next_at, |wait| wait.min(next_at))) {
            Ok(input) => Some(input),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => return engine.shut_down(),
        };
        // Handle inputs in batches, so that the engine can combine their work.
        for input in first.into_iter().chain(inbox.try_iter().take(INPUT_BATCH)) {
            let is_large = matches!(&input, Input::Received { packets, .. } if packets.len() >= LARGE_GROUP);
            match input {
                Input::Joined { peer, outbox } => {
                    if outboxes.insert(peer, outbox).is_some() {
                        engine.leave(peer);
                    } else {
                        on_event(&Event::Joined(peer));
                    }
                    engine.join(peer);
                    has_met_peer = true;
                    if config.verifies_peers || pending_requests.iter().any(PendingRequest::waits_for_peers) {
                        engine.ask_to_scan(peer);
                    }
                    reload_trusted(home, engine, &mut outboxes, &mut on_event); // the list may have changed since the handshake
                }
                Input::Left { peer, connection } => {
                    if outboxes.get(&peer).is_some_and(|outbox| outbox.connection == connection) {
                        outboxes.remove(&peer);
                        engine.leave(peer);
                        on_event(&Event::Left(peer));
                    }
                }
                Input::Received { peer, connection, packets, permit } => {
                    let receive = |packet| engine.receive_packet(peer, packet);
                    if outboxes.get(&peer).is_some_and(|outbox| outbox.connection == connection)
                        && let Err(what) = receive_all(packets, receive)?
                    {
                        let offence = Notice::Offence { peer, what };
                        on_event(&Event::Notice(&offence));
                        recent.push(offence);
                        outboxes.remove(&peer); // dropping the outbox closes the connection
                        engine.leave(peer);
                        on_event(&Event::Left(peer));
                    }
                    drop(permit);
                }
                Input::Changed(changes, at) => {
                    for change in changes {
                        match change {
                            Change::Path(path) => engine.touch(path, false),
                            Change::Closed(path) => engine.touch_closed(path, at),
                            Change::Tree(path) => engine.scan(path),
                            Change::Old(content) => engine.touch_old(content),
                            Change::Rules => engine.touch_rules(),
                        }
                    }
                }
                Input::Unwatched(directories) => {
                    engine.set_unwatched(directories);
                    has_watcher = true;
                }
                Input::ScanOnce => {
                    engine.scan_once();
                    has_watcher = true;
                }
                Input::Writable => {}
                Input::Request { request, reply_to } => {
                    if matches!(request, Request::Trust) {
                        engine.touch_rules();
                        reload_trusted(home, engine, &mut outboxes, &mut on_event);
                    }
                    let now = current_status(engine, outboxes.keys(), has_watcher, &mut left, WAITING_IN_RESPONSE);
                    pending_requests.push(PendingRequest::new(request, reply_to, engine, &now, &recent));
                }
                Input::Stop => {
                    // `once` ends before the first regular clean-up.
                    if has_met_peer && let Err(error) = engine.clean_now() {
                        tracing::warn!("cannot remove old versions: {error}");
                    }
                    // A peer can end the run after the last message, before the engine has reported its status.
                    let now = current_status(engine, outboxes.keys(), has_watcher, &mut left, WAITING_IN_UPDATE);
                    warn_of_removals(engine, &mut on_event);
                    if has_met_peer {
                        trusted_clock.end_run();
                    }
                    on_status(now);
                    netbelt_heap::trim(); // the last compaction must not add to the peak of a transfer
                    return engine.shut_down();
                }
            }
            if engine.has_enough() {
                paused_until = if is_large { Instant::now() + MAX_INPUT_PAUSE } else { paused_until };
                break;
            }
        }
    }
}

/// Returns true if a shortage of space has removed old versions.
fn warn_of_removals(engine: &mut Engine<Disk>, mut on_event: impl FnMut(&Event<'_>)) -> bool {
    let bytes = engine.take_early_removals();
    if bytes > 0 {
        on_event(&Event::Warning(&format!("{} {REMOVED_FOR_SPACE}", counted(bytes, "byte"))));
    }
    bytes > 0
}

/// `reported` has the result of the previous call.
fn warn_of_overriding(rules: &IgnoreRules, reported: &mut Vec<String>, mut on_event: impl FnMut(&Event<'_>)) {
    let before = std::mem::replace(reported, rules.overriding());
    for rule in reported.iter().filter(|rule| !before.contains(rule)) {
        let text = format!("the rule '{rule}' in .sync/ignore overrides the edited .syncignore: delete it there, too");
        on_event(&Event::Warning(&text));
    }
}

/// Stops at the first violation of the protocol, which is the inner error.
fn receive_all(
    packets: Vec<Packet>,
    receive: impl FnMut(Packet) -> io::Result<Result<(), String>>,
) -> io::Result<Result<(), String>> {
    packets.into_iter().map(receive).find(|result| !matches!(result, Ok(Ok(())))).unwrap_or(Ok(Ok(())))
}

/// Reloads the list of trusted peers and disconnects untrusted peers. If the list cannot be read, no peer is trusted.
fn reload_trusted(
    home: &Home,
    engine: &mut Engine<Disk>,
    outboxes: &mut BTreeMap<DeviceId, Outbox>,
    mut on_event: impl FnMut(&Event<'_>),
) {
    let trusted = home.trusted().unwrap_or_else(|error| {
        tracing::error!("{error}; no peer is trusted until this is fixed");
        BTreeMap::new()
    });
    for (peer, outbox) in outboxes.extract_if(.., |peer, _| !trusted.contains_key(peer)) {
        outbox.disconnect.cancel();
        engine.leave(peer);
        on_event(&Event::Left(peer));
    }
    engine.allow(trusted);
}

/// The files that remain to be downloaded. Many files are counted less often.
#[derive(Default)]
struct Left {
    amount: Amount,
    duty_cycle: DutyCycle,
    stale_until: Option<Instant>,
}

impl Left {
    fn count(&mut self, engine: &Engine<Disk>, is_final: bool) -> Amount {
        let counted = if is_final { Ok(engine.left()) } else { self.duty_cycle.run(|| engine.left()) };
        self.stale_until = counted.err();
        if let Ok((files, bytes)) = counted {
            self.amount = Amount { files: files as u64, bytes };
        }
        self.amount
    }
}

fn current_status<'a>(
    engine: &Engine<Disk>,
    peers: impl Iterator<Item = &'a DeviceId> + Clone,
    has_watcher: bool,
    left: &mut Left,
    max_waiting: usize,
) -> SyncStatus {
    let with_reason = |(path, why): (&RelPath, &str)| {
        let mut object = json!({});
        put_path(&mut object, "path", path);
        object["why"] = why.into();
        if engine.is_harmless(path) {
            object["harmless"] = true.into();
        }
        object
    };
    let those =
        |is: &dyn Fn(DeviceId) -> bool| peers.clone().filter(|peer| is(**peer)).map(ToString::to_string).collect();
    let doubtful = engine.doubtful_deletes().map(super::status::held_deletions);
    let settled = engine.is_settled();
    SyncStatus {
        lacking: those(&|peer| engine.is_lacking(peer) || engine.has_failed_barrier(peer)),
        ignoring: those(&|peer| engine.is_read_only_for(peer)),
        refused: those(&|peer| engine.is_refused(peer)),
        caught_up: those(&|peer| engine.has_passed_barrier(peer)),
        stuck: those(&|peer| engine.has_failed_barrier(peer)),
        waiting: engine.delays().take(max_waiting).map(with_reason).collect(),
        peers: peers.map(|peer| (peer.to_string(), has_watcher && engine.is_in_step(*peer))).collect(),
        settled,
        release: Some(env!("CARGO_PKG_VERSION").to_owned()),
        records_runs: AlwaysTrue,
        keeps_attributes: true,
        skipped: engine.troubles().chain(engine.repository_conflicts()).map(with_reason).chain(doubtful).collect(),
        left: left.count(engine, settled),
        unwatched: if has_watcher { engine.unwatched().iter().map(ToString::to_string).collect() } else { Vec::new() },
    }
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use netbelt_wire::Wire;

    use super::*;
    use crate::engine::{Bundle, Message};

    #[test]
    fn outbox_fills_to_its_limit_with_groups_that_a_peer_accepts() {
        for size in [0, 100, 60_000] {
            let (messages, mut queue) = tokio::sync::mpsc::unbounded_channel();
            let outbox =
                Outbox { connection: 0, messages, bytes: Arc::default(), disconnect: CancellationToken::new() };
            let next = || Ok(Some(Packet::Plain(Message::Content(Bytes::from(vec![0; size])))));
            assert_eq!([(); 2].map(|()| outbox.fill(MAX_QUEUE_BYTES, next).unwrap()), [true, false]);
            assert!((7..=8).contains(&queue.len()), "{size}: {}", queue.len());
            let bundle = Bundle(queue.try_recv().unwrap());
            let mut bytes = BytesMut::new();
            bundle.encode(&mut bytes);
            assert_eq!(Bundle::decode(bytes.freeze()).unwrap(), bundle);
        }
    }
}
