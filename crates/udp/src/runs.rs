//! Computes loss, reordering, duplicates, jitter and latency for each run. A run is one sender's series of numbered datagrams.
//!
//! Each run has a unique id. Counting starts at sequence number 1, so that losses at the start are detected. If the sender started before
//! the listener, counting starts at the first datagram received. The sender ends a run with a marker that contains the number of datagrams
//! sent. Losses at the end of the run are known only after this marker has arrived.

use std::net::SocketAddr;
use std::time::Duration;

use hdrhistogram::Histogram;

use crate::stamp::{Machine, Stamp};

/// Maximum number of datagram series that `udp-listen` tracks at once.
const UDP_RUNS: usize = 256;
/// Number of recent sequence numbers that are remembered, to distinguish a late datagram from a duplicate. This covers two seconds at
/// 500,000 datagrams per second, and needs 128 KiB per sender. Must be a multiple of 64.
const UDP_LATE: u64 = 1 << 20;

/// Statistics for each recently active sender. A sender's series of numbered datagrams is called a run.
#[derive(Debug)]
pub struct Runs {
    /// Unix time at which tracking started. A sender that started later is counted from sequence number 1. A sender that started earlier is
    /// counted from the first of its datagrams that arrives.
    tracked_since: Duration,
    machine: Machine,
    /// Statistics for each series of datagrams, in the order in which the series were first seen.
    runs: Vec<Run>,
}

impl Runs {
    /// Creates empty statistics. `tracked_since` is the Unix time at which the listener started.
    pub fn new(tracked_since: Duration) -> Self {
        Self { tracked_since, machine: Machine::here(), runs: Vec::new() }
    }

    /// Records a datagram whose header is `stamp`. `at` is the Unix time of its arrival, if known.
    pub fn take(&mut self, stamp: &Stamp, from: SocketAddr, at: Option<Duration>) {
        let known = self.runs.iter().position(|run| run.id == stamp.run);
        if known.is_none() {
            let tracked_for = at.unwrap_or(self.tracked_since).saturating_sub(self.tracked_since);
            let is_whole = stamp.since <= tracked_for || (stamp.number == 1 && !stamp.is_end);
            if stamp.is_end && !is_whole {
                return; // nothing to count: the sender started before the tracking did, and only its end marker has arrived
            }
            self.evict_if_full();
            let is_here = stamp.machine.is_some() && self.machine.mark(stamp.run) == stamp.machine;
            self.runs.push(Run::new(stamp.run, from, if is_whole { 1 } else { stamp.number }, is_here));
        }
        let index = known.unwrap_or(self.runs.len() - 1);
        let run = &mut self.runs[index];
        run.last_arrival = run.last_arrival.max(at.unwrap_or_default());
        run.is_updated = true;
        if stamp.is_end {
            run.sent = run.sent.max(Some(stamp.number));
        } else {
            run.record(stamp, at);
        }
    }

    /// Returns the statistics for each series of datagrams, in the order in which the series were first seen.
    pub fn all(&self) -> &[Run] {
        &self.runs
    }

    /// Returns the statistics that have changed since the last call.
    pub fn news(&mut self) -> impl Iterator<Item = &Run> {
        self.runs.iter_mut().filter_map(|run| std::mem::take(&mut run.is_updated).then_some(&*run))
    }

    /// Removes the least recently active entry if `runs` is full.
    fn evict_if_full(&mut self) {
        if self.runs.len() < UDP_RUNS {
            return;
        }
        let oldest = self.runs.iter().enumerate().min_by_key(|(_, run)| run.last_arrival).map(|(index, _)| index);
        if let Some(index) = oldest {
            // The evicted sender may send again. Advance `tracked_since`, so that its earlier datagrams do not count as lost in that case.
            self.tracked_since = self.tracked_since.max(self.runs.remove(index).last_arrival);
        }
    }
}

#[derive(Debug)]
pub struct Run {
    pub id: u64,
    /// Source address of the first datagram received.
    pub from: SocketAddr,
    /// The first sequence number that is counted. Greater than 1 if the sender started before the listener.
    pub first: u64,
    /// Number of datagrams sent. `None` until the sender's final datagram, which reports this number, has arrived.
    pub sent: Option<u64>,
    /// Number of datagrams received, without duplicates.
    pub received: u64,
    /// Number of datagrams that arrived after a datagram with a higher sequence number (RFC 4737, 3.3).
    pub reordered: u64,
    pub duplicates: u64,
    /// One-way latencies in nanoseconds. `None` unless sender and listener use the same clock.
    pub latency: Option<Histogram<u64>>,
    jitter: Jitter,
    seen: SequenceWindow,
    last_arrival: Duration,
    is_updated: bool,
}

impl Run {
    fn new(id: u64, from: SocketAddr, first: u64, has_our_clock: bool) -> Self {
        Self {
            id,
            from,
            first,
            sent: None,
            received: 0,
            reordered: 0,
            duplicates: 0,
            latency: has_our_clock.then(netbelt_base::latency::latency_histogram),
            jitter: Jitter::default(),
            seen: SequenceWindow::new(first),
            last_arrival: Duration::ZERO,
            is_updated: true,
        }
    }

    /// Returns the number of datagrams that are known to have been sent but have not arrived.
    pub fn lost(&self) -> u64 {
        self.expected() - self.received
    }

    /// Returns the number of datagrams that are known to have been sent, starting at sequence number `self.first`.
    pub fn expected(&self) -> u64 {
        self.seen.highest.max(self.sent.unwrap_or_default()) - (self.first - 1)
    }

    /// Returns the interarrival jitter in nanoseconds, or `None` before the second datagram.
    pub fn jitter(&self) -> Option<f64> {
        self.jitter.estimate
    }

    fn record(&mut self, stamp: &Stamp, at: Option<Duration>) {
        if let Some(at) = at {
            self.jitter.record(at, stamp.since);
        }
        match self.seen.record(stamp.number) {
            Order::Next => self.received += 1,
            Order::Reordered => {
                self.received += 1;
                self.reordered += 1;
            }
            Order::Duplicate => {
                self.duplicates += 1;
                return;
            }
            Order::TooLate => return,
        }
        if let (Some(latency), Some(time)) = (&mut self.latency, at.and_then(|at| at.checked_sub(stamp.at))) {
            latency.saturating_record(time.as_nanos() as u64);
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    /// The datagram has the highest number so far.
    Next,
    /// The datagram arrived after a datagram with a higher number.
    Reordered,
    Duplicate,
    /// The sequence number is too old to check whether the datagram is a duplicate, or is below `Run::first`. The datagram is not counted.
    TooLate,
}

/// A ring bitmap that records which of the last [`UDP_LATE`] sequence numbers have arrived.
#[derive(Debug)]
struct SequenceWindow {
    first: u64,
    highest: u64,
    words: Vec<u64>,
}

impl SequenceWindow {
    const WORDS: u64 = UDP_LATE / 64;

    fn new(first: u64) -> Self {
        Self { first, highest: first - 1, words: vec![0; Self::WORDS as usize] }
    }

    fn record(&mut self, number: u64) -> Order {
        let word = number / 64;
        let newest = self.highest / 64;
        if number < self.first || word + Self::WORDS <= newest {
            return Order::TooLate;
        }
        for new in (newest + 1).max((word + 1).saturating_sub(Self::WORDS))..=word {
            self.words[(new % Self::WORDS) as usize] = 0;
        }
        let word = &mut self.words[(word % Self::WORDS) as usize];
        let bit = 1 << (number % 64);
        if *word & bit != 0 {
            return Order::Duplicate;
        }
        *word |= bit;
        if number < self.highest {
            return Order::Reordered;
        }
        self.highest = number;
        Order::Next
    }
}

/// The interarrival jitter in nanoseconds. RFC 3550 defines it in section 6.4.1, and gives the algorithm in appendix A.8.
#[derive(Debug, Default)]
struct Jitter {
    /// Arrival time minus send time of the previous datagram. The times come from different clocks, so only changes are meaningful.
    transit: Option<u64>,
    estimate: Option<f64>,
}

impl Jitter {
    fn record(&mut self, arrived: Duration, sent: Duration) {
        let transit = (arrived.as_nanos() as u64).wrapping_sub(sent.as_nanos() as u64);
        if let Some(before) = self.transit.replace(transit) {
            let difference = (transit.wrapping_sub(before) as i64).unsigned_abs() as f64;
            let estimate = self.estimate.unwrap_or_default();
            self.estimate = Some(estimate + (difference - estimate) / 16.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    const START: Duration = Duration::from_secs(1_000_000);
    const FROM: ([u8; 4], u16) = ([192, 0, 2, 1], 5);

    /// Returns a datagram header with the given sequence number. The datagrams are sent at 1 ms intervals from `START`.
    fn stamp(run: u64, number: u64) -> Stamp {
        let since = Duration::from_millis(number);
        Stamp { is_end: false, run, number, at: START + since, since, machine: Machine::example().mark(run) }
    }

    fn runs_since(time: Duration) -> Runs {
        Runs { machine: Machine::example(), ..Runs::new(time) }
    }

    fn end(run: u64, sent: u64) -> Stamp {
        Stamp { is_end: true, ..stamp(run, sent) }
    }

    /// Records the given datagram headers in `runs`. Each datagram arrives `delay` after it was sent.
    fn deliver(runs: &mut Runs, stamps: &[Stamp], delay: Duration) {
        for stamp in stamps {
            runs.take(stamp, FROM.into(), Some(stamp.at + delay));
        }
    }

    fn only(runs: &Runs) -> &Run {
        let [run] = runs.all() else { panic!("{runs:?}") };
        run
    }

    fn counts(run: &Run) -> (u64, u64, u64, u64) {
        (run.received, run.lost(), run.reordered, run.duplicates)
    }

    #[test]
    fn listener_counts_lost_reordered_and_duplicate_datagrams() {
        let mut runs = runs_since(START);
        let numbers = [2, 3, 5, 4, 4, 3, 8]; // 1, 6 and 7 are missing
        deliver(&mut runs, &numbers.map(|number| stamp(1, number)), Duration::from_millis(1));
        assert_eq!(counts(only(&runs)), (5, 3, 1, 2));
        assert_eq!(only(&runs).sent, None);
        deliver(&mut runs, &[end(1, 10), end(1, 10)], Duration::from_millis(1));
        assert_eq!((counts(only(&runs)), only(&runs).sent), ((5, 5, 1, 2), Some(10)));
        deliver(&mut runs, &[stamp(1, 9)], Duration::from_millis(1)); // arrives after the end marker
        assert_eq!(counts(only(&runs)), (6, 4, 1, 2));
    }

    #[test]
    fn listener_reports_total_loss_if_only_end_marker_arrives() {
        let mut runs = runs_since(START);
        deliver(&mut runs, &[end(1, 10)], Duration::ZERO);
        assert_eq!((counts(only(&runs)), only(&runs).jitter()), ((0, 10, 0, 0), None));
    }

    #[test]
    fn listener_ignores_losses_from_before_it_started() {
        let mut runs = runs_since(START + Duration::from_millis(500));
        deliver(&mut runs, &[end(2, 3)], Duration::ZERO);
        assert!(runs.all().is_empty());
        deliver(&mut runs, &[stamp(1, 501), stamp(1, 500), stamp(1, 503), end(1, 504)], Duration::ZERO);
        assert_eq!((only(&runs).first, counts(only(&runs))), (501, (2, 2, 0, 0)));
    }

    #[test]
    fn least_recently_active_sender_is_evicted() {
        let mut runs = runs_since(START);
        for run in 0..=UDP_RUNS as u64 {
            deliver(&mut runs, &[stamp(run, 1 + run), stamp(0, 1 + run)], Duration::ZERO);
        }
        let known: Vec<_> = runs.all().iter().map(|run| run.id).collect();
        assert_eq!((known.len(), known[0], known[1]), (UDP_RUNS, 0, 2));
        let count_updated = |runs: &mut Runs| runs.news().count();
        assert_eq!((count_updated(&mut runs), count_updated(&mut runs)), (UDP_RUNS, 0));
        deliver(&mut runs, &[stamp(1, 1000)], Duration::ZERO); // an evicted sender resumes, and nothing counts as lost
        assert_eq!(runs.all().last().unwrap().lost(), 0);
        assert_eq!(count_updated(&mut runs), 1);
    }

    #[test]
    fn jitter_follows_rfc_3550() {
        let mut jitter = Jitter::default();
        let ms = Duration::from_millis;
        // Transit times of 10, 26, 10 and 10 ms give differences of 16, 16 and 0 ms.
        let mut expected = 0.0;
        for (arrived, sent, difference) in [(10, 0, 0.0), (46, 20, 16e6), (50, 40, 16e6), (70, 60, 0.0)] {
            jitter.record(START + ms(arrived), ms(sent));
            expected += (difference - expected) / 16.0;
            assert!(jitter.estimate.is_none_or(|estimate| estimate == expected), "{jitter:?} {expected}");
        }
        assert_eq!(jitter.estimate, Some(1e6 * (1.0 + 15.0 / 16.0) * 15.0 / 16.0));
    }

    #[test]
    fn latency_is_measured_only_if_sender_is_on_same_host() {
        let mut runs = runs_since(START);
        deliver(&mut runs, &[stamp(1, 1), stamp(1, 2)], Duration::from_micros(50));
        deliver(&mut runs, &[stamp(1, 2)], Duration::from_secs(1)); // a duplicate adds no latency sample
        let latency = only(&runs).latency.as_ref().unwrap();
        assert!(latency.len() == 2 && latency.max().abs_diff(50_000) < 50, "{}", latency.max());
        for machine in [None, Some(5)] {
            let mut runs = runs_since(START);
            deliver(&mut runs, &[Stamp { machine, ..stamp(1, 1) }], Duration::ZERO);
            assert!(only(&runs).latency.is_none());
        }
    }

    #[test]
    fn huge_sequence_number_does_not_overflow() {
        let mut runs = runs_since(START);
        deliver(&mut runs, &[stamp(1, 1), Stamp { number: u64::MAX, ..stamp(1, 1) }, stamp(1, 2)], Duration::ZERO);
        assert_eq!(counts(only(&runs)), (2, u64::MAX - 2, 0, 0));
    }

    proptest! {
        #[test]
        fn late_datagrams_are_distinguished_from_duplicates(
            steps in proptest::collection::vec((0..3 * UDP_LATE, 1..200_u64), 1..20),
        ) {
            let mut seen = SequenceWindow::new(1);
            let mut all = BTreeSet::new();
            let mut highest = 0;
            for (start, count) in steps {
                for number in start + 1..=start + count {
                    let expected = match number {
                        _ if number > highest => Order::Next,
                        _ if number / 64 + UDP_LATE / 64 <= highest / 64 => Order::TooLate,
                        _ if all.contains(&number) => Order::Duplicate,
                        _ => Order::Reordered,
                    };
                    prop_assert_eq!(seen.record(number), expected);
                    all.insert(number);
                    highest = highest.max(number);
                }
            }
        }
    }
}
