//! The main loop of `udp-send`, which sends datagrams on schedule and prints replies and statistics.

use std::fmt;
use std::io::{self, ErrorKind, Write};
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::options::Args;
use super::payloads::{Feeder, Payloads};
use super::replies::Inbox;
use super::run::Run;
use crate::command::measure::{quantiles, quantiles_text};
use crate::command::signals::{Signal, Signals};
use crate::command::stdio;
use crate::command::{Failure, Kind, Output};
use crate::datagram::sender::{Pace, Sender};
use crate::datagram::stamp::Stamp;
use crate::datagram::table::is_unsent;
use crate::defaults::{UDP_MAX_DATAGRAM, UDP_RECEIVE_BATCH};
use crate::net::receiver::{Details, Receiver};
use crate::tools::{at, counted};

/// With `--stamp`, a final datagram reports how many datagrams were sent. It is sent once after each of these delays. The delays add up to
/// a third of a second, so that a full queue can drain before the last copy.
const UDP_END_PAUSES: [Duration; 6] = [
    Duration::ZERO,
    Duration::from_millis(10),
    Duration::from_millis(20),
    Duration::from_millis(40),
    Duration::from_millis(80),
    Duration::from_millis(160),
];

pub(super) struct SendLoop<'a> {
    args: &'a Args,
    output: &'a Output,
    sender: Sender,
    to: SocketAddr,
    payloads: Payloads,
    /// Source of further lines from stdin. `None` if stdin is not used or has ended.
    feeder: Option<Feeder>,
    /// An error from stdin. It is reported after all earlier lines have been sent.
    input_error: Option<Failure>,
    pace: Option<Pace>,
    /// With `--stamp`, the generator of each datagram's header, which holds a sequence number and the send time.
    run: Option<Run>,
    receiver: Receiver,
    inbox: Inbox,
    started: Instant,
    sent: u64,
    bytes: u64,
    last_sent_at: Option<Instant>,
}

impl<'a> SendLoop<'a> {
    pub(super) fn new(
        args: &'a Args,
        output: &'a Output,
        sender: Sender,
        to: SocketAddr,
        payloads: Payloads,
        feeder: Option<Feeder>,
    ) -> Result<Self, Failure> {
        let run = if args.stamp { Some(Run::new()?) } else { None };
        let started = Instant::now();
        // Without --wait-reply nothing is received.
        let kept = if args.wait_reply.is_some() { UDP_MAX_DATAGRAM } else { 0 };
        Ok(Self {
            args,
            output,
            sender,
            to,
            pace: args.pace(&payloads)?,
            payloads,
            feeder,
            input_error: None,
            run,
            receiver: Receiver::new(UDP_RECEIVE_BATCH, kept, Details::None),
            inbox: Inbox::new(output.is_json(), args.hex, run.map(|run| run.id), started),
            started,
            sent: 0,
            bytes: 0,
            last_sent_at: None,
        })
    }

    pub(super) async fn run(mut self, signals: &mut Signals) -> Result<(), Failure> {
        let outcome = match self.send(signals).await {
            Ok(()) => self.wait(signals).await,
            Err(failure) => Err(failure),
        };
        self.send_end_marker().await;
        if outcome.as_ref().is_err_and(|failure| failure.kind == Kind::ClosedPipe) {
            return outcome;
        }
        let interrupted = outcome.as_ref().is_err_and(|failure| matches!(failure.kind, Kind::Interrupted { .. }));
        self.summary(interrupted)?;
        outcome
    }

    /// Sends all datagrams, each at its scheduled time.
    async fn send(&mut self, signals: &mut Signals) -> Result<(), Failure> {
        let limit = self.args.limit();
        let pace = self.pace;
        let mut end = pin!(at(self.args.duration.and_then(|duration| self.started.checked_add(duration))));
        while self.sent < limit && (self.feeder.is_some() || self.payloads.len() > 0) {
            let due = pace.map_or(u64::MAX, |pace| pace.due(self.started.elapsed()));
            let now = limit.min(due).saturating_sub(self.sent).min(self.payloads.len() as u64) as usize;
            let must_wait = now == 0 && self.payloads.len() > 0;
            let next = pace.filter(|_| must_wait).and_then(|pace| self.started.checked_add(pace.time_of(self.sent)?));
            let wants_more = self.payloads.len() == 0;
            let mut lines = Vec::new();
            tokio::select! {
                biased;
                signal = signals.next() => self.signal(signal)?,
                () = &mut end => return Ok(()),
                received = self.receiver.receive(self.sender.socket(), usize::MAX, |datagram| {
                    self.inbox.record(&datagram, self.sent, self.last_sent_at);
                }), if self.args.wait_reply.is_some() => self.print_replies(received)?,
                ready = self.sender.ready(), if now > 0 => {
                    ready.map_err(|error| self.socket_failure(&error))?;
                    self.send_now(now)?;
                }
                () = at(next), if must_wait => {}
                count = receive_lines(&mut self.feeder, &mut lines), if wants_more => {
                    if count == 0 {
                        self.feeder = None;
                    }
                    for line in lines {
                        match line {
                            Ok(line) => self.payloads.add(line),
                            Err(bad) => (self.feeder, self.input_error) = (None, Some(bad)),
                        }
                    }
                }
            }
        }
        if let Some(bad) = self.input_error.take() {
            return Err(bad);
        }
        if self.sent == 0 {
            return Err(Failure::usage(
                "nothing to send, because stdin is empty or closed: add TEXT or --size, or write lines to stdin",
            ));
        }
        Ok(())
    }

    /// Sends up to `count` datagrams, as many as the socket accepts without blocking.
    fn send_now(&mut self, count: usize) -> Result<(), Failure> {
        let stamp = self.run.map(|run| run.stamp(self.sent, self.started.elapsed()));
        let sent = self
            .sender
            .send(&self.payloads.next(self.sent, count, stamp))
            .map_err(|error| self.socket_failure(&error))?;
        if sent > 0 {
            self.bytes += self.payloads.mark_sent(sent);
            self.sent += sent as u64;
            self.last_sent_at = Some(Instant::now());
        }
        Ok(())
    }

    /// With `--stamp`, sends a final datagram with the number of datagrams sent. Sends several copies, because a copy can be lost.
    async fn send_end_marker(&self) {
        let Some(run) = self.run.filter(|_| self.sent > 0) else { return };
        for pause in UDP_END_PAUSES {
            tokio::time::sleep(pause).await;
            let end = Stamp { is_end: true, ..run.stamp(self.sent, self.started.elapsed()) };
            if self.sender.send(&[&end.bytes()]).is_err() {
                return; // the listener is absent or has exited
            }
        }
    }

    /// Checks the socket for errors, and waits for replies if `--wait-reply` is given.
    async fn wait(&mut self, signals: &mut Signals) -> Result<(), Failure> {
        // Check for an ICMP error. If the receiver is local or nearby and its port is closed, that error has already arrived.
        self.sender.check().map_err(|error| self.socket_failure(&error))?;
        let (Some(reply_timeout), Some(last)) = (self.args.wait_reply, self.last_sent_at) else { return Ok(()) };
        let mut end = pin!(at(last.checked_add(reply_timeout)));
        while self.sender.is_to_many() || self.inbox.replies < self.sent {
            tokio::select! {
                biased;
                signal = signals.next() => self.signal(signal)?,
                received = self.receiver.receive(self.sender.socket(), usize::MAX, |datagram| {
                    self.inbox.record(&datagram, self.sent, self.last_sent_at);
                }) => self.print_replies(received)?,
                () = &mut end => break,
            }
        }
        let late = |what: &str| {
            let message = format!("{what} from {} within {reply_timeout:?}", self.to);
            Err(Failure::new(Kind::Deadline, message))
        };
        match self.inbox.replies {
            // The datagram may be queued until ARP or neighbour discovery ends. The kernel takes seconds to report their failure.
            0 if is_unsent(self.sender.socket()) == Some(true) => {
                let to = self.to;
                Err(Failure::new(
                    Kind::Unreachable,
                    format!(
                        "cannot reach {to}: the datagram was still not sent after {reply_timeout:?}, probably because no machine \
                         on the link has this address"
                    ),
                ))
            }
            0 => late("no reply"),
            // For multicast and broadcast, the expected number of replies is unknown.
            replies if replies < self.sent && !self.sender.is_to_many() => {
                late(&format!("only {replies} of {} replies", self.sent))
            }
            _ => Ok(()),
        }
    }

    fn signal(&self, signal: Signal) -> Result<(), Failure> {
        match signal {
            Signal::Stop(signal) => Err(Failure::new(Kind::Interrupted { signal }, "interrupted")),
            Signal::Interval => {
                let interval = self.event("interval", self.started.elapsed());
                if self.output.is_json() {
                    return self.output.result(&interval, String::new);
                }
                let _ = writeln!(stdio::stderr(), "{interval}"); // a failure of stderr cannot be reported
                Ok(())
            }
        }
    }

    fn print_replies(&mut self, received: io::Result<usize>) -> Result<(), Failure> {
        received.map_err(|error| self.socket_failure(&error))?;
        let shown = self.output.bytes(&self.inbox.lines);
        self.inbox.lines.clear();
        shown
    }

    /// Converts a socket error into a failure with a hint for the user.
    fn socket_failure(&self, error: &io::Error) -> Failure {
        let to = self.to;
        match error.kind() {
            ErrorKind::ConnectionRefused => {
                Failure::new(Kind::Refused, format!("nothing listens at {to} (is udp-listen running there?)"))
            }
            ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => {
                Failure::new(Kind::Unreachable, format!("cannot reach {to}: {error}"))
            }
            _ if error.raw_os_error() == Some(nix::libc::EMSGSIZE) => {
                let known = self.sender.path_mtu().map(|mtu| {
                    let content = mtu.saturating_sub(if to.is_ipv4() { 28 } else { 48 });
                    format!(": the path MTU is {mtu} bytes, which leaves {content} bytes for the data")
                });
                Failure::usage(format!(
                    "a datagram is too long for the path to {to}{} (remove --df to allow fragments)",
                    known.unwrap_or_default()
                ))
            }
            _ => Failure::local(format!("cannot send to {to}: {error}")),
        }
    }

    fn summary(&self, interrupted: bool) -> Result<(), Failure> {
        // The duration ends at the last send, and excludes the wait for replies.
        let span = self.last_sent_at.map_or(Duration::ZERO, |last| last - self.started);
        let summary = Event { interrupted: Some(interrupted), ..self.event("summary", span) };
        if self.output.is_json() || self.sent > 1 || self.run.is_some() {
            self.output.result(&summary, || summary.to_string())?;
        }
        Ok(())
    }

    fn event(&self, event: &'static str, span: Duration) -> Event {
        let seconds = span.as_secs_f64();
        let round_trips = self.inbox.round_trips.as_ref().filter(|_| self.args.wait_reply.is_some());
        let mean = self.bytes as f64 / self.sent.max(1) as f64;
        // The first datagram is sent at time zero, so n datagrams span n - 1 intervals.
        let pps = if seconds > 0.0 { self.sent.saturating_sub(1) as f64 / seconds } else { 0.0 };
        Event {
            event,
            sent: self.sent,
            bytes: self.bytes,
            seconds: (seconds * 1e6).round() / 1e6,
            pps: if pps < 100.0 { (pps * 100.0).round() / 100.0 } else { pps.round() },
            mbit_per_s: (pps * mean * 8.0 / 1e3).round() / 1e3,
            tells_bits: self.args.is_rate_in_bits(),
            run: self.run.map(|run| format!("{:016x}", run.id)),
            replies: self.args.wait_reply.map(|_| self.inbox.replies),
            round_trips: round_trips.map(|(_, times)| {
                let mut json = json!({});
                quantiles(&mut json, "rtt_", times);
                json
            }),
            round_trips_text: round_trips.map(|(_, times)| quantiles_text(times)),
            interrupted: None,
        }
    }
}

/// The statistics for a periodic report or for the final summary.
#[derive(Debug, Serialize)]
struct Event {
    event: &'static str,
    sent: u64,
    bytes: u64,
    seconds: f64,
    pps: f64,
    mbit_per_s: f64,
    /// Whether the text form includes the rate in Mbit/s.
    #[serde(skip)]
    tells_bits: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    run: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    replies: Option<u64>,
    #[serde(flatten)]
    round_trips: Option<Value>,
    #[serde(skip)]
    round_trips_text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    interrupted: Option<bool>,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (sent, bytes) = (counted(self.sent, "datagram"), counted(self.bytes, "byte"));
        write!(f, "sent {sent}, {bytes} in {:.3} s, {}/s", self.seconds, self.pps)?;
        if self.tells_bits {
            write!(f, ", {} Mbit/s", self.mbit_per_s)?;
        }
        match self.replies {
            None => {}
            Some(1) => write!(f, "; 1 reply")?,
            Some(replies) => write!(f, "; {replies} replies")?,
        }
        self.round_trips_text.as_ref().map_or(Ok(()), |text| write!(f, ", round trip {text}"))
    }
}

/// Waits for more lines from stdin and appends them to `lines`. Returns their number, or 0 at the end of the input.
async fn receive_lines(feeder: &mut Option<Feeder>, lines: &mut Vec<Result<Vec<u8>, Failure>>) -> usize {
    match feeder {
        Some(feeder) => feeder.recv_many(lines, UDP_RECEIVE_BATCH).await,
        None => std::future::pending().await,
    }
}
