//! Storms: see [`Storm`].

use crate::sim::storm::Storm;
use netbelt_machines::sim::scenario::{Experiment, Plan};

fn storm(seed: u64, peers: usize) {
    let plan = Plan { nodes: peers, ..Plan::default() };
    if let Err(violation) = Storm::run(seed, &plan) {
        panic!("{violation} (netsim sync --seed {seed} --peers {peers} --trace FILE)");
    }
}

/// `netsim sync` runs more of them.
#[test]
fn whatever_users_do_all_have_the_same_in_the_end_and_nothing_is_lost() {
    (0..60).for_each(|seed| storm(seed, 2 + seed as usize % 2));
}

/// On a disk that ignores case, each attempt to copy an old text began the look at the changed file anew, so neither ever ended.
#[test]
fn copy_of_a_changed_file_does_not_postpone_the_look_at_it() {
    storm(672, 3);
}

/// A user deleted a directory after a power failure had taken a file in it, which he had never seen.
#[test]
fn new_file_in_a_deleted_directory_survives_a_power_failure() {
    storm(1031, 3);
}

/// A user renames a directory to a name that the disk of another peer would change.
#[test]
fn directory_that_a_disk_cannot_store_harms_no_other_file() {
    storm(1432, 3);
}
