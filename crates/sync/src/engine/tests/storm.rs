//! Simulations with random edits and faults. See [`Storm`].

use netbelt_sim::scenario::{Experiment, Plan};

use crate::sim::storm::Storm;

/// Runs a storm in which users only edit files, with the faults of the first release.
fn storm(seed: u64, peers: usize) {
    let faults: Vec<_> = Storm::faults()
        .into_iter()
        .filter(|kind| {
            !matches!(kind.as_str(), "rules" | "open" | "reboot" | "copy" | "syncfs" | "mirrors" | "backup" | "runs")
        })
        .collect();
    let names = faults.iter().map(|kind| kind.as_str()).collect::<Vec<_>>().join(",");
    let plan = Plan { nodes: peers, faults: Some(faults), ..Plan::default() };
    if let Err(violation) = Storm::run(seed, &plan) {
        panic!("{violation} (netsim sync --seed {seed} --peers {peers} --faults {names} --trace FILE)");
    }
}

/// The command `netsim sync` runs this simulation with more seeds.
#[test]
#[ignore = "slow"]
fn peers_converge_after_random_edits() {
    for seed in 0..60 {
        storm(seed, 2 + seed as usize % 2);
    }
}

/// Regression: on a case-insensitive disk, the engine kept trying to copy from a file that had changed. Each attempt postponed the scan
/// that would have detected the change, so the sync never ended.
#[test]
fn changed_file_is_scanned_despite_repeated_copy_attempts() {
    storm(672, 3);
}

/// With this seed, a power failure loses a new file before the user has seen it. The user then deletes the file's directory.
#[test]
#[ignore = "slow"]
fn deleting_directory_keeps_file_that_user_never_saw() {
    storm(1031, 3);
}

/// In this seed, a user renames a directory to a name that another peer's file system would alter.
#[test]
#[ignore = "slow"]
fn unsupported_directory_name_does_not_affect_other_files() {
    storm(1432, 3);
}

/// Each of these seeds needs a safeguard that few others reach.
#[test]
#[ignore = "slow"]
fn rare_combinations_with_rules_and_open_files_hold() {
    for (seed, what) in [
        (57, "the disk of a mirror alters the name of a file"),
        (160, "one of two concurrent versions is deleted while it is ignored"),
        (173, "a version that is deleted while it is ignored loses a conflict"),
        (214, "the last ignored file leaves a deleted directory"),
        (217, "a disk alters a name in a paused directory"),
        (228, "a mirror waits for the content of a file that it reverts"),
        (265, "a user saves a file just before the engine replaces it"),
        (721, "events arrive while installs are delayed"),
        (935, "a power failure reverts the index to the loser of a conflict"),
        (1911, "an ignored directory replaces a file that a power failure has lost"),
        (2884, "rules are emptied for a moment while a conflict copy has them"),
        (3058, "a full disk drops the events of a peer"),
        (3471, "a full disk removes merged rules, which are then stored again"),
        (3653, "only the index's own flush makes its name durable"),
        (6216, "a file becomes ignored before the scan after a power failure"),
        (9227, "a power failure leaves a download with its temporary mode"),
        (10_993, "rules are removed directly after their arrival"),
        (14_923, "an ignored download has its temporary mode, and no index entry"),
        (39_877, "a path becomes ignored while its removal waits for a retry"),
    ] {
        if let Err(violation) = Storm::run(seed, &Plan { nodes: 3, ..Plan::default() }) {
            panic!("{what}: {violation} (netsim sync --seed {seed})");
        }
    }
}
