//! `tcp-echo serve`.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::common::{Frame, cores, keep_alive, max_frame, place, too_many_threads, unix_path};
use crate::command::closed;
use crate::command::events::Events;
use crate::command::measure::rounded_seconds;
use crate::command::signals::{Signal, Signals};
use crate::command::{Failure, Kind, OrFail, Output, args, ready};
use crate::defaults::{DRAIN, ECHO_MAX_CONNECTIONS};
use crate::echo::faulty;
use crate::echo::route::Listener;
use crate::echo::server::{self, Answers, End, Event, Server};
use crate::echo::workers::Workers;
use crate::net::{tcp, unix};
use crate::tools::{bind_failure, counted, entropy, resolve};

/// Run a server that echoes everything it receives
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
        tcp-echo serve\n  \
        tcp-echo serve --listen '[::]:7000' --max-conns 100 --idle-timeout 30s\n  \
        tcp-echo serve --listen unix:/run/echo.sock\n  \
        tcp-echo serve --frame lines --max-frame 64KiB\n  \
        tcp-echo serve --json | jq -c 'select(.event == \"disconnect\")'\n  \
        tcp-echo serve --greet 'Hello from server' --hangup\n  \
        tcp-echo serve --frame lines --delay 50ms --drop 1% --reset 1% --seed 7\n\n\
        On SIGINT or SIGTERM, the server echoes the data that has arrived, and closes all connections within 5 s.\n\
        SIGUSR1 prints the totals so far.")]
pub(super) struct Options {
    /// Address to listen on: HOST:PORT, where port 0 selects a free port, or unix:PATH
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:7000", value_parser = place)]
    listen: String,
    /// How messages are separated; the server echoes only whole messages
    #[arg(long, value_enum, default_value_t = Frame::Raw, value_name = "FRAME")]
    frame: Frame,
    /// Maximum size of a message with --frame lines or length
    #[arg(long, value_name = "SIZE", default_value = "1MiB", value_parser = max_frame)]
    max_frame: usize,
    /// Maximum number of open connections; further clients get an error and are disconnected
    #[arg(long, value_name = "N", default_value_t = ECHO_MAX_CONNECTIONS, value_parser = args::at_least_one)]
    max_conns: usize,
    /// Close a connection after this time without traffic
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = args::duration)]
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
    /// Number of threads that serve connections [default: one per core]
    #[arg(long, short = 'j', value_name = "N", value_parser = args::at_least_one)]
    workers: Option<usize>,
    /// Also write the ready line to this file, as JSON
    #[arg(long, value_name = "FILE")]
    ready_file: Option<PathBuf>,
    #[command(flatten)]
    faults: Faults, // must be last, or later options would appear under its help heading
}

/// Options that inject faults, for testing clients.
#[derive(Clone, Copy, Debug, clap::Args)]
#[command(
    next_help_heading = "Faults for testing clients (with --frame raw, the data of one read counts as a message)"
)]
struct Faults {
    /// Send each reply this long after its message arrived
    #[arg(long, value_name = "DURATION", value_parser = args::duration)]
    delay: Option<Duration>,
    /// Send no reply to this share of the messages, such as 1%
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    drop: Option<f64>,
    /// Reset the connection (RST) instead of replying to this share of the messages
    #[arg(long, value_name = "PERCENT", value_parser = percent)]
    reset: Option<f64>,
    /// Seed for --drop and --reset; the same seed chooses the same messages again [default: random]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
}

impl Faults {
    /// Converts the options to the server's reply mode. Logs a randomly chosen seed, so that the faults can be reproduced.
    fn answers(self) -> Result<Answers, Failure> {
        let Self { delay, drop, reset, seed } = self;
        let is_drawn = drop.is_some() || reset.is_some();
        let seed = match seed {
            Some(_) if !is_drawn => {
                return Err(Failure::usage("--seed has no effect without --drop or --reset: add one of them"));
            }
            Some(seed) => seed,
            None if is_drawn => {
                let seed = entropy()? >> 32; // 32 bits are short enough to type
                tracing::info!("use --seed {seed} to repeat these faults");
                seed
            }
            None if delay.is_none() => return Ok(Answers::Echo),
            None => 0,
        };
        Ok(Answers::Faulty(faulty::Faults {
            delay: delay.unwrap_or_default(),
            drop: drop.unwrap_or_default(),
            reset: reset.unwrap_or_default(),
            seed,
        }))
    }
}

/// Parses a percentage such as `1%` into a fraction from 0 to 1. The `%` is required, because a bare number would be ambiguous.
fn percent(text: &str) -> Result<f64, String> {
    let number = text.strip_suffix('%').and_then(|number| number.trim().parse().ok());
    let part = number.filter(|number| (0.0..=100.0).contains(number)).map(|number: f64| number / 100.0);
    part.ok_or_else(|| "it must be a percentage from 0% to 100%, such as 1% or 0.5%".to_owned())
}

/// Runs the server until a stop signal arrives or the reader of stdout closes the pipe.
pub(super) async fn run(options: Options, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    ready::forget(options.ready_file.as_deref());
    if unix_path(&options.listen).is_some() && options.keepalive_time.is_some() {
        return Err(Failure::usage("--keepalive-time works only with TCP: remove it for a Unix socket"));
    }
    let workers = options.workers.unwrap_or_else(cores);
    let how = server_options(&options, workers)?;
    let (listener, addr) = listen(&options.listen).await?;

    let threads = Workers::start("echo", workers).map_err(too_many_threads(workers))?;
    let stop = CancellationToken::new();
    let events = Events::start(stop.clone()).or_local(|| "cannot start the thread that prints events")?;
    let on_event = {
        let (json, events) = (output.is_json(), events.clone());
        move |event: Event| if json { event_lines(&event, |line| events.put(line)) } else { log(&event) }
    };
    if output.is_json() {
        // Watch for a closed stdout. Without this, an idle server would not notice, because it writes no events.
        let stop_on_close = stop.clone();
        tokio::spawn(async move {
            closed::stdout().await;
            stop_on_close.cancel();
        });
    }
    let started = Instant::now();
    let server = Server::new(how, on_event);
    let mut serving = tokio::spawn(server.clone().serve(listener, threads, stop.clone()));
    ready::announce(output, "tcp-echo", None::<&str>, addr, options.ready_file.as_deref())?;

    let is_signalled = loop {
        tokio::select! {
            () = stop.cancelled() => break false,
            signal = signals.next() => match signal {
                Signal::Stop(_) => break true,
                Signal::Interval => totals(output, "interval", &server, &events, started)?,
            },
            ended = &mut serving => return Err(Failure::local(format!("the server stopped unexpectedly: {ended:?}"))),
        }
    };
    ready::stopping();
    stop.cancel();
    let cut = serving.await.or_fail(Kind::Local)?;
    if cut > 0 {
        tracing::warn!("closed {} that did not finish within {DRAIN:?}", counted(cut as u64, "connection"));
    }
    // If the reader of the events has closed the pipe, writing the summary would fail too.
    if !is_signalled || !events.written_within(DRAIN).await {
        return Err(Failure::new(Kind::ClosedPipe, ""));
    }
    totals(output, "summary", &server, &events, started)
}

/// Binds the listener. Returns it together with its actual address, which includes the port that the system chose.
async fn listen(place: &str) -> Result<(Listener, String), Failure> {
    let Some(path) = unix_path(place) else {
        let listener = tcp::bind(place, &resolve(place).await?).map_err(bind_failure)?;
        let addr = listener.local_addr().or_fail(Kind::Local)?;
        if !addr.ip().is_loopback() {
            tracing::warn!("{addr} is reachable from other machines, and the server accepts every client");
        }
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
    let max_connections = Workers::most_connections(workers, options.max_conns);
    if max_connections < options.max_conns {
        tracing::warn!(
            "the limit of open files allows only {max_connections} connections, not {}: raise it with ulimit -n",
            options.max_conns
        );
    }
    Ok(server::Options {
        framing,
        max_frame: options.max_frame,
        max_connections,
        idle_timeout: options.idle_timeout,
        keep_alive: options.keepalive_time,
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
                line(json!({
                    "event": "error", "kind": Kind::Peer.as_str(), "connection": connection, "peer": peer.to_string(),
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

fn totals(output: &Output, name: &str, server: &Server, events: &Events, started: Instant) -> Result<(), Failure> {
    let totals = server.totals();
    let elapsed = started.elapsed();
    let mut event = json!({
        "event": name, "connections": totals.connections, "open": totals.open, "rejected": totals.rejected,
        "bytes": totals.bytes, "seconds": rounded_seconds(elapsed.as_secs_f64()), "received_bytes": totals.received,
    });
    if name == "summary" {
        event["interrupted"] = json!(true); // the server stops only after a signal
    }
    if events.lost() > 0 {
        event["events_lost"] = json!(events.lost());
    }
    output.result(&event, || {
        format!(
            "{} ({} open), {}, {} rejected, {:.1} s",
            counted(totals.connections, "connection"),
            totals.open,
            counted(totals.bytes, "byte"),
            totals.rejected,
            elapsed.as_secs_f64()
        )
    })
}
