//! Simulates Raft clusters in which some nodes, or a majority of them, lose their disks.

use netbelt_sim::raft::wipes::run;

use super::seeds;

#[test]
fn chosen_seeds_of_disk_loss_simulation_are_safe() {
    let reports = [10, 27].map(|seed| run(seed).unwrap_or_else(|why| panic!("{why} (wipes, seed {seed})")));
    assert!(reports.iter().any(|report| report.wiped > 0 && report.acknowledged > 0), "the runs must do something");
}

/// If two of three nodes lose their disks, they must not form a second cluster, because acknowledged writes would be lost.
#[test]
#[ignore = "slow"]
fn every_seed_of_disk_loss_simulation_is_safe() {
    let seeds = seeds();
    let mut acknowledged = 0;
    let mut lost = 0;
    let mut served = 0;
    for seed in 0..seeds {
        let report = run(seed).unwrap_or_else(|why| panic!("{why} (wipes, seed {seed})"));
        acknowledged += report.acknowledged;
        lost += usize::from(report.is_lost);
        served += usize::from(report.wiped > 0 && !report.is_lost);
    }
    println!("{seeds} seeds: {acknowledged} acknowledged; {lost} lost a majority, {served} a minority");
    assert!(
        acknowledged as u64 > 10 * seeds && lost as u64 > seeds / 5 && served as u64 > seeds / 5,
        "they do something"
    );
}
