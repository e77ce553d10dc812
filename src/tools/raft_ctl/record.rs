//! The value of the key `once/NAME`: the last run of a job, and its recent rounds. All times are seconds since 1970.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The clocks of the callers may differ by this much.
const MAX_SKEW: u64 = 3600;
/// Every record has this length, because a full store still lets a value be replaced by one of its size.
const RECORD_BYTES: usize = 512;

/// The round of a caller.
#[derive(Clone, Copy, Debug)]
pub(super) struct Round {
    pub(super) start: u64,
    pub(super) window: u64,
    /// The caller's clock.
    pub(super) now: u64,
}

impl Round {
    /// Returns true if `other` is so late that one of the two clocks is wrong. Such a round must not stop the job for ever.
    const fn is_far_before(self, other: u64) -> bool {
        other >= self.now.saturating_add(self.window).saturating_add(MAX_SKEW)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Due,
    Done,
    /// The record does not reach back to this round.
    Forgotten,
}

/// A finished run. Before the first one, the fields are null.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Run {
    pub(super) host: Option<String>,
    pub(super) token: Option<u64>,
    pub(super) start: Option<String>,
    pub(super) end: Option<String>,
    pub(super) exit: Option<u8>,
}

#[derive(Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Record {
    /// The latest round that has run. Callers of 0.8.0 read only this, and skip all earlier rounds.
    round: u64,
    #[serde(flatten)]
    last: Run,
    /// The rounds that have run, from the first of them on; never empty. A new record has 0, so that it reaches back to every round.
    #[serde(default, serialize_with = "to_differences", deserialize_with = "from_differences")]
    rounds: BTreeSet<u64>,
}

impl Default for Record {
    fn default() -> Self {
        Self { round: 0, last: Run::default(), rounds: BTreeSet::from([0]) }
    }
}

impl Record {
    pub(super) fn parse(bytes: &[u8]) -> serde_json::Result<Self> {
        let mut record: Self = serde_json::from_slice(bytes)?;
        if record.rounds.is_empty() {
            record.rounds.insert(record.round); // 0.8.0 writes no list
        }
        Ok(record)
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("a record is JSON");
        bytes.resize(RECORD_BYTES.max(bytes.len()), b' ');
        bytes
    }

    pub(super) fn status(&self, round: Round) -> Status {
        let reaches_back = |first: &u64| *first < round.start || round.is_far_before(*first);
        if self.rounds.iter().any(|done| done.abs_diff(round.start) < round.window) {
            Status::Done
        } else if self.rounds.first().is_none_or(reaches_back) {
            Status::Due
        } else {
            Status::Forgotten
        }
    }

    /// Adds the `run` of `round`. Its runner may have lost the lock, so that the record already has later runs.
    pub(super) fn add(&mut self, round: Round, run: &Run) {
        let is_overtaken = self.last.token > run.token && self.round >= round.start;
        if !is_overtaken {
            self.last = run.clone();
            if self.round < round.start || round.is_far_before(self.round) {
                self.round = round.start;
            }
        }
        // A list that started with a forgotten round would lack the runs between the two.
        if self.status(round) != Status::Forgotten {
            self.rounds.insert(round.start);
        }
        while self.rounds.len() > 1 && self.to_bytes().len() > RECORD_BYTES {
            // The rounds of a wrong clock would never become the oldest, and would fill the list.
            let far = self.rounds.iter().find(|other| round.is_far_before(**other));
            let oldest = self.rounds.iter().find(|other| **other != round.start);
            let spare = *far.or(oldest).expect("the list has another round");
            self.rounds.remove(&spare);
        }
    }
}

/// Writes each round as its distance from the previous one, so that an hour of minutes fits into a record.
fn to_differences<S: Serializer>(rounds: &BTreeSet<u64>, serializer: S) -> Result<S::Ok, S::Error> {
    let previous = [0].iter().chain(rounds);
    serializer.collect_seq(rounds.iter().zip(previous).map(|(round, previous)| round - previous))
}

fn from_differences<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeSet<u64>, D::Error> {
    let mut rounds = BTreeSet::new();
    for difference in Vec::<u64>::deserialize(deserializer)? {
        rounds.insert(difference.saturating_add(rounds.last().copied().unwrap_or(0)));
    }
    Ok(rounds)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    const DAY: u64 = 24 * 60;

    fn minute(number: u64) -> Round {
        let start = 1_900_000_020 + 60 * number;
        Round { start, window: 60, now: start + 1 }
    }

    /// Returns a run with the longest host name of Linux.
    fn run(number: u64) -> Run {
        let time = Some("2030-03-01T12:00:00.000Z".to_owned());
        let token = Some(10_000_000_000_000_000_000 + number);
        Run { host: Some("h".repeat(64)), token, start: time.clone(), end: time, exit: Some(255) }
    }

    fn after(minutes: impl IntoIterator<Item = u64>) -> Record {
        let mut record = Record::default();
        for (token, number) in (0..).zip(minutes) {
            record.add(minute(number), &run(token));
        }
        record
    }

    #[test]
    fn round_is_done_only_within_the_window_of_a_run() {
        let record = after([60]);
        for (number, window, status) in [
            (60, 60, Status::Done),
            (59, 60, Status::Due),
            (61, 60, Status::Due),
            (51, 600, Status::Done),
            (69, 600, Status::Done),
            (50, 600, Status::Due),
            (70, 600, Status::Due),
        ] {
            assert_eq!(record.status(Round { window, ..minute(number) }), status, "{number} {window}");
        }
    }

    #[test]
    fn full_record_keeps_an_hour_and_does_not_guess_earlier_rounds() {
        let record = after(DAY..DAY + 200);
        assert!((DAY + 130..DAY + 200).all(|number| record.status(minute(number)) == Status::Done));
        assert_eq!(record.status(minute(DAY + 100)), Status::Forgotten);
        assert_eq!(record.status(minute(0)), Status::Due);
    }

    #[test]
    fn rounds_of_a_clock_that_was_far_ahead_give_way() {
        let record = after((DAY..DAY + 200).chain(0..61));
        assert!((0..61).all(|number| record.status(minute(number)) == Status::Done));
        assert_eq!(record.round, minute(60).start);
    }

    #[test]
    fn slower_clock_replaces_the_last_run_but_not_the_latest_round() {
        let record = after([60, 5]);
        assert_eq!((record.round, record.last), (minute(60).start, run(1)));
    }

    #[test]
    fn late_run_keeps_the_later_one() {
        let mut record = Record::default();
        record.add(minute(2), &run(2));
        record.add(minute(0), &run(1));
        assert_eq!([0, 1, 2].map(|number| record.status(minute(number))), [Status::Done, Status::Due, Status::Done]);
        assert_eq!((record.round, record.last), (minute(2).start, run(2)));
    }

    #[test]
    fn late_run_does_not_extend_a_record_without_a_list() {
        let mut record = Record::parse(format!(r#"{{"round":{}}}"#, minute(2).start).as_bytes()).unwrap();
        record.add(minute(0), &run(1));
        assert_eq!(
            [1, 2, 3].map(|number| record.status(minute(number))),
            [Status::Forgotten, Status::Done, Status::Due]
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 12, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        /// A job for each minute, on a right clock and on one that changes every 30 minutes.
        #[test]
        fn each_round_runs_once_beside_a_wrong_clock(
            clocks in prop::collection::vec(prop_oneof![DAY - 20..=DAY + 60, Just(0), Just(9 * DAY)], 5),
        ) {
            let mut record = Record::default();
            let mut done = BTreeSet::new();
            for tick in 0..150 {
                let wrong = clocks[tick as usize / 30] + tick;
                for number in [DAY + tick, wrong, DAY + tick] {
                    match record.status(minute(number)) {
                        Status::Done | Status::Forgotten => prop_assert!(done.contains(&number) || number < DAY),
                        Status::Due => {
                            prop_assert!(done.insert(number), "{number} runs again");
                            record.add(minute(number), &run(done.len() as u64));
                            prop_assert_eq!(record.to_bytes().len(), RECORD_BYTES);
                        }
                    }
                }
            }
        }

        #[test]
        fn any_list_survives_a_round_trip_and_a_run(round: u64, rounds: Vec<u64>) {
            let mut record = Record::parse(format!(r#"{{"round":{round},"rounds":{rounds:?}}}"#).as_bytes()).unwrap();
            prop_assert_eq!(&Record::parse(&record.to_bytes()).unwrap(), &record);
            record.add(minute(0), &run(1));
            prop_assert_eq!(record.to_bytes().len(), RECORD_BYTES);
            prop_assert_ne!(record.status(minute(0)), Status::Due);
        }
    }
}
