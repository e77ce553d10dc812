//! A private DHT is whole again two minutes after a partition, or after its first node has lost its state. Its warnings end,
//! and it does not merge with another network.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::kademlia::{Command, Config, Event, Family, Found, Id, Item, RequestId, Search, Store};
use netbelt_sim::kademlia::address::{Node, endpoint};
use netbelt_sim::kademlia::chance::RoundTrips;
use netbelt_sim::kademlia::swarm::Swarm;

const LIMIT: Duration = Duration::from_mins(2);
const TIMEOUT: Duration = Duration::from_secs(10);

/// A network whose nodes bootstrap only from node 0.
struct Dht {
    swarm: Swarm,
    nodes: Vec<Node>,
    items: Vec<Item>,
    /// The nodes whose last report is that no node answers.
    alone: BTreeSet<Node>,
}

impl Dht {
    fn start(seed: u64, nodes: u32) -> Self {
        let mut swarm = Swarm::new(seed, RoundTrips { median: Duration::from_millis(20), spread: 0.3 });
        let mut dht = Self { nodes: vec![swarm.join(Vec::new())], swarm, items: Vec::new(), alone: BTreeSet::new() };
        for _ in 1..nodes {
            dht.add_node();
        }
        dht.run(LIMIT);
        dht
    }

    fn add_node(&mut self) {
        self.nodes.push(self.swarm.join(vec![endpoint(0)]));
        self.run(Duration::from_millis(200));
    }

    fn run(&mut self, duration: Duration) {
        let end = self.swarm.now() + duration;
        while self.swarm.advance(end) {}
    }

    /// Each of `nodes` searches for each of `items`, all at the same instant.
    fn search(&mut self, nodes: &[Node], items: &[Item]) -> Vec<(Node, Item, Found)> {
        for &node in nodes {
            for (id, item) in (0..).map(RequestId).zip(items) {
                let search = Search::Item { target: item.target(), salt: Bytes::new(), first: false };
                self.swarm.request(node, Command::Search { id, search, timeout: TIMEOUT, trace: false });
            }
        }
        let end = self.swarm.now() + 2 * TIMEOUT;
        let mut results = Vec::new();
        loop {
            for (node, event) in self.swarm.take_told() {
                match event {
                    Event::Found { id, found } => results.push((node, items[id.0 as usize].clone(), *found)),
                    Event::Alone { .. } => drop(self.alone.insert(node)),
                    Event::Bootstrapped { .. } => drop(self.alone.remove(&node)),
                    _ => {}
                }
            }
            if results.len() == nodes.len() * items.len() {
                return results;
            }
            assert!(self.swarm.advance(end), "a search does not end");
        }
    }

    fn id(&self, node: Node) -> Id {
        self.swarm.machine(node).unwrap().id(Family::V4).unwrap()
    }

    fn put(&mut self, node: Node, items: &[Item]) {
        for (id, (_, item, found)) in (0..).map(RequestId).zip(self.search(&[node], items)) {
            assert!(!found.places.is_empty(), "node {node} finds no holder");
            let what = Store::Item { item, cas: None };
            self.swarm.request(node, Command::Store { id, what, places: found.places, timeout: TIMEOUT });
        }
        self.run(Duration::from_millis(500));
        self.items.extend_from_slice(items);
    }

    /// At the limit, each node must find each item, and the node that is closest to it.
    fn expect_reunion(&mut self, case: &str) {
        self.run(LIMIT);
        for (node, item, found) in self.search(&self.nodes.clone(), &self.items.clone()) {
            assert_eq!(found.item.as_ref(), Some(&item), "{case}, search by {node}");
            let others = self.nodes.iter().filter(|other| **other != node).map(|other| self.id(*other));
            let closest = others.min_by_key(|id| id.distance(item.target()));
            assert_eq!(found.closest.first().map(|node| node.id), closest, "{case}, search by {node}");
            assert!(!self.alone.contains(&node), "{case}: node {node} still reports that it is alone");
        }
    }

    /// Returns the number of nodes whose search warns of a silent close node.
    fn warnings(&mut self) -> usize {
        let results = self.search(&self.nodes.clone(), &[item(u32::MAX)]);
        results.iter().filter(|(.., found)| found.silent_closest > 0).count()
    }
}

fn item(number: u32) -> Item {
    Item::immutable(format!("i{number}e").into())
}

fn restart_first_node(seed: u64, nodes: u32, minutes: u64) {
    let mut dht = Dht::start(seed, nodes);
    dht.put(0, &[item(0)]);
    dht.swarm.leave(0);
    dht.run(Duration::from_mins(minutes));
    dht.swarm.restart(0);
    dht.add_node(); // so the first node is not alone when the others find it
    dht.expect_reunion(&format!("seed {seed}, first of {nodes} nodes down for {minutes} minutes"));
}

/// Both sides store an item shortly before the partition ends. With an odd seed, the first node has gone for good.
fn partition(seed: u64, nodes: u32, side: u32, minutes: u64) {
    let mut dht = Dht::start(seed, nodes);
    if seed % 2 == 1 {
        dht.swarm.leave(dht.nodes.remove(0));
    }
    dht.swarm.partition(1..1 + side);
    dht.run(Duration::from_mins(minutes));
    dht.put(side, &[item(0)]);
    dht.put(side + 1, &[item(1)]);
    dht.swarm.partition(0..0);
    dht.expect_reunion(&format!("seed {seed}, {side} of {nodes} nodes apart for {minutes} minutes"));
}

/// A client stores items on 3 of 40 nodes, which stay apart for `seconds` more. Only the client has seen that the others do not respond.
fn short_partition(seed: u64, seconds: u64) {
    let mut dht = Dht::start(seed, 40);
    dht.swarm.partition(37..41);
    let client = dht.swarm.join_with(Config { read_only: true, ..Config::new(seed) }, vec![endpoint(39)]);
    // A search that widens reaches all but the farthest holders.
    let mut items: Vec<_> = (0..200).map(item).collect();
    items.sort_by_cached_key(|item| Reverse((37..40).map(|node| dht.id(node).distance(item.target())).min()));
    dht.put(client, &items[..5]);
    dht.swarm.leave(client);
    dht.run(Duration::from_secs(seconds));
    dht.swarm.partition(0..0);
    dht.expect_reunion(&format!("seed {seed}, apart for {seconds} s after the writes"));
}

#[test]
fn values_written_in_a_short_partition_are_found() {
    short_partition(0, 60);
}

#[test]
#[ignore = "slow"]
fn short_partition_can_end_at_any_step_of_the_handover() {
    for seed in 0..super::seeds().div_ceil(100) {
        for seconds in [0, 20, 21, 22, 41] {
            short_partition(seed, seconds);
        }
    }
}

#[test]
fn first_node_without_state_is_found_again() {
    for minutes in [0, 60] {
        restart_first_node(0, 5, minutes);
    }
}

#[test]
fn sides_of_a_partition_reunite() {
    for seed in 0..2 {
        partition(seed, 6, 3, 1);
        partition(seed, 6, 3, 60);
    }
}

#[test]
#[ignore = "slow"]
fn networks_of_many_sizes_reunite_after_outages_of_many_lengths() {
    for seed in 0..super::seeds().div_ceil(100) {
        for (nodes, side, minutes) in [(5, 2, 5), (20, 2, 0), (20, 2, 40), (20, 10, 14), (40, 3, 5)] {
            partition(seed, nodes, side, minutes);
        }
        for (nodes, minutes) in [(2, 0), (2, 40), (20, 0), (20, 14)] {
            restart_first_node(seed, nodes, minutes);
        }
    }
    partition(1, 5, 2, 24 * 60);
}

#[test]
#[ignore = "slow"]
fn large_network_reunites() {
    partition(1, 70, 35, 35);
}

#[test]
fn warnings_end_after_a_node_returns_or_leaves_for_good() {
    let mut dht = Dht::start(0, 4);
    dht.put(0, &[item(0)]);
    dht.swarm.partition(3..4);
    assert_eq!(dht.warnings(), 4);
    dht.run(Duration::from_mins(5));
    dht.warnings();
    assert_eq!(dht.alone, [3].into());
    dht.swarm.partition(0..0);
    dht.expect_reunion("one node apart");
    assert_eq!(dht.warnings(), 0);
    dht.swarm.leave(dht.nodes.remove(2));
    dht.run(Duration::from_mins(30));
    assert_eq!(dht.warnings(), 0);
}

#[test]
fn reused_address_does_not_merge_networks() {
    for seed in 0..3 {
        let mut dht = Dht::start(seed, 3);
        dht.swarm.leave(2);
        dht.run(Duration::from_mins(30));
        dht.swarm.restart(2);
        dht.swarm.join(vec![endpoint(2)]);
        dht.run(Duration::from_mins(5));
        let known = |node| dht.swarm.machine(node).unwrap().contacts().map(|contact| contact.at).collect::<Vec<_>>();
        assert_eq!([0, 1, 2, 3].map(known), [1, 0, 3, 2].map(|node| vec![endpoint(node)]), "seed {seed}");
    }
}
