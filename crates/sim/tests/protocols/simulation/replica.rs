//! Simulates replica clusters with many seeds.

use netbelt_sim::replica::cluster::{Cluster, Figures};
use netbelt_sim::run;
use netbelt_sim::scenario::{Experiment, Plan};

use super::{check_firewall, check_traces, cluster_size, seeds};

fn run_seeds(seeds: impl IntoIterator<Item = u64>, choices: &[(&'static str, &str)]) -> Figures {
    let mut sum = Figures::default();
    let words: String = choices.iter().map(|(name, value)| format!(" --{name}={value}")).collect();
    for seed in seeds {
        let nodes = cluster_size(seed);
        let choices = choices.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        let plan = Plan { nodes, choices, ..Plan::default() };
        // With `--replication`, netsim does not draw this setting.
        let (name, value) =
            Cluster::drawn_settings(seed, &plan).into_iter().find(|(name, _)| *name == "min-replicas").unwrap();
        let report = run::<Cluster>(seed, &plan)
            .unwrap_or_else(|e| panic!("{e} (netsim replica --seed {seed} --nodes {nodes}{words} --{name}={value})"));
        sum += report.figures;
    }
    println!("netsim replica{words}: {sum}");
    sum
}

#[test]
fn chosen_seeds_of_replica_simulation_are_safe() {
    let sum = run_seeds([0, 1, 4, 5, 7, 30, 129, 190, 1260], &[]);
    assert!(sum.acknowledged > 100, "the runs must do something: {sum}");
}

/// In this run, a read of a lost test write times out after the next test write has been served.
#[test]
fn late_read_of_a_lost_write_does_not_undo_the_recovery() {
    let plan = Plan { nodes: 2, ..Plan::default() };
    assert_eq!(run::<Cluster>(17_991_446_601_242, &plan).err().map(|violation| violation.what), None);
}

#[test]
#[ignore = "slow"]
fn every_seed_of_replica_simulation_is_safe() {
    let sum = run_seeds(0..seeds(), &[]);
    assert!(
        sum.acknowledged > 50 * seeds() && sum.rejected > seeds() && sum.whole_copies > seeds() / 2,
        "the runs must do something: {sum}"
    );
}

fn check_quorum(mode: &str, seeds: &[u64]) {
    let sum = run_seeds(seeds.iter().copied(), &[("rule", "vote"), ("replication", mode)]);
    assert_eq!((sum.lost, sum.seen_and_gone), (0, 0), "{mode}: {sum}");
    assert!(sum.acknowledged > 20 * seeds.len() as u64, "{mode}: the runs must do something: {sum}");
}

#[test]
fn chosen_seeds_of_quorum_simulation_lose_no_writes() {
    check_quorum("semi-sync", &[0, 2, 16, 96]);
    check_quorum("sync", &[2, 3]);
}

#[test]
#[ignore = "slow"]
fn every_seed_of_quorum_simulation_loses_no_writes() {
    for mode in ["semi-sync", "sync"] {
        check_quorum(mode, &Vec::from_iter(0..seeds() / 2));
    }
}

#[test]
#[ignore = "slow"]
fn async_replication_can_lose_acknowledged_writes() {
    let sum = run_seeds(0..20, &[("rule", "lowest"), ("replication", "async")]);
    assert!(sum.lost > 100 && sum.seen_and_gone > 20 && sum.rejected > 100, "{sum}");
}

#[test]
#[ignore = "slow"]
fn semi_sync_without_majority_loses_writes_and_keeps_other_properties() {
    let choices = [("rule", "vote"), ("replication", "semi-sync"), ("min-replicas", "1")];
    let plan = Plan { choices: choices.map(|(name, value)| (name, value.to_owned())).into(), ..Plan::default() };
    let lost = |seed| run::<Cluster>(seed, &plan).unwrap_or_else(|e| panic!("seed {seed}: {e}")).figures.lost;
    assert!((0..20).map(lost).sum::<u64>() > 0);
}

#[test]
fn same_seed_gives_same_replica_trace() {
    check_traces::<Cluster>([1], &Plan::default());
}

#[test]
#[ignore = "slow"]
fn many_seeds_repeat_their_replica_traces() {
    check_traces::<Cluster>(2..20, &Plan::default());
}

#[test]
fn chosen_seeds_of_replica_serve_behind_firewall() {
    check_firewall::<Cluster>("replica", 0..3);
}

#[test]
#[ignore = "slow"]
fn every_seed_of_replica_serves_behind_firewall() {
    check_firewall::<Cluster>("replica", 0..seeds());
}
