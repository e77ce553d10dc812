//! Simulates clusters with many seeds and all kinds of faults.

#![expect(clippy::print_stdout, reason = "figures for whoever runs it with --nocapture")]

mod bully;
mod dht;
mod disks;
mod replica;
mod scripts;
mod service;
mod store;
mod traps;
mod wipes;

use std::time::{Duration, Instant};

use netbelt_sim::faults::Kind;
use netbelt_sim::raft::cluster::Cluster;
use netbelt_sim::run;
use netbelt_sim::scenario::{Plan, Scenario};

const fn cluster_size(seed: u64) -> usize {
    [5, 3, 5, 4, 5, 3, 5, 2, 5, 1][(seed % 10) as usize]
}

fn seeds() -> u64 {
    std::env::var("NETBELT_SEEDS").map_or(200, |text| text.parse().expect("NETBELT_SEEDS is a number"))
}

/// Set `NETBELT_SEEDS` to run more seeds.
#[test]
fn every_seed_of_raft_simulation_is_safe() {
    let seeds = seeds();
    let plan = Plan::default();
    #[expect(clippy::disallowed_methods, reason = "reports how fast the simulator is; nothing depends on it")]
    let started = Instant::now();
    let (mut virtual_time, mut answered, mut open, mut leaders, mut committed) = (Duration::ZERO, 0, 0, 0, 0);
    let mut retried = 0;
    for seed in 0..seeds {
        let nodes = cluster_size(seed);
        let report = run::<Cluster>(seed, &Plan { nodes, ..plan.clone() })
            .unwrap_or_else(|e| panic!("{e} (netsim raft --seed {seed} --nodes {nodes})"));
        virtual_time += report.virtual_time;
        answered += report.figures.answered;
        open += report.figures.open;
        retried += report.figures.retried;
        leaders += report.figures.leaders;
        committed += report.figures.committed;
    }
    let speed = virtual_time.as_secs_f64() / started.elapsed().as_secs_f64();
    println!(
        "{seeds} seeds: {virtual_time:?} virtual, {speed:.0}x real time; {answered} answered, {retried} of them after a retry, {open} open, {leaders} leaders, {committed} committed"
    );
    assert!(
        answered as u64 > 20 * seeds && retried as u64 > seeds && leaders as u64 >= seeds,
        "the runs must do something: {answered} answers, {retried} after a retry, {leaders} leaders"
    );
}

#[test]
fn same_seed_gives_same_raft_trace() {
    let plan = Plan { faults_for: Duration::from_secs(5), ..Plan::default() };
    for seed in 0..50 {
        let hash = || run::<Cluster>(seed, &plan).unwrap_or_else(|e| panic!("seed {seed}: {e}")).trace_hash;
        assert_eq!(hash(), hash(), "seed {seed}");
    }
}

/// Short runs, so that many seeds reach the firewall.
fn check_firewall<S: Scenario>(protocol: &str) {
    let firewall = Kind::Own("firewall");
    let mut closed = 0;
    for seed in 0..seeds() {
        let nodes = 3 + (seed % 3) as usize;
        let plan = Plan { nodes, faults: Some(vec![firewall]), faults_for: Duration::from_secs(1), ..Plan::default() };
        let report = run::<S>(seed, &plan).unwrap_or_else(|e| {
            panic!("{e} (netsim {protocol} --seed {seed} --nodes {nodes} --until 1s --faults firewall)")
        });
        closed += report.faults.of(firewall);
    }
    assert!(closed >= seeds() / 3, "the runs must do something: {closed} firewalls");
}

#[test]
fn every_seed_of_raft_serves_behind_firewall() {
    check_firewall::<Cluster>("raft");
}
