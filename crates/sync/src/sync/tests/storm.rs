//! Simulations with random edits and faults. See [`Storm`].

use crate::sim::storm::Storm;
use netbelt_machines::sim::scenario::{Experiment, Plan};

fn storm(seed: u64, peers: usize) {
    let plan = Plan { nodes: peers, ..Plan::default() };
    if let Err(violation) = Storm::run(seed, &plan) {
        panic!("{violation} (netsim sync --seed {seed} --peers {peers} --trace FILE)");
    }
}

/// The command `netsim sync` runs this simulation with more seeds.
#[test]
fn peers_converge_after_random_edits() {
    (0..60).for_each(|seed| storm(seed, 2 + seed as usize % 2));
}

/// Regression: on a case-insensitive disk, each attempt to copy a changed file rescheduled its scan, so neither ever finished.
#[test]
fn copying_a_changed_file_does_not_postpone_its_scan() {
    storm(672, 3);
}

/// In this seed, a power failure loses a new file before the user sees it, and the user then deletes its directory.
#[test]
fn new_file_survives_directory_deletion_after_power_failure() {
    storm(1031, 3);
}

/// In this seed, a user renames a directory to a name that another peer's file system would alter.
#[test]
fn unsupported_directory_name_does_not_affect_other_files() {
    storm(1432, 3);
}
