//! The contract between a protocol's state machine (a "machine") and the code that runs it and does its I/O (a "driver").
//!
//! A machine does no I/O. It takes an [`Input`] and the [`Time`], and returns an ordered list of [`Effect`]s. There are two drivers: `net`
//! uses real sockets and a real disk, and `sim` runs in virtual time. Both run the same machine through the same [`host`](crate::host).
//!
//! # The order of effects is the durability contract
//!
//! Effects after an [`Effect::Persist`] wait until that record is durable. Effects before it do not have to wait. So a node sends its vote
//! after the `Persist` of the vote. A leader may send its appends before its own `Persist`, so that its disk and its followers work in
//! parallel.
//!
//! A driver may delay an effect until later records are durable too, but never releases it before an earlier record is durable. From the
//! outside, the machine therefore looks like a slow machine that writes synchronously. The machine never has to check whether a write has
//! finished. The same rule allows group commit: the driver handles all queued inputs, writes all their records with one `fdatasync`, and
//! then releases the effects.
//!
//! Two effects never wait for the disk: [`Effect::Meanwhile`] and [`Effect::EmitAtOnce`]. They are for outputs that stay valid even if a
//! crash loses the pending writes. With them, a node with a slow disk can still send heartbeats and report timeouts.
//!
//! # Randomness comes from the driver
//!
//! The same inputs at the same times give the same effects. A machine may own a random generator, but the driver provides the seed. The
//! driver also draws the lengths of timers. The generator is `rand_chacha`, because its output is the same in every version. So a seed that
//! finds a bug also finds that bug in every later build.
//!
//! # Protocols that do not fit
//!
//! The trait has six associated types. A protocol that would need a seventh is written as ordinary asynchronous code instead.
//!
//! # Example: a protocol and a driver
//!
//! ```
//! use std::time::Duration;
//!
//! use netbelt_protocols::host::{Host, Output};
//! use netbelt_protocols::protocol::{Effects, Input, Protocol};
//! use netbelt_wire::time::Time;
//!
//! /// Counts received messages, and responds with the count once the count is durable.
//! struct Counter(u64);
//!
//! impl Protocol for Counter {
//!     type Peer = u8;
//!     type Message = u64;
//!     type Command = ();
//!     type Timer = ();
//!     type Record = u64;
//!     type Event = u64;
//!
//!     fn step(&mut self, _now: Time, input: Input<Self>, out: &mut Effects<Self>) {
//!         match input {
//!             Input::Started => out.set_timer((), Duration::from_secs(1)..=Duration::from_secs(2)),
//!             Input::Received { from, message: _ } => {
//!                 self.0 += 1;
//!                 out.persist(self.0);
//!                 out.send(from, self.0);
//!             }
//!             Input::Elapsed(()) | Input::Requested(()) => out.emit(self.0),
//!             Input::Synced { .. } => {}
//!         }
//!     }
//! }
//!
//! let now = Time::ZERO;
//! let mut host = Host::new(Counter(0), 1);
//! host.step(now, Input::Started);
//! host.step(now, Input::Received { from: 7, message: 0 });
//! assert!(host.next_output().is_none(), "the answer waits for the disk");
//! assert_eq!(host.take_batch(now), Some(vec![1])); // a driver writes and syncs this batch
//! host.batch_durable(now);
//! assert!(matches!(host.next_output(), Some(Output::Send { to: 7, message: 1 })));
//!
//! host.fire_due(now + Duration::from_secs(2)); // a driver sleeps until `next_deadline`
//! assert!(matches!(host.next_output(), Some(Output::Emit(1))));
//! ```

use std::fmt::{self, Debug};
use std::ops::RangeInclusive;
use std::time::Duration;

use netbelt_wire::time::Time;

#[cfg(test)]
pub(crate) mod testing;

/// The state machine of one node. The same inputs at the same times must give the same effects.
pub trait Protocol: Sized {
    /// The name of another node, such as its `SocketAddr`.
    type Peer: Copy + Ord + Debug;
    /// A decoded message between nodes.
    type Message: Clone + Debug;
    /// A request from the local application.
    type Command: Debug;
    /// The names of the machine's timers. At most one timer of each name runs at a time.
    type Timer: Copy + Ord + Debug;
    /// Data that must survive a crash. Recovery replays the records in the order in which they were persisted.
    type Record: Clone + Debug;
    /// A report to the local application.
    type Event: Debug;

    /// Handles one input at time `now`, and appends the resulting effects to `out` in order.
    fn step(&mut self, now: Time, input: Input<Self>, out: &mut Effects<Self>);

    /// Returns the approximate size of a record on disk. The caller uses it to limit the size of each disk write.
    fn record_bytes(_record: &Self::Record) -> usize {
        0
    }

    /// Handles a measurement of the driver. Like a timer, it may affect timing, but never safety.
    #[doc(hidden)]
    fn observe(&mut self, _now: Time, _observation: Observation<Self::Peer>, _out: &mut Effects<Self>) {}

    /// Returns the peers that may count this node's pulses as contact.
    #[doc(hidden)]
    fn audience(&self) -> Audience<Self::Peer> {
        Audience::Nobody
    }

    /// Returns the report for this node's pulses.
    #[doc(hidden)]
    fn pulse_report(&self, _now: Time) -> Option<Report> {
        None
    }

    /// Returns true if `message` is small, and should overtake the messages that wait for a slow link.
    #[doc(hidden)]
    fn is_urgent(_message: &Self::Message) -> bool {
        false
    }
}

/// What a driver has noticed about a link, or about its own process.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observation<P> {
    /// The peer runs, and has this node in its [`Audience`]. Its driver sends a pulse in each heartbeat interval, beside the messages.
    Pulse(P),
    /// The content of a pulse. A peer whose driver is busy sends none.
    Report(P, Report),
    /// At least [`PART_BYTES`] more of a large message have arrived from the peer, and the message is not complete yet.
    Receiving(P),
    /// A measured round trip to the peer, without the time for its disk.
    RoundTrip(P, Duration),
    /// A new connection to the peer is up. Earlier messages to the peer may have been lost.
    Connected(P),
    /// The connection to the peer has ended, and its address has refused a new one. Its process has probably ended.
    Refused(P),
    /// The earliest timer is overdue by this time, because this process did not run. Messages may be waiting.
    Late(Duration),
}

/// The least data that an [`Observation::Receiving`] stands for.
#[doc(hidden)]
pub const PART_BYTES: usize = 8 << 10;

/// A follower's figures, from which its leader decides whether to give way.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// Grows with the data that the follower receives or stores.
    pub bytes: u64,
    /// The longest time for an entry among members like this follower. `None` if it reaches no majority without its leader.
    pub delay: Option<Duration>,
}

/// The peers that receive an [`Observation::Pulse`] from a node.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Audience<P> {
    #[default]
    Nobody,
    One(P),
    All,
}

impl<P: PartialEq> Audience<P> {
    pub fn contains(&self, peer: &P) -> bool {
        match self {
            Self::Nobody => false,
            Self::One(one) => one == peer,
            Self::All => true,
        }
    }
}

/// The record type for machines that persist nothing.
#[derive(Clone, Debug)]
pub enum NoRecord {}

/// An input to a state machine.
pub enum Input<P: Protocol> {
    /// The first input after construction or recovery.
    Started,
    /// A message from a peer.
    Received {
        /// The sender. The transport determines this value, so it does not depend on the content of the message.
        from: P::Peer,
        /// The decoded message.
        message: P::Message,
    },
    /// A timer expired. Timers do not repeat.
    Elapsed(P::Timer),
    /// A request from the local application.
    Requested(P::Command),
    /// A disk write has completed. The driver itself releases the effects that waited for the write. A state machine therefore needs this
    /// input only to adapt its timeouts to the speed of the disk.
    Synced {
        /// How long the write and its sync took.
        took: Duration,
        /// True if further records are still waiting to become durable.
        more: bool,
    },
}

/// An action that a state machine asks its caller to carry out.
pub enum Effect<P: Protocol> {
    /// Make this record durable; every later effect waits for it.
    Persist(P::Record),
    /// Send a message. The message may be lost, delayed, duplicated or reordered.
    #[expect(missing_docs)]
    Send { to: P::Peer, message: P::Message },
    /// Start a timer with a random duration from the range, replacing any running timer of the same name. A timer of length zero expires
    /// once all queued inputs have been handled.
    SetTimer(P::Timer, RangeInclusive<Duration>),
    /// Stop a timer if it is running.
    CancelTimer(P::Timer),
    /// Report an event to the local application.
    Emit(P::Event),
    /// If a disk write is pending, send this message immediately, without waiting for the write. Otherwise drop the message. It is then
    /// redundant, because no write delays the regular messages.
    #[expect(missing_docs)]
    Meanwhile { to: P::Peer, message: P::Message },
    /// Report an event to the local application immediately, ahead of any effects that wait for the disk.
    EmitAtOnce(P::Event),
}

/// The effects of a step, in order. Effects after a `persist` wait until its record is durable.
pub struct Effects<P: Protocol>(Vec<Effect<P>>);

impl<P: Protocol> Effects<P> {
    /// Returns an empty list.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Appends [`Effect::Persist`].
    pub fn persist(&mut self, record: P::Record) {
        self.0.push(Effect::Persist(record));
    }

    /// Appends [`Effect::Send`].
    pub fn send(&mut self, to: P::Peer, message: P::Message) {
        self.0.push(Effect::Send { to, message });
    }

    /// Appends [`Effect::SetTimer`].
    pub fn set_timer(&mut self, timer: P::Timer, length: RangeInclusive<Duration>) {
        self.0.push(Effect::SetTimer(timer, length));
    }

    /// Appends [`Effect::CancelTimer`].
    pub fn cancel_timer(&mut self, timer: P::Timer) {
        self.0.push(Effect::CancelTimer(timer));
    }

    /// Appends [`Effect::Emit`].
    pub fn emit(&mut self, event: P::Event) {
        self.0.push(Effect::Emit(event));
    }

    /// Appends [`Effect::Meanwhile`].
    pub fn meanwhile(&mut self, to: P::Peer, message: P::Message) {
        self.0.push(Effect::Meanwhile { to, message });
    }

    /// Appends [`Effect::EmitAtOnce`].
    pub fn emit_at_once(&mut self, event: P::Event) {
        self.0.push(Effect::EmitAtOnce(event));
    }

    /// Removes and returns the effects in order. The list keeps its allocated capacity.
    pub fn drain(&mut self) -> impl Iterator<Item = Effect<P>> {
        self.0.drain(..)
    }

    /// Returns the effects in order.
    pub fn as_slice(&self) -> &[Effect<P>] {
        &self.0
    }
}

impl<P: Protocol> Default for Effects<P> {
    fn default() -> Self {
        Self::new()
    }
}

// Not derived, because a derived impl would needlessly require `P: Debug`.
impl<P: Protocol> Debug for Input<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started => f.write_str("Started"),
            Self::Received { from, message } => write!(f, "Received from {from:?}: {message:?}"),
            Self::Elapsed(timer) => write!(f, "Elapsed {timer:?}"),
            Self::Requested(command) => write!(f, "Requested {command:?}"),
            Self::Synced { took, more } => {
                write!(f, "Synced after {took:?}{}", if *more { ", with more to come" } else { "" })
            }
        }
    }
}

impl<P: Protocol> Debug for Effect<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Persist(record) => write!(f, "Persist {record:?}"),
            Self::Send { to, message } => write!(f, "Send to {to:?}: {message:?}"),
            Self::SetTimer(timer, length) => write!(f, "SetTimer {timer:?} {length:?}"),
            Self::CancelTimer(timer) => write!(f, "CancelTimer {timer:?}"),
            Self::Emit(event) => write!(f, "Emit {event:?}"),
            Self::Meanwhile { to, message } => write!(f, "Meanwhile to {to:?}: {message:?}"),
            Self::EmitAtOnce(event) => write!(f, "EmitAtOnce {event:?}"),
        }
    }
}

impl<P: Protocol> Debug for Effects<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.0).finish()
    }
}
