//! A loop that sends datagrams on schedule, receives replies, and measures their round-trip times.

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::time::Duration;

use hdrhistogram::Histogram;
use tokio::time::Instant;

use crate::payloads::{Feeder, InputError, Payloads};
use crate::receiver::{Datagram, Details, Receiver};
use crate::sender::{Pace, Sender};
use crate::stamp::{Machine, Stamp};
use crate::table::is_unsent;
use netbelt_base::helpers::{at, or_never, unix_time};
use netbelt_base::latency::latency_histogram;
use netbelt_wire::defaults::{UDP_MAX_DATAGRAM, UDP_RECEIVE_BATCH};

#[derive(Debug, thiserror::Error)]
pub enum SendError {
    #[error(transparent)]
    Input(#[from] InputError),
    #[error(transparent)]
    Socket(#[from] io::Error),
    #[error(
        "cannot reach {0}: the datagram was still not sent after {1:?}, probably because no machine on the link has this address"
    )]
    Unsent(SocketAddr, Duration),
    /// Replies are missing. The text tells how many arrived.
    #[error("{0} from {1} within {2:?}")]
    Late(String, SocketAddr, Duration),
}

pub struct Plan {
    pub sender: Sender,
    pub to: SocketAddr,
    pub payloads: Payloads,
    /// Source of further lines from stdin. `None` if stdin is not used or has ended.
    pub feeder: Option<Feeder>,
    pub pace: Option<Pace>,
    /// Maximum number of datagrams.
    pub limit: u64,
    pub duration: Option<Duration>,
    /// Time to wait for replies after the last datagram. If `None`, nothing is received.
    pub wait_reply: Option<Duration>,
    /// If set, each datagram has a [`Stamp`] with this random id, which distinguishes it from those of other senders.
    pub run: Option<u64>,
}

#[derive(Debug)]
pub struct Totals {
    pub started: Instant,
    pub sent: u64,
    pub bytes: u64,
    pub last_sent_at: Option<Instant>,
    pub replies: u64,
    /// In nanoseconds. Set only with stamps.
    pub round_trips: Option<Histogram<u64>>,
}

/// The reason why [`SendLoop::next`] returned.
pub enum Step<T> {
    Interrupted(T),
    /// A batch of replies has arrived.
    Replies,
    Done,
}

pub struct SendLoop {
    pub plan: Plan,
    pub totals: Totals,
    /// An error from stdin. It is reported after all earlier lines have been sent.
    input_error: Option<InputError>,
    machine: Option<u64>,
    receiver: Receiver,
    is_sending: bool,
    /// The end of the time for sending, and afterwards of the wait for replies.
    end: Pin<Box<dyn Future<Output = ()>>>,
}

impl SendLoop {
    pub fn new(plan: Plan) -> Self {
        let machine = plan.run.and_then(|run| Machine::here().mark(run));
        let (started, round_trips) = (Instant::now(), plan.run.map(|_| latency_histogram()));
        let totals = Totals { started, sent: 0, bytes: 0, last_sent_at: None, replies: 0, round_trips };
        let kept = if plan.wait_reply.is_some() { UDP_MAX_DATAGRAM } else { 0 };
        let receiver = Receiver::new(UDP_RECEIVE_BATCH, kept, Details::None);
        let end = Box::pin(at(plan.duration.and_then(|duration| started.checked_add(duration))));
        Self { plan, totals, input_error: None, machine, receiver, is_sending: true, end }
    }

    /// Sends each datagram at its scheduled time, and then waits for the replies. Call it again until it fails or returns [`Step::Done`].
    /// `on_reply` receives each reply, with its number and its round-trip time if they are known.
    pub async fn next<T>(
        &mut self,
        interrupt: impl Future<Output = T>,
        mut on_reply: impl FnMut(&Datagram<'_>, Option<u64>, Option<Duration>),
    ) -> Result<Step<T>, SendError> {
        let Plan { pace, limit, wait_reply, run, .. } = self.plan;
        let mut interrupt = pin!(interrupt);
        while self.is_sending {
            let (sent, ready, started) = (self.totals.sent, self.plan.payloads.len() as u64, self.totals.started);
            if sent >= limit || self.plan.feeder.is_none() && ready == 0 {
                self.input_error.take().or((sent == 0).then_some(InputError::Empty)).map_or(Ok(()), Err)?;
                self.stop_sending()?;
                break;
            }
            let due = pace.map_or(u64::MAX, |pace| pace.due(started.elapsed()));
            let now = limit.min(due).saturating_sub(sent).min(ready) as usize;
            let next = pace.filter(|_| now == 0 && ready > 0).and_then(|pace| started.checked_add(pace.time_of(sent)?));
            let mut lines = Vec::new();
            tokio::select! {
                biased;
                result = &mut interrupt => return Ok(Step::Interrupted(result)),
                () = &mut self.end => self.stop_sending()?,
                received = self.receiver.receive(self.plan.sender.socket(), usize::MAX, |reply| {
                    self.totals.record(&reply, run, &mut on_reply);
                }), if wait_reply.is_some() => return Ok(received.map(|_| Step::Replies)?),
                ready = self.plan.sender.ready(), if now > 0 => ready.and_then(|()| self.send_now(now))?,
                () = at(next), if next.is_some() => {}
                count = or_never(self.plan.feeder.as_mut().map(|feeder| feeder.recv_many(&mut lines, UDP_RECEIVE_BATCH))), if ready == 0 => {
                    if count == 0 {
                        self.plan.feeder = None; // the input has ended
                    }
                    for line in lines {
                        match line {
                            Ok(line) => self.plan.payloads.add(line),
                            Err(bad) => (self.plan.feeder, self.input_error) = (None, Some(bad)),
                        }
                    }
                }
            }
        }
        let (Plan { sender, to, .. }, &Totals { sent, replies, .. }) = (&self.plan, &self.totals);
        // For multicast and broadcast, the expected number of replies is unknown.
        let Some(timeout) = wait_reply.filter(|_| sent > 0 && (replies < sent || sender.is_to_many())) else {
            return Ok(Step::Done);
        };
        tokio::select! {
            biased;
            result = interrupt => Ok(Step::Interrupted(result)),
            received = self.receiver.receive(sender.socket(), usize::MAX, |reply| {
                self.totals.record(&reply, run, &mut on_reply);
            }) => Ok(received.map(|_| Step::Replies)?),
            () = &mut self.end => match replies {
                // The datagram may be queued until ARP or neighbour discovery ends. The kernel takes seconds to report their failure.
                0 if is_unsent(sender.socket()) == Some(true) => Err(SendError::Unsent(*to, timeout)),
                0 => Err(SendError::Late("no reply".to_owned(), *to, timeout)),
                _ if sender.is_to_many() => Ok(Step::Done),
                _ => Err(SendError::Late(format!("only {replies} of {sent} replies"), *to, timeout)),
            },
        }
    }

    /// Sends up to `count` datagrams, as many as the socket accepts without blocking.
    fn send_now(&mut self, count: usize) -> io::Result<()> {
        let stamp = self.stamp();
        let sent = self.plan.sender.send(&self.plan.payloads.next(self.totals.sent, count, stamp))?;
        if sent > 0 {
            self.totals.bytes += self.plan.payloads.mark_sent(sent);
            self.totals.sent += sent as u64;
            self.totals.last_sent_at = Some(Instant::now());
        }
        Ok(())
    }

    fn stop_sending(&mut self) -> io::Result<()> {
        let end = self.totals.last_sent_at.zip(self.plan.wait_reply).and_then(|(last, wait)| last.checked_add(wait));
        (self.is_sending, self.end) = (false, Box::pin(at(end)));
        // Check for an ICMP error. If the receiver is local or nearby and its port is closed, that error has already arrived.
        self.plan.sender.check()
    }

    /// Returns the header for a datagram that is about to be sent.
    fn stamp(&self) -> Option<Stamp> {
        let (run, number, since) = (self.plan.run?, self.totals.sent, self.totals.started.elapsed());
        Some(Stamp { is_end: false, run, number, at: unix_time(), since, machine: self.machine })
    }

    /// With stamps, sends a final datagram with the number of datagrams sent. A copy can be lost, so it is sent several times. The pauses
    /// add up to a third of a second, so that a full queue can drain before the last copy.
    pub async fn send_end_marker(&self) {
        if self.plan.run.is_none() || self.totals.sent == 0 {
            return;
        }
        for pause in [0, 10, 20, 40, 80, 160] {
            tokio::time::sleep(Duration::from_millis(pause)).await;
            let end = self.stamp().map(|stamp| Stamp { is_end: true, ..stamp }.bytes());
            if end.is_some_and(|end| self.plan.sender.send(&[&end]).is_err()) {
                return; // the listener is absent or has exited
            }
        }
    }
}

impl Totals {
    fn record(
        &mut self,
        reply: &Datagram<'_>,
        run: Option<u64>,
        on_reply: impl FnOnce(&Datagram<'_>, Option<u64>, Option<Duration>),
    ) {
        self.replies += 1;
        if let Some(times) = &mut self.round_trips
            && let Some(stamp) = Stamp::read(reply.bytes).filter(|stamp| Some(stamp.run) == run)
        {
            let round_trip = self.started.elapsed().checked_sub(stamp.since);
            times.saturating_record(round_trip.unwrap_or_default().as_nanos() as u64);
            return on_reply(reply, Some(stamp.number), round_trip);
        }
        // Without an echoed stamp, the round-trip time is known only if one datagram was sent.
        on_reply(reply, None, self.last_sent_at.filter(|_| self.sent == 1).map(|last| last.elapsed()));
    }
}
