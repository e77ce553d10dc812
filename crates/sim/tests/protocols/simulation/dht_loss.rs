//! Puts and gets succeed despite packet loss in networks of one to three nodes, where no other node makes up for a lost query.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::kademlia::{Command, Config, Event, Found, Item, RequestId, Search, Store};
use netbelt_sim::kademlia::address::{Node, endpoint};
use netbelt_sim::kademlia::chance::RoundTrips;
use netbelt_sim::kademlia::swarm::Swarm;

const TIMEOUT: Duration = Duration::from_secs(10);

fn request(swarm: &mut Swarm, client: Node, command: impl FnOnce(RequestId) -> Command) -> Event {
    swarm.request(client, command(RequestId(swarm.sent.messages)));
    let end = swarm.now() + 2 * TIMEOUT;
    loop {
        let mut events = swarm.take_told().into_iter().map(|(_, event)| event);
        if let Some(result) = events.find(|event| matches!(event, Event::Found { .. } | Event::Stored { .. })) {
            return result;
        }
        assert!(swarm.advance(end), "a request does not end");
    }
}

/// Like the tools, repeats a search to which no node has responded.
fn search(swarm: &mut Swarm, client: Node, search: &Search) -> Found {
    let command = |id| Command::Search { id, search: search.clone(), timeout: TIMEOUT, trace: false };
    let found = (0..4).find_map(|_| match request(swarm, client, command) {
        Event::Found { found, .. } if found.answered > 0 => Some(*found),
        _ => None,
    });
    found.expect("a node responds")
}

/// Each client stores or reads ten items.
fn put_and_get(seed: u64, nodes: u32, loss_percent: u64) {
    let mut swarm = Swarm::new(seed, RoundTrips { median: Duration::from_millis(20), spread: 0.3 });
    swarm.set_loss(loss_percent);
    for node in 0..nodes {
        swarm.join((0..node).map(endpoint).collect());
    }
    let end = swarm.now() + Duration::from_mins(2);
    while swarm.advance(end) {}
    let known: Vec<_> = (0..=seed as u32 % nodes).map(endpoint).collect();
    let client =
        |swarm: &mut Swarm, seed| swarm.join_with(Config { read_only: true, ..Config::new(seed) }, known.clone());
    for round in 0..10 {
        let case = format!("seed {seed}, {nodes} nodes, {loss_percent} % loss, round {round}");
        let items: Vec<_> = (1..=10).map(|number| Item::immutable(format!("i{number}{round}e").into())).collect();
        let writer = client(&mut swarm, 2 * round);
        for item in items.clone() {
            let places = search(&mut swarm, writer, &Search::Places { target: item.target(), count: 8 }).places;
            assert!(!places.is_empty(), "{case}");
            let copies = places.len();
            let store = |id| Command::Store { id, what: Store::Item { item, cas: None }, places, timeout: TIMEOUT };
            let result = request(&mut swarm, writer, store);
            assert_matches!(&result, Event::Stored { stored, .. } if stored.copies == copies, "{case}: {result:?}");
        }
        let reader = client(&mut swarm, 2 * round + 1);
        for item in items {
            let wanted = Search::Item { target: item.target(), salt: Bytes::new(), first: true };
            assert_eq!(search(&mut swarm, reader, &wanted).item, Some(item), "{case}");
        }
    }
}

#[test]
fn small_networks_store_and_find_despite_loss() {
    for (seed, nodes) in [(0, 1), (0, 2), (1, 2), (0, 3), (2, 3)] {
        put_and_get(seed, nodes, 5);
    }
}

#[test]
#[ignore = "slow"]
fn small_networks_survive_loss_with_many_seeds() {
    for seed in 0..super::seeds() {
        for nodes in 1..=3 {
            put_and_get(seed, nodes, 2);
        }
    }
}
