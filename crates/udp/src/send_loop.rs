//! A loop that sends datagrams on schedule, receives replies, and measures their round-trip times.

use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::time::Duration;

use hdrhistogram::Histogram;
use netbelt_base::helpers::{at, or_never, unix_time};
use netbelt_base::latency::latency_histogram;
use netbelt_wire::defaults::{UDP_MAX_DATAGRAM, UDP_RCVBUF, UDP_RECEIVE_BATCH};
use tokio::time::Instant;

use crate::payloads::{Feeder, InputError, Payloads};
use crate::receiver::{Datagram, Details, Receiver};
use crate::sender::{Pace, Sender};
use crate::stamp::{Machine, Stamp};
use crate::table::{dropped, is_unsent};

/// Default wait for an ICMP error from another machine. It covers a local network, and each call in a script pays it.
const UDP_WAIT_ERROR: Duration = Duration::from_millis(20);
/// An error from another machine within this time is taken for the answer to the first datagram.
const FIRST_ROUND_TRIP: Duration = Duration::from_millis(500);
/// Linux gives up on ARP and neighbour discovery after 3 s.
const NEIGHBOUR_DISCOVERY: Duration = Duration::from_secs(4);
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
    /// The part of `sent` that the kernel has rejected, for example while the link was down.
    pub rejected: u64,
    /// The first network error that the stream has outlasted.
    pub outage: Option<io::Error>,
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
    /// The first network error of a running stream, which continues.
    Outage,
    Done,
}

/// Decides whether a network error ends the stream. It does if the receiver is unreachable from the start.
#[derive(Clone, Copy)]
enum Path {
    Unused,
    /// Until this time, an error may belong to the first datagram.
    Unproven(Instant),
    /// Datagrams are still queued, so until this time, the address may turn out to be unused.
    Resolving(Instant),
    Proven,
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
    path: Path,
    /// Whether the last send call failed.
    is_retry: bool,
    /// The end of the time for sending, and afterwards of the wait for replies.
    end: Pin<Box<dyn Future<Output = ()>>>,
}

impl SendLoop {
    pub fn new(plan: Plan) -> Self {
        let machine = plan.run.and_then(|run| Machine::here().mark(run));
        let started = Instant::now();
        let round_trips = plan.run.map(|_| latency_histogram());
        let totals = Totals {
            started,
            sent: 0,
            dropped: 0,
            rejected: 0,
            outage: None,
            bytes: 0,
            last_sent_at: None,
            replies: 0,
            round_trips,
        };
        let kept = if plan.wait_reply.is_some() { UDP_MAX_DATAGRAM } else { 0 };
        let receiver = Receiver::new(UDP_RECEIVE_BATCH, kept, Details::None);
        let end = Box::pin(at(plan.duration.and_then(|duration| started.checked_add(duration))));
        Self {
            plan,
            totals,
            input_error: None,
            machine,
            receiver,
            phase: Phase::Sending,
            path: Path::Unused,
            is_retry: false,
            end,
        }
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
            let sent = self.totals.sent;
            let ready = self.plan.payloads.len() as u64;
            let started = self.totals.started;
            if sent >= limit || (self.plan.feeder.is_none() && ready == 0) {
                self.input_error.take().or((sent == 0).then_some(InputError::Empty)).map_or(Ok(()), Err)?;
                self.stop_sending()?;
                break;
            }
            let trial_end = self.update_path()?;
            let due = pace.map_or(u64::MAX, |pace| pace.due(started.elapsed()));
            let now = limit.min(due).saturating_sub(sent).min(ready) as usize;
            let next = if now == 0 && ready > 0 {
                pace.and_then(|pace| started.checked_add(pace.time_of(sent)?))
            } else {
                None
            };
            let mut lines = Vec::new();
            let mut error = None;
            tokio::select! {
                biased;
                result = &mut interrupt => return Ok(Step::Interrupted(result)),
                () = &mut self.end => self.stop_sending()?,
                received = self.receiver.receive(self.plan.sender.socket(), usize::MAX, |reply| {
                    self.totals.record(&reply, run, &mut on_reply);
                }), if wait_reply.is_some() => match received {
                    Ok(_) => {
                        self.path = Path::Proven;
                        return Ok(Step::Replies);
                    }
                    Err(failure) => error = Some(failure),
                },
                ready = self.plan.sender.ready(), if now > 0 => {
                    ready?;
                    error = self.send_now(now).err();
                    // After an error, tokio always reports the socket as writable.
                    if self.totals.outage.is_some() && error.is_none() && self.totals.sent == sent {
                        tokio::time::sleep(Duration::from_millis(1)).await;
                    }
                }
                () = at(next), if next.is_some() => {}
                count = or_never(self.plan.feeder.as_mut().map(|feeder| feeder.recv_many(&mut lines, UDP_RECEIVE_BATCH))), if ready == 0 => {
                    if count == 0 {
                        self.plan.feeder = None; // the input has ended
                    }
                    for line in lines {
                        match line {
                            Ok(line) => self.plan.payloads.add(line),
                            Err(bad) => {
                                self.plan.feeder = None;
                                self.input_error = Some(bad);
                            }
                        }
                    }
                }
                failure = self.plan.sender.next_error(), if ready == 0 || trial_end.is_some() => error = Some(failure),
                () = at(trial_end), if trial_end.is_some() => {}
            }
            if let Some(error) = error {
                if self.is_fatal(&error) {
                    return Err(error.into());
                }
                netbelt_os::udp::discard_errors(self.plan.sender.socket());
                if self.totals.outage.is_none() {
                    self.totals.outage = Some(error);
                    return Ok(Step::Outage);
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
        let Plan { sender, to, run, .. } = &self.plan;
        let &Totals { sent, replies, .. } = &self.totals;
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

    /// Returns false if no ICMP error can arrive later. A group sends none, and Linux reports its own closed ports within the send call.
    fn has_late_errors(&self) -> bool {
        let Plan { sender, to, .. } = &self.plan;
        let is_here = to.ip().is_loopback()
            || to.ip().is_unspecified()
            || sender.socket().local_addr().is_ok_and(|own| own.ip() == to.ip());
        !sender.is_to_many() && (!is_here || netbelt_os::is_portable())
    }

    fn error_wait(&self) -> Duration {
        self.plan.wait_error.unwrap_or(if self.has_late_errors() { UDP_WAIT_ERROR } else { Duration::ZERO })
    }

    /// Returns the time of the next change of `path`. Fails if the first datagram has caused an error.
    fn update_path(&mut self) -> io::Result<Option<Instant>> {
        loop {
            self.path = match self.path {
                Path::Proven => return Ok(None),
                Path::Unused if self.totals.sent == 0 => return Ok(None),
                Path::Unused if self.has_late_errors() => {
                    Path::Unproven(Instant::now() + FIRST_ROUND_TRIP.max(self.error_wait()))
                }
                Path::Unused => self.plan.sender.check().map(|()| Path::Proven)?,
                Path::Unproven(end) | Path::Resolving(end) if Instant::now() < end => return Ok(Some(end)),
                Path::Unproven(end) => {
                    self.plan.sender.check()?;
                    let is_queued = is_unsent(self.plan.sender.socket()) == Some(true);
                    if is_queued { Path::Resolving(end + NEIGHBOUR_DISCOVERY) } else { Path::Proven }
                }
                Path::Resolving(_) => Path::Proven,
            };
        }
    }

    fn is_fatal(&self, error: &io::Error) -> bool {
        match self.path {
            Path::Unused => true,
            // A router has reported a smaller MTU, so the kernel fragments the next datagrams if it may.
            _ if error.raw_os_error() == Some(nix::libc::EMSGSIZE) => self.plan.sender.forbids_fragments,
            Path::Unproven(_) => true,
            Path::Resolving(_) => error.kind() == io::ErrorKind::HostUnreachable,
            Path::Proven => false,
        }
    }

    /// Sends up to `count` datagrams, as many as the socket accepts without blocking.
    fn send_now(&mut self, count: usize) -> io::Result<()> {
        // A batch would hide the error of the first datagram.
        let count = if self.totals.sent == 0 { 1 } else { count };
        let stamp = self.stamp();
        let (sent, error) =
            match self.plan.sender.send_and_check(&self.plan.payloads.next(self.totals.sent, count, stamp)) {
                Ok(result) => result,
                // One failure may only report an earlier datagram. After two, these datagrams are lost, which keeps the schedule.
                Err(error) if self.is_retry && error.kind() != io::ErrorKind::ConnectionRefused => {
                    self.totals.rejected += count as u64;
                    (count, Some(error))
                }
                Err(error) => (0, Some(error)),
            };
        self.is_retry = sent == 0 && error.is_some();
        if sent > 0 {
            self.totals.bytes += self.plan.payloads.mark_sent(sent);
            self.totals.sent += sent as u64;
            self.totals.dropped = self.plan.sender.dropped();
            self.totals.last_sent_at = Some(Instant::now());
        }
        error.map_or(Ok(()), Err)
    }

    fn stop_sending(&mut self) -> io::Result<()> {
        let wait = self.plan.wait_reply.unwrap_or_else(|| self.error_wait());
        let end = self.totals.last_sent_at.and_then(|last| last.checked_add(wait));
        self.phase = Phase::Waiting;
        self.end = Box::pin(at(end));
        self.plan.sender.check()
    }

    /// Returns the header for a datagram that is about to be sent.
    fn stamp(&self) -> Option<Stamp> {
        let run = self.plan.run?;
        let number = self.totals.sent;
        let since = self.totals.started.elapsed();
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
            if end.is_some_and(|end| self.plan.sender.send(&[&end]).is_err()) && self.totals.outage.is_none() {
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
        let round_trip = if self.sent == 1 { self.last_sent_at.map(|last| last.elapsed()) } else { None };
        on_reply(reply, None, round_trip);
    }
}
