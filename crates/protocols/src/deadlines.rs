//! Lets a state machine track many deadlines with a single timer.

use netbelt_wire::time::Time;

use crate::protocol::{Effects, Protocol};

/// Keeps one timer set for the earliest of many deadlines. The caller stores the deadlines themselves.
///
/// If the earliest deadline is removed or postponed, the timer keeps its setting and fires early. Removal is therefore free, and
/// registering a deadline usually costs only one comparison. This suits the common case, in which deadlines are removed before they expire.
#[derive(Clone, Debug)]
pub struct Deadlines<T> {
    timer: T,
    fires_at: Option<Time>,
}

impl<T: Copy> Deadlines<T> {
    pub const fn on(timer: T) -> Self {
        Self { timer, fires_at: None }
    }

    /// Registers a deadline: makes the timer fire no later than `at`.
    pub fn set<P: Protocol<Timer = T>>(&mut self, now: Time, at: Time, out: &mut Effects<P>) {
        if self.fires_at.is_none_or(|rings_at| at < rings_at) {
            self.arm(now, at, out);
        }
    }

    /// Makes the timer fire as soon as all queued inputs have been processed, even if no deadline is due.
    pub fn ring_soon<P: Protocol<Timer = T>>(&mut self, out: &mut Effects<P>) {
        self.arm(Time::ZERO, Time::ZERO, out);
    }

    /// Returns the keys of the expired `deadlines` in input order, and sets the timer for the earliest remaining deadline. Call this when
    /// the timer fires.
    pub fn take_due<P: Protocol<Timer = T>, K>(
        &mut self,
        now: Time,
        deadlines: impl Iterator<Item = (K, Time)>,
        out: &mut Effects<P>,
    ) -> Vec<K> {
        let (due, left): (Vec<_>, Vec<_>) = deadlines.partition(|(_, at)| *at <= now);
        self.rearm(now, left.into_iter().map(|(_, at)| at), out);
        due.into_iter().map(|(key, _)| key).collect()
    }

    /// Sets the timer for the earliest of `deadlines`, replacing its previous setting. `deadlines` must contain all remaining deadlines.
    pub fn rearm<P: Protocol<Timer = T>>(
        &mut self,
        now: Time,
        deadlines: impl Iterator<Item = Time>,
        out: &mut Effects<P>,
    ) {
        self.fires_at = None;
        if let Some(earliest) = deadlines.min() {
            self.arm(now, earliest, out);
        }
    }

    fn arm<P: Protocol<Timer = T>>(&mut self, now: Time, at: Time, out: &mut Effects<P>) {
        self.fires_at = Some(at);
        let left = at.since(now);
        out.set_timer(self.timer, left..=left);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use super::*;
    use crate::protocol::testing::Bench;
    use crate::protocol::{Input, NoRecord};

    /// A test machine that emits the key of each deadline that expires.
    struct Alarms {
        by_key: BTreeMap<char, Time>,
        deadlines: Deadlines<()>,
    }

    impl Alarms {
        fn start() -> Bench<Self> {
            Bench::start(Self { by_key: BTreeMap::new(), deadlines: Deadlines::on(()) })
        }
    }

    impl Protocol for Alarms {
        type Peer = u8;
        type Message = char;
        type Command = (char, u64);
        type Timer = ();
        type Record = NoRecord;
        type Event = char;

        fn step(&mut self, now: Time, input: Input<Self>, out: &mut Effects<Self>) {
            match input {
                Input::Requested((key, seconds)) => {
                    let at = now + Duration::from_secs(seconds);
                    self.by_key.insert(key, at);
                    self.deadlines.set(now, at, out);
                }
                Input::Received { message: key, .. } => drop(self.by_key.remove(&key)),
                Input::Elapsed(()) => {
                    let all = self.by_key.iter().map(|(key, at)| (*key, *at));
                    for key in self.deadlines.take_due(now, all, out) {
                        self.by_key.remove(&key);
                        out.emit(key);
                    }
                }
                Input::Started | Input::Synced { .. } => {}
            }
        }
    }

    /// Sets a deadline. Returns the new timer duration in seconds, or `None` if the timer was not changed.
    fn set(bench: &mut Bench<Alarms>, key: char, seconds: u64) -> Option<u64> {
        let effects = bench.step(Input::Requested((key, seconds)));
        effects.timers.get(&()).map(|length| length.end().as_secs())
    }

    #[test]
    fn timer_is_reset_only_for_earlier_deadline() {
        let mut bench = Alarms::start();
        assert_eq!(set(&mut bench, 'b', 5), Some(5));
        assert_eq!(set(&mut bench, 'a', 7), None);
        assert_eq!(set(&mut bench, 'c', 5), None);
        assert_eq!(set(&mut bench, 'd', 3), Some(3));
        bench.step(Input::Received { from: 0, message: 'd' });
        bench.advance_time(Duration::from_secs(3));
        let early = bench.fire(());
        assert_eq!((early.events, early.timers[&()].end().as_secs()), (vec![], 2));
        assert_eq!(set(&mut bench, 'b', 9), None, "moved");
        bench.advance_time(Duration::from_secs(4));
        assert_eq!(bench.fire(()).events, ['a', 'c']);
        bench.advance_time(Duration::from_secs(5));
        let last = bench.fire(());
        assert_eq!((last.events, last.timers.len()), (vec!['b'], 0));
        assert_eq!(set(&mut bench, 'b', 1), Some(1), "it does not run any more");
    }

    #[test]
    fn timer_moves_to_next_deadline_after_firing() {
        let mut bench = Alarms::start();
        set(&mut bench, 'a', 1);
        set(&mut bench, 'b', 5);
        bench.advance_time(Duration::from_secs(1));
        let first = bench.fire(());
        assert_eq!((first.events, first.timers[&()].end().as_secs()), (vec!['a'], 4));
        assert_eq!(set(&mut bench, 'c', 2), Some(2));
        bench.advance_time(Duration::from_secs(4));
        assert_eq!(bench.fire(()).events, ['b', 'c']);
        assert_eq!(set(&mut bench, 'd', 9), Some(9), "nothing was left");
    }
}
