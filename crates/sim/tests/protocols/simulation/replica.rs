//! Simulates replica clusters with many seeds.

use netbelt_sim::replica::cluster::{Cluster, Figures};
use netbelt_sim::run;
use netbelt_sim::scenario::Plan;

use super::{check_firewall, cluster_size, seeds};

fn run_seeds(seeds: u64, choices: &[(&'static str, &str)]) -> Figures {
    let mut sum = Figures::default();
    let words: String = choices.iter().map(|(name, value)| format!(" --{name}={value}")).collect();
    for seed in 0..seeds {
        let nodes = cluster_size(seed);
        let choices = choices.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        let report = run::<Cluster>(seed, &Plan { nodes, choices, ..Plan::default() })
            .unwrap_or_else(|e| panic!("{e} (netsim replica --seed {seed} --nodes {nodes}{words})"));
        sum += report.figures;
    }
    println!("{seeds} seeds{words}: {sum}");
    sum
}

/// Set `NETBELT_SEEDS` to run more seeds.
#[test]
fn every_seed_of_replica_simulation_is_safe() {
    let sum = run_seeds(seeds(), &[]);
    assert!(
        sum.acknowledged > 50 * seeds() && sum.rejected > seeds() && sum.whole_copies > seeds() / 2,
        "the runs must do something: {sum}"
    );
}

/// Set `NETBELT_SEEDS` to run more seeds.
#[test]
fn every_seed_of_quorum_simulation_loses_no_writes() {
    for mode in ["semi-sync", "sync"] {
        let seeds = seeds() / 2;
        let sum = run_seeds(seeds, &[("rule", "vote"), ("replication", mode)]);
        assert_eq!((sum.lost, sum.seen_and_gone), (0, 0), "{mode}: {sum}");
        assert!(sum.acknowledged > 20 * seeds, "{mode}: the runs must do something: {sum}");
    }
}

#[test]
fn async_replication_can_lose_acknowledged_writes() {
    let sum = run_seeds(20, &[("rule", "lowest"), ("replication", "async")]);
    assert!(sum.lost > 100 && sum.seen_and_gone > 20 && sum.rejected > 100, "{sum}");
}

#[test]
fn same_seed_gives_same_replica_trace() {
    for seed in 0..20 {
        let hash = || run::<Cluster>(seed, &Plan::default()).unwrap_or_else(|e| panic!("seed {seed}: {e}")).trace_hash;
        assert_eq!(hash(), hash(), "seed {seed}");
    }
}

#[test]
fn every_seed_of_replica_serves_behind_firewall() {
    check_firewall::<Cluster>("replica");
}
