//! A user's state machine under the faults of the Raft scenario.

use std::sync::atomic::{AtomicU64, Ordering};

use netbelt_protocols::state_machine::StateMachine;
use netbelt_sim::raft::service::{Workload, simulate};

const NONE: u8 = 0;
const SNAPSHOT_LACKS_FIELD: u8 = 1;
const APPLY_READS_GLOBAL: u8 = 2;
const QUERY_READS_GLOBAL: u8 = 3;
const APPLY_PANICS: u8 = 4;

static GLOBAL: AtomicU64 = AtomicU64::new(0);

/// Returns the previous command, and counts the commands.
#[derive(Default)]
struct Register<const BUG: u8> {
    last: u64,
    count: u64,
}

impl<const BUG: u8> Register<BUG> {
    fn noise(bug: u8) -> u64 {
        if bug == BUG { GLOBAL.fetch_add(1, Ordering::Relaxed) } else { 0 }
    }
}

impl<const BUG: u8> StateMachine for Register<BUG> {
    type Command = u64;
    type Output = u64;
    type Query = ();
    type Reply = u64;
    type Snapshot = (u64, u64);

    fn apply(&mut self, value: u64) -> u64 {
        self.count += 1;
        assert!(BUG != APPLY_PANICS || self.count < 10, "full");
        std::mem::replace(&mut self.last, value) + Self::noise(APPLY_READS_GLOBAL)
    }

    fn query(&self, (): &()) -> u64 {
        self.count + 1000 * Self::noise(QUERY_READS_GLOBAL)
    }

    fn snapshot(&self) -> (u64, u64) {
        (self.last, if BUG == SNAPSHOT_LACKS_FIELD { 0 } else { self.count })
    }

    fn restore(&mut self, (last, count): (u64, u64)) {
        *self = Self { last, count };
    }
}

impl<const BUG: u8> Workload for Register<BUG> {
    fn any_command(random: u64) -> u64 {
        random % 5
    }

    fn any_query(_: u64) {}
}

#[test]
fn chosen_seeds_of_correct_state_machine_pass() {
    let figures = simulate::<Register<NONE>>(0..2).unwrap();
    assert!(figures.answered > 100, "{figures}");
}

#[test]
#[ignore = "slow"]
fn every_seed_of_correct_state_machine_passes() {
    let figures = simulate::<Register<NONE>>(0..100).unwrap();
    assert!(figures.answered > 10_000 && figures.open > 100 && figures.leaders > 100, "{figures}");
}

#[test]
fn faulty_state_machines_are_found() {
    let found = [
        (simulate::<Register<SNAPSHOT_LACKS_FIELD>>(0..5), "a query returned"),
        (simulate::<Register<APPLY_READS_GLOBAL>>(0..5), "never restored"),
        (simulate::<Register<QUERY_READS_GLOBAL>>(0..5), "a query returned"),
        (simulate::<Register<APPLY_PANICS>>(0..5), "full"),
    ];
    for (result, expected) in found {
        let failed = result.unwrap_err();
        assert!(failed.what.contains(expected), "{failed}");
    }
}

/// Its sum soon becomes infinite, which JSON cannot hold.
#[derive(Default)]
struct Overflowing(f64);

impl StateMachine for Overflowing {
    type Command = ();
    type Output = ();
    type Query = ();
    type Reply = ();
    type Snapshot = f64;

    fn apply(&mut self, (): ()) {
        self.0 += f64::MAX;
    }

    fn query(&self, (): &()) {}

    fn snapshot(&self) -> f64 {
        self.0
    }

    fn restore(&mut self, sum: f64) {
        self.0 = sum;
    }
}

impl Workload for Overflowing {
    fn any_command(_: u64) {}

    fn any_query(_: u64) {}
}

#[test]
fn nodes_keep_their_logs_and_recover_if_state_does_not_survive_json() {
    assert_eq!(simulate::<Overflowing>(0..1).unwrap_err().what, "the snapshot does not survive JSON");
}
