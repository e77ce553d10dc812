//! Tests of searching and storing in small networks.

use std::time::Duration;

use ed25519_dalek::SigningKey;

use super::net::{Net, at, config};
use crate::kademlia::{Command, Config, Family, Id, Item, Search, Store};

fn key() -> SigningKey {
    SigningKey::from_bytes(&[7; 32])
}

#[test]
fn all_nodes_know_each_other_in_small_network() {
    let net = Net::with_nodes(8);
    for number in 1..=8 {
        assert_eq!(net.node(at(number)).contacts().count(), 7, "node {number}");
    }
}

#[test]
fn search_finds_eight_closest_nodes() {
    let mut net = Net::with_nodes(60);
    for target in 0..20_u8 {
        let target = Id([target.wrapping_mul(77); 20]);
        let mut all: Vec<_> = (1..=60).map(|number| net.contact(number)).filter(|node| node.at != at(9)).collect();
        all.sort_by_key(|node| node.id.distance(target));
        let found = net.search(at(9), Search::Nodes(target));
        assert_eq!(found.closest, all[..8], "{target}");
        assert_eq!((found.silent, found.is_late), (0, false));
    }
}

#[test]
fn search_finds_item_even_if_only_one_copy_is_left() {
    let mut net = Net::with_nodes(40);
    let item = Item::mutable(&key(), "name".into(), 1, "5:value".into());
    let stored = net.put(at(3), &item);
    assert_eq!((stored.copies, stored.silent, stored.refused.len()), (8, 0, 0));
    let mut holders: Vec<_> =
        (1..=40).filter(|at_| net.node(at(*at_)).item(Family::V4, item.target()).is_some()).collect();
    assert_eq!(holders.len(), 8);
    assert_eq!(net.get(at(5), &item).copies, 8);
    let last = holders.pop().unwrap();
    net.offline.extend(holders.iter().map(|number| at(*number)));
    let asker = (1..=40).find(|number| !holders.contains(number) && *number != last).unwrap();
    let found = net.get(at(asker), &item);
    assert_eq!((found.item, found.copies), (Some(item), 1));
}

#[test]
fn item_can_be_replaced_only_by_newer_version() {
    let mut net = Net::with_nodes(20);
    let version = |seq: i64, value: &'static str| Item::mutable(&key(), "".into(), seq, value.into());
    net.put(at(1), &version(5, "1:a"));
    assert_eq!(net.put(at(2), &version(5, "1:a")).copies, 8, "the same again renews it");
    let rejected = net.put(at(2), &version(5, "1:b"));
    assert_eq!(rejected.refused.into_iter().collect::<Vec<_>>(), [(302, 8)]);
    assert_eq!(net.put(at(2), &version(4, "1:c")).copies, 0);
    assert_eq!(net.put(at(2), &version(6, "1:d")).copies, 8);
    assert_eq!(net.get(at(3), &version(0, "")).item, Some(version(6, "1:d")));
    let places = net.get(at(3), &version(0, "")).places;
    let what = Store::Item { item: version(9, "1:e"), cas: Some(5) };
    let stored = net.store(at(3), what, places.clone());
    assert_eq!(stored.refused.into_iter().collect::<Vec<_>>(), [(301, 8)]);
    let copies = net.store(at(3), Store::Item { item: version(9, "1:e"), cas: Some(6) }, places).copies;
    assert!(copies >= 8, "and the node's own, if it is close: {copies}");
}

#[test]
fn peers_of_a_torrent_are_found() {
    let mut net = Net::with_nodes(20);
    let info_hash = Id([9; 20]);
    for (number, port) in [(2, None), (3, Some(8000))] {
        let places = net.search(at(number), Search::Peers(info_hash)).places;
        assert_eq!(net.store(at(number), Store::Peer { info_hash, port }, places).copies, 8);
    }
    let mut found = net.search(at(4), Search::Peers(info_hash)).peers;
    found.sort_unstable();
    assert_eq!(found, [at(2), at(3).with_port(8000)]);
}

#[test]
fn read_only_node_is_not_added_to_routing_tables() {
    let mut net = Net::with_nodes(5);
    net.start(at(9), Config { read_only: true, ..config(9) });
    net.command(at(9), Command::Bootstrap(vec![at(1)]));
    let item = Item::immutable("5:hello".into());
    assert_eq!(net.put(at(9), &item).copies, 5);
    assert_eq!(net.get(at(2), &item).item, Some(item));
    net.run(Duration::from_secs(3600));
    assert!((1..=5).all(|number| net.node(at(number)).contacts().all(|node| node.at != at(9))));
}

#[test]
fn item_expires_unless_renewed() {
    let mut net = Net::with_nodes(3);
    let item = Item::immutable("5:hello".into());
    assert_eq!(net.put(at(1), &item).copies, 3, "the node itself is one of the closest");
    net.run(Duration::from_mins(118));
    assert_eq!(net.get(at(2), &item).copies, 3);
    net.run(Duration::from_secs(240));
    assert_eq!(net.get(at(2), &item).item, None);
}

#[test]
fn offline_node_leaves_routing_table_until_it_returns() {
    let mut net = Net::with_nodes(10);
    net.offline.extend([at(2), at(3)]);
    net.run(Duration::from_mins(40));
    let knows = |net: &Net, number: u8| net.node(at(5)).contacts().any(|node| node.at == at(number));
    assert!(!knows(&net, 2) && !knows(&net, 3) && knows(&net, 4));
    net.offline.clear();
    net.run(Duration::from_mins(40));
    assert!(knows(&net, 2) && knows(&net, 3));
}

#[test]
fn node_joins_despite_unreachable_bootstrap_address() {
    let mut net = Net::with_nodes(3);
    net.start(at(9), config(9));
    net.command(at(9), Command::Bootstrap(vec![at(200)])); // no node has this address
    net.run(Duration::from_millis(50));
    net.command(at(9), Command::Bootstrap(vec![at(200), at(1)]));
    net.run(Duration::from_secs(5));
    assert_eq!(net.node(at(9)).contacts().count(), 3);
}

#[test]
fn node_joins_network_despite_repeated_bootstrap_requests() {
    let mut net = Net::with_nodes(12);
    net.offline.insert(at(4));
    net.start(at(99), config(99));
    for _ in 0..40 {
        net.command(at(99), Command::Bootstrap(vec![at(1), at(4)]));
        net.run(Duration::from_millis(130));
    }
    assert_eq!(net.node(at(99)).contacts().count(), 11);
}

#[test]
fn unresponsive_node_is_found_again_after_it_sends_query() {
    let mut net = Net::with_nodes(3);
    net.offline.insert(at(2));
    net.run(Duration::from_mins(16)); // long enough for a ping to node 2 to time out
    net.offline.clear();
    net.search(at(2), Search::Nodes(Id([1; 20])));
    net.run(Duration::from_secs(5));
    let closest = net.search(at(3), Search::Nodes(net.contact(2).id)).closest;
    assert_eq!(closest[0].at, at(2));
}

#[test]
fn routing_entry_is_replaced_if_node_restarts_with_new_id() {
    let mut net = Net::with_nodes(4);
    for seed in 50..60 {
        net.start(at(2), Config { contacts: vec![at(1)], ..config(seed) });
        net.run(Duration::from_secs(90));
    }
    net.search(at(1), Search::Nodes(Id([1; 20])));
    net.run(Duration::from_mins(16));
    let known: Vec<_> = net.node(at(1)).contacts().filter(|contact| contact.at == at(2)).collect();
    assert_eq!(known, [net.contact(2)]);
}

/// Returns a network in which nodes 2 to 9 fill one bucket of node 1, and node 10 is the replacement for that bucket.
fn network_with_replacement() -> Net {
    let mut net = Net::with_nodes(0);
    for number in 1..=10 {
        let mut id = Id([number; 20]);
        id.0[0] = if number == 1 { 0 } else { 0x80 };
        let contacts = if number == 1 { Vec::new() } else { vec![at(1)] };
        net.start(at(number), Config { networks: vec![(Family::V4, Some(id))], contacts, ..config(number) });
        net.run(Duration::from_secs(1));
    }
    assert!(net.node(at(1)).contacts().map(|node| node.at).eq((2..=9).map(at)));
    net
}

/// Stops node 2, and lets a query of node 1 to it time out.
fn vacate_place(net: &mut Net) {
    net.offline.insert(at(2));
    net.search(at(1), Search::Nodes(net.contact(2).id));
    net.run(Duration::from_secs(2));
}

#[test]
fn reused_address_of_replacement_does_not_merge_networks() {
    let mut net = network_with_replacement();
    net.hosts.remove(&at(10));
    net.run(Duration::from_mins(30));
    net.start(at(10), config(99));
    vacate_place(&mut net);
    net.run(Duration::from_mins(5));
    assert_eq!([1, 10].map(|number| net.node(at(number)).contacts().count()), [7, 0]);
}

#[test]
fn replacement_of_any_age_takes_free_place() {
    for minutes in [1, 30] {
        let mut net = network_with_replacement();
        net.tamper = |_, reply| reply.nodes.clear(); // leaves the cache as the only source of node 10
        net.run(Duration::from_mins(minutes));
        vacate_place(&mut net);
        assert!(net.node(at(1)).contacts().any(|node| node == net.contact(10)), "after {minutes} minutes");
    }
}
