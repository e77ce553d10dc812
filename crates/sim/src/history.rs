//! Checks whether the client operations on one key are linearizable.
//!
//! The search follows Wing and Gong, "Testing and Verifying Concurrent Objects" (1993), with the cache of visited configurations from Lowe,
//! "Testing for Linearizability" (2017). Each key is checked separately, because linearizability is a local property (Herlihy and Wing,
//! 1990).

use std::collections::HashSet;
use std::hash::Hash;

/// An operation on an object whose state is `S`.
pub trait Operation<S> {
    /// Applies the operation to `state` and returns the new state. Returns `None` if the result that the client saw is impossible in
    /// `state`. An operation with an unknown result is possible in any state.
    fn apply(&self, state: &S) -> Option<S>;
}

#[derive(Clone, Debug)]
pub struct Span<O> {
    pub called: u64,
    /// Time at which the operation returned. If `None`, the operation may take effect at any time after the call, or never.
    pub returned: Option<u64>,
    /// The operation with its result.
    pub operation: O,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// At least one order of the operations explains every result.
    Linearizable,
    /// No order of the operations explains every result.
    Violation,
    /// The search was abandoned because it reached `max_configurations`.
    Undecided,
}

/// Searches for an order of the operations that explains every result, starting from the state `initial`. Stops after `max_configurations`
/// search states.
pub fn check<S, O>(history: &[Span<O>], initial: S, max_configurations: usize) -> Verdict
where
    S: Clone + Eq + Hash,
    O: Operation<S>,
{
    let mut done: Vec<_> = history.iter().filter(|span| span.returned.is_some()).collect();
    done.sort_by_key(|span| span.called);
    let open: Vec<_> = history.iter().filter(|span| span.returned.is_none()).collect();

    let start = Configuration { low: 0, above: Vec::new(), open_used: Vec::new(), state: initial };
    let mut visited = HashSet::from([start.clone()]);
    let mut stack = vec![start];
    while let Some(configuration) = stack.pop() {
        if configuration.low == done.len() {
            return Verdict::Linearizable;
        }
        if visited.len() > max_configurations {
            return Verdict::Undecided;
        }
        // Find the operations that can come next. An operation cannot come next if another remaining operation returned before it started.
        let mut earliest_return = u64::MAX;
        let mut candidates = Vec::new();
        for (place, span) in done.iter().enumerate().skip(configuration.low) {
            if span.called > earliest_return {
                break;
            }
            if !configuration.above.contains(&place) {
                earliest_return = earliest_return.min(span.returned.expect("it is done"));
                candidates.push(place);
            }
        }
        for (place, span) in open.iter().enumerate() {
            if span.called <= earliest_return && !configuration.open_used.contains(&place) {
                let Some(state) = span.operation.apply(&configuration.state) else { continue };
                if state == configuration.state {
                    continue; // an unanswered operation that changes nothing can be left out
                }
                let mut next = configuration.clone();
                next.state = state;
                next.open_used.push(place);
                next.open_used.sort_unstable();
                if visited.insert(next.clone()) {
                    stack.push(next);
                }
            }
        }
        for &place in candidates.iter().rev() {
            if done[place].called > earliest_return {
                continue;
            }
            let Some(state) = done[place].operation.apply(&configuration.state) else { continue };
            let next = configuration.with(place, state);
            if visited.insert(next.clone()) {
                stack.push(next);
            }
        }
    }
    Verdict::Violation
}

/// A search state: the operations that the search has placed in a sequential order so far, and the resulting state of the object.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Configuration<S> {
    /// The completed operations are sorted by start time. The first `low` of them are all in the sequential order already.
    low: usize,
    /// Indices above `low` of completed operations that are in the sequential order already, in ascending order.
    above: Vec<usize>,
    /// Indices of the operations that never got a response and are in the sequential order already, in ascending order.
    open_used: Vec<usize>,
    state: S,
}

impl<S: Clone> Configuration<S> {
    fn with(&self, place: usize, state: S) -> Self {
        let mut above = self.above.clone();
        above.insert(above.partition_point(|other| *other < place), place);
        let run = above.iter().enumerate().take_while(|(offset, other)| **other == self.low + offset).count();
        above.drain(..run);
        Self { low: self.low + run, above, open_used: self.open_used.clone(), state }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A register that holds a number.
    #[derive(Clone, Debug)]
    enum Register {
        Write(u8),
        Read(u8),
    }

    impl Operation<u8> for Register {
        fn apply(&self, state: &u8) -> Option<u8> {
            match self {
                Self::Write(value) => Some(*value),
                Self::Read(seen) => (seen == state).then_some(*state),
            }
        }
    }

    fn span(called: u64, returned: impl Into<Option<u64>>, operation: Register) -> Span<Register> {
        Span { called, returned: returned.into(), operation }
    }

    fn verdict(history: &[Span<Register>]) -> Verdict {
        check(history, 0, 10_000)
    }

    #[test]
    fn read_may_see_old_or_new_value_during_write() {
        let write = span(0, 10, Register::Write(1));
        assert_eq!(verdict(&[write.clone(), span(5, 6, Register::Read(0))]), Verdict::Linearizable);
        assert_eq!(verdict(&[write, span(5, 6, Register::Read(1))]), Verdict::Linearizable);
    }

    #[test]
    fn checker_detects_stale_read_after_completed_write() {
        let stale = [span(0, 10, Register::Write(1)), span(11, 12, Register::Read(0))];
        assert_eq!(verdict(&stale), Verdict::Violation);
    }

    #[test]
    fn checker_rejects_old_value_after_new_value_was_read() {
        let back = [span(0, 10, Register::Write(1)), span(1, 2, Register::Read(1)), span(3, 4, Register::Read(0))];
        assert_eq!(verdict(&back), Verdict::Violation);
    }

    #[test]
    fn unanswered_write_takes_effect_at_most_once() {
        let lost = span(0, None, Register::Write(1));
        let other = span(3, 4, Register::Write(2));
        let late = [lost.clone(), span(1, 2, Register::Read(0)), other.clone(), span(5, 6, Register::Read(1))];
        assert_eq!(verdict(&late), Verdict::Linearizable);
        assert_eq!(verdict(&[lost.clone(), span(1, 2, Register::Read(0))]), Verdict::Linearizable);
        let twice = [lost, span(1, 2, Register::Read(1)), other, span(5, 6, Register::Read(1))];
        assert_eq!(verdict(&twice), Verdict::Violation);
    }

    #[test]
    fn operation_cannot_take_effect_before_it_starts() {
        let early = [span(0, 1, Register::Read(1)), span(2, None, Register::Write(1))];
        assert_eq!(verdict(&early), Verdict::Violation);
    }
}
