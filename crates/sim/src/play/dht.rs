//! The DHT on the page: ids, distances, buckets and the hops of a lookup. The page shows the first byte of each id.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_protocols::kademlia::{Body, Family, Id, Method, Query, Reply};
use netbelt_wire::trace::event::{Flight, Moment, What};
use serde_json::{Value, json};

use super::playable::{Details, Phrase, Playable, Sentences, Tick, news, routine};
use super::story::command;
use super::words::{names, node_number, subject};
use crate::kademlia::script::{DhtScript, target};
use crate::kademlia::witness::Manner;
use crate::script::{Nodes, Scripted};

type Network = Nodes<DhtScript>;

/// The name that the buttons use.
const NAME: &str = "photo";

/// The latest request of a client.
#[derive(Clone)]
pub(super) struct Lookup {
    name: String,
    /// The node that runs the lookup, until it answers or stores the value.
    asker: Option<usize>,
    /// The node that runs the lookup, also after its end.
    origin: usize,
    /// The hop at which the asker could reach each node that it knows.
    known: BTreeMap<usize, u32>,
    /// The hop of each node that was asked.
    asked: BTreeMap<usize, u32>,
    holders: Vec<usize>,
}

impl Default for Lookup {
    fn default() -> Self {
        Self {
            name: NAME.to_owned(),
            asker: None,
            origin: 0,
            known: BTreeMap::new(),
            asked: BTreeMap::new(),
            holders: Vec::new(),
        }
    }
}

impl Playable for DhtScript {
    type Notes = Lookup;

    const PACE: u64 = 15;
    const MAX_NODES: usize = 16;
    const TIMER: Option<(&'static str, Duration)> = None;
    const BUTTONS: &'static str = "crash restart pause resume lose delay put get";
    const REQUESTS: &'static [(&'static str, &'static str)] =
        &[("Write", "put N photo VALUE"), ("Read", "get N photo")];

    fn phrase(_: &Network, Flight { label, .. }: &Flight) -> Phrase {
        match label.kind {
            "get" => news(("?", "query"), "asks {to} for the value"),
            "put" => news(("P", "put"), "sends the value to {to}"),
            "answer" if label.facts.contains_key("items") => news(("V", "value"), "returns the value to {to}"),
            "answer" if label.facts.contains_key("nodes") => {
                routine(("N", "closest nodes"), "names other nodes to {to}")
            }
            "answer" => routine(("✓", "ok"), "answers {to}"),
            _ => routine(("·", "upkeep"), "sends {type} to {to}"),
        }
    }

    /// Groups the contacts into the buckets of the Kademlia paper: by the first bit in which they differ from the node.
    fn node_details(nodes: &Network, node: usize) -> Details {
        let own = id(nodes, node);
        let mut buckets = BTreeMap::<_, Vec<_>>::new();
        for contact in nodes.machine(node).into_iter().flat_map(|witness| witness.machine().contacts()) {
            let length = (distance(own, contact.id).leading_zeros() as usize + 1).min(8);
            buckets.entry((length, bits(contact.id)[..length].to_owned())).or_default().push(Self::number(contact.at));
        }
        let buckets = buckets.into_iter().map(|((_, prefix), contacts)| (format!("bucket {prefix}…"), names(contacts)));
        [("id".to_owned(), bits(own))].into_iter().chain(buckets).collect()
    }

    fn message_details(nodes: &Network, flight: &Flight) -> Option<Details> {
        let fields = match &nodes.message(flight.id)?.body {
            Body::Query(query) => {
                vec![("sender's id", bits(query.id)), ("target", query.method.target().map_or_default(bits))]
            }
            Body::Reply(reply) => {
                let bencoded = reply.item.as_ref().map_or_default(|item| String::from_utf8_lossy(&item.value));
                let value = bencoded.split_once(':').unwrap_or_default().1.to_owned();
                vec![("sender's id", bits(reply.id)), ("nodes", names(named(reply))), ("value", value)]
            }
            Body::Error(_) | Body::Bad(_) => return None,
        };
        Some(
            fields
                .into_iter()
                .filter(|(_, value)| !value.is_empty())
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
        )
    }

    fn narrate(lookup: &mut Lookup, nodes: &Network, tick: &Tick<'_>) -> Option<Sentences> {
        let mut words = tick.arguments.split_whitespace();
        let first = words.next();
        let node = if tick.is_refused() { None } else { first.and_then(node_number) };
        let mut news = Vec::new();
        match (tick.command, node) {
            ("put" | "get", Some(node)) => *lookup = Lookup::start(nodes, node, words.next().unwrap_or_default()),
            ("nodes", _) => news.push("The nodes start with random ids, and join through n1.".to_owned()),
            ("crash", Some(node)) => {
                lookup.asked.clear();
                news.push(format!("n{node} crashes, and loses its values."));
            }
            ("restart" | "wipe", Some(node)) => news.push(format!("n{node} joins again, with a new id.")),
            _ => news.extend(command(tick)),
        }
        news.extend(lookup.replies(nodes, tick));
        news.extend(lookup.queries(tick));
        news.extend(lookup.copies(nodes, tick));
        lookup
            .asker
            .take_if(|asker| nodes.up(*asker).is_none() || tick.answers.iter().any(|answer| answer["id"] == *asker));
        let senders: Vec<_> =
            sent(tick).filter(|one| matches!(one.label.kind, "ping" | "find_node")).map(|one| one.from).collect();
        let routine = Vec::from_iter(subject(&senders, "checks its contacts.", "check their contacts."));
        Some(Sentences { news, routine })
    }

    fn situation(lookup: &Lookup, nodes: &Network) -> Option<String> {
        let closest = nodes.numbers().into_iter().min_by_key(|node| id(nodes, *node).distance(lookup.key()))?;
        let empty = format!("n{closest} is closest to the key, and no node has a value for it.");
        subject(&lookup.holders, "has the value.", "have the value.").or(Some(empty))
    }

    fn decorate(lookup: &Lookup, nodes: &Network, view: &mut Value) {
        let key = lookup.key();
        let is_guest = |node| nodes.node(node).settings == Manner::ReadOnly;
        let mut all: Vec<_> =
            nodes.numbers().into_iter().zip(view["nodes"].as_array().cloned().unwrap_or_default()).collect();
        for (number, node) in &mut all {
            if nodes.up(*number).is_some() && !nodes.is_paused(*number) {
                node["state"] = json!(if lookup.holders.contains(number) { "holder" } else { "peer" });
            }
            node["labels"] = json!([if is_guest(*number) {
                "guest".to_owned()
            } else {
                format!("d {}", distance(id(nodes, *number), key))
            }]);
            node["is_central"] = json!(*number == lookup.origin && !lookup.asked.is_empty());
            node["badge"] = json!(lookup.asked.get(number).map(|hop| format!("hop {hop}")));
        }
        all.sort_by_key(|(number, _)| id(nodes, *number).distance(key));
        let rows = all.iter().filter(|(number, _)| !is_guest(*number)).map(|(number, node)| {
            let own = id(nodes, *number);
            let distance = distance(own, key);
            json!({ "id": number, "state": node["state"], "bits": bits(own), "shared": distance.leading_zeros(), "distance": distance })
        });
        view["key"] = json!({ "name": lookup.name, "bits": bits(key), "closest": Value::from_iter(rows) });
        all.sort_by_key(|(number, _)| id(nodes, *number));
        view["nodes"] = all.into_iter().map(|(_, node)| node).collect();
        // Every node can reach every other, so only the links that are in use or cut are drawn.
        let used: Vec<_> =
            nodes.flights().map(|(one, _)| json!([one.from.min(one.to), one.from.max(one.to)])).collect();
        if let Some(links) = view["links"].as_array_mut() {
            links.retain(|link| {
                link["cuts"] != json!([false, false]) || used.contains(&json!([link["from"], link["to"]]))
            });
        }
    }
}

impl Lookup {
    fn start(nodes: &Network, asker: usize, name: &str) -> Self {
        let contacts = nodes.machine(asker).into_iter().flat_map(|witness| witness.machine().contacts());
        Self {
            name: name.to_owned(),
            asker: Some(asker),
            origin: asker,
            known: contacts.map(|contact| (DhtScript::number(contact.at), 1)).collect(),
            asked: BTreeMap::new(),
            holders: holders(nodes, target(name.as_bytes())),
        }
    }

    fn key(&self) -> Id {
        target(self.name.as_bytes())
    }

    fn is_query(&self, message: &Flight) -> bool {
        message.label.kind == "get" && Some(message.from) == self.asker
    }

    fn queries(&mut self, tick: &Tick<'_>) -> Option<String> {
        let receivers: Vec<_> = sent(tick).filter(|message| self.is_query(message)).map(|message| message.to).collect();
        let is_repeated = receivers.iter().all(|node| self.asked.contains_key(node));
        let previous = self.asked.values().copied().max();
        self.asked.extend(receivers.iter().map(|node| (*node, self.known.get(node).copied().unwrap_or(1))));
        let hop = receivers.iter().map(|node| self.asked[node]).max()?;
        let why = if is_repeated { " again" } else { ", the closest that it has not asked yet" };
        let heading = if Some(hop) > previous { format!("Hop {hop}: ") } else { String::new() };
        Some(format!("{heading}n{} asks {}{why}.", self.asker?, names(receivers)))
    }

    fn replies(&mut self, nodes: &Network, tick: &Tick<'_>) -> Vec<String> {
        let mut having = Vec::new();
        let mut lacking = Vec::new();
        let mut silent = Vec::new();
        let mut all_named = Vec::new();
        for step in tick.moments.chunk_by(|one, next| one.step == next.step) {
            match step {
                [Moment { what: What::Lost(query, _), .. }] if self.is_query(query) => silent.push(query.to),
                [Moment { what: What::Delivered(query), .. }, effects @ ..] if self.is_query(query) => {
                    let Some(reply) = reply_among(nodes, effects) else { continue };
                    let hop = self.asked.get(&query.to).map_or(1, |hop| hop + 1);
                    for node in named(reply) {
                        self.known.entry(node).or_insert(hop);
                    }
                    if reply.item.is_some() {
                        having.push(query.to);
                    } else {
                        lacking.push(query.to);
                        all_named.extend_from_slice(&reply.nodes);
                    }
                }
                _ => {}
            }
        }
        let closest = all_named.into_iter().min_by_key(|contact| contact.id.distance(self.key()));
        let sentences = [
            subject(&having, "returns the value.", "return the value."),
            subject(&silent, "does not answer.", "do not answer."),
            subject(
                &lacking,
                "lacks the value, and names its closest contacts.",
                "lack the value, and name their closest contacts.",
            ),
            closest.map(|one| {
                format!("The best is n{}, at distance {}.", DhtScript::number(one.at), distance(one.id, self.key()))
            }),
        ];
        sentences.into_iter().flatten().collect()
    }

    fn copies(&mut self, nodes: &Network, tick: &Tick<'_>) -> Vec<String> {
        let mut sentences = Vec::new();
        let puts: Vec<_> = sent(tick).filter(|message| message.label.kind == "put").collect();
        for group in puts.chunk_by(|one, next| one.from == next.from) {
            let from = group[0].from;
            let to = names(group.iter().map(|one| one.to));
            let body = nodes.message(group[0].id).map(|message| &message.body);
            if let Some(Body::Query(Query { method: Method::HandOver { .. }, .. })) = body {
                sentences.push(format!("n{from} copies the value to {to}, because the closest nodes have changed."));
                continue;
            }
            sentences.push(format!("n{from} sends the value to {to}."));
            if self.asker.take_if(|asker| *asker == from).is_some() {
                self.asked.clear();
            }
        }
        let current = holders(nodes, self.key());
        let new: Vec<_> = current.iter().copied().filter(|node| !self.holders.contains(node)).collect();
        self.holders.retain(|node| !current.contains(node) && matches!(tick.command, "pass" | "elapse"));
        sentences.extend(subject(&new, "stores the value.", "store the value."));
        sentences.extend(
            subject(&self.holders, "deletes", "delete").map(|text| text + " the value, two hours after the write."),
        );
        self.holders = current;
        sentences
    }
}

fn sent<'a>(tick: &Tick<'a>) -> impl Iterator<Item = &'a Flight> {
    tick.moments.iter().filter_map(|moment| if let What::Sent(message) = &moment.what { Some(message) } else { None })
}

fn reply_among<'a>(nodes: &'a Network, moments: &[Moment]) -> Option<&'a Reply> {
    moments.iter().find_map(|moment| {
        let What::Sent(flight) = &moment.what else { return None };
        if let Body::Reply(reply) = &nodes.message(flight.id)?.body { Some(reply) } else { None }
    })
}

fn named(reply: &Reply) -> impl Iterator<Item = usize> {
    reply.nodes.iter().map(|contact| DhtScript::number(contact.at))
}

fn holders(nodes: &Network, key: Id) -> Vec<usize> {
    let has =
        |node: &usize| nodes.machine(*node).is_some_and(|witness| witness.machine().item(Family::V4, key).is_some());
    nodes.numbers().into_iter().filter(has).collect()
}

fn id(nodes: &Network, node: usize) -> Id {
    nodes.own.ids.get(&node).copied().unwrap_or_default()
}

fn bits(id: Id) -> String {
    format!("{:08b}", id.0[0])
}

const fn distance(one: Id, other: Id) -> u8 {
    one.0[0] ^ other.0[0]
}
