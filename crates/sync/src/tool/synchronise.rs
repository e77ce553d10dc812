//! `sync-peer run` and `sync-peer once`.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use netbelt_base::helpers::at;
use netbelt_base::{escape, tcp, threads};
use netbelt_cli::helpers::{bind_failure, resolve};
use netbelt_cli::{Failure, Kind, OrFail, Output, ready};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::args::Run;
use super::errors::{blocked_error, deadline_error, fail_if_skipped};
use super::event_output::EventPrinter;
use super::progress::Bar;
use super::remedies::of_sync;
use super::setup::{LATE, Mode, announce, config_of};
use super::tally::Tally;
use super::{advice, with};
use crate::engine::Notice;
use crate::peer::Error;
use crate::peer::add_rules::{add_rules, is_in_work_tree, put_on_standby};
use crate::peer::connect::{Connections, Miss};
use crate::peer::device_names::DeviceNames;
use crate::peer::discover::discover;
use crate::peer::engine_thread::{Config, Event};
use crate::peer::home::{Home, is_locked};
use crate::peer::rate::RateLimiter;
use crate::peer::status::SyncStatus;
use crate::peer::with::{Partner, Unchanged};
use crate::peer::worker::{Briefing, Worker, wait_until_all_blocked};

/// If no peer has connected after this time, a hint is logged.
const NO_PEER_HINT_DELAY: Duration = Duration::from_secs(15);

pub(super) async fn listen(addr: &str) -> Result<(TcpListener, SocketAddr), Failure> {
    let mut addrs = resolve(addr).await?;
    // The default, `[::]`, stands for all addresses, also if the kernel has no IPv6.
    if let [every] = addrs[..]
        && every.ip() == Ipv6Addr::UNSPECIFIED
    {
        addrs.push((Ipv4Addr::UNSPECIFIED, every.port()).into());
    }
    let listener = tcp::bind(addr, &addrs).map_err(bind_failure)?;
    listener.local_addr().map(|addr| (listener, addr)).or_local(|| "cannot listen")
}

/// Synchronises one or more directories. If there are several, each gets its own thread, and a failure in one does not stop the others.
pub(super) async fn synchronise(run: Run, mode: Mode, output: &Output) -> Result<(), Failure> {
    let run = Run { rules: run.rules.with_files()?, ..run };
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
        let mode = Mode { shows_progress: false, ..mode.clone() };
        let rates = Arc::clone(&rates);
        let output = output.clone();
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
            let _ = result_sender.send(result.err().map(|failure| failure.kind)); // the receiver is dropped if the command was interrupted
        };
        threads::with_runtime("directory", work).or_local(|| "cannot start a thread")?;
        ends.push(ended);
    }
    let mut first = None;
    for ended in ends {
        first = first.or(ended.await.unwrap_or(Some(Kind::Local))); // without a result, the thread has panicked
    }
    first.map_or(Ok(()), |kind| Err(Failure::new(kind, "some directories were not synchronised: see the errors above")))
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
    mode: Mode,
    rates: Arc<[RateLimiter; 2]>,
    mut printer: EventPrinter,
    output: &Output,
) -> Result<(), Failure> {
    ready::forget(run.ready_file.as_deref());
    if run.send_only
        && let Some(target) = &run.with
    {
        return match mode.once {
            Some(timeout) => super::back_up::once(&run, target, timeout, &mode, printer, output).await,
            None => super::continuous_backup::run(run, mode, printer, output).await,
        };
    }
    let Mode { once, stop, shows_progress, shows_ready, is_plain } = mode;
    let deadline = once.map(|timeout| Instant::now() + timeout);
    let config = config_of(&run, once.is_some());
    let rules = run.lines(&run.dir)?;
    if is_locked(&run.dir) {
        return Err(of_sync(Error::Locked(run.dir)));
    }
    let bar = Bar::new(shows_progress);
    let set_up = async |target| {
        let mut partner = with::partner_of(&run, target, &config, once.is_some(), &bar, output).await?;
        let home = partner.set_up().await.map_err(|error| with::failure(error, &run.dir))?;
        Ok::<_, Failure>((home, Some(partner)))
    };
    let (home, mut partner) = match &run.with {
        None => (Home::open(&run.dir).map_err(of_sync)?, None),
        Some(target) => tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = at(deadline) => return Err(Failure::new(Kind::Unreachable, format!("{target} was not reached in time"))),
            both = set_up(target) => both?,
        },
    };
    let ready_output = &if shows_ready { output.clone() } else { output.beside(true) };
    let tally = is_plain.then(Tally::default);
    let label = printer.label();
    let print_result = |peer: String| match &tally {
        Some(tally) => output.line(&escape::harmless(&format!("{label}{}", tally.line(&peer)))),
        None => Ok(()),
    };
    if once.is_some() {
        printer = printer.for_once(tally.clone());
    }
    let rules = partner.as_ref().map_or(rules, |partner| partner.rules().to_vec());
    if let Some(unchanged) = partner.as_ref().and_then(|partner| partner.findings().unchanged) {
        announce(&run, &home, None, is_plain, ready_output)?;
        report_unchanged(unchanged, printer);
        return print_result(name_of_peers(&run, &home, &SyncStatus::default()));
    }
    // Only the user decides to log in to a host, so the command is named, and not run.
    let commands = (once.is_some() && partner.is_none() && run.peer.is_empty()).then(|| advice::once(&run, &home));
    let with_remedy = commands.flatten().map(|commands| format!("To synchronise through --with again, run {commands}"));
    let can_reach_peers =
        partner.is_some() || !run.no_discovery || !run.peer.is_empty() || !home.addrs().map_err(of_sync)?.is_empty();
    if once.is_some() && !can_reach_peers {
        let remedy = with_remedy.map_or_else(
            || ": pass --peer HOST:PORT, or record the address with sync-peer pair DIR HOST:PORT".to_owned(),
            |remedy| format!(". {remedy}"),
        );
        return Err(Failure::usage("--no-discovery leaves no peer to synchronise with").remedy(remedy));
    }
    let port = if partner.is_some() { None } else { Some(open_port(&run).await?) };
    let has_peers = partner.is_some() || !home.trusted().map_err(of_sync)?.is_empty();
    let yes_delete = partner.as_ref().and_then(|partner| partner.findings().confirmed_deletions).or(run.yes_delete);
    let config = Config { expects_peer: can_reach_peers && has_peers, yes_delete, ..config };
    if partner.is_none() || run.receive_only {
        add_rules(&home.root, &rules, run.receive_only).map_err(of_sync)?;
        if !run.receive_only && is_in_work_tree(&home.root) {
            put_on_standby(&home, &rules).map_err(of_sync)?;
        }
    }
    let start = if once.is_some() && partner.is_some() { Worker::start_unwatched } else { Worker::start };
    let mut printer = printer.with_stop(stop.clone());
    let on_event = move |event: &Event<'_>| printer.print(event);
    let briefing = Briefing { pinned: rules, mirror: None, walk: partner.as_mut().and_then(Partner::take_walk) };
    let mut worker = start(&home, config, &briefing, Box::new(on_event)).map_err(of_sync)?;
    if !has_peers {
        let dir = run.dir.display();
        tracing::warn!("{dir} has no peers yet: add one with sync-peer pair {dir}");
    } else if once.is_none() && partner.is_none() {
        let id = home.id();
        let mut status_receiver = worker.status.clone();
        tokio::spawn(async move {
            if timeout(NO_PEER_HINT_DELAY, status_receiver.wait_for(|now| !now.peers.is_empty())).await.is_err() {
                tracing::info!(
                    "no peer is connected yet: check that sync-peer run is running there, and that it trusts {id}"
                );
            }
        });
    }
    let link = partner.as_mut().map(|partner| partner.keep_connected(worker.connections(Arc::clone(&rates))));
    let mut link_failure = Box::pin(async {
        let Some(link) = link else { return std::future::pending().await };
        with::failure(link.await, &run.dir)
    });
    tokio::select! {
        () = stop.cancelled() => {
            worker.stop().await;
            return Ok(());
        }
        failure = &mut link_failure => {
            worker.stop().await;
            return Err(failure);
        }
        opened = &mut worker.opened => if opened.is_err() { return Err(of_sync(worker.failed().await)) },
    }
    if let Err(failure) = announce(&run, &home, port.as_ref().map(|(_, addr)| *addr), is_plain, ready_output) {
        worker.stop().await;
        return Err(failure);
    }
    if let Some(remedy) = &with_remedy {
        tracing::info!("waiting for a running peer. {remedy}");
    }
    let connections = port.map(|port| connect(&worker, port, &run, rates));

    let mut status_receiver = worker.status.clone();
    let last = worker.status.clone();
    let mut peers = String::new();
    let is_done = |now: &SyncStatus| {
        bar.show(now.left);
        once.is_some() && now.has_reached_any()
    };
    let result = tokio::select! {
        () = stop.cancelled() => Ok(()),
        error = worker.failed() => return Err(of_sync(error)),
        // `wait_for` fails if the engine thread has exited, which must not count as success.
        Ok(now) = status_receiver.wait_for(is_done) => {
            peers = name_of_peers(&run, &home, &now);
            fail_if_skipped(&now.skipped)
        }
        () = wait_until_all_blocked(last.clone()), if once.is_some() => Err(blocked_error(&last.borrow())),
        failure = &mut link_failure => Err(failure),
        () = at(deadline) => {
            Err(timeout_error(&last.borrow(), &home, connections.as_deref(), !run.no_discovery, with_remedy.as_deref()))
        }
        () = home.displaced() => Err(Failure::local(format!(
            "{} was moved, unmounted or replaced, or its .sync was removed: put it back, and start sync-peer again",
            run.dir.display()
        ))),
    };
    if stop.is_cancelled() {
        ready::stopping();
    }
    drop(link_failure);
    // Only the other side can name its missing files.
    let is_blocked_there = result.as_ref().is_err_and(|failure| failure.kind == Kind::No)
        && fail_if_skipped(&last.borrow().skipped).is_ok();
    let must_confirm = once.is_some() && (result.is_ok() || is_blocked_there) && !stop.is_cancelled();
    let closed = async {
        let Some(partner) = partner else { return Ok(()) };
        tokio::select! {
            closed = with::close(partner, &run.dir, must_confirm) => closed,
            () = stop.cancelled(), if must_confirm => Ok(()),
            () = at(deadline), if must_confirm => Err(Failure::new(Kind::Deadline, LATE)),
        }
    };
    let (closed, ()) = tokio::join!(closed, worker.stop());
    bar.clear();
    closed.and(result)?;
    if stop.is_cancelled() { Ok(()) } else { print_result(peers) }
}

/// Returns the directory of `--with`, or else the names of the peers that are in sync.
fn name_of_peers(run: &Run, home: &Home, now: &SyncStatus) -> String {
    if let Some(target) = &run.with {
        return target.to_string();
    }
    let names = DeviceNames::of(home).ok();
    let name = |id: &String| Some(names.as_ref()?.name(&id.parse().ok()?));
    let reached = now.peers.keys().filter(|id| now.has_reached(id));
    reached.map(|id| name(id).unwrap_or_else(|| format!("{id:.8}"))).collect::<Vec<_>>().join(" and ")
}

/// Prints what an engine prints if it finds no change.
fn report_unchanged(Unchanged { peer, files, paths, took }: Unchanged, mut printer: EventPrinter) {
    let idle = Notice::Idle { files, paths };
    for event in [Event::Joined(peer), Event::Scanned { files, took }, Event::Notice(&idle), Event::Stopped(took)] {
        printer.print(&event);
    }
}

async fn open_port(run: &Run) -> Result<(TcpListener, SocketAddr), Failure> {
    let (listener, addr) = listen(&run.listen).await?;
    if let Some(interface) = &run.interface {
        let bound = netbelt_os::socket::bind_to_interface(&listener, interface, addr.is_ipv6());
        bound
            .map_err(|error| Failure::of(Kind::Usage, error).context(format!("cannot use --interface {interface}")))?;
    }
    Ok((listener, addr))
}

/// Accepts peers, connects to the known ones, and searches for the others.
fn connect(
    worker: &Worker,
    (listener, addr): (TcpListener, SocketAddr),
    run: &Run,
    rates: Arc<[RateLimiter; 2]>,
) -> Arc<Connections> {
    let connections = worker.connect(listener, &run.peer, rates);
    if !run.no_discovery {
        let connections = Arc::clone(&connections);
        let interface = run.interface.clone();
        tokio::spawn(async move {
            if let Err(error) = discover(connections, addr.port(), interface.as_deref()).await {
                tracing::warn!("cannot search for peers on the local network: {error}. Name them with --peer");
            }
        });
    }
    connections
}

fn timeout_error(
    now: &SyncStatus,
    home: &Home,
    connections: Option<&Connections>,
    used_discovery: bool,
    with_remedy: Option<&str>,
) -> Failure {
    if !now.peers.is_empty() {
        return deadline_error(LATE, now);
    }
    let Some(connections) = connections else { return deadline_error(LATE, now) };
    let Some(misses) = connections.misses() else {
        let why = "the connection was lost before everything was synchronised, and no peer connected again in time";
        return Failure::new(Kind::Unreachable, why).remedy(": check that sync-peer run is still running there");
    };
    let mut tried: Vec<_> = misses.iter().map(|(addr, why)| format!("{addr}: {why}")).collect();
    if used_discovery && with_remedy.is_some() {
        tried.push("no trusted peer runs on the local network".to_owned());
    } else if used_discovery {
        tried.push(format!("the local network has no peer that this directory trusts and that trusts {}", home.id()));
    }
    let why = format!("no peer was reached in time: {}", tried.join("; "));
    if misses.values().any(|miss| matches!(miss, Miss::Rejected(_))) {
        return Failure::new(Kind::Peer, why);
    }
    let remedy = with_remedy.unwrap_or("Check that sync-peer run is running on the other side");
    Failure::new(Kind::Unreachable, why).remedy(format!(". {remedy}"))
}
