//! The main loop of `udp-listen`, which receives datagrams and reports statistics.

use std::io::{ErrorKind, Write};
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::time::{Instant, Interval, MissedTickBehavior};

use super::options::Args;
use super::report::{Event, RunReport};
use super::sink::Sink;
use super::sources::Sources;
use super::writer::UDP_QUEUE_BYTES;
use super::writer::{Chunk, Writers};
use crate::command::closed;
use crate::command::measure::rounded_seconds;
use crate::command::signals::{self, Signal, Signals};
use crate::command::stdio;
use crate::command::{Failure, Kind, Output, ready};
use crate::datagram::socket;
use crate::datagram::table::dropped;
use crate::defaults::{DRAIN, UDP_RECEIVE_BATCH};
use crate::net::receiver::Receiver;
use crate::tools::{at, counted};

/// Under load, udp-listen passes output to its writer thread in chunks of this size, because each handover costs a thread switch.
const UDP_CHUNK_BYTES: usize = 64 << 10;
/// Time limit for emptying the socket buffer at shutdown. The time is enough for any buffer size, unless datagrams keep arriving quickly.
const UDP_DRAIN: Duration = Duration::from_millis(500);

pub(super) struct Listener<'a> {
    args: &'a Args,
    output: &'a Output,
    socket: UdpSocket,
    receiver: Receiver,
    sink: Sink,
    /// Output that is not in the writers' queues yet.
    pending: Chunk,
    /// Whether the summary can be written to stdout.
    can_print_summary: bool,
    started: Instant,
    /// Time of the last interval report, and the number of datagrams received until then.
    last_report: (Instant, u64),
}

impl<'a> Listener<'a> {
    pub(super) fn new(args: &'a Args, output: &'a Output, socket: UdpSocket, sink: Sink) -> Self {
        let started = Instant::now();
        Self {
            args,
            output,
            socket,
            receiver: Receiver::new(UDP_RECEIVE_BATCH, args.copy_len(), args.details()),
            sink,
            pending: Chunk::default(),
            can_print_summary: args.out_file().is_some(),
            started,
            last_report: (started, 0),
        }
    }

    /// Receives datagrams until a stop condition is met, then flushes the output and prints the summary.
    pub(super) async fn run(mut self, mut signals: Signals, writers: Writers) -> Result<(), Failure> {
        let ended = self.listen(&mut signals, &writers).await;
        ready::stopping();
        // Even after a failure, print the datagrams that were already received.
        let (end, failure) = match ended {
            Ok(end) => (end, None),
            Err(failure) => (End::Output, Some(failure)),
        };
        let finished = tokio::select! {
            finished = tokio::time::timeout(DRAIN, self.finish(end, writers)) => finished,
            signal = signals.stop() => signals::end(signal),
        };
        let finished = finished.unwrap_or_else(|_| {
            Err(Failure::local(format!("cannot write all output within {DRAIN:?}: its reader or the disk is too slow")))
        });
        if let Some(failure) = failure {
            return Err(failure);
        }
        if self.can_print_summary {
            self.summary(end == End::Signal)?;
        }
        finished
    }

    /// Receives datagrams until a stop condition is met, and returns that condition.
    async fn listen(&mut self, signals: &mut Signals, writers: &Writers) -> Result<End, Failure> {
        // The interval is limited to a year, so that the timer cannot overflow.
        let mut stats =
            self.args.stats.map(|stats| tokio::time::interval(stats.min(Duration::from_secs(365 * 86_400))));
        if let Some(stats) = &mut stats {
            stats.set_missed_tick_behavior(MissedTickBehavior::Delay);
            stats.reset(); // skips the immediate first tick
        }
        let mut end = pin!(at(self.args.duration.and_then(|duration| self.started.checked_add(duration))));
        let mut failed = pin!(writers.failed());
        // A closed stdout is an error only if datagrams are printed there. In all other cases, the reader of stdout may close it after
        // reading the listen address.
        let prints_to_stdout = self.args.out_file().is_none() && !self.args.common.quiet;
        let mut stdout_closed = pin!(closed::stdout());
        loop {
            let left = self.remaining();
            if left == 0 {
                return Ok(End::Count);
            }
            tokio::select! {
                biased;
                signal = signals.next() => match signal {
                    Signal::Stop(_) => return Ok(End::Signal),
                    Signal::Interval => self.interval()?,
                },
                () = &mut end => return Ok(End::Duration),
                () = tick(&mut stats) => self.interval()?,
                () = &mut failed => return Ok(End::Output),
                () = &mut stdout_closed, if prints_to_stdout => return Err(Failure::new(Kind::ClosedPipe, "")),
                // Receiving has priority. Output goes to the writer thread only if `pending` is full or no datagram is waiting.
                received = self.receiver.receive(&self.socket, left, |datagram| {
                    self.sink.handle(&self.socket, &datagram);
                }), if self.pending.len() < UDP_CHUNK_BYTES => {
                    received.map_err(|error| cannot_receive(&error))?;
                    // Kernel timestamps slow down receiving, so enable them only once a datagram from `udp-send --stamp` has arrived.
                    if !self.sink.runs.all().is_empty() {
                        self.receiver.ask_for_times(&self.socket).map_err(|error| cannot_receive(&error))?;
                    }
                    self.pending.append(&mut self.sink.chunk);
                }
                () = writers.write(&mut self.pending), if self.pending.len() > 0 => {}
            }
        }
    }

    /// Returns how many more datagrams `--count` allows.
    fn remaining(&self) -> usize {
        let left = self.args.count.map_or(u64::MAX, |count| count - self.sink.totals.packets);
        usize::try_from(left).unwrap_or(usize::MAX)
    }

    /// Drains the datagrams that have already arrived, and waits until all output is written.
    async fn finish(&mut self, end: End, writers: Writers) -> Result<(), Failure> {
        writers.write(&mut self.pending).await;
        let enough = Instant::now() + UDP_DRAIN;
        while matches!(end, End::Duration | End::Signal) && self.remaining() > 0 && Instant::now() < enough {
            match self
                .receiver
                .take(&self.socket, self.remaining(), |datagram| self.sink.handle(&self.socket, &datagram))
            {
                Ok(_) => writers.write(&mut self.sink.chunk).await,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(cannot_receive(&error)),
            }
        }
        let (lines, packets) = writers.finish().await;
        // If writing the lines to stdout failed, writing the summary would fail too.
        self.can_print_summary |= lines.is_ok();
        let cannot_write = |option, file: &Path, error| {
            Failure::local(format!("cannot write to {option} {}: {error}", file.display()))
        };
        lines.map_err(|error| match (error.kind(), self.args.out_file()) {
            (_, Some(file)) => cannot_write("--out", file, error),
            (ErrorKind::BrokenPipe, None) => Failure::new(Kind::ClosedPipe, ""),
            (_, None) => Failure::local(format!("cannot write to stdout: {error}")),
        })?;
        packets.map_err(|error| cannot_write("--pcap", self.args.pcap.as_deref().unwrap_or(Path::new("")), error))
    }

    /// Prints the statistics so far.
    fn interval(&mut self) -> Result<(), Failure> {
        let now = Instant::now();
        let (before, packets_before) = std::mem::replace(&mut self.last_report, (now, self.sink.totals.packets));
        let pps = (self.sink.totals.packets - packets_before) as f64 / (now - before).as_secs_f64();
        let runs = self.sink.runs.news().map(RunReport::new).collect();
        let interval = Event { pps: Some(pps.round()), runs, ..self.event("interval") };
        if !self.output.is_json() {
            let _ = writeln!(stdio::stderr(), "{interval}"); // a failure of stderr cannot be reported
        } else if self.args.out_file().is_some() {
            self.output.result(&interval, String::new)?;
        } else if self.pending.lines.len() < UDP_QUEUE_BYTES {
            // Queue the report behind the pending datagram lines. If stdout is blocked, the report is delayed, but receiving continues.
            serde_json::to_writer(&mut self.pending.lines, &interval).expect("a Vec takes all");
            self.pending.lines.push(b'\n');
        }
        Ok(())
    }

    /// Prints the final statistics, and warns if the kernel dropped datagrams.
    fn summary(&self, interrupted: bool) -> Result<(), Failure> {
        let summary = Event {
            runs: self.sink.runs.all().iter().map(RunReport::new).collect(),
            sources: self.sink.sources.as_ref().map(Sources::table),
            interrupted: Some(interrupted),
            ..self.event("summary")
        };
        self.output.result(&summary, || summary.to_string())?;
        if let (Some(dropped @ 1..), Ok(granted)) = (summary.dropped, socket::granted_buffer(&self.socket)) {
            let lost = counted(dropped, "datagram");
            tracing::warn!(
                "the kernel dropped {lost} because the receive buffer of {granted} bytes was full: increase --rcvbuf \
                 and net.core.rmem_max (see docs/udp.md)"
            );
        }
        Ok(())
    }

    fn event(&self, event: &'static str) -> Event {
        let (totals, replies) = (self.sink.totals, self.args.reply.is_some());
        Event {
            event,
            packets: totals.packets,
            bytes: totals.bytes,
            dropped: dropped(&self.socket),
            seconds: rounded_seconds(self.started.elapsed().as_secs_f64()),
            pps: None,
            truncated: self.args.size.map(|_| totals.truncated),
            replies: replies.then_some(totals.replies),
            withheld: replies.then_some(totals.withheld),
            runs: Vec::new(),
            sources: None,
            interrupted: None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Count,
    Duration,
    Signal,
    Output,
}

fn cannot_receive(error: &std::io::Error) -> Failure {
    Failure::local(format!("cannot receive: {error}"))
}

/// Waits for the next tick. Never returns if `interval` is `None`.
async fn tick(interval: &mut Option<Interval>) {
    match interval {
        Some(interval) => drop(interval.tick().await),
        None => std::future::pending().await,
    }
}
