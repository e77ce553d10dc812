//! Tests that DHT items stay available while nodes join and leave, and that a put reports the true number of copies.

use std::time::Duration;

use ed25519_dalek::SigningKey;
use netbelt_wire::time::Time;

use super::net::{Net, at, config};
use crate::dht::string;
use crate::kademlia::{
    Body, Command, Config, Contact, Endpoint, Event, Family, Id, Item, Kademlia, LIFETIME, Limits, Method, Query,
    RequestId, Search, Store, StoredItem, Want,
};

const MINUTE: Duration = Duration::from_secs(60);

fn item(number: usize) -> Item {
    Item::immutable(string(number.to_string().as_bytes()))
}

fn version(seq: i64, value: &[u8]) -> Item {
    Item::mutable(&SigningKey::from_bytes(&[7; 32]), "".into(), seq, string(value))
}

fn join(net: &mut Net, number: u8, config: Config) {
    net.start(at(number), Config { contacts: vec![at(1), at(2)], ..config });
}

/// Starts a read-only node, like the one in the `dht-put` tool.
fn client(net: &mut Net, bootstrap_addr: Endpoint) -> Endpoint {
    net.start(at(250), Config { read_only: true, ..config(250) });
    net.command(at(250), Command::Bootstrap(vec![bootstrap_addr]));
    at(250)
}

/// Returns the running nodes, sorted by distance from `item`.
fn by_distance(net: &Net, item: &Item) -> Vec<Endpoint> {
    let mut nodes: Vec<_> = net.hosts.keys().copied().filter(|node| !net.offline.contains(node)).collect();
    nodes.sort_by_key(|node| net.node(*node).id(Family::V4).map(|id| id.distance(item.target())));
    nodes
}

fn has(net: &Net, node: Endpoint, item: &Item) -> bool {
    net.node(node).item(Family::V4, item.target()) == Some(item)
}

#[track_caller]
fn assert_on_closest(net: &Net, item: &Item) {
    let lacking: Vec<_> = by_distance(net, item).into_iter().take(8).filter(|node| !has(net, *node, item)).collect();
    assert_eq!(lacking, []);
}

#[test]
fn new_nodes_receive_items_close_to_their_id() {
    let mut net = Net::with_nodes(3);
    let items: Vec<_> = (0..20).map(item).chain([version(1, b"a")]).collect();
    for item in &items {
        net.put(at(1), item);
    }
    for number in 4..=40 {
        join(&mut net, number, config(number));
    }
    net.run(MINUTE);
    for item in &items {
        assert_on_closest(&net, item);
    }
}

#[test]
fn item_is_copied_to_other_nodes_after_node_failures() {
    let mut net = Net::with_nodes(20);
    net.put(at(1), &item(0));
    net.offline.extend(by_distance(&net, &item(0)).into_iter().take(5));
    net.run(45 * MINUTE);
    assert_on_closest(&net, &item(0));
}

#[test]
fn items_survive_if_nodes_are_wiped_one_by_one() {
    let mut net = Net::with_nodes(3);
    net.put(at(1), &item(0));
    for number in 1..=3 {
        join(&mut net, number, config(100 + number));
        net.run(Duration::from_secs(1));
    }
    assert_on_closest(&net, &item(0));
}

#[test]
fn item_keeps_its_expiry_time_when_copied_to_new_node() {
    let mut net = Net::with_nodes(2);
    net.put(at(1), &item(0));
    net.run(LIFETIME - 10 * MINUTE);
    join(&mut net, 3, config(3));
    net.run(8 * MINUTE);
    assert!(has(&net, at(3), &item(0)));
    net.run(4 * MINUTE);
    assert!(!has(&net, at(3), &item(0)));
}

#[test]
fn search_finds_item_on_distant_node() {
    let mut net = Net::with_nodes(40);
    let holder = by_distance(&net, &item(0))[20];
    let asker = client(&mut net, at(1));
    let mut places = net.search(asker, Search::Places { target: item(0).target(), count: 24 }).places;
    places.retain(|place| place.contact.at == holder);
    assert_eq!(net.store(asker, Store::Item { item: item(0), cas: None }, places).copies, 1);
    assert_eq!(net.get(asker, &item(0)).item, Some(item(0)));
}

#[test]
fn search_waits_limited_time_for_slow_node() {
    let mut net = Net::with_nodes(8);
    let asker = client(&mut net, at(1));
    net.put(asker, &version(1, b"old"));
    let mut places = net.get(asker, &version(1, b"")).places;
    places.retain(|place| place.contact.at == at(5));
    net.store(asker, Store::Item { item: version(2, b"new"), cas: None }, places);
    net.slow.insert(at(5));
    let found = net.get(asker, &version(1, b""));
    assert_eq!((found.item, found.silent_closest), (Some(version(2, b"new")), 0));
    net.offline.insert(at(5));
    let asker = client(&mut net, at(1));
    let began = net.now;
    let found = net.get(asker, &version(1, b""));
    assert_eq!((found.item, found.silent_closest, found.is_late), (Some(version(1, b"old")), 1, false));
    assert!(net.now.since(began) < Duration::from_millis(1200));
}

#[test]
fn copy_is_not_counted_if_it_cannot_be_read_back() {
    let mut net = Net::with_nodes(3);
    let asker = client(&mut net, at(1));
    net.tamper = |from, reply| {
        if from == at(2) {
            reply.item = None;
        }
    };
    let stored = net.put(asker, &item(0));
    assert_eq!((stored.copies, stored.missing), (2, 1));
}

#[test]
fn item_is_stored_on_nodes_that_share_ip_address() {
    let mut net = Net::with_nodes(0);
    let public = |port: u8| Endpoint::new([203, 0, 113, 1].into(), port.into());
    for port in 1..=6 {
        net.start(public(port), Config { contacts: vec![public(1)], ..config(port) });
    }
    net.run(MINUTE);
    let asker = client(&mut net, public(3));
    assert_eq!(net.put(asker, &item(0)).copies, 6);
}

#[test]
fn large_item_is_updated_on_all_nodes() {
    let mut net = Net::with_nodes(8);
    for seq in 1..=2 {
        let asker = client(&mut net, at(1));
        assert_eq!(net.put(asker, &version(seq, &[0; 995])).copies, 8);
    }
}

#[test]
fn node_rejects_new_items_when_its_storage_is_full() {
    let mut net = Net::with_nodes(0);
    net.start(at(1), Config { limits: Limits { items: 10, ..Limits::default() }, ..config(1) });
    let writer = client(&mut net, at(1));
    net.put(writer, &version(1, b"a"));
    let rejected: Vec<_> = (1..30).map(|number| net.put(writer, &item(number)).refused.contains_key(&202)).collect();
    assert_eq!(rejected, [[false; 9].as_slice(), &[true; 20]].concat());
    assert!((1..10).all(|number| has(&net, at(1), &item(number))));
    assert_eq!(net.put(writer, &version(2, b"b")).copies, 1, "an update needs no further room");
    assert_eq!(net.events.iter().filter(|(_, event)| matches!(event, Event::Full { .. })).count(), 20);
}

#[test]
#[ignore = "slow"]
fn item_is_stored_even_if_most_nodes_reject_writes() {
    let mut net = Net::with_nodes(100);
    net.tamper = |from, reply| {
        if ![at(17), at(51), at(88)].contains(&from) {
            reply.token = None;
        }
    };
    for number in 0..10 {
        let asker = client(&mut net, at(1));
        assert_eq!(net.put(asker, &item(number)).copies, 3, "item {number}");
        assert_eq!(net.get(asker, &item(number)).item, Some(item(number)));
    }
}

#[test]
fn write_is_unconditional_if_node_has_no_earlier_version() {
    let mut net = Net::with_nodes(3);
    let asker = client(&mut net, at(1));
    let mut places = net.get(asker, &version(1, b"")).places;
    places.retain(|place| place.contact.at == at(2));
    net.store(asker, Store::Item { item: version(1, b"a"), cas: None }, places);
    let places = net.get(asker, &version(1, b"")).places;
    assert_eq!(net.store(asker, Store::Item { item: version(2, b"b"), cas: Some(1) }, places).copies, 3);
    let has_cas = |body: &Body| matches!(body, Body::Query(Query { method: Method::Put { cas: Some(_), .. }, .. }));
    let recipients: Vec<_> =
        net.sent.iter().filter(|(.., message)| has_cas(&message.body)).map(|(_, to, _)| *to).collect();
    assert_eq!(recipients, [at(2)]);
}

#[test]
fn only_first_query_asks_for_both_address_families() {
    let mut net = Net::with_nodes(20);
    net.start(at(99), Config { read_only: true, networks: vec![(Family::V4, None), (Family::V6, None)], ..config(99) });
    net.command(at(99), Command::Bootstrap(vec![at(1)]));
    net.put(at(99), &item(0));
    let wants = |body: &Body| matches!(body, Body::Query(query) if query.want != Want::default());
    assert_eq!(net.sent.iter().filter(|(from, _, message)| *from == at(99) && wants(&message.body)).count(), 1);
}

#[test]
fn search_repeats_a_lost_query_to_a_close_node() {
    let mut net = Net::with_nodes(1);
    net.put(at(1), &version(1, b"a"));
    let asker = client(&mut net, at(1));
    net.run(MINUTE);
    net.loses_next = Some(asker);
    assert_eq!(net.get(asker, &version(1, b"")).item, Some(version(1, b"a")));
}

#[test]
fn restarted_node_gets_the_items_that_it_has_missed() {
    let mut net = Net::with_nodes(3);
    net.offline.insert(at(3));
    net.put(at(1), &item(0));
    net.offline.clear();
    let id = net.contact(3).id;
    join(&mut net, 3, Config { networks: vec![(Family::V4, Some(id))], ..config(103) });
    net.run(Duration::from_secs(2));
    assert!(has(&net, at(3), &item(0)));
}

#[test]
fn node_restores_newest_version_of_every_saved_item() {
    let limits = Limits { items_per_source: 1, ..Limits::default() };
    let mut node = Kademlia::new(Config { limits, ..config(1) });
    let from = Endpoint::new([203, 0, 113, 1].into(), 1);
    for item in [item(0), version(2, b"b"), version(1, b"a")] {
        assert!(node.restore(&StoredItem { item, from, expires: Time::ZERO + MINUTE }));
    }
    assert_eq!(node.items_since(0).map(|stored| stored.item.clone()).collect::<Vec<_>>(), [item(0), version(2, b"b")]);
}

#[test]
fn nodes_at_one_address_hand_over_to_libtorrent_without_a_ban() {
    for (nodes, count) in [(1, 100), (3, 200), (11, 20), (11, 0), (16, 60)] {
        let mut net = Net::with_nodes(0);
        let shared = |number: u8| at(1).with_port(7000 + u16::from(number));
        for number in 0..nodes {
            net.start(shared(number), Config { contacts: vec![shared(0)], ..config(number) });
        }
        net.run(Duration::from_secs(1));
        let items: Vec<_> = (0..count).map(item).collect();
        for item in &items {
            net.put(shared(0), item);
        }

        net.strict.insert(at(99));
        net.start(at(99), Config { contacts: vec![shared(0)], ..config(99) });
        net.run(20 * MINUTE);
        let is_due = |item: &&Item| by_distance(&net, item).iter().take(8).any(|node| *node == at(99));
        let missing = items.iter().filter(is_due).filter(|item| !has(&net, at(99), item)).count();
        assert_eq!(missing, 0, "{nodes} nodes, {count} items");
        assert!(net.search(at(99), Search::Nodes(item(0).target())).answered > 0, "{nodes} nodes, {count} items");
    }
}

#[test]
fn node_without_ipv6_route_does_not_ask_for_ipv6_nodes() {
    let mut net = Net::with_nodes(3);
    let networks = vec![(Family::V4, None), (Family::V6, None)];
    let node = Kademlia::new(Config { networks, contacts: vec![at(1)], ..config(9) }).with_ipv6_route(false);
    net.start_node(at(9), node);
    net.run(MINUTE);
    assert!(net.get(at(9), &item(0)).answered > 0);
    let wants_ipv6 = |body: &Body| matches!(body, Body::Query(query) if query.want.v6);
    assert!(!net.sent.iter().any(|(_, _, message)| wants_ipv6(&message.body)));
}

#[test]
fn node_that_misses_the_first_query_gets_it_again() {
    let target = item(0).target();
    let get = Search::Item { target, salt: "".into(), first: true };
    for search in [get, Search::Places { target, count: 8 }, Search::Peers(target)] {
        for is_foreign in [false, true] {
            let mut net = Net::with_nodes(1);
            net.strict.extend(is_foreign.then_some(at(1)));
            net.loses_next = Some(at(250)); // the join, so that no round trip is measured
            let asker = client(&mut net, at(1));
            net.loses_next = Some(asker);
            let found = net.search(asker, search.clone());
            assert_eq!(
                (found.places.len(), found.answered, found.silent, found.silent_closest),
                (1, 1, 0, 0),
                "{search:?}"
            );
        }
    }
}

#[test]
fn long_lifetime_survives_handover_and_binds_no_other_node() {
    let mut net = Net::with_nodes(0);
    for (number, lifetime) in [(1, 2 * LIFETIME), (2, 2 * LIFETIME), (3, LIFETIME)] {
        let node = Kademlia::new(Config { contacts: vec![at(1)], ..config(number) });
        net.start_node(at(number), node.with_lifetime(lifetime));
        if number == 1 {
            let writer = client(&mut net, at(1));
            net.put(writer, &item(0));
        }
    }
    for (wait, expected) in [(5 * MINUTE, [true; 3]), (LIFETIME, [true, true, false]), (LIFETIME, [false; 3])] {
        net.run(wait);
        assert_eq!([1, 2, 3].map(|number| has(&net, at(number), &item(0))), expected);
    }
}

#[test]
fn loopback_contacts_stay_on_their_host() {
    let mut net = Net::with_nodes(0);
    let loopback = Endpoint::new([127, 0, 0, 1].into(), 1);
    let on_host = |config| Kademlia::new(config).with_host_addresses(vec![at(1).ip()]);
    net.start_node(at(1), on_host(config(1)));
    net.start(loopback, Config { contacts: vec![at(1)], ..config(2) });
    net.run(MINUTE);
    let neighbour = at(1).with_port(2);
    net.start_node(neighbour, on_host(Config { read_only: true, contacts: vec![at(1)], ..config(3) }));
    assert_eq!(net.put(neighbour, &item(0)).copies, 2);

    let remote = client(&mut net, at(1));
    assert_eq!(net.get(remote, &item(0)).answered, 1);
    let lists_nodes = |body: &Body| matches!(body, Body::Reply(reply) if !reply.nodes.is_empty());
    assert!(!net.sent.iter().any(|(_, to, message)| *to == remote && lists_nodes(&message.body)));
    // Other programs list them.
    net.tamper = |_, reply| reply.nodes.push(Contact { id: Id([1; 20]), at: Endpoint::new([127, 0, 0, 1].into(), 1) });
    assert_eq!(net.get(remote, &item(0)).answered, 1);
}

/// Starts a search by node 1 that ends after its first query.
fn send_one_query(net: &mut Net, is_lost: bool) {
    let id = RequestId(u64::MAX);
    net.loses_next = is_lost.then_some(at(1));
    net.command(
        at(1),
        Command::Search {
            id,
            search: Search::Nodes(item(0).target()),
            timeout: Duration::from_micros(1),
            trace: false,
        },
    );
}

#[test]
fn node_of_small_network_is_listed_after_one_lost_ping() {
    let mut net = Net::with_nodes(2);
    net.offline.insert(at(2));
    send_one_query(&mut net, true);
    net.run(Duration::from_millis(300));
    net.offline.clear();
    let writer = client(&mut net, at(1));
    assert_eq!(net.put(writer, &item(0)).copies, 2);
}

#[test]
fn lost_queries_beside_an_answered_one_evict_no_node() {
    let mut net = Net::with_nodes(2);
    for is_lost in [true, true, false] {
        send_one_query(&mut net, is_lost);
    }
    net.run(Duration::from_millis(50));
    net.offline.insert(at(2)); // so that no further response restores it
    net.run(Duration::from_millis(300));
    assert_eq!(net.node(at(1)).contacts().count(), 1);
}

#[test]
fn write_in_small_network_waits_for_stalled_node() {
    let mut net = Net::with_nodes(3);
    net.slow.insert(at(3));
    let writer = client(&mut net, at(1));
    assert_eq!(net.search(writer, Search::Places { target: item(0).target(), count: 8 }).places.len(), 3);
}
