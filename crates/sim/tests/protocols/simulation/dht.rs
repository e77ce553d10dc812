//! Simulates the DHT: small networks with many seeds, and statistics of a large network.

use std::time::Duration;

use netbelt_sim::kademlia::chance::{RoundTrips, Sessions};
use netbelt_sim::kademlia::figures::{Figures, Sample};
use netbelt_sim::kademlia::large::{Network, Setup};
use netbelt_sim::kademlia::nodes::{self, Nodes};
use netbelt_sim::run;
use netbelt_sim::scenario::{Plan, Scenario};

use super::{check_traces, seeds};

fn run_seeds(seeds: impl IntoIterator<Item = u64>) -> nodes::Figures {
    let mut sum = nodes::Figures::default();
    for seed in seeds {
        let plan = Plan { nodes: Nodes::NODES, ..Plan::default() };
        sum += run::<Nodes>(seed, &plan)
            .unwrap_or_else(|e| panic!("{e} (netsim dht --seed {seed} --nodes {})", plan.nodes))
            .figures;
    }
    sum
}

#[test]
fn chosen_seeds_of_dht_simulation_return_correct_values() {
    let sum = run_seeds([0, 1, 2, 3, 5, 6, 8]);
    assert!(sum.puts > 10 && sum.found > 0, "the runs must do something: {sum}");
}

/// Runs only a quarter of the usual number of seeds, because a simulated DHT has many nodes. `NETBELT_SEEDS` sets the usual number.
#[test]
#[ignore = "slow"]
fn every_seed_of_dht_simulation_returns_correct_values() {
    let seeds = seeds().div_ceil(4);
    let sum = run_seeds(0..seeds);
    println!("{seeds} seeds: {sum}");
    assert!(
        sum.puts > 20 * seeds && sum.copies > 3 * sum.puts && 2 * sum.found > sum.gets && sum.forged > seeds,
        "the runs must do something: {sum}"
    );
}

#[test]
fn same_seed_gives_same_dht_trace() {
    check_traces::<Nodes>([1], &Plan { nodes: Nodes::NODES, faults_for: Duration::from_secs(10), ..Plan::default() });
}

#[test]
#[ignore = "slow"]
fn many_seeds_repeat_their_dht_traces() {
    check_traces::<Nodes>(2..6, &Plan { nodes: Nodes::NODES, faults_for: Duration::from_secs(10), ..Plan::default() });
}

/// Returns a network of 500 nodes with no faults and equal round-trip times.
fn healthy() -> Setup {
    Setup {
        seed: 1,
        nodes: 500,
        lookups: 200,
        dead: 0.0,
        silent: 0.0,
        liars: 0.0,
        trips: RoundTrips { median: Duration::from_millis(100), spread: 0.0 },
        churn: None,
        idle: Duration::ZERO,
    }
}

fn measure(setup: Setup) -> Figures {
    Network::stand(setup, Default::default()).measure().0
}

fn mean(sample: &Sample) -> f64 {
    sample.mean().expect("it was measured")
}

#[test]
#[ignore = "slow"]
fn lookup_finds_closest_nodes_with_few_messages() {
    let figures = measure(healthy());
    assert_eq!((figures.found, figures.gets, figures.missed), (200, 200, 0));
    assert!(mean(&figures.closest) > 7.8 && mean(&figures.overlap) > 7.6, "{figures:?}");
    assert!(mean(&figures.hops) < 2.2 && figures.messages.percentile(50) <= Some(20.0), "{figures:?}");
}

#[test]
#[ignore = "slow"]
fn lookups_stay_fast_if_half_of_nodes_are_down() {
    let figures = measure(Setup { dead: 0.5, trips: RoundTrips { spread: 0.6, ..healthy().trips }, ..healthy() });
    assert!(figures.gets > 190 && figures.found == figures.gets, "{figures:?}");
    assert!(
        figures.value_trips.percentile(50) <= Some(2.5) && figures.value_trips.percentile(95) <= Some(5.0),
        "{figures:?}"
    );
}

#[test]
#[ignore = "slow"]
fn lookups_succeed_despite_malicious_nodes() {
    let figures = measure(Setup { liars: 0.1, ..healthy() });
    assert!(100 * figures.found >= 98 * figures.gets, "{figures:?}");
}

#[test]
#[ignore = "slow"]
fn lookup_finds_most_copies_of_item_despite_churn() {
    let sessions = Sessions { mean: Duration::from_mins(30), shape: 0.5 };
    let figures = measure(Setup { nodes: 200, churn: Some((sessions, Duration::from_mins(30))), ..healthy() });
    assert!(mean(&figures.overlap) > 6.4, "{figures:?}");
}

#[test]
fn same_seed_gives_same_statistics() {
    let figures =
        || serde_json::to_string(&measure(Setup { nodes: 100, lookups: 20, dead: 0.3, ..healthy() })).unwrap();
    assert_eq!(figures(), figures());
}
