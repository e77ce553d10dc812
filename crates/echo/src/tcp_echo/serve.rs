//! `tcp-echo serve`.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use clap::builder::ArgPredicate;
use netbelt_base::helpers::counted;
use netbelt_base::tcp::{self, ConnectError};
use netbelt_base::workers::{FILES_PER_WORKER, Workers};
use netbelt_base::{address, unix};
use netbelt_cli::events::Events;
use netbelt_cli::helpers::{bind_failure, connect_kind, resolve};
use netbelt_cli::measure::rounded_seconds;
use netbelt_cli::signals::{Signal, Signals};
use netbelt_cli::{Failure, Kind, OrFail, Output, args, closed, ready};
use netbelt_wire::defaults::{DRAIN, ECHO_MAX_CONNECTIONS};
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::capture;
use super::common::{Frame, default_workers, keep_alive, max_frame, place, too_many_threads, unix_path};
use super::faults::Faults;
use crate::relay::{self, Target};
use crate::route::Listener;
use crate::server::{self, Answers, End, Event, Extras, Server};

/// Time for writing the last data of `--out` after the connections have ended.
const LAST_WRITE: Duration = Duration::from_secs(2);
/// During a stall, only a keepalive probe can tell a client that has left from one that has half-closed.
const STALL_KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Run a server that echoes what it receives, or relays it to another server
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
        tcp-echo serve\n  \
        tcp-echo serve --forward localhost:6379 \\\n    \
        --delay 50ms --jitter 20ms --bandwidth 10Mbit\n  \
        tcp-echo serve --forward localhost:6379 --reset-after 0\n  \
        tcp-echo serve --forward localhost:8080 --stall-after 1KiB\n  \
        tcp-echo serve --discard --out - --count 1\n  \
        tcp-echo serve --listen '[::]:7000' --max-conns 100 --idle-timeout 30s\n  \
        tcp-echo serve --listen unix:echo.sock\n  \
        tcp-echo serve --frame lines --max-frame 64KiB\n  \
        tcp-echo serve --json | jq -c 'select(.event == \"disconnect\")'\n  \
        tcp-echo serve --greet 'Hello from server' --hangup\n  \
        tcp-echo serve --greet \"$(printf 'HTTP/1.0 200 OK\\r\\n\\r\\nhello')\" --hangup\n  \
        tcp-echo serve --frame lines --delay 50ms --drop 1% --reset 1% --seed 7\n\n\
        On SIGINT or SIGTERM, the server handles the data that has arrived, and closes all connections within 5 s.\n\
        SIGUSR1 prints the totals so far. SIGUSR2 switches the faults off and on, also for open connections.")]
pub(super) struct Options {
    /// Address to listen on: HOST:PORT, where port 0 selects a free port, or unix:PATH
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7000", value_parser = place)]
    listen: String,
    /// Relay each connection to this server instead of echoing: HOST:PORT or unix:PATH
    #[arg(long, value_name = "HOST:PORT", value_parser = place, conflicts_with_all = ["greet", "hangup", "discard"])]
    forward: Option<String>,
    /// Time limit for connecting to the server of --forward
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = args::duration, requires = "forward")]
    connect_timeout: Duration,
    /// Allow --forward on an address that other machines can reach
    #[arg(long, requires = "forward")]
    insecure: bool,
    /// Write what clients send to this new or empty file; - is stdout
    #[arg(long, value_name = "FILE", conflicts_with = "hangup")]
    out: Option<PathBuf>,
    /// Append to the file of --out if it is not empty
    #[arg(long, requires = "out")]
    append: bool,
    /// How messages are separated; the server passes only whole messages
    #[arg(long, value_enum, default_value_t = Frame::Raw, value_name = "FRAME")]
    frame: Frame,
    /// Maximum size of a message with --frame lines or length; --discard ignores both options
    #[arg(long, value_name = "SIZE", default_value = "1MiB", value_parser = max_frame)]
    max_frame: usize,
    /// Maximum number of open connections; further clients get an error and are disconnected; the default with --forward is 5000
    #[arg(long, value_name = "N", default_value_t = ECHO_MAX_CONNECTIONS, value_parser = args::at_least_one)]
    #[arg(default_value_if("forward", ArgPredicate::IsPresent, "5000"))]
    max_conns: usize,
    /// Accept this many connections, and exit when they have ended; the exit code is 5 if one has failed
    #[arg(long, short = 'n', value_name = "N", value_parser = args::at_least_one)]
    count: Option<usize>,
    /// Close a connection after this time without traffic; the default with --forward is 24h
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = args::duration)]
    #[arg(default_value_if("forward", ArgPredicate::IsPresent, "24h"))]
    idle_timeout: Duration,
    /// Send a TCP keepalive probe whenever a connection has been idle for this time
    #[arg(long, value_name = "DURATION", value_parser = keep_alive)]
    keepalive_time: Option<Duration>,
    /// Send this text to each client when it connects
    #[arg(long, value_name = "TEXT")]
    greet: Option<String>,
    /// Close each connection after the greeting instead of echoing
    #[arg(long, conflicts_with_all = ["discard", "Faults"])]
    hangup: bool,
    /// Read all data without sending replies; bench --one-way and bench --reverse require this
    #[arg(long, conflicts_with = "Faults")]
    discard: bool,
    /// Number of threads that serve connections [default: one per core, as ulimit -n allows]
    #[arg(long, short = 'j', value_name = "N", value_parser = args::at_least_one)]
    workers: Option<usize>,
    /// Also write the ready line to this file, as JSON
    #[arg(long, value_name = "FILE")]
    ready_file: Option<PathBuf>,
    #[command(flatten)]
    faults: Faults, // must be last, or later options would appear under its help heading
}

impl Options {
    const fn stores_uploads(&self) -> bool {
        self.out.is_some() && self.forward.is_none()
    }
}

/// Runs the server until a stop signal arrives, `--count` is reached, or the reader of stdout closes the pipe.
pub(super) async fn run(options: Options, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let mut toggles = signal(SignalKind::user_defined2()).or_local(|| "cannot handle signals")?;
    ready::forget(options.ready_file.as_deref());
    let is_tcp = |place: &String| unix_path(place).is_none();
    if !is_tcp(&options.listen) && !options.forward.as_ref().is_some_and(is_tcp) && options.keepalive_time.is_some() {
        return Err(Failure::usage("--keepalive-time works only with TCP: remove it for a Unix socket"));
    }
    let workers = options.workers.unwrap_or_else(default_workers);
    let how = server_options(&options, workers)?;
    let (listener, addr) = listen(&options.listen).await?;
    let target = target(&options, &listener).await?;
    let stop = CancellationToken::new();
    let events = Events::start(stop.clone()).or_local(|| "cannot start the thread that prints events")?;
    let out = options.out.as_deref();
    let (capture, capture_failed) = out
        .map(|out| capture::start(out, options.append, options.count == Some(1), output, &events))
        .transpose()?
        .unzip();
    let capture_failed = async {
        match capture_failed {
            Some(failed) => failed.await.unwrap_or_else(|_| Failure::local("the thread of --out has ended")),
            None => std::future::pending().await,
        }
    };
    let mut capture_failed = pin!(capture_failed);
    let has_data = out.is_some_and(capture::is_stdout);
    let output = &if has_data { output.beside(false) } else { output.clone() };

    let threads = Workers::start("echo", workers).map_err(too_many_threads(workers))?;
    let trouble = Arc::new(Trouble::new(&options));
    let on_event = {
        let json = output.is_json();
        let events = events.clone();
        let trouble = Arc::clone(&trouble);
        move |event: Event| {
            trouble.note(&event);
            if json { event_lines(&event, |line| events.put(line)) } else { log(&event) }
        }
    };
    if output.is_json() || has_data {
        // Watch for a closed stdout. Without this, an idle server would not notice, because it writes no events.
        let stop_on_close = stop.clone();
        tokio::spawn(async move {
            closed::stdout().await;
            stop_on_close.cancel();
        });
    }
    let started = Instant::now();
    let switch = matches!(how.answers, Answers::Faulty(_)).then(|| watch::Sender::new(true));
    let extras = Extras {
        target,
        capture: capture.clone(),
        switch: switch.as_ref().map(watch::Sender::subscribe),
        count: options.count.map(|count| count as u64),
        ..options.faults.extras()
    };
    let server = Server::new(how, extras, on_event);
    let mut serving = tokio::spawn(server.clone().serve(listener, threads, stop.clone()));
    ready::announce(output, "tcp-echo", None::<&str>, addr, options.ready_file.as_deref())?;

    let mut ended = None;
    let mut result = loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => break Err(Failure::new(Kind::ClosedPipe, "")),
            failure = &mut capture_failed => break Err(failure),
            signal = signals.next() => match signal {
                Signal::Stop(_) => break Ok(()),
                Signal::Interval => totals(&output.past_close(), None, &server, &events, started)?,
            },
            _ = toggles.recv() => toggle(switch.as_ref(), output, &events),
            served = &mut serving => {
                ended = Some(served);
                break Ok(());
            }
        }
    };
    ready::stopping();
    stop.cancel();
    let is_complete = ended.is_some();
    let served = if let Some(served) = ended { served } else { serving.await };
    let cut = served.or_local(|| "the server stopped unexpectedly")?;
    if cut > 0 {
        tracing::warn!("closed {} that did not finish within {DRAIN:?}", counted(cut as u64, "connection"));
    }
    if let (Some(capture), Ok(())) = (&capture, &result) {
        result = match tokio::time::timeout(LAST_WRITE, capture.flush()).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(capture_failed.await),
            Err(_) => {
                tracing::error!("cannot write the last data to --out within {LAST_WRITE:?}");
                return Err(Failure::local("")); // an event would wait for the same reader
            }
        };
    }
    // A reader of the events that has stalled would block the summary.
    if !matches!(result, Err(Failure { kind: Kind::ClosedPipe, .. })) && events.written_within(DRAIN).await {
        totals(&output.past_close(), Some(result.is_ok() && !is_complete), &server, &events, started)?;
    }
    let reports_failures = is_complete || (options.count.is_some() && options.stores_uploads());
    let failure = if reports_failures { trouble.first_failure.get() } else { None };
    result.and(failure.map_or(Ok(()), |failure| Err(Failure::new(Kind::Closed, failure))))
}

/// Switches the faults. They apply to all data that arrives after the report.
fn toggle(switch: Option<&watch::Sender<bool>>, output: &Output, events: &Events) {
    let Some(switch) = switch else { return tracing::warn!("SIGUSR2 has no effect, because the server has no faults") };
    let is_on = !*switch.borrow();
    switch.send_replace(is_on);
    if output.is_json() {
        events.put(json!({ "event": "faults", "on": is_on }).to_string());
    } else {
        tracing::info!("the faults are {}", if is_on { "on" } else { "off" });
    }
}

/// Reports the connections that fail. To a client, a limit of the server can look like a fault of the network, so each warns once.
struct Trouble {
    max_conns: usize,
    /// Whether each cut upload gets a warning. With `--count 1`, the final error names it.
    warns_of_cuts: bool,
    first_failure: OnceLock<String>,
    rejected: Once,
    idle: Once,
    invalid: Once,
}

impl Trouble {
    fn new(options: &Options) -> Self {
        Self {
            max_conns: options.max_conns,
            warns_of_cuts: options.stores_uploads() && options.count != Some(1),
            first_failure: OnceLock::new(),
            rejected: Once::new(),
            idle: Once::new(),
            invalid: Once::new(),
        }
    }

    fn note(&self, event: &Event) {
        let warn = |once: &Once, text: std::fmt::Arguments<'_>| {
            once.call_once(|| tracing::warn!("{text}; -v logs further cases"));
        };
        let (connection, why, received) = match event {
            Event::Connected { .. } => return,
            Event::Rejected { peer, max_connections } if *max_connections < self.max_conns => {
                return warn(
                    &self.rejected,
                    format_args!("rejected {peer} because of the limit of open files (ulimit -n)"),
                );
            }
            Event::Rejected { peer, max_connections } => {
                return warn(&self.rejected, format_args!("rejected {peer} because of --max-conns {max_connections}"));
            }
            Event::Disconnected { connection, why, received, .. } => (connection, why, *received),
        };
        match why {
            End::Idle => warn(&self.idle, format_args!("closed connection {connection} because of --idle-timeout")),
            End::Protocol(_) => warn(&self.invalid, format_args!("closed connection {connection}: {why}")),
            End::Broken(_) if target_error(why).is_some() => tracing::warn!("connection {connection}: {why}"),
            End::Broken(_) if self.warns_of_cuts && received > 0 => {
                tracing::warn!("connection {connection} failed after {}: {why}", counted(received, "byte"));
            }
            End::Broken(_) | End::Cut => {}
            End::Closed | End::HungUp | End::Stopped | End::Reset => return,
        }
        self.first_failure.get_or_init(|| format!("connection {connection} failed: {why}"));
    }
}

/// Returns the target of `--forward`. Checks who can reach the listener, and that a relay does not forward to itself.
async fn target(options: &Options, listener: &Listener) -> Result<Option<Target>, Failure> {
    let own = match listener {
        Listener::Tcp(listener) => Some(listener.local_addr().or_fail(Kind::Local)?),
        Listener::Unix(_) => None,
    };
    if let Some(own) = own.filter(|own| !own.ip().is_loopback()) {
        if !options.insecure
            && let Some(addr) = options.forward.as_ref()
        {
            return Err(Failure::usage(format!(
                "other machines can reach {own}, and the relay would open {addr} to all of them. Listen on 127.0.0.1, or pass --insecure"
            )));
        }
        tracing::warn!("{own} is reachable from other machines, and the server accepts every client");
    }
    let Some(addr) = options.forward.clone() else { return Ok(None) };
    let socket = unix_path(&addr).map(PathBuf::from);
    let is_loop = match (own, &socket) {
        // A name may appear or change later, so each connection checks again.
        (Some(own), None) if addr.rsplit(':').next().and_then(|port| port.parse().ok()) == Some(own.port()) => {
            let found = tokio::time::timeout(options.connect_timeout, address::resolve(&addr)).await;
            matches!(found, Ok(Ok(found)) if relay::leads_to(&found, own))
        }
        (None, Some(socket)) => {
            let own = unix_path(&options.listen).and_then(|own| own.canonicalize().ok());
            own.is_some() && own == socket.canonicalize().ok()
        }
        (Some(_), _) | (None, None) => false,
    };
    if is_loop {
        return Err(Failure::usage(format!(
            "--forward {addr} is the relay itself: choose another address with --listen"
        )));
    }
    Ok(Some(Target { addr, socket, connect_timeout: options.connect_timeout, keep_alive: options.keepalive_time }))
}

/// Returns the error if a connection ended because the target of a relay was unreachable.
fn target_error(why: &End) -> Option<&ConnectError> {
    let End::Broken(error) = why else { return None };
    error.get_ref()?.downcast_ref()
}

/// Binds the listener. Returns it together with its actual address, which includes the port that the system chose.
async fn listen(place: &str) -> Result<(Listener, String), Failure> {
    let Some(path) = unix_path(place) else {
        let listener = tcp::bind(place, &resolve(place).await?).map_err(bind_failure)?;
        let addr = listener.local_addr().or_fail(Kind::Local)?;
        return Ok((Listener::Tcp(listener), addr.to_string()));
    };
    let listener = unix::Listener::bind(path).await.map_err(|error| {
        let remedy = match &error {
            unix::ListenError::Taken | unix::ListenError::NoSocket => " (choose another path with --listen)",
            unix::ListenError::Io(error) if error.kind() == ErrorKind::NotFound => " (does the directory exist?)",
            unix::ListenError::Io(_) => "",
        };
        Failure::of(Kind::Local, error).context(format!("cannot listen on {place}")).remedy(remedy)
    })?;
    Ok((Listener::Unix(listener), place.to_owned()))
}

fn server_options(options: &Options, workers: usize) -> Result<server::Options, Failure> {
    let framing = options.frame.framing();
    let allowed = if options.forward.is_some() {
        // Each connection has two sockets, and each worker has both ends of a pipe.
        Workers::most_sockets(workers.saturating_mul(FILES_PER_WORKER + 2)) / 2
    } else {
        Workers::most_sockets(workers.saturating_mul(FILES_PER_WORKER))
    };
    let max_connections = allowed.clamp(1, options.max_conns);
    if max_connections < options.max_conns {
        tracing::warn!(
            "the limit of open files allows only {} beside {}: raise it with ulimit -n",
            counted(max_connections as u64, "connection"),
            counted(workers as u64, "worker")
        );
    }
    if options.forward.is_some()
        && matches!(options.frame, Frame::Raw)
        && options.faults.drop.is_some_and(|drop| drop > 0.0)
    {
        tracing::warn!(
            "--drop without --frame cuts holes into the stream, which no network does, and the target may store corrupt data. \
             Use --stall-after, --reset-after or --jitter"
        );
    }
    if options.faults.reset_after.is_some() && unix_path(&options.listen).is_some() {
        tracing::warn!("a Unix socket has no reset, so clients see --reset-after as a normal close");
    }
    Ok(server::Options {
        framing,
        max_frame: options.max_frame,
        max_connections,
        idle_timeout: options.idle_timeout,
        keep_alive: options.keepalive_time.or(options.faults.stall_after.map(|_| STALL_KEEP_ALIVE)),
        greeting: options.greet.as_ref().map(|greeting| framing.frame(greeting.as_bytes())),
        hang_up: options.hangup,
        answers: if options.discard { Answers::Nothing } else { options.faults.answers()? },
    })
}

/// Logs an event at debug level, which `-v` shows.
fn log(event: &Event) {
    match event {
        Event::Connected { connection, peer } => tracing::debug!("connection {connection}: {peer} connected"),
        Event::Disconnected { connection, peer, bytes, open, why, .. } => {
            tracing::debug!(
                "connection {connection}: {peer} disconnected after {bytes} bytes and {:.3} s: {why}",
                open.as_secs_f64()
            );
        }
        Event::Rejected { peer, max_connections } => {
            tracing::debug!("rejected {peer}: too many connections (limit {max_connections})");
        }
    }
}

/// Formats an event as a JSON line and calls `put` with it. For a failed connection, also calls `put` with an `error` line.
fn event_lines(event: &Event, put: impl Fn(String)) {
    let line = |event: Value| put(event.to_string());
    match event {
        Event::Connected { connection, peer } => {
            line(json!({ "event": "connect", "connection": connection, "peer": peer.to_string() }));
        }
        Event::Disconnected { connection, peer, bytes, received, frames, open, why } => {
            if let End::Protocol(_) | End::Broken(_) = why {
                let kind = target_error(why).map_or(Kind::Peer, connect_kind);
                line(json!({
                    "event": "error", "kind": kind.as_str(), "connection": connection, "peer": peer.to_string(),
                    "message": why.to_string(),
                }));
            }
            line(json!({
                "event": "disconnect", "connection": connection, "peer": peer.to_string(), "bytes": bytes, "frames": frames,
                "seconds": rounded_seconds(open.as_secs_f64()), "reason": why.code(), "received_bytes": received,
            }));
        }
        Event::Rejected { peer, max_connections } => {
            line(json!({ "event": "reject", "peer": peer.to_string(), "max_conns": max_connections }));
        }
    }
}

/// Prints the summary, or an interval if `interrupted` is `None`.
fn totals(
    output: &Output,
    interrupted: Option<bool>,
    server: &Server,
    events: &Events,
    started: Instant,
) -> Result<(), Failure> {
    let name = if interrupted.is_some() { "summary" } else { "interval" };
    let totals = server.totals();
    let elapsed = started.elapsed();
    let mut event = json!({
        "event": name, "connections": totals.connections, "open": totals.open, "rejected": totals.rejected,
        "bytes": totals.bytes, "seconds": rounded_seconds(elapsed.as_secs_f64()), "received_bytes": totals.received,
    });
    if let Some(interrupted) = interrupted {
        event["interrupted"] = json!(interrupted);
    }
    if events.lost() > 0 {
        event["events_lost"] = json!(events.lost());
    }
    output.result(&event, || {
        let received = if totals.received == totals.bytes {
            String::new()
        } else {
            format!(" sent, {} received", totals.received)
        };
        format!(
            "{} ({} open), {}{received}, {} rejected, {:.1} s",
            counted(totals.connections, "connection"),
            totals.open,
            counted(totals.bytes, "byte"),
            totals.rejected,
            elapsed.as_secs_f64()
        )
    })
}
