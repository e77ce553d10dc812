//! Tests which addresses get probes, and how many.

use std::time::Duration;

use super::net::{Net, at, config};
use crate::kademlia::{Body, Command, Config, Endpoint, Family, Item, Kademlia};

fn queries_in_an_hour(net: &mut Net, from: Endpoint, to: Endpoint) -> usize {
    net.sent.clear();
    net.run(Duration::from_hours(1));
    net.sent.iter().filter(|(a, b, message)| (*a, *b) == (from, to) && matches!(message.body, Body::Query(_))).count()
}

fn public(number: u8) -> Endpoint {
    Endpoint::new([60, number, 7, 1].into(), 6881)
}

#[test]
fn netbelt_nodes_on_public_addresses_find_their_restarted_first_node() {
    let mut net = Net::with_nodes(0);
    net.start(public(1), config(1));
    for number in 2..=5 {
        net.start(public(number), Config { contacts: vec![public(1)], ..config(number) });
    }
    net.run(Duration::from_mins(2));
    net.start(public(1), config(6));
    net.run(Duration::from_secs(30));
    assert_eq!(net.node(public(1)).contacts().count(), 4);
}

#[test]
fn public_router_and_lost_public_nodes_get_no_probes() {
    let router = public(1);
    let lost = public(2);
    let own = public(9);
    let mut net = Net::with_nodes(0);
    net.strict.extend((1..9).map(public));
    for number in 1..=9 {
        net.start(public(number), config(number));
        net.command(public(number), Command::Bootstrap(vec![router]));
        net.run(Duration::from_secs(30));
    }
    assert_eq!(net.node(own).contacts().count(), 8);
    assert!(!net.node(own).needs_bootstrap(&[public(10)]));
    net.offline.extend([router, lost]);
    net.run(Duration::from_hours(1));
    assert_eq!([router, lost].map(|to| queries_in_an_hour(&mut net, own, to)), [0, 0]);
}

#[test]
fn lost_private_node_gets_few_probes_and_none_from_clients() {
    let mut net = Net::with_nodes(4);
    net.start(at(5), Config { read_only: true, contacts: vec![at(1)], ..config(5) });
    net.run(Duration::from_secs(30));
    assert_eq!([1, 9].map(|number| net.node(at(2)).needs_bootstrap(&[at(number)])), [false, true]);
    net.offline.insert(at(1));
    net.run(Duration::from_hours(1));
    assert!((144..=240).contains(&queries_in_an_hour(&mut net, at(2), at(1))));
    assert_eq!(queries_in_an_hour(&mut net, at(5), at(1)), 0);
}

#[test]
fn probes_end_when_another_node_has_the_address() {
    let mut net = Net::with_nodes(2);
    net.hosts.remove(&at(2));
    net.run(Duration::from_mins(30));
    net.start(at(2), config(9));
    assert_eq!(queries_in_an_hour(&mut net, at(1), at(2)), 1);
}

#[test]
fn restarted_node_rejoins_only_saved_contacts_with_their_ids() {
    let mut net = Net::with_nodes(3);
    let saved = [1, 2].map(|number| (at(number), Some(net.contact(number).id)));
    let networks = vec![(Family::V4, Some(net.contact(3).id))];
    net.hosts.retain(|node, _| *node == at(1));
    net.run(Duration::from_mins(30));
    let item = Item::immutable("i1e".into());
    net.put(at(1), &item);
    net.start(at(2), config(9));
    net.start_node(
        at(3),
        Kademlia::new(Config { networks, ..config(3) }).with_saved_contacts(saved.into(), Duration::ZERO),
    );
    net.run(Duration::from_secs(1));
    assert_eq!(net.node(at(3)).item(Family::V4, item.target()), Some(&item));
    net.run(Duration::from_mins(5));
    assert_eq!([1, 2, 3].map(|number| net.node(at(number)).contacts().count()), [1, 0, 1]);
}
