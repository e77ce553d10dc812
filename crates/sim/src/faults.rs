//! The kinds of simulated faults and their rates.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;

/// Interval at which the simulator decides whether to inject a partition, a crash or a pause.
pub const TICK: Duration = Duration::from_millis(10);

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Messages are lost.
    Loss,
    /// Messages arrive twice.
    Dup,
    /// Messages are delayed and reordered.
    Delay,
    /// A link is disconnected in one or both directions, or a node is isolated.
    Partition,
    /// Nodes crash and lose all state that is not durable.
    Crash,
    /// Nodes freeze for a while and then resume with their state intact.
    Pause,
    /// Disks are slow.
    Disk,
    /// A protocol-specific fault, identified by its name. The protocol's scenario injects it.
    Own(&'static str),
}

impl Kind {
    /// The kinds of faults that apply to every protocol.
    pub const ALL: [Self; 7] =
        [Self::Loss, Self::Dup, Self::Delay, Self::Partition, Self::Crash, Self::Pause, Self::Disk];

    /// Returns the name of this kind on the command line.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Loss => "loss",
            Self::Dup => "dup",
            Self::Delay => "delay",
            Self::Partition => "partition",
            Self::Crash => "crash",
            Self::Pause => "pause",
            Self::Disk => "disk",
            Self::Own(name) => name,
        }
    }

    /// Returns the index of this kind in [`Kind::ALL`], or `None` for a protocol-specific fault.
    const fn index(self) -> Option<usize> {
        match self {
            Self::Loss => Some(0),
            Self::Dup => Some(1),
            Self::Delay => Some(2),
            Self::Partition => Some(3),
            Self::Crash => Some(4),
            Self::Pause => Some(5),
            Self::Disk => Some(6),
            Self::Own(_) => None,
        }
    }
}

/// Number of injected faults of each kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The count for each kind in [`Kind::ALL`], in that order. An array is used for speed, because some counts change with every message.
    shared: [u64; Kind::ALL.len()],
    own: BTreeMap<&'static str, u64>,
}

impl Tally {
    /// Counts one fault.
    pub fn count(&mut self, kind: Kind) {
        *match kind.index() {
            Some(place) => &mut self.shared[place],
            None => self.own.entry(kind.as_str()).or_default(),
        } += 1;
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (count, more) in self.shared.iter_mut().zip(&other.shared) {
            *count += more;
        }
        for (name, more) in &other.own {
            *self.own.entry(name).or_default() += more;
        }
    }

    /// Returns the number of faults of this kind.
    pub fn of(&self, kind: Kind) -> u64 {
        match kind.index() {
            Some(place) => self.shared[place],
            None => self.own.get(kind.as_str()).copied().unwrap_or_default(),
        }
    }
}

/// Rates of faults. Probabilities are in millionths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Faults {
    /// Probability that a message is lost.
    pub loss: u32,
    /// Probability that a message arrives twice.
    pub duplication: u32,
    /// Range of message delays. Different delays reorder messages.
    pub delay: RangeInclusive<Duration>,
    /// Probability per tick of a partition. Three kinds are equally likely: a link is blocked in one direction, a link is blocked in both
    /// directions, or a node is isolated.
    pub cut: u32,
    /// Duration of a partition.
    pub cut_for: RangeInclusive<Duration>,
    /// Probability per tick that a node crashes and loses its unsynced writes.
    pub crash: u32,
    /// Probability that a node crashes right after a disk write completes. A crash is most dangerous at this moment.
    pub crash_on_sync: u32,
    /// Time for which a crashed node stays down.
    pub down_for: RangeInclusive<Duration>,
    /// Probability per tick that a node is paused.
    pub pause: u32,
    /// Duration of a pause.
    pub pause_for: RangeInclusive<Duration>,
    /// Probability that a disk write is slow.
    pub slow_disk: u32,
}

impl Faults {
    /// Returns the rates of a fast local network with healthy disks.
    pub const fn none() -> Self {
        Self {
            loss: 0,
            duplication: 0,
            delay: Duration::from_micros(100)..=Duration::from_millis(2),
            cut: 0,
            cut_for: Duration::ZERO..=Duration::ZERO,
            crash: 0,
            crash_on_sync: 0,
            down_for: Duration::ZERO..=Duration::ZERO,
            pause: 0,
            pause_for: Duration::ZERO..=Duration::ZERO,
            slow_disk: 0,
        }
    }

    /// Draws random fault rates, so that each kind of fault is absent for some seeds and rare or frequent for others.
    pub fn draw(rng: &mut ChaCha8Rng) -> Self {
        let mut up_to = |most| draw_rate(rng, most);
        Self {
            loss: up_to(300_000),
            duplication: up_to(500_000),
            delay: Duration::from_micros(100)..=Duration::from_micros(500 + u64::from(up_to(500_000))),
            cut: up_to(30_000),
            cut_for: Duration::from_millis(50)..=Duration::from_secs(3),
            crash: up_to(10_000),
            crash_on_sync: up_to(50_000),
            down_for: Duration::from_millis(1)..=Duration::from_millis(1 + u64::from(up_to(3_000))),
            pause: up_to(10_000),
            pause_for: Duration::from_millis(10)..=Duration::from_millis(1500),
            slow_disk: up_to(100_000),
        }
    }

    /// Disables the kinds of faults for which `is_enabled` returns false.
    #[must_use]
    pub fn only(self, is_enabled: impl Fn(Kind) -> bool) -> Self {
        let none = Self::none();
        let keep = |kind: Kind, rate: u32| if is_enabled(kind) { rate } else { 0 };
        Self {
            loss: keep(Kind::Loss, self.loss),
            duplication: keep(Kind::Dup, self.duplication),
            delay: if is_enabled(Kind::Delay) { self.delay } else { none.delay },
            cut: keep(Kind::Partition, self.cut),
            crash: keep(Kind::Crash, self.crash),
            crash_on_sync: keep(Kind::Crash, self.crash_on_sync),
            pause: keep(Kind::Pause, self.pause),
            slow_disk: keep(Kind::Disk, self.slow_disk),
            ..self
        }
    }
}

impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |length: &Duration| length.as_secs_f64() * 1e3;
        write!(
            f,
            "loss {:.1} %, duplication {:.1} %, delay {:.1} to {:.1} ms, cuts {:.2} %, crashes {:.2} % and {:.1} % of disk \
             writes (down up to {:.0} ms), pauses {:.2} %, slow disk writes {:.1} %",
            percent(self.loss),
            percent(self.duplication),
            ms(self.delay.start()),
            ms(self.delay.end()),
            percent(self.cut),
            percent(self.crash),
            percent(self.crash_on_sync),
            ms(self.down_for.end()),
            percent(self.pause),
            percent(self.slow_disk),
        )
    }
}

/// Converts a rate from millionths to percent.
pub fn percent(millionths: u32) -> f64 {
    f64::from(millionths) / 10_000.0
}

/// Draws a rate in millionths: zero in a quarter of the calls, otherwise a random value up to `max`.
pub fn draw_rate(rng: &mut ChaCha8Rng, max: u64) -> u32 {
    if rng.next_u64().is_multiple_of(4) { 0 } else { (rng.next_u64() % (max + 1)) as u32 }
}

/// Returns true with the given probability in millionths.
pub fn happens(rng: &mut ChaCha8Rng, millionths: u32) -> bool {
    millionths > 0 && rng.next_u64() % 1_000_000 < u64::from(millionths)
}

/// Draws a random duration from `range`, in whole microseconds.
pub fn draw_within(rng: &mut ChaCha8Rng, range: &RangeInclusive<Duration>) -> Duration {
    let spread = range.end().saturating_sub(*range.start()).as_micros() as u64;
    *range.start() + Duration::from_micros(rng.next_u64() % (spread + 1))
}

/// Returns a random element. Panics if `items` is empty.
pub fn pick<T: Clone>(rng: &mut ChaCha8Rng, items: &[T]) -> T {
    items[(rng.next_u64() % items.len() as u64) as usize].clone()
}

/// The random times at which a simulated operator sends its requests.
#[derive(Debug)]
pub(crate) struct Schedule {
    /// Time of the next request. `None` if the operator is stopped.
    pub(crate) next_at: Option<Time>,
    mean_interval: Duration,
}

impl Schedule {
    /// `rate` is the probability of a request per tick, in millionths.
    pub(crate) fn new(rate: u32) -> Self {
        let mean_interval = TICK.checked_div(rate).map_or(Duration::ZERO, |fraction| fraction * 1_000_000);
        Self { next_at: (rate > 0).then_some(Time::ZERO + mean_interval), mean_interval }
    }

    /// Returns true if a request is due, and then draws the time of the next one.
    pub(crate) fn take_due(&mut self, now: Time, rng: &mut ChaCha8Rng) -> bool {
        let Some(at) = self.next_at.as_mut().filter(|at| **at <= now) else { return false };
        *at = now + draw_within(rng, &(Duration::ZERO..=self.mean_interval * 2));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_fault_is_counted_separately() {
        let own = Kind::Own("members");
        let other = Kind::Own("others");
        let kinds: Vec<_> = Kind::ALL.into_iter().chain([own, other]).collect();
        for kind in &kinds {
            let mut tally = Tally::default();
            tally.count(*kind);
            tally.add(&tally.clone());
            assert!(kinds.iter().all(|of| tally.of(*of) == if of == kind { 2 } else { 0 }), "{kind:?}: {tally:?}");
        }
    }
}
