//! `sync-peer run` and `sync-peer once`: starts the engine, the file watcher and the connections. Other commands that change a directory
//! get a temporary engine if `sync-peer run` is not running.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tracing::Span;

use super::args::Run;
use super::connect::Connections;
use super::control::SendError;
use super::engine::{self, Input, Limits};
use super::event_output::{Event, EventPrinter};
use super::home::{DirLock, Home};
use super::log::log_error_message;
use super::progress::Progress;
use super::rate::RateLimiter;
use super::request::{Request, Response};
use super::rules_channel::{RulesReceiver, rules_channel};
use super::status::{SyncStatus, fail_if_skipped};
use super::{control, discover};
use crate::command::{Failure, Kind, Output, ready};
use crate::folder::{Disk, is_absent};
use crate::net::noise::End;
use crate::net::tcp;
use crate::sync::{Engine, Notice};
use crate::threads;
use crate::tools::{bind_failure, resolve};

/// Interval between checks that the directory has not been moved or replaced.
const PATH_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// If no peer has connected after this time, a hint is logged.
const NO_PEER_HINT_DELAY: Duration = Duration::from_secs(15);

/// How long the synchronisation must be stuck before `sync-peer wait` or `sync-peer once` fails.
pub(super) const BLOCKED_TIMEOUT: Duration = Duration::from_secs(3);
/// Error message for a synchronisation that is stuck because of a problem at the peer.
const BLOCKED_ON_PEER: &str =
    "some files could not be synchronised on the other side: sync-peer status there shows the reasons";
/// Error message for a synchronisation that is blocked because a peer ignores the changes of this directory.
const READ_ONLY: &str = "a peer ignores the changes made here, because it trusts this directory as read-only: to allow changes, run \
                         sync-peer trust DIR ID on the machine of the peer";

/// Time limit for requests that the running `sync-peer` answers immediately, such as `Status`.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent incoming handshakes, if the open-file limit allows it. Further connections wait to be accepted.
const MAX_HANDSHAKES: usize = 2000;

/// Handle to the thread that runs the engine for one directory.
struct Worker {
    dir: PathBuf,
    to_engine: Sender<Input>,
    /// Completes when the engine has read the event log from the disk.
    opened: oneshot::Receiver<()>,
    status: watch::Receiver<SyncStatus>,
    end: oneshot::Receiver<Result<(), String>>,
    thread: JoinHandle<()>,
    claim: DirLock,
}

impl Worker {
    fn start(home: &Home, limits: Limits, printer: EventPrinter) -> Result<(Self, RulesReceiver), Failure> {
        let (to_watcher, new_rules) = rules_channel().map_err(|error| spawn_error(&error))?;
        let (claim, life) = home.lock_for_engine()?;
        let (to_engine, inbox) = channel();
        let (status_sender, status) = watch::channel(SyncStatus::default());
        let ((open_now, opened), (ended, end)) = (oneshot::channel(), oneshot::channel());
        let (home, trusted, disk) = (home.clone(), home.trusted()?, open(home)?);
        let (epoch, dir) = (Instant::now(), home.root.clone());
        let span = Span::current();
        let work = move || {
            let _span = span.enter();
            let read = Engine::open(disk, home.key.clone(), life, engine::clock(epoch));
            let result = read.map_err(|error| log_error_message(&home, &error)).and_then(|mut engine| {
                let _ = open_now.send(()); // the receiver may have been dropped
                engine.allow(trusted);
                let status = |now| drop(status_sender.send_replace(now));
                let on_event = |event: &Event<'_>| {
                    let noted = match event {
                        Event::Notice(Notice::Reborn { incarnation }) => home.set_incarnation(*incarnation),
                        Event::Notice(Notice::Recovered) => home.mark_recovered(),
                        _ => Ok(()),
                    };
                    if let Err(error) = noted {
                        tracing::error!("{error}");
                    }
                    printer.print(event);
                };
                engine::run(&home, (engine, to_watcher), epoch, limits, &inbox, on_event, status)
                    .map_err(|error| error.to_string())
            });
            printer.summary(epoch.elapsed());
            let _ = ended.send(result); // the `Worker` may have been dropped
        };
        let thread = threads::spawn("engine", work).map_err(|error| spawn_error(&error))?;
        Ok((Self { dir, to_engine, opened, status, end, thread, claim }, new_rules))
    }

    /// Waits until the engine thread exits unexpectedly, and returns the error.
    async fn failed(&mut self) -> Failure {
        let ended = (&mut self.end).await;
        let why = ended.map_or_else(
            |_| "the synchronisation failed: see the log above".to_owned(),
            |ended| ended.err().unwrap_or_default(),
        );
        Failure::local(format!("{}: {why}", self.dir.display()))
    }

    async fn stop(self) {
        let _ = self.to_engine.send(Input::Stop); // fails only if the engine has already stopped
        let _ = timeout(Duration::from_secs(5), self.end).await;
        if self.thread.is_finished() {
            self.claim.release();
        }
    }
}

fn open(home: &Home) -> Result<Disk, Failure> {
    Disk::open(&home.root).map_err(|error| Failure::local(format!("cannot open {}: {error}", home.root.display())))
}

fn spawn_error(error: &std::io::Error) -> Failure {
    Failure::local(format!("cannot start a thread: {error}"))
}

/// Sends a request to the process that synchronises the directory. If no such process runs, starts a temporary engine to handle the
/// request.
pub(super) async fn request_or_run(home: &Home, request: Request, limits: Limits) -> Result<Response, Failure> {
    match send_request(home, &request).await {
        Ok(Some(answer)) => return Ok(answer),
        Err(failure) if failure.kind != Kind::Unreachable => return Err(failure),
        Ok(None) | Err(_) => {} // if an unreachable process holds the lock, the start reports that
    }
    let (mut worker, _) = Worker::start(home, limits, EventPrinter::warnings_only())?;
    let (reply_to, answer) = oneshot::channel();
    let _ = worker.to_engine.send(Input::Request { request, reply_to });
    let Ok(answer) = answer.await else { return Err(worker.failed().await) };
    worker.stop().await;
    Ok(answer)
}

/// Sends a request to the process that synchronises the directory. Returns `None` if no such process runs. Fails with
/// `Kind::Unreachable` if a process holds the lock of the directory but cannot be reached.
pub(super) async fn send_request(home: &Home, request: &Request) -> Result<Option<Response>, Failure> {
    let dir = home.root.display();
    control::send(&home.root, request).await.map_err(|error| {
        let remedy = match error {
            SendError::NoSocket => "Wait until it ends, or restart it",
            SendError::OtherUser(_) => "Run this command as that user",
            SendError::Io(_) => return Failure::local(format!("sync-peer run for {dir} does not answer: {error}")),
        };
        Failure::new(
            Kind::Unreachable,
            format!("a sync-peer process uses {dir}, but cannot be reached: {error}. {remedy}"),
        )
    })
}

/// Like `send_request`, but with a time limit. For requests that get an immediate response.
pub(super) async fn send_quick_request(home: &Home, request: &Request) -> Result<Option<Response>, Failure> {
    timeout(RESPONSE_TIMEOUT, send_request(home, request)).await.map_err(|_| {
        let why = format!("sync-peer run for {} does not answer", home.root.display());
        Failure::new(Kind::Deadline, why)
    })?
}

/// The options in which `run` and `once` differ.
#[derive(Clone)]
pub(super) struct Mode {
    /// Time limit of `sync-peer once`. That command exits as soon as it is in sync with any peer. `None` for `sync-peer run`.
    pub(super) once: Option<Duration>,
    pub(super) stop: CancellationToken,
    pub(super) shows_progress: bool,
}

/// Synchronises one or more directories. If there are several, each gets its own thread, and a failure in one does not stop the others.
pub(super) async fn synchronise(run: Run, mode: Mode, output: &Output) -> Result<(), Failure> {
    let rates = Arc::new([RateLimiter::new(run.rate), RateLimiter::new(run.rate)]);
    if run.more.is_empty() {
        return synchronise_one(run, mode, rates, EventPrinter::new(output, None), output).await;
    }
    let mut places = BTreeSet::new();
    let mut one = |(dir, number): (&PathBuf, u16)| {
        if !places.insert(dir.canonicalize().unwrap_or_else(|_| dir.clone())) {
            return Err(Failure::usage(format!("{} is named twice", dir.display())));
        }
        let listen = nth_port(&run.listen, number)?;
        Ok(Run { dir: dir.clone(), more: Vec::new(), listen, ..run.clone() })
    };
    let runs =
        std::iter::once(&run.dir).chain(&run.more).zip(0..).map(&mut one).collect::<Result<Vec<_>, Failure>>()?;
    ready::expect(runs.len());
    let mut ends = Vec::new();
    for run in runs {
        let (mode, rates, output) =
            (Mode { shows_progress: false, ..mode.clone() }, Arc::clone(&rates), output.clone());
        let (result_sender, ended) = oneshot::channel();
        let work = move |runtime: &Runtime| {
            let dir = run.dir.display().to_string();
            // The span adds the directory to every log line. It has level `error`, so that it is enabled at any verbosity.
            let _span = tracing::error_span!("directory", %dir).entered();
            let new_printer = || EventPrinter::new(&output, Some(dir.clone()));
            let result = runtime.block_on(synchronise_one(run, mode, rates, new_printer(), &output));
            if let Err(failure) = &result {
                tracing::error!("{}", failure);
                new_printer().failed(failure);
                ready::fail();
            }
            drop(result_sender.send(result)); // the receiver is dropped if the command was interrupted
        };
        threads::with_runtime("directory", work).map_err(|error| spawn_error(&error))?;
        ends.push(ended);
    }
    let mut result = Ok(());
    for ended in ends {
        let ended =
            ended.await.unwrap_or_else(|_| Err(Failure::local("the synchronisation failed: see the log above")));
        result = result.and(ended);
    }
    result.map_err(|first| Failure::new(first.kind, "some directories were not synchronised: see the errors above"))
}

/// Returns the listen address for the directory with index `number`, by adding `number` to the port of `listen`. Port 0 stays 0.
fn nth_port(listen: &str, number: u16) -> Result<String, Failure> {
    let (host, port) = listen.rsplit_once(':').unwrap_or((listen, "0"));
    match port.parse::<u16>() {
        Ok(0) | Err(_) => Ok(listen.to_owned()),
        Ok(port) => port.checked_add(number).map(|port| format!("{host}:{port}")).ok_or_else(|| {
            Failure::usage(format!("--listen {listen} leaves no ports for the other directories: choose a lower port"))
        }),
    }
}

/// Synchronises one directory until `stop` is cancelled. `sync-peer once` also ends when a peer is in sync or its time limit expires.
async fn synchronise_one(
    run: Run,
    Mode { once, stop, shows_progress }: Mode,
    rates: Arc<[RateLimiter; 2]>,
    printer: EventPrinter,
    output: &Output,
) -> Result<(), Failure> {
    ready::forget(run.ready_file.as_deref());
    if once.is_some() && run.peer.is_empty() && run.no_discovery && Home::open(&run.dir)?.addrs()?.is_empty() {
        return Err(Failure::usage(
            "--no-discovery leaves no peer to synchronise with: pass --peer HOST:PORT, or record the address with sync-peer pair DIR HOST:PORT",
        ));
    }
    let (began, home) = (Instant::now(), Home::open(&run.dir)?);
    let listener = tcp::bind(&run.listen, &resolve(&run.listen).await?).map_err(|error| bind_failure(&error))?;
    let addr = listener.local_addr().map_err(|error| Failure::local(format!("cannot listen: {error}")))?;
    if let Some(interface) = &run.interface {
        let bound = socket2::SockRef::from(&listener).bind_device(Some(interface.as_bytes()));
        bound.map_err(|error| Failure::usage(format!("cannot use --interface {interface}: {error}")))?;
    }
    let can_reach_peers = !run.no_discovery || !run.peer.is_empty() || !home.addrs()?.is_empty();
    let limits = Limits {
        copies: run.copies.into(),
        yes_delete: run.yes_delete,
        has_guard: !run.no_delete_guard,
        expects_peer: can_reach_peers && !home.trusted()?.is_empty(),
        verifies_peers: once.is_some(),
        ..Limits::new(run.rate, run.history.into())
    };
    let (mut worker, new_rules) = Worker::start(&home, limits, printer)?;
    let connections = Arc::new(Connections::new(home.clone(), worker.to_engine.clone(), rates));
    if home.trusted()?.is_empty() {
        let dir = run.dir.display();
        tracing::warn!("{dir} has no peers yet: add one with sync-peer pair {dir}");
    } else if once.is_none() {
        let (id, mut status_receiver) = (home.id(), worker.status.clone());
        tokio::spawn(async move {
            if timeout(NO_PEER_HINT_DELAY, status_receiver.wait_for(|now| !now.peers.is_empty())).await.is_err() {
                tracing::info!(
                    "no peer is connected yet: check that sync-peer run is running there, and that it trusts {id}"
                );
            }
        });
    }
    let (watched, to_engine) = (open(&home)?, worker.to_engine.clone());
    let span = Span::current();
    let watch = move || span.in_scope(|| super::watch::watch(&watched, &new_rules, &to_engine));
    drop(threads::spawn("watcher", watch).map_err(|error| spawn_error(&error))?);
    if let Err(error) = control::serve(&run.dir, worker.to_engine.clone()) {
        tracing::warn!("other sync-peer commands cannot reach this process: {error}");
    }
    tokio::select! {
        () = stop.cancelled() => return Ok(()),
        opened = &mut worker.opened => if opened.is_err() { return Err(worker.failed().await) },
    }
    let id = Some(home.id().to_string());
    if let Err(failure) = ready::announce(output, "sync-peer", id, addr, run.ready_file.as_deref()) {
        worker.stop().await;
        return Err(failure);
    }
    tracing::info!("folder '{}', id {}", home.folder, home.id());
    start_connections(&connections, &run, addr.port(), tcp::Acceptor::new(listener));

    let (mut status_receiver, last) = (worker.status.clone(), worker.status.clone());
    let mut progress = Progress::new(shows_progress);
    let is_any_peer_in_sync = |now: &SyncStatus| now.is_settled && now.peers.values().any(|is_in_step| *is_in_step);
    let is_done = |now: &SyncStatus| {
        progress.show(now.remaining);
        once.is_some() && is_any_peer_in_sync(now)
    };
    let result = tokio::select! {
        () = stop.cancelled() => Ok(()),
        failure = worker.failed() => return Err(failure),
        // `wait_for` fails if the engine thread has exited, which must not count as success.
        Ok(now) = status_receiver.wait_for(is_done) => fail_if_skipped(&now.json()),
        () = wait_until_all_blocked(last.clone()), if once.is_some() => Err(blocked_error(&last.borrow().json())),
        () = crate::tools::at(once.map(|timeout| began + timeout)) => Err(timeout_error(&last.borrow(), &connections, !run.no_discovery)),
        () = wait_until_displaced(&run.dir) => Err(Failure::local(format!(
            "{} was moved, unmounted or replaced, or its .sync was removed: put it back, and start sync-peer again",
            run.dir.display()
        ))),
    };
    if stop.is_cancelled() {
        ready::stopping();
    }
    worker.stop().await;
    result
}

/// Returns the error for a stuck synchronisation. The error lists the local files that cannot be synchronised. If there are no such files,
/// the error names the peer as the cause.
pub(super) fn blocked_error(now: &serde_json::Value) -> Failure {
    let peers = |key: &str| now[key].as_array().cloned().unwrap_or_default();
    let (lacking, ignoring) = (peers("lacking"), peers("ignoring"));
    let is_read_only = !lacking.is_empty() && lacking.iter().all(|peer| ignoring.contains(peer));
    fail_if_skipped(now)
        .err()
        .unwrap_or_else(|| Failure::new(Kind::No, if is_read_only { READ_ONLY } else { BLOCKED_ON_PEER }))
}

/// Waits until the synchronisation with all connected peers has been stuck for `BLOCKED_TIMEOUT`.
async fn wait_until_all_blocked(mut status_receiver: watch::Receiver<SyncStatus>) {
    while status_receiver.wait_for(SyncStatus::are_all_blocked).await.is_ok() {
        if timeout(BLOCKED_TIMEOUT, status_receiver.wait_for(|now| !now.are_all_blocked())).await.is_err() {
            return;
        }
    }
    std::future::pending::<()>().await; // the engine thread has exited, and `Worker::failed` reports the error
}

/// Waits until `dir` is moved, removed or replaced. The engine must then stop, because its open directory is no longer at that path.
async fn wait_until_displaced(dir: &Path) {
    // Include the inode of the lock file, to detect that `.sync` was removed and created again.
    let place = || {
        let (at, own) = (std::fs::metadata(dir)?, std::fs::metadata(dir.join(".sync/lock"))?);
        std::io::Result::Ok((at.dev(), at.ino(), own.ino()))
    };
    let Ok(before) = place() else { return };
    // If `place` fails with "not found", the directory was moved or removed. After any other error, keep waiting.
    while place().map_or_else(|error| !is_absent(&error), |now| now == before) {
        tokio::time::sleep(PATH_CHECK_INTERVAL).await;
    }
}

/// Spawns the tasks that connect to known addresses, discover peers, and accept incoming connections.
fn start_connections(connections: &Arc<Connections>, run: &Run, port: u16, mut accepting: tcp::Acceptor) {
    let known = connections.home().addrs().unwrap_or_default().into_iter().filter(|addr| !run.peer.contains(addr));
    let known: Vec<_> = known.collect();
    for (peer, is_named) in run.peer.iter().map(|peer| (peer, true)).chain(known.iter().map(|peer| (peer, false))) {
        let (connections, peer) = (Arc::clone(connections), peer.clone());
        tokio::spawn(async move { connections.keep_connected(&peer, is_named).await });
    }
    if !run.no_discovery {
        let (connections, interface) = (Arc::clone(connections), run.interface.clone());
        tokio::spawn(async move {
            if let Err(error) = discover::discover(connections, port, interface.as_deref()).await {
                tracing::warn!("cannot search for peers on the local network: {error}. Name them with --peer");
            }
        });
    }
    let roaming = Arc::clone(connections);
    tokio::spawn(async move { roaming.follow_network().await });
    let connections = Arc::clone(connections);
    tokio::spawn(async move {
        let turns = Arc::new(Semaphore::new(tcp::most_connections(MAX_HANDSHAKES)));
        loop {
            let turn = Arc::clone(&turns).acquire_owned().await.ok(); // the semaphore is never closed
            let (stream, from) = accepting.next().await;
            let connections = Arc::clone(&connections);
            tokio::spawn(async move {
                if let Err(error) = connections.run_connection(stream, End::Listens, turn).await {
                    tracing::info!("{from}: {error}");
                }
            });
        }
    });
}

fn timeout_error(now: &SyncStatus, connections: &Connections, used_discovery: bool) -> Failure {
    if now.peers.is_empty() {
        return connections.no_peer_error(used_discovery);
    }
    Failure::new(Kind::Deadline, "timed out before everything was synchronised: raise --timeout")
}
