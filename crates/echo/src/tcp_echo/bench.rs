//! `tcp-echo bench`.

use std::cell::Cell;
use std::path::PathBuf;
use std::time::Duration;

use netbelt_base::helpers::counted;
use netbelt_base::tcp;
use netbelt_base::tcp_info::TcpInfo;
use netbelt_base::workers::FILES_PER_WORKER;
use netbelt_cli::helpers::interrupted;
use netbelt_cli::measure::{self, Measured, Period};
use netbelt_cli::{Failure, Kind, Output, args};
use serde_json::{Value, json};
use socket2::SockRef;
use tokio::time::Instant;

use super::common::{Frame, Remote, default_workers, too_many_threads, unreachable};
use super::rows::{Rows, add_tcp_info, hundredths, tcp_info_text};
use crate::bench::{Bench, Exchange, Load, RateCheck, Stall, Tally};

/// Measure the throughput and latency of an echo server
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
        tcp-echo bench 127.0.0.1:7000\n  \
        tcp-echo bench 127.0.0.1:7000 --conns 1 --rate 1000 --duration 30s\n  \
        tcp-echo bench 127.0.0.1:7000 --size 64KiB --window 4 --json | jq .mb_per_s\n  \
        tcp-echo bench 127.0.0.1:7000 --reconnect\n  \
        tcp-echo bench 127.0.0.1:7000 --one-way --conns 1 --interval 1s\n  \
        tcp-echo bench 127.0.0.1:7000 --one-way --server-result\n  \
        tcp-echo bench 127.0.0.1:7000 --reverse\n  \
        tcp-echo bench 127.0.0.1:7000 --export latency.hlog\n\n\
        The latency of a message is the time from when it was due until its reply arrived. With --rate, messages are due at \
        regular times, even while the server stalls. Without --rate, a message is due as soon as --window allows it.\n\n\
        SIGUSR1 prints the number of messages so far.")]
pub(super) struct Options {
    #[command(flatten)]
    remote: Remote,
    /// Number of connections
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = args::at_least_one)]
    conns: usize,
    /// Size of each message; the default with --one-way and --reverse is 128KiB
    #[arg(long, default_value = "64", value_parser = size)]
    #[arg(default_value_if("one_way", "true", "128KiB"), default_value_if("reverse", "true", "128KiB"))]
    size: usize,
    /// Maximum number of messages in flight on each connection
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = args::at_least_one)]
    window: usize,
    /// Messages per second on all connections together [default: as many as possible]
    #[arg(long, value_name = "PER_SECOND", value_parser = rate)]
    rate: Option<f64>,
    /// How messages are separated; the server must use the same value
    #[arg(long, value_enum, default_value_t = Frame::Raw, value_name = "FRAME")]
    frame: Frame,
    /// Open a new connection for each message
    #[arg(long, conflicts_with = "window")]
    reconnect: bool,
    /// Measure sending only, to a server that sends no replies (tcp-echo serve --discard)
    #[arg(long, conflicts_with_all = ["window", "reconnect", "export"])]
    one_way: bool,
    /// With --one-way, also print how much data the server has received
    #[arg(long, requires = "one_way", conflicts_with = "reverse")]
    server_result: bool,
    /// Measure receiving only: the server (tcp-echo serve --discard) sends as much as it can
    #[arg(long, short = 'R', conflicts_with_all = ["window", "reconnect", "export", "rate", "frame"])]
    reverse: bool,
    /// Time limit for each connection attempt and each reply
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = args::duration)]
    timeout: Duration,
    /// Number of threads that send messages [default: one per core, as ulimit -n allows]
    #[arg(long, short = 'j', value_name = "N", value_parser = args::at_least_one)]
    workers: Option<usize>,
    #[command(flatten)]
    period: Period,
    /// Print results at this interval, such as 1s
    #[arg(long, short, value_name = "DURATION", value_parser = interval)]
    interval: Option<Duration>,
    /// Write a latency histogram for each --interval (default 1s) to this new or empty file, in the log format of HdrHistogram
    #[arg(long, value_name = "FILE")]
    export: Option<PathBuf>,
    /// Append to the file of --export if it is not empty
    #[arg(long, requires = "export")]
    append: bool,
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = args::duration(text)?;
    if interval >= SHORTEST_INTERVAL { Ok(interval) } else { Err("it must be at least 10ms".to_owned()) }
}

/// Minimum for `--interval`. Each report merges the histograms of all threads, which takes a fraction of a millisecond.
const SHORTEST_INTERVAL: Duration = Duration::from_millis(10);

/// Maximum number of bytes in flight on one connection. This limits the memory that a large `--window` can use.
const MAX_BYTES_IN_FLIGHT: usize = 64 << 20;

/// Maximum number of messages in flight on all connections. This limits memory use, because a timestamp is stored for each message.
const MOST_MESSAGES: usize = 16 << 20;

fn size(text: &str) -> Result<usize, String> {
    let size = args::size(text)?;
    if (1..=MAX_BYTES_IN_FLIGHT).contains(&size) {
        Ok(size)
    } else {
        Err("it must be a size from 1 to 64MiB".to_owned())
    }
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = text.parse().ok().filter(|rate| (0.001..=1e9).contains(rate));
    rate.ok_or_else(|| "it must be a number of messages per second, such as 1000".to_owned())
}

pub(super) async fn run(mut options: Options, output: &Output) -> Result<(), Failure> {
    options.one_way |= options.reverse;
    options.check()?;
    let workers = options.worker_count()?;
    // Connect once first, so that an unreachable server gives a connection error instead of empty results.
    let probe = options.remote.connect(options.timeout).await.map_err(|error| unreachable(error, "--timeout"))?;
    if options.remote.fixed_source().is_some() {
        let _ = SockRef::from(&probe).set_linger(Some(Duration::ZERO)); // a normal close would block the port for a minute (TIME_WAIT)
    }
    drop(probe);
    let route = options.remote.route().await.map_err(|error| unreachable(error.into(), "--timeout"))?;

    let load = Load {
        route,
        framing: options.frame.framing(),
        connections: options.conns,
        size: options.size,
        window: options.window,
        rate: options.rate,
        exchange: options.exchange(),
        timeout: options.timeout,
        workers,
    };
    let mut rows =
        Rows::new(output, options.interval.is_some(), options.one_way, options.export.clone(), options.append)?;
    let bench = Bench::start(load).map_err(too_many_threads(workers))?;
    let mut began = Instant::now();
    let resent_before = Cell::new(0);
    let begin = || {
        began = Instant::now();
        resent_before.set(bench.tcp_info().map_or(0, |info| info.retransmits));
        bench.measure(true);
    };
    let fares = || {
        let info = bench.tcp_info()?;
        if options.reverse {
            return None;
        } // only the sender has these statistics
        Some(TcpInfo { retransmits: info.retransmits.saturating_sub(resent_before.get()), ..info })
    };
    let every = options.interval.or(options.export.as_ref().map(|_| Duration::from_secs(1)));
    let row = |seconds| rows.add(seconds, bench.tally_and_bytes(), fares());
    let measured = options.period.run("messages", output, begin, || bench.messages(), every, row).await?;
    let tcp_info = fares();
    let reported = options.server_result.then(|| bench.reported());
    bench.measure(false);
    let (_, bytes) = bench.tally_and_bytes();
    let tally = bench.stop();
    if every.is_some() && measured.seconds > 0.0 {
        rows.add(measured.seconds, (tally.clone(), bytes), tcp_info)?; // the last, possibly shorter interval
    }
    let report = Report { reported, ..Report::of(options, tally, bytes, tcp_info, measured, began) };
    output.past_close().result(&report.summary(), || report.text())?;
    report.conclude()
}

impl Options {
    const fn exchange(&self) -> Exchange {
        match self {
            Self { reconnect: true, .. } => Exchange::Reconnect,
            Self { reverse: true, .. } => Exchange::Reverse,
            Self { server_result: true, .. } => Exchange::Counted,
            Self { one_way: true, .. } => Exchange::OneWay,
            Self { .. } => Exchange::Echo,
        }
    }

    /// Checks that the options are compatible and stay within the limits for memory and open files.
    fn check(&self) -> Result<(), Failure> {
        self.remote.check()?;
        if let Some(own) = self.remote.fixed_source()
            && (self.conns > 1 || self.reconnect)
        {
            return Err(Failure::usage(format!(
                "--bind {own} allows only one connection at a time: use --conns 1 without --reconnect, or remove the port"
            )));
        }
        if self.size.saturating_mul(self.window) > MAX_BYTES_IN_FLIGHT {
            return Err(Failure::usage("--window times --size is more than 64MiB: reduce one of them"));
        }
        if self.conns.saturating_mul(self.window) > MOST_MESSAGES {
            return Err(Failure::usage(format!(
                "--conns times --window is more than {MOST_MESSAGES} messages: reduce one of them"
            )));
        }
        let most = tcp::most_connections(usize::MAX) / self.files_per_connection();
        if self.conns > most {
            return Err(Failure::usage(format!(
                "--conns {} is more than the limit of open files allows ({most}): raise the limit with ulimit -n",
                self.conns
            )));
        }
        Ok(())
    }

    /// With `--rate`, each connection needs a second file descriptor for its timer.
    const fn files_per_connection(&self) -> usize {
        if self.rate.is_some() { 2 } else { 1 }
    }

    /// Returns the number of workers, which must fit into the open files that the connections leave.
    fn worker_count(&self) -> Result<usize, Failure> {
        let needed = self.conns * self.files_per_connection() + usize::from(self.export.is_some());
        let left = usize::try_from(netbelt_base::files::left()).unwrap_or(usize::MAX);
        // The first worker has its files already, but the thread for signals needs as many.
        let most = (left.saturating_sub(needed) / FILES_PER_WORKER).max(1);
        match self.workers {
            Some(workers) if workers.min(self.conns) > most => Err(Failure::usage(format!(
                "--workers {workers} and --conns {} exceed the limit of open files: use at most {most} workers, or raise the limit with ulimit -n",
                self.conns
            ))),
            chosen => Ok(chosen.unwrap_or_else(default_workers).min(most).min(self.conns)),
        }
    }
}

struct Report {
    options: Options,
    tally: Tally,
    tcp_info: Option<TcpInfo>,
    measured: Measured,
    messages_per_s: Option<f64>,
    megabytes_per_s: Option<f64>,
    schedule: Option<RateCheck>,
    stall: Option<Stall>,
    /// Number of bytes that the server has read, according to its own reports. Set only with `--server-result`.
    reported: Option<u64>,
}

impl Report {
    fn of(
        options: Options,
        tally: Tally,
        bytes: f64,
        tcp_info: Option<TcpInfo>,
        measured: Measured,
        began: Instant,
    ) -> Self {
        let answered = tally.messages();
        let messages_per_s = measure::per_second(answered as f64, measured.seconds);
        Self {
            messages_per_s,
            megabytes_per_s: measure::per_second(bytes / 1e6, measured.seconds),
            schedule: options.rate.map(|rate| RateCheck::of(rate, measured.seconds, answered)),
            stall: Stall::detect(&tally, began, measured.seconds, options.rate),
            reported: None,
            options,
            tally,
            tcp_info,
            measured,
        }
    }

    fn server_megabytes_per_s(&self) -> Option<f64> {
        measure::per_second(self.reported? as f64 / 1e6, self.measured.seconds)
    }

    fn summary(&self) -> Value {
        let Self { options, tally, measured, .. } = self;
        let mut summary = json!({
            "event": "summary",
            "addr": options.remote.addr,
            "conns": options.conns,
            "size": options.size,
            "window": options.window,
            "reconnect": options.reconnect,
            "seconds": measure::rounded_seconds(measured.seconds),
            "messages": tally.messages(),
            "msgs_per_s": self.messages_per_s.map(f64::round),
            "mb_per_s": self.megabytes_per_s.map(hundredths),
            "mbit_per_s": self.megabytes_per_s.map(|megabytes| hundredths(megabytes * 8.0)),
            "errors": tally.errors,
            "interrupted": measured.signal.is_some(),
        });
        if let (Some(rate), Some(due)) = (options.rate, &self.schedule) {
            summary["rate"] = json!(rate);
            summary["due"] = json!(due.messages);
            summary["rate_kept"] = json!(due.is_kept);
        }
        measure::quantiles(&mut summary, "", &tally.latency);
        summary["unanswered_us"] = json!(measure::microseconds(tally.unanswered.as_nanos() as u64));
        summary["one_way"] = json!(options.one_way);
        if options.reverse {
            summary["reverse"] = json!(true);
        }
        if let Some(bytes) = self.reported {
            summary["server_bytes"] = json!(bytes);
            summary["server_mb_per_s"] = json!(self.server_megabytes_per_s().map(hundredths));
        }
        if let Some(info) = &self.tcp_info {
            add_tcp_info(&mut summary, info);
        }
        if let Some(stall) = &self.stall {
            summary["last_reply_s"] = json!(measure::rounded_seconds(stall.after));
        }
        if let Some(error) = &tally.first_error {
            summary["first_error"] = json!(error);
        }
        summary
    }

    fn text(&self) -> String {
        let Self { options, tally, measured, .. } = self;
        let latency = &tally.latency;
        let due = match options.rate {
            Some(rate) => format!("{rate} messages/s due"),
            None if options.reverse => "from the server".to_owned(),
            None if options.one_way => "one way".to_owned(),
            None => format!("{} at a time", options.window),
        };
        let ways = match options.exchange() {
            Exchange::Echo | Exchange::Reconnect => "each way",
            Exchange::OneWay | Exchange::Counted => "sent",
            Exchange::Reverse => "received",
        };
        let mut lines = vec![
            format!(
                "{}, messages of {} bytes, {due}, {:.1} s",
                counted(options.conns as u64, "connection"),
                options.size,
                measured.seconds
            ),
            match (self.messages_per_s, self.megabytes_per_s) {
                (Some(messages), Some(megabytes)) => {
                    let megabits =
                        if options.one_way { format!("{:.2} Mbit/s  ", megabytes * 8.0) } else { String::new() };
                    format!(
                        "{messages:.0} messages/s  {megabits}{megabytes:.1} MB/s {ways}  {}",
                        counted(tally.errors, "error")
                    )
                }
                _ => "nothing was measured, because the run ended during the warm-up (see --warm-up)".to_owned(),
            },
        ];
        lines.extend(
            self.server_megabytes_per_s()
                .map(|per_s| format!("{:.2} Mbit/s  {per_s:.1} MB/s received by the server", per_s * 8.0)),
        );
        if measured.seconds > 0.0 && !options.one_way {
            lines.push(measure::quantiles_text(latency));
        }
        if options.one_way {
            lines.extend(self.tcp_info.as_ref().map(tcp_info_text));
        }
        lines.extend(measure::draw(latency));
        if let Some(due) = self.schedule.as_ref().filter(|due| !due.is_kept) {
            let answered = tally.messages();
            let part = answered as f64 / due.messages as f64 * 100.0;
            lines.push(format!(
                "the rate was not reached: {answered} of {} messages that were due were {} ({part:.1} %)",
                due.messages,
                if options.one_way { "sent" } else { "answered" }
            ));
        }
        if let Some(Stall { after, per_s }) = self.stall {
            lines.push(if options.one_way {
                let megabits = self.megabytes_per_s.unwrap_or_default() * 8.0 * measured.seconds / after;
                format!("no data arrived after {after:.1} s; the rate until then was {megabits:.2} Mbit/s")
            } else {
                format!("the last reply arrived after {after:.1} s; the rate until then was {per_s:.0} messages/s")
            });
        }
        if measured.seconds > 0.0 && tally.unanswered > Duration::from_nanos(latency.max()) {
            let wait = tally.unanswered.as_secs_f64();
            lines.push(format!("at the end, a message had waited {wait:.3} s for its reply"));
        }
        lines.extend(tally.first_error.as_ref().map(|error| format!("first error: {error}")));
        lines.join("\n")
    }

    /// Returns a failure if the benchmark was interrupted, transferred no data or had errors.
    fn conclude(&self) -> Result<(), Failure> {
        let Self { tally, .. } = self;
        let why = tally.first_error.as_deref();
        match self.measured.signal {
            Some(signal) => Err(interrupted(signal)),
            None if self.megabytes_per_s.is_none_or(|megabytes| megabytes == 0.0) => {
                let (did, nothing) = if self.options.reverse {
                    (
                        "sent",
                        "no data arrived in the measured time (is it a current tcp-echo serve --discard without --out?)",
                    )
                } else if self.options.server_result {
                    (
                        "received",
                        "it read no data in the measured time (is it a current tcp-echo serve --discard without --out?)",
                    )
                } else if self.options.one_way {
                    ("received", "it read no data in the measured time")
                } else {
                    ("echoed", "no reply arrived in the measured time (does the server use the same --frame?)")
                };
                let why = why.unwrap_or(nothing);
                Err(Failure::new(Kind::Peer, format!("{} {did} no message: {why}", self.options.remote.addr)))
            }
            None if tally.errors > 0 => {
                let why = why.unwrap_or("unknown");
                Err(Failure::new(
                    Kind::No,
                    format!("the bench had {}; the first was: {why}", counted(tally.errors, "error")),
                ))
            }
            None => Ok(()),
        }
    }
}
