//! Describes DHT nodes and messages for traces.

use netbelt_protocols::kademlia::{Body, Endpoint, Message, Reply};
use netbelt_wire::trace::facts::{Label, Look, facts};
use serde_json::json;

use super::witness::Witness;
use crate::observe::Observable;

impl Observable for Witness {
    fn looks(&self, _number: impl Fn(Endpoint) -> usize) -> Vec<Look> {
        let nodes = self.machine().contacts().count();
        let (items, _) = self.machine().kept();
        let state = if nodes == 0 { "alone" } else { "joined" };
        vec![Look::new("role", facts([("state", json!(state)), ("nodes", json!(nodes)), ("items", json!(items))]))]
    }

    fn label(message: &Message) -> Label {
        match &message.body {
            Body::Query(query) => {
                let target = query.method.target();
                Label::new(query.method.name(), facts(target.map(|target| ("target", json!(target.to_string())))))
            }
            // A response does not contain the method of its query, so all responses share one type.
            Body::Reply(Reply { nodes, item, peers, .. }) => {
                let counts = [("nodes", nodes.len()), ("peers", peers.len()), ("items", usize::from(item.is_some()))];
                let counts =
                    counts.into_iter().filter(|(_, count)| *count > 0).map(|(name, count)| (name, json!(count)));
                Label::new("answer", facts(counts))
            }
            Body::Error(refusal) | Body::Bad(refusal) => Label::new("refusal", facts([("code", json!(refusal.code))])),
        }
    }
}
