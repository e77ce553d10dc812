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
use crate::table::{dropped, is_unsent};
use netbelt_base::helpers::{at, or_never, unix_time};
use netbelt_base::latency::latency_histogram;
use netbelt_wire::defaults::{UDP_MAX_DATAGRAM, UDP_RCVBUF, UDP_RECEIVE_BATCH};

/// Default wait for an ICMP error from another machine. It covers a local network, and each call in a script pays it.
const UDP_WAIT_ERROR: Duration = Duration::from_millis(20);
/// Bounds the replies that are read after the deadline, so that a flood cannot prolong the wait. The receive buffer holds fewer.
const UDP_QUEUED_REPLIES: usize = UDP_RCVBUF / 128;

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
    #[error("{0} of the replies reached this machine, but were dropped because the receive buffer was full")]
    Overflow(u64),
}

/// The replies that end the wait.
#[derive(Clone, Copy, Debug)]
pub enum Replies {
    Count(u64),
    /// The wait takes its whole time, and one reply is a success.
    All,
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
    /// Time to wait for replies after the last datagram. If `None`, replies are ignored.
    pub wait_reply: Option<Duration>,
    /// By default one for each datagram, or all for a multicast or broadcast address.
    pub replies: Option<Replies>,
    /// Time to wait for an ICMP error after the last datagram, without `wait_reply`. The default depends on the address.
    pub wait_error: Option<Duration>,
    /// If set, each datagram has a [`Stamp`] with this random id, which distinguishes it from those of other senders.
    pub run: Option<u64>,
}

#[derive(Debug)]
pub struct Totals {
    pub started: Instant,
    pub sent: u64,
    /// The part of `sent` that a full queue of this machine has dropped.
    pub dropped: u64,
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

enum Phase {
    Sending,
    Waiting,
    /// The wait has ended, and up to this many replies are still read from the buffer.
    Draining(usize),
}

pub struct SendLoop {
    pub plan: Plan,
    pub totals: Totals,
    /// An error from stdin. It is reported after all earlier lines have been sent.
    input_error: Option<InputError>,
    machine: Option<u64>,
    receiver: Receiver,
    phase: Phase,
    /// The end of the time for sending, and afterwards of the wait for replies.
    end: Pin<Box<dyn Future<Output = ()>>>,
}

impl SendLoop {
    pub fn new(plan: Plan) -> Self {
        let machine = plan.run.and_then(|run| Machine::here().mark(run));
        let (started, round_trips) = (Instant::now(), plan.run.map(|_| latency_histogram()));
        let totals = Totals { started, sent: 0, dropped: 0, bytes: 0, last_sent_at: None, replies: 0, round_trips };
        let kept = if plan.wait_reply.is_some() { UDP_MAX_DATAGRAM } else { 0 };
        let receiver = Receiver::new(UDP_RECEIVE_BATCH, kept, Details::None);
        let end = Box::pin(at(plan.duration.and_then(|duration| started.checked_add(duration))));
        Self { plan, totals, input_error: None, machine, receiver, phase: Phase::Sending, end }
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
        while matches!(self.phase, Phase::Sending) {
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
        match wait_reply {
            _ if self.totals.sent == 0 => Ok(Step::Done),
            Some(timeout) => self.wait_for_replies(timeout, interrupt, on_reply).await,
            None if self.error_wait().is_zero() => Ok(Step::Done),
            None => tokio::select! {
                biased;
                result = interrupt => Ok(Step::Interrupted(result)),
                // A reply proves that the port is open.
                received = self.receiver.receive(self.plan.sender.socket(), 1, |_| {}) => Ok(received.map(|_| Step::Done)?),
                () = &mut self.end => Ok(self.plan.sender.check().map(|()| Step::Done)?),
            },
        }
    }

    async fn wait_for_replies<T>(
        &mut self,
        timeout: Duration,
        interrupt: impl Future<Output = T>,
        mut on_reply: impl FnMut(&Datagram<'_>, Option<u64>, Option<Duration>),
    ) -> Result<Step<T>, SendError> {
        let (Plan { sender, to, run, .. }, &Totals { sent, replies, .. }) = (&self.plan, &self.totals);
        let wanted = self.plan.replies.unwrap_or(if sender.is_to_many() { Replies::All } else { Replies::Count(sent) });
        let at_most = match wanted {
            Replies::Count(count) if replies >= count => {
                // Later replies may have taken the place of dropped ones. The first one always fits.
                let lost =
                    self.plan.replies.and_then(|_| dropped(sender.socket())).filter(|&lost| lost > 0 && count > 1);
                return lost.map_or(Ok(Step::Done), |lost| Err(SendError::Overflow(lost)));
            }
            Replies::Count(count) if self.plan.replies.is_some() => (count - replies) as usize,
            Replies::Count(_) | Replies::All => usize::MAX,
        };
        let mut record = |reply: Datagram<'_>| self.totals.record(&reply, *run, &mut on_reply);
        if matches!(self.phase, Phase::Waiting) {
            tokio::select! {
                biased;
                result = interrupt => return Ok(Step::Interrupted(result)),
                () = &mut self.end => self.phase = Phase::Draining(UDP_QUEUED_REPLIES),
                received = self.receiver.receive(sender.socket(), at_most, &mut record) => {
                    return Ok(received.map(|_| Step::Replies)?);
                }
            }
        }
        if let Phase::Draining(left @ 1..) = self.phase {
            match self.receiver.take(sender.socket(), at_most.min(left), record) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                count => {
                    self.phase = Phase::Draining(left - count?);
                    return Ok(Step::Replies);
                }
            }
        }
        if let Some(count @ 1..) = dropped(sender.socket()) {
            return Err(SendError::Overflow(count));
        }
        match (replies, wanted) {
            // The datagram may be queued until ARP or neighbour discovery ends. The kernel takes seconds to report their failure.
            (0, _) if is_unsent(sender.socket()) == Some(true) => Err(SendError::Unsent(*to, timeout)),
            (0, _) => Err(SendError::Late("no reply".to_owned(), *to, timeout)),
            (_, Replies::All) => Ok(Step::Done),
            (_, Replies::Count(count)) => {
                Err(SendError::Late(format!("only {replies} of {count} replies"), *to, timeout))
            }
        }
    }

    /// Returns the time to wait for an ICMP error. A group sends none, and Linux reports its own closed ports within the send call.
    fn error_wait(&self) -> Duration {
        let Plan { sender, to, wait_error, .. } = &self.plan;
        let is_here = to.ip().is_loopback()
            || to.ip().is_unspecified()
            || sender.socket().local_addr().is_ok_and(|own| own.ip() == to.ip());
        let is_needless = sender.is_to_many() || is_here && !netbelt_os::is_portable();
        wait_error.unwrap_or(if is_needless { Duration::ZERO } else { UDP_WAIT_ERROR })
    }

    /// Sends up to `count` datagrams, as many as the socket accepts without blocking.
    fn send_now(&mut self, count: usize) -> io::Result<()> {
        let stamp = self.stamp();
        let sent = self.plan.sender.send(&self.plan.payloads.next(self.totals.sent, count, stamp))?;
        if sent > 0 {
            self.totals.bytes += self.plan.payloads.mark_sent(sent);
            self.totals.sent += sent as u64;
            self.totals.dropped = self.plan.sender.dropped();
            self.totals.last_sent_at = Some(Instant::now());
        }
        Ok(())
    }

    fn stop_sending(&mut self) -> io::Result<()> {
        let wait = self.plan.wait_reply.unwrap_or_else(|| self.error_wait());
        let end = self.totals.last_sent_at.and_then(|last| last.checked_add(wait));
        (self.phase, self.end) = (Phase::Waiting, Box::pin(at(end)));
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
