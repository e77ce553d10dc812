//! A minimal gossip protocol: every node has a number, and all nodes converge on the largest number.
//!
//! The protocol uses push-pull anti-entropy (Demers et al. 1987, "Epidemic algorithms for replicated database maintenance", §1.3). Once per
//! period, a node sends its number to a random peer. The peer responds if its own number is larger. A node without a disk restarts at zero
//! and learns the number again from its peers. A node with a disk persists its number before it sends or reports the number.

use std::fmt::Debug;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt::protocol::{Effects, Input, NoRecord, Protocol, Time, Wire, WireError, at_end};

/// Interval between two gossip rounds of a node.
const PERIOD: RangeInclusive<Duration> = Duration::from_millis(80)..=Duration::from_millis(120);

/// The gossip state machine without injected bugs. `R` is the type stored on disk: `Largest`, or `NoRecord` if the node has no disk.
pub(crate) type Gossip<R = NoRecord> = GossipNode<NO_BUG, R>;

/// Value of the `BUG` parameter for a correct node. The other values inject bugs, to prove that the checker can fail.
pub(crate) const NO_BUG: u8 = 0;
/// Bug: the node discards its number when it receives a smaller number.
pub(crate) const BUG_FORGETS: u8 = 1;
/// Bug: the node sends a number that it was never given.
pub(crate) const BUG_INVENTS: u8 = 2;
/// Bug: the node sends no messages.
pub(crate) const BUG_SENDS_NOTHING: u8 = 3;

/// The state machine of one gossip node. `BUG` selects the bug to inject, if any.
#[derive(Clone, Debug)]
pub(crate) struct GossipNode<const BUG: u8, R = NoRecord> {
    others: Vec<SocketAddr>,
    largest: u64,
    /// State of a linear congruential generator. A machine takes no randomness from the system, so that a simulation can be repeated.
    random: u64,
    record: PhantomData<R>,
}

/// A disk record that holds a node's number. The function `of` creates the record, or returns `None` if the node has no disk.
pub(crate) trait GossipRecord: Clone + Debug {
    fn of(largest: u64) -> Option<Self>;
}

impl GossipRecord for NoRecord {
    fn of(_: u64) -> Option<Self> {
        None
    }
}

impl GossipRecord for Largest {
    fn of(largest: u64) -> Option<Self> {
        Some(Self(largest))
    }
}

/// The largest number that a node knows. It serves both as the message and as the record on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Largest(pub(crate) u64);

/// A command that raises a node's number to the given value, unless it is already larger. Gossip then spreads the value to all nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Raise(pub(crate) u64);

/// Event that reports the node's new, larger number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Raised(pub(crate) u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GossipTimer;

impl<const BUG: u8> GossipNode<BUG> {
    /// Creates a node with the peers `others`. `seed` determines the random choice of a peer in each round.
    pub(crate) fn new(others: impl IntoIterator<Item = SocketAddr>, seed: u64) -> Self {
        Self::with_number(0, others, seed)
    }
}

impl Gossip<Largest> {
    /// Creates a node with a disk, and recovers its number from `records`.
    pub(crate) fn recovered(
        records: impl Iterator<Item = Largest>,
        others: impl IntoIterator<Item = SocketAddr>,
        seed: u64,
    ) -> Self {
        Self::with_number(records.map(|Largest(largest)| largest).max().unwrap_or(0), others, seed)
    }
}

impl<const BUG: u8, R: GossipRecord> GossipNode<BUG, R> {
    fn with_number(largest: u64, others: impl IntoIterator<Item = SocketAddr>, seed: u64) -> Self {
        Self { others: others.into_iter().collect(), largest, random: seed, record: PhantomData }
    }

    pub(crate) const fn largest(&self) -> u64 {
        self.largest
    }

    fn raise(&mut self, to: u64, out: &mut Effects<Self>) {
        if to > self.largest {
            self.largest = to;
            if let Some(record) = R::of(to) {
                out.persist(record);
            }
            out.emit(Raised(to));
        }
    }

    fn run_round(&mut self, out: &mut Effects<Self>) {
        if let Some(count) = u64::try_from(self.others.len()).ok().filter(|count| *count > 0) {
            self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let one = self.others[((self.random >> 33) % count) as usize];
            self.send_number(one, out);
        }
        out.set_timer(GossipTimer, PERIOD);
    }

    fn send_number(&self, peer: SocketAddr, out: &mut Effects<Self>) {
        match BUG {
            BUG_SENDS_NOTHING => {}
            BUG_INVENTS => out.send(peer, Largest(self.largest + 1_000_000)),
            _ => out.send(peer, Largest(self.largest)),
        }
    }
}

impl<const BUG: u8, R: GossipRecord> Protocol for GossipNode<BUG, R> {
    type Peer = SocketAddr;
    type Message = Largest;
    type Command = Raise;
    type Timer = GossipTimer;
    type Record = R;
    type Event = Raised;

    fn step(&mut self, _now: Time, input: Input<Self>, out: &mut Effects<Self>) {
        match input {
            Input::Started => out.set_timer(GossipTimer, PERIOD),
            Input::Elapsed(GossipTimer) => self.run_round(out),
            Input::Requested(Raise(to)) => self.raise(to, out),
            Input::Received { from, message: Largest(theirs) } => {
                if theirs < self.largest {
                    self.largest = if BUG == BUG_FORGETS { 0 } else { self.largest };
                    self.send_number(from, out);
                }
                self.raise(theirs, out);
            }
            Input::Synced { .. } => {}
        }
    }
}

impl Wire for Largest {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64(self.0);
    }

    fn decode(mut bytes: Bytes) -> Result<Self, WireError> {
        let largest = bytes.try_get_u64()?;
        at_end(&bytes)?;
        Ok(Self(largest))
    }
}
