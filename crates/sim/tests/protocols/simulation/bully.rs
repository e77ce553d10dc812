//! Simulates Bully elections with many seeds.

use std::time::Duration;

use netbelt_sim::bully::electors::{Electors, Figures};
use netbelt_sim::faults::Kind;
use netbelt_sim::run;
use netbelt_sim::scenario::Plan;

use super::{check_firewall, check_traces, cluster_size, seeds};

fn run_seeds(seeds: impl IntoIterator<Item = u64>) -> Figures {
    let mut sum = Figures::default();
    for seed in seeds {
        let nodes = cluster_size(seed);
        let report = run::<Electors>(seed, &Plan { nodes, ..Plan::default() })
            .unwrap_or_else(|e| panic!("{e} (netsim bully --seed {seed} --nodes {nodes})"));
        sum += report.figures;
    }
    sum
}

#[test]
fn chosen_seeds_of_bully_simulation_are_safe() {
    // Each seed is the first to find one of the known bugs `bully_*`.
    let sum = run_seeds([0, 1, 5, 9, 10, 33, 36, 38, 91, 183, 234]);
    assert!(sum.leaders > 5 && sum.commands > 3, "the runs must do something: {sum}");
}

#[test]
#[ignore = "slow"]
fn every_seed_of_bully_simulation_is_safe() {
    let seeds = seeds();
    let sum = run_seeds(0..seeds);
    println!("{seeds} seeds: {sum}");
    assert!(
        sum.leaders > 5 * seeds && sum.commands > 3 * seeds && sum.elections > sum.leaders,
        "the runs must do something: {sum}"
    );
}

fn run_unequal_seeds(seeds: impl IntoIterator<Item = u64>) -> Figures {
    let mut sum = Figures::default();
    for seed in seeds {
        let choices = [("quorum", "on".to_owned()), ("times", "unequal".to_owned())].into();
        let plan = Plan { nodes: cluster_size(seed), choices, ..Plan::default() };
        sum += run::<Electors>(seed, &plan).unwrap_or_else(|e| panic!("{e} (unequal times, seed {seed})")).figures;
    }
    sum
}

#[test]
fn chosen_seeds_with_unequal_times_are_safe() {
    // It finds the known bug `bully_waits_own_timeout`.
    let sum = run_unequal_seeds([20]);
    assert!(sum.leaders > 2 && sum.commands > 1, "the runs must do something: {sum}");
}

#[test]
#[ignore = "slow"]
fn every_seed_with_unequal_times_is_safe() {
    let seeds = seeds();
    let sum = run_unequal_seeds(0..seeds);
    println!("{seeds} seeds: {sum}");
    assert!(sum.leaders > 3 * seeds && sum.commands > 2 * seeds, "the runs must do something: {sum}");
}

#[test]
fn simulation_wipes_disks_changes_lists_and_hands_over() {
    let kinds = ["wipe", "members", "handover"].map(Kind::Own);
    let choices = [("quorum", "on".to_owned()), ("sticky", "off".to_owned())].into();
    let plan = Plan { nodes: 3, faults: Some([&kinds[..], &[Kind::Crash]].concat()), choices, ..Plan::default() };
    let reports = [0, 1, 2, 3].map(|seed| run::<Electors>(seed, &plan).unwrap_or_else(|e| panic!("seed {seed}: {e}")));
    for kind in kinds {
        assert!(reports.iter().any(|report| report.faults.of(kind) > 0), "{kind:?}");
    }
}

#[test]
fn classic_bully_elects_two_leaders_only_if_faults_occur() {
    let figures = |quorum: &str, faults: Option<Vec<_>>| {
        let choices = [("quorum", quorum.to_owned())].into();
        let plan = Plan { faults, choices, ..Plan::default() };
        let mut sum = Figures::default();
        for seed in 0..20 {
            sum += run::<Electors>(seed, &plan).unwrap_or_else(|e| panic!("seed {seed}: {e}")).figures;
        }
        sum
    };
    assert!(figures("off", None).double_leader_ms > 1000, "a split brain is what it is known for");
    let quiet = figures("off", Some(Vec::new()));
    assert_eq!((quiet.double_leader_ms, quiet.leaders), (0, 20), "the paper's assumptions hold");
}

#[test]
#[ignore = "slow"]
fn large_cluster_recovers_from_faults() {
    for seed in 0..3 {
        let plan = Plan { nodes: 25, faults_for: Duration::from_secs(10), ..Plan::default() };
        run::<Electors>(seed, &plan).unwrap_or_else(|e| panic!("{e} (netsim bully --seed {seed} --nodes 25)"));
    }
}

#[test]
fn same_seed_gives_same_bully_trace() {
    check_traces::<Electors>([1], &Plan::default());
}

#[test]
#[ignore = "slow"]
fn many_seeds_repeat_their_bully_traces() {
    check_traces::<Electors>(2..20, &Plan::default());
}

#[test]
fn chosen_seeds_of_bully_serve_behind_firewall() {
    check_firewall::<Electors>("bully", 0..3);
}

#[test]
#[ignore = "slow"]
fn every_seed_of_bully_serves_behind_firewall() {
    check_firewall::<Electors>("bully", 0..seeds());
}
