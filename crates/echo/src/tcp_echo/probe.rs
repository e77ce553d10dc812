//! `tcp-echo probe`.

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use netbelt_base::backoff::Backoff;
use netbelt_base::escape;
use netbelt_base::helpers::{counted, nanoseconds};
use netbelt_base::tcp::{self, ConnectError};
use netbelt_cli::helpers::{connect_kind, interrupted};
use netbelt_cli::measure::{self, microseconds, rounded_seconds};
use netbelt_cli::signals::{Signal, Signals};
use netbelt_cli::{Failure, Kind, Output, args, closed};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::common::{Remote, limit, place};
use crate::probe::{self, Opened, ProbeError, Target};

/// Maximum number of concurrent attempts.
const MAX_ATTEMPTS: usize = 256;
/// The pauses between the attempts of `--wait`.
const PAUSES: std::ops::RangeInclusive<Duration> = Duration::from_millis(20)..=Duration::from_millis(250);

/// Test whether ports or HTTP services are ready, or wait until they are
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
        tcp-echo probe localhost:7000\n  \
        tcp-echo probe --wait 30s localhost:7000 localhost:6379 -- echo ready\n  \
        tcp-echo probe localhost:7000 --count 5\n  \
        tcp-echo probe localhost:{8000..8010} --json | jq -r 'select(.open).addr'\n\n\
        All addresses are tried at the same time, and get no data. A URL such as http://localhost:7001/readyz gets a GET, \
        and is ready at status 2xx. The time is that of the TCP handshake.\n\n\
        Exit codes: 0 every address accepted, 1 only some attempts of --count succeeded, 3 refused, no route or unknown name, \
        5 a URL is not ready, 124 no answer within --timeout, or --wait has expired. With CMD: its exit code, or 126 or 127 if it cannot start")]
pub(super) struct Options {
    /// Addresses to connect to: HOST:PORT, unix:PATH or http://HOST:PORT/PATH
    #[arg(value_name = "HOST:PORT", required_unless_present = "command", value_parser = target)]
    addrs: Vec<Target>,
    /// Command that replaces tcp-echo if every address has accepted
    #[arg(last = true, value_name = "CMD")]
    command: Vec<OsString>,
    /// Retry for up to this time, until every address is ready; 0 means no limit
    #[arg(long, value_name = "DURATION", value_parser = limit, conflicts_with_all = ["count", "interval"])]
    wait: Option<Duration>,
    /// Connect this many times to each address, and print a summary
    #[arg(long, short = 'n', value_name = "N", value_parser = args::at_least_one)]
    count: Option<usize>,
    /// Time between the attempts of --count
    #[arg(long, short, value_name = "DURATION", default_value = "1s", value_parser = args::duration_or_zero, requires = "count")]
    interval: Duration,
    /// Time limit for each attempt; 0 means none
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = limit)]
    timeout: Duration,
}

type Outcome = Result<Opened, ProbeError>;

fn target(text: &str) -> Result<Target, String> {
    let url = match text.trim().split_once("://") {
        Some((scheme, url)) if scheme.eq_ignore_ascii_case("http") => url,
        Some(("https", _)) => return Err("TLS is not supported: write http://HOST:PORT/PATH or HOST:PORT".to_owned()),
        _ => return place(text).map(|addr| Target { name: addr.clone(), addr, request: None }),
    };
    let url = url.split('#').next().unwrap_or_default();
    let (host, path) = url.split_at(url.find(['/', '?']).unwrap_or(url.len()));
    if host.contains('@') {
        return Err("a URL with a user is not supported: write http://HOST:PORT/PATH".to_owned());
    }
    if !url.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("the URL has a blank or a special character: percent-encode it".to_owned());
    }
    let port = if host.ends_with(']') || !host.contains(':') { ":80" } else { "" };
    let addr = args::address(&format!("{host}{port}"))?;
    let path = path.trim_prefix('/');
    let request = format!(
        "GET /{path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: tcp-echo\r\nAccept: */*\r\nConnection: close\r\n\r\n"
    );
    Ok(Target { name: text.trim().to_owned(), addr, request: Some(request) })
}

fn kind(error: &ProbeError) -> Kind {
    match error {
        ProbeError::Connect(error) => connect_kind(error),
        ProbeError::Response { reason, .. } if reason.kind() == ErrorKind::TimedOut => Kind::Deadline,
        ProbeError::Response { .. } | ProbeError::Status { .. } => Kind::Peer,
    }
}

impl Options {
    /// Returns the words after `--` if all are addresses.
    fn trailing_addrs(&self) -> Option<Vec<Target>> {
        self.command.iter().map(|word| target(word.to_str().filter(|word| word.contains(':'))?).ok()).collect()
    }

    pub(super) fn has_command(&self) -> bool {
        self.trailing_addrs().is_none()
    }
}

pub(super) async fn run(mut options: Options, output: &Output) -> Result<(), Failure> {
    if let Some(addrs) = options.trailing_addrs() {
        options.addrs.extend(addrs);
        options.command.clear();
    }
    if options.addrs.is_empty() {
        return Err(Failure::usage("no address to probe: write HOST:PORT before --"));
    }
    probe_all(&options, &if options.command.is_empty() { output.clone() } else { output.beside(false) }).await?;
    let Some((program, arguments)) = options.command.split_first() else { return Ok(()) };
    let error = Command::new(program).args(arguments).exec();
    let code = if error.kind() == ErrorKind::NotFound { 127 } else { 126 };
    Err(Failure::of(Kind::Command { code }, error).context(format!("cannot run {}", program.display())))
}

async fn probe_all(options: &Options, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let started = Instant::now();
    let mut scores: Vec<_> = options.addrs.iter().map(|target| Score::new(&target.name)).collect();
    let slots = Semaphore::new(tcp::most_connections(MAX_ATTEMPTS).max(1));
    let (report, mut outcomes) = mpsc::channel(MAX_ATTEMPTS);
    let prober = Arc::new(Prober { options: options.clone(), slots, report });
    let _tasks: JoinSet<_> = (0..scores.len()).map(|index| Arc::clone(&prober).run(index)).collect();
    drop(prober);
    let mut closed = std::pin::pin!(closed::stdout());
    let signal = loop {
        tokio::select! {
            next = outcomes.recv() => {
                let Some((index, outcome)) = next else { break None };
                let score = &mut scores[index];
                print(output, score.addr, &outcome)?;
                score.add(&outcome);
            }
            signal = signals.next() => match signal {
                Signal::Stop(signal) => break Some(signal),
                Signal::Interval => output.result(&totals("interval", &scores, started), || text(&scores))?,
            },
            () = &mut closed, if options.count.is_some() && options.command.is_empty() => return Err(Failure::new(Kind::ClosedPipe, "")),
        }
    };
    if output.is_json() || options.count.is_some() {
        let mut summary = totals("summary", &scores, started);
        summary["interrupted"] = json!(signal.is_some());
        output.past_close().result(&summary, || text(&scores))?;
    }
    for score in scores.iter().filter(|score| score.attempts == 0) {
        tracing::warn!("still waiting for {}", escape::escaped(score.addr));
    }
    signal.map_or_else(|| conclude(options, &scores), |signal| Err(interrupted(signal)))
}

fn conclude(options: &Options, scores: &[Score<'_>]) -> Result<(), Failure> {
    let mut closed = scores.iter().filter(|score| score.connected == 0);
    let Some(first) = closed.next() else {
        let is_lossy = scores.iter().any(|score| score.connected < score.attempts);
        return if is_lossy { Err(Failure::new(Kind::No, "")) } else { Ok(()) };
    };
    let (kind, may_pass) = first.failure.expect("each address has an outcome");
    let wait = match options.wait {
        Some(wait) if may_pass => wait,
        _ => return Err(Failure::new(kind, "")), // the result has the cause
    };
    let others = match closed.count() as u64 {
        0 => String::new(),
        count => format!(" and {}", counted(count, "other port")),
    };
    let wait = humantime::format_duration(wait);
    let goal = if options.addrs.iter().any(|target| target.request.is_some()) { "become ready" } else { "open" };
    Err(Failure::new(Kind::Deadline, format!("{}{others} did not {goal} within {wait}", first.addr)))
}

struct Prober {
    options: Options,
    slots: Semaphore,
    report: mpsc::Sender<(usize, Outcome)>,
}

impl Prober {
    /// Probes one address, and reports each outcome that is a result.
    async fn run(self: Arc<Self>, index: usize) {
        let target = &self.options.addrs[index];
        for left in (0..self.options.count.unwrap_or(1)).rev() {
            let pause = tokio::time::sleep(self.options.interval);
            let outcome = match self.options.wait {
                Some(wait) => self.wait_for(target, wait).await,
                None => self.attempt(target, &mut false).await,
            };
            if self.report.send((index, outcome)).await.is_ok() && left > 0 {
                pause.await;
            }
        }
    }

    async fn attempt(&self, target: &Target, has_tried: &mut bool) -> Outcome {
        let _slot = self.slots.acquire().await.expect("it is never closed");
        *has_tried = true;
        probe::attempt(target, Remote::at(&target.addr).route(), self.options.timeout).await
    }

    /// Retries for the time `wait`. After that, returns the last error.
    async fn wait_for(&self, target: &Target, wait: Duration) -> Outcome {
        let mut last = ProbeError::Connect(ConnectError::TimedOut { addr: target.name.clone(), after: wait });
        let mut backoff = Backoff::new(PAUSES);
        let mut has_tried = false;
        let retry = async {
            loop {
                match self.attempt(target, &mut has_tried).await {
                    Err(error) if error.may_pass() => last = error,
                    outcome => return outcome,
                }
                tracing::debug!("{last}; retrying");
                backoff.wait().await;
            }
        };
        let outcome = tokio::time::timeout(wait, retry).await;
        if !has_tried {
            let source = io::Error::other("not tried, because too many other attempts were open (lower --timeout)");
            last = ConnectError::Local { addr: target.name.clone(), source }.into();
        }
        outcome.unwrap_or(Err(last))
    }
}

fn print(output: &Output, addr: &str, outcome: &Outcome) -> Result<(), Failure> {
    let mut event = json!({ "event": "probe", "addr": addr, "open": outcome.is_ok() });
    if let Ok(Opened { status: Some(status), .. }) | Err(ProbeError::Status { status, .. }) = outcome {
        event["status"] = json!(status);
    }
    let text = match outcome {
        Ok(Opened { time, peer, status }) => {
            event["connect_us"] = json!(microseconds(nanoseconds(*time)));
            event["peer"] = json!(peer);
            let peer = peer.map(|peer| peer.to_string()).filter(|peer| !addr.split('/').any(|part| part == peer));
            let via = peer.map_or_default(|peer| format!(" ({peer})"));
            let status = status.map_or_default(|status| format!(": status {status}"));
            format!("connected to {addr}{via} in {}{status}", measure::time(nanoseconds(*time)))
        }
        Err(error) => {
            event["kind"] = json!(kind(error).as_str());
            event["message"] = json!(error.to_string());
            error.to_string()
        }
    };
    output.past_close().result(&event, || escape::escaped(&text).into_owned())
}

/// The results of one address.
struct Score<'a> {
    addr: &'a str,
    attempts: u64,
    connected: u64,
    shortest: Duration,
    longest: Duration,
    total: Duration,
    /// The kind of the last error, and whether waiting could end it.
    failure: Option<(Kind, bool)>,
}

impl<'a> Score<'a> {
    const fn new(addr: &'a str) -> Self {
        let zero = Duration::ZERO;
        Self { addr, attempts: 0, connected: 0, shortest: Duration::MAX, longest: zero, total: zero, failure: None }
    }

    fn add(&mut self, outcome: &Outcome) {
        self.attempts += 1;
        match outcome {
            Ok(Opened { time, .. }) => {
                self.connected += 1;
                self.shortest = self.shortest.min(*time);
                self.longest = self.longest.max(*time);
                self.total += *time;
            }
            Err(error) => self.failure = Some((kind(error), error.may_pass())),
        }
    }

    /// Returns the named times in nanoseconds, if an attempt has succeeded.
    fn times(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let mean = nanoseconds(self.total).checked_div(self.connected);
        let times = |mean| [("min", nanoseconds(self.shortest)), ("mean", mean), ("max", nanoseconds(self.longest))];
        mean.map(times).into_iter().flatten()
    }
}

fn totals(name: &str, scores: &[Score<'_>], started: Instant) -> Value {
    let row = |score: &Score<'_>| {
        let mut row = json!({ "addr": score.addr, "attempts": score.attempts, "connected": score.connected });
        for (name, time) in score.times() {
            row[format!("{name}_us")] = json!(microseconds(time));
        }
        row
    };
    json!({
        "event": name, "attempts": scores.iter().map(|score| score.attempts).sum::<u64>(),
        "connected": scores.iter().map(|score| score.connected).sum::<u64>(),
        "seconds": rounded_seconds(started.elapsed().as_secs_f64()), "addrs": scores.iter().map(row).collect::<Value>(),
    })
}

fn text(scores: &[Score<'_>]) -> String {
    let line = |score: &Score<'_>| {
        let counts = format!("{}: {} of {} connected", escape::escaped(score.addr), score.connected, score.attempts);
        score.times().fold(counts, |line, (name, time)| format!("{line}  {name} {}", measure::time(time)))
    };
    scores.iter().map(line).collect::<Vec<_>>().join("\n")
}
