//! Tests of a single lookup against malicious nodes.

use crate::kademlia::lookup::{Lookup, LookupQuery, LookupResponse, NodeListState};
use crate::kademlia::{Contact, Endpoint, Id};

const TARGET: Id = Id([0; 20]);

/// Returns a node with a public address. `distance` is the first byte of its distance from the target.
fn node(distance: u8, host: u8, port: u16) -> Contact {
    let mut id = TARGET;
    id.0[0] = distance;
    Contact { id, at: Endpoint::new([203, 0, 113, host].into(), port) }
}

/// Runs a lookup to completion and returns the closest nodes. `responder` returns the node that responds to a query, or `None` for a
/// timeout. Every response lists `nodes`.
fn run(lookup: &mut Lookup, responder: impl Fn(LookupQuery) -> Option<Contact>, nodes: &[Contact]) -> Vec<Contact> {
    while !lookup.is_done() {
        let queries: Vec<_> = std::iter::from_fn(|| lookup.next()).collect();
        assert!(!queries.is_empty(), "it goes on: {lookup:?}");
        for next in queries {
            match responder(next) {
                Some(from) => lookup.on_response(
                    next,
                    true,
                    &LookupResponse { from, nodes, stores: true, list: NodeListState::Complete, retries: 0 },
                ),
                None => lookup.on_timeout(next),
            }
        }
    }
    lookup.responders(8).map(|(contact, _)| contact).collect()
}

fn queried_contact(next: LookupQuery) -> Option<Contact> {
    next.id.map(|id| Contact { id, at: next.at })
}

#[test]
fn lookup_returns_only_one_node_per_ip_address() {
    let honest: Vec<_> = (1..=8).map(|host| node(100 + host, host, 1)).collect();
    let liars: Vec<_> = (1..=16).map(|port| node(port as u8, 99, port)).collect();
    let mut lookup = Lookup::new(TARGET, honest.clone(), &[], false);
    let found = run(&mut lookup, queried_contact, &liars);
    assert_eq!(found.iter().filter(|contact| honest.contains(contact)).count(), 7, "{found:?}");
}

#[test]
fn lookup_finds_node_after_trying_wrong_address() {
    let honest = node(5, 1, 1);
    let wrong_listing = node(5, 2, 2);
    let mut lookup = Lookup::new(TARGET, vec![wrong_listing, node(50, 3, 3)], &[], false);
    let responder = |next: LookupQuery| queried_contact(next).filter(|contact| contact.at != wrong_listing.at);
    assert_eq!(run(&mut lookup, responder, &[honest]), [honest, node(50, 3, 3)]);
}

#[test]
fn lookup_finds_node_even_if_attacker_uses_its_id() {
    let honest = node(5, 1, 1);
    let liar = node(60, 2, 2);
    let mut lookup = Lookup::new(TARGET, vec![honest, liar], &[], false);
    let responder = |next: LookupQuery| Some(Contact { id: honest.id, at: next.at });
    let found = run(&mut lookup, responder, &[]);
    assert!(found.contains(&honest), "{found:?}");
}
