//! A private DHT is whole again two minutes after a partition, or after its first node has lost its state.

use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::kademlia::{Command, Event, Family, Found, Item, RequestId, Search, Store};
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
}

impl Dht {
    fn start(seed: u64, nodes: u32) -> Self {
        let mut swarm = Swarm::new(seed, RoundTrips { median: Duration::from_millis(20), spread: 0.3 });
        let mut dht = Self { nodes: vec![swarm.join(Vec::new())], swarm, items: Vec::new() };
        (1..nodes).for_each(|_| dht.add_node());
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

    fn search(&mut self, node: Node, item: &Item) -> Found {
        let search = Search::Item { target: item.target(), salt: Bytes::new(), first: false };
        self.swarm.request(node, Command::Search { id: RequestId(0), search, timeout: TIMEOUT, trace: false });
        let end = self.swarm.now() + 2 * TIMEOUT;
        loop {
            for (_, event) in self.swarm.take_told() {
                if let Event::Found { found, .. } = event {
                    return *found;
                }
            }
            assert!(self.swarm.advance(end), "the search does not end");
        }
    }

    fn put(&mut self, node: Node) {
        let item = Item::immutable(format!("i{}e", self.items.len()).into());
        let places = self.search(node, &item).places;
        let what = Store::Item { item: item.clone(), cas: None };
        self.swarm.request(node, Command::Store { id: RequestId(1), what, places, timeout: TIMEOUT });
        self.run(TIMEOUT);
        self.items.push(item);
    }

    /// After the limit, each node must find each item, and the node that is closest to it.
    fn expect_reunion(&mut self, case: &str) {
        self.run(LIMIT);
        for item in self.items.clone() {
            for node in self.nodes.clone() {
                let found = self.search(node, &item);
                assert_eq!(found.item.as_ref(), Some(&item), "{case}, search by {node}");
                let id = |node| self.swarm.machine(node).unwrap().id(Family::V4).unwrap();
                let others = self.nodes.iter().filter(|other| **other != node).map(|other| id(*other));
                let closest = others.min_by_key(|id| id.distance(item.target()));
                assert_eq!(found.closest.first().map(|node| node.id), closest, "{case}, search by {node}");
            }
        }
    }
}

fn restart_first_node(seed: u64, nodes: u32, minutes: u64) {
    let mut dht = Dht::start(seed, nodes);
    dht.put(0);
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
    dht.put(side);
    dht.put(side + 1);
    dht.swarm.partition(0..0);
    dht.expect_reunion(&format!("seed {seed}, {side} of {nodes} nodes apart for {minutes} minutes"));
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
        partition(seed, 6, 3, 180);
    }
}

#[test]
#[ignore = "slow"]
fn networks_of_many_sizes_reunite_after_outages_of_many_lengths() {
    for seed in 0..super::seeds().div_ceil(100) {
        for minutes in [0, 5, 14, 40] {
            for (nodes, side) in [(5, 2), (20, 2), (20, 10), (40, 3)] {
                partition(seed, nodes, side, minutes);
            }
            restart_first_node(seed, 2, minutes);
            restart_first_node(seed, 20, minutes);
        }
        partition(seed, 6, 3, 24 * 60);
    }
}

#[test]
#[ignore = "slow"]
fn large_network_reunites() {
    partition(1, 150, 75, 35);
}
