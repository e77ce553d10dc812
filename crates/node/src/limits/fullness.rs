//! Logs that a store is nearly full, or full.

use std::fmt::Display;

use netbelt_os::lock::Mutex;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    #[default]
    Roomy,
    NearlyFull,
    Full,
}

/// The state that was logged last, and the percentage of the limit that the data took then.
#[derive(Debug, Default)]
pub(super) struct Fullness(Mutex<(State, u128)>);

impl Fullness {
    /// With large values, the store rejects a write far below its limit.
    pub(super) fn log(&self, percent: u128, usage: impl Display, has_rejected: bool) {
        match self.update(percent, has_rejected) {
            Some(State::Full) => tracing::warn!("the store is full, and rejects writes that grow it: {usage}"),
            Some(State::NearlyFull) => tracing::warn!("the store is nearly full: {usage}"),
            Some(State::Roomy) | None => {}
        }
    }

    /// Returns the state if it is new. A state is new again once the data has shrunk by a quarter.
    fn update(&self, percent: u128, has_rejected: bool) -> Option<State> {
        let mut logged = self.0.lock();
        if percent < logged.1.min(100) * 3 / 4 {
            *logged = (State::Roomy, 0);
        }
        let state = match percent {
            _ if has_rejected => State::Full,
            99.. => State::Full,
            80.. => State::NearlyFull,
            _ => State::Roomy,
        };
        (state > logged.0).then(|| *logged = (state, percent)).map(|()| state)
    }
}

#[cfg(test)]
mod tests {
    use super::State::{Full, NearlyFull};
    use super::*;

    #[test]
    fn each_state_is_logged_once_until_the_store_has_room() {
        let fullness = Fullness::default();
        let logged = [79, 80, 79, 85, 99, 120, 90, 99, 73, 200, 80].map(|percent| fullness.update(percent, false));
        assert_eq!(logged, [None, Some(NearlyFull), None, None, Some(Full), None, None, None, None, Some(Full), None]);
    }

    #[test]
    fn rejection_far_below_the_limit_is_logged_once() {
        let fullness = Fullness::default();
        let steps = [(50, true), (50, false), (50, true), (30, false), (50, true)];
        let logged = steps.map(|(percent, has_rejected)| fullness.update(percent, has_rejected));
        assert_eq!(logged, [Some(Full), None, None, None, Some(Full)]);
    }
}
