//! Simulates the store with transactions, leases, locks and watches.

use std::time::Duration;

use netbelt_sim::run;
use netbelt_sim::scenario::Plan;
use netbelt_sim::store::cluster::{Cluster, Figures};
use netbelt_sim::trace::Keep;

use super::{check_traces, seeds};

fn run_seeds(seeds: impl IntoIterator<Item = u64>) -> Figures {
    let mut sum = Figures::default();
    for seed in seeds {
        let nodes = [3, 3, 5, 3, 4, 3, 2, 3, 5, 1][(seed % 10) as usize];
        let plan = Plan { nodes, faults_for: Duration::from_secs(6), keep: Keep::Nothing, ..Plan::default() };
        let report = run::<Cluster>(seed, &plan);
        sum += report.unwrap_or_else(|e| panic!("{e} (netsim store --seed {seed} --nodes {nodes} --until 6s)")).figures;
    }
    sum
}

#[test]
fn chosen_seeds_of_store_simulation_are_safe() {
    let sum = run_seeds([0, 1, 5, 8, 11, 17, 21, 37]);
    assert!(
        sum.leases_expired > 0 && sum.changes_watched > 0 && sum.grown_limits > 0,
        "the runs must do something: {sum}"
    );
}

#[test]
#[ignore = "slow"]
fn every_seed_of_store_simulation_is_safe() {
    let sum = run_seeds(0..seeds());
    println!("{} seeds: {sum}", seeds());
    let counts = [sum.repeated, sum.leases_expired, sum.fenced_writes, sum.changes_watched];
    assert!(counts.iter().all(|count| *count as u64 > 3 * seeds()), "the runs must do something: {sum}");
}

#[test]
fn same_seed_gives_same_store_trace() {
    check_traces::<Cluster>([1], &Plan { nodes: 3, faults_for: Duration::from_secs(5), ..Plan::default() });
}

#[test]
#[ignore = "slow"]
fn many_seeds_repeat_their_store_traces() {
    check_traces::<Cluster>(2..5, &Plan { nodes: 3, faults_for: Duration::from_secs(5), ..Plan::default() });
}
