//! Simulates Raft clusters whose disks are restored from snapshots of different moments.

use netbelt_sim::raft::restores::{Report, run};

use super::seeds;

fn check(seed: u64) -> Report {
    run(seed).unwrap_or_else(|why| panic!("{why} (restores, seed {seed})"))
}

/// The seeds find `restored_reuses_term` and `restored_reads_before_match`.
#[test]
fn chosen_seeds_of_restore_simulation_are_safe() {
    let reports = [3, 18].map(check);
    assert!(reports.iter().all(|report| report.contradicted > 0 && report.reads > 0), "{reports:?}");
}

#[test]
#[ignore = "slow"]
fn every_seed_of_restore_simulation_is_safe() {
    let reports: Vec<_> = (0..seeds()).map(check).collect();
    let contradicted = reports.iter().filter(|report| report.contradicted > 0).count();
    println!("{} seeds: {contradicted} stopped a node", reports.len());
    assert!((reports.len() / 10..reports.len()).contains(&contradicted), "both outcomes occur");
}
