//! Script support for the DHT.
//!
//! Each item has a name and a text, and one key signs all items. Each `put` creates a new version. The script fails if a `get` returns a
//! text that was never put.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use ed25519_dalek::SigningKey;
use netbelt_protocols::kademlia::{
    Command, Config, Endpoint, Event, Family, Found, Id, Item, Kademlia, RequestId, Search, Store, Stored, Timer,
    mutable_target,
};
use netbelt_protocols::protocol::Input;
use netbelt_wire::trace::facts::{Facts, object};
use serde_json::json;

use super::address::PORT;
use super::witness::{Manner, Witness};
use crate::script::{Alarm, Answer, Field, Late, Nodes, Scripted, Words};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The key that signs all items.
static OWNER: LazyLock<SigningKey> = LazyLock::new(|| SigningKey::from_bytes(&[1; 32]));

#[derive(Clone, Default)]
pub struct DhtScript {
    next_request: u64,
    pending: BTreeMap<RequestId, (usize, PendingRequest)>,
    /// Every text that was put under each name.
    texts: BTreeMap<Bytes, BTreeSet<Bytes>>,
    /// The result of the latest `put` on each node.
    put_results: BTreeMap<usize, String>,
    get_results: BTreeMap<usize, String>,
    late: Vec<Late>,
    /// The id of each node, also while it is down.
    pub(crate) ids: BTreeMap<usize, Id>,
}

#[derive(Clone)]
enum PendingRequest {
    /// First phase of a `put`: the search for the closest nodes and for the current version.
    Put { name: Bytes, text: Bytes },
    /// Second phase of a `put`: the new version is being stored.
    Store { name: Bytes, version: i64 },
    /// A `get`, which needs only a search.
    Get { name: Bytes },
}

/// The queued commands that a node will pass to its DHT state machine.
#[derive(Clone, Default)]
pub struct Application(Vec<Command>);

/// The script commands that are specific to the DHT.
pub enum Own {
    /// Stores a text under a name.
    Put(usize, Bytes, Bytes),
    /// Looks up the text that is stored under a name.
    Get(usize, Bytes),
    /// Advances the time and delivers all messages that are sent meanwhile.
    Run(Duration),
}

impl Scripted for DhtScript {
    type Machine = Witness;
    type Setting = Manner;
    type Settings = Manner;
    type Application = Application;
    type Own = Own;

    const NODES: &'static str = "nodes COUNT [N:manner=read-only|liar]";
    const FIRE: &'static str = "fire N deadline|upkeep";
    const OWN: &'static [&'static str] = &["put N NAME TEXT", "get N NAME", "run MS"];
    const OPTIONS: &'static str = "manner=honest|read-only|liar";
    const MESSAGE_TYPES: &'static [&'static str] =
        &["ping", "find_node", "get_peers", "announce_peer", "get", "put", "answer", "refusal"];
    const FIELDS: &'static [Field] = &[
        Field::plain("up"),
        Field::plain("state"),
        Field::of_nodes("knows"),
        Field::text("keeps"),
        Field::text("put"),
        Field::text("got"),
    ];

    fn peer(number: usize) -> Endpoint {
        Endpoint::new(Ipv4Addr::new(10, 0, 0, number as u8).into(), PORT)
    }

    fn number(peer: Endpoint) -> usize {
        peer.v4().map_or(0, |address| usize::from(address.octets()[3]))
    }

    fn alarm(name: &str) -> Option<Alarm<Timer>> {
        let timers = [
            ("deadline", Timer::Deadline, "has no deadline timer, because it waits for no answer"),
            ("upkeep", Timer::Upkeep, "has no upkeep timer"),
        ];
        Alarm::find(name, timers)
    }

    fn setting(name: &str, value: &str) -> Option<Manner> {
        match (name, value) {
            ("manner", "honest") => Some(Manner::Honest),
            ("manner", "read-only") => Some(Manner::ReadOnly),
            ("manner", "liar") => Some(Manner::Liar),
            _ => None,
        }
    }

    fn set(settings: &mut Manner, setting: &Manner) {
        *settings = *setting;
    }

    fn command(name: &str, words: &mut Words<'_>) -> Result<Option<Own>, String> {
        Ok(Some(match name {
            "put" => Own::Put(words.node()?, words.bytes()?, words.bytes()?),
            "get" => Own::Get(words.node()?, words.bytes()?),
            "run" => Own::Run(words.milliseconds()?),
            _ => return Ok(None),
        }))
    }

    fn names(own: &Own) -> Vec<usize> {
        match own {
            Own::Put(node, ..) | Own::Get(node, _) => vec![*node],
            Own::Run(_) => Vec::new(),
        }
    }

    fn obey(nodes: &mut Nodes<Self>, own: &Own) -> Result<Answer, String> {
        let (node, name, what) = match own {
            Own::Put(node, name, text) => (*node, name, PendingRequest::Put { name: name.clone(), text: text.clone() }),
            Own::Get(node, name) => (*node, name, PendingRequest::Get { name: name.clone() }),
            Own::Run(time) => return nodes.run(*time),
        };
        if nodes.machine(node).is_none() {
            return Ok(Answer::is_down(node));
        }
        let results = if matches!(own, Own::Put(..)) { &mut nodes.own.put_results } else { &mut nodes.own.get_results };
        results.insert(node, "waits".to_owned());
        let search = Search::Item { target: target(name), salt: name.clone(), first: false };
        let id = nodes.own.add_pending(node, what);
        nodes.step(node, Input::Requested(Command::Search { id, search, timeout: REQUEST_TIMEOUT, trace: false }))?;
        Ok(Answer::Asked)
    }

    /// Node 1 bootstraps from node 2, and all other nodes bootstrap from node 1.
    fn recover(nodes: &Nodes<Self>, node: usize) -> (Witness, Application) {
        let manner = nodes.node(node).settings;
        let seed = node as u64 * 1000 + nodes.node(node).boot;
        let contacts = Vec::from_iter((nodes.began > 1).then(|| Self::peer(if node == 1 { 2 } else { 1 })));
        let config = Config { contacts, read_only: manner == Manner::ReadOnly, ..Config::new(seed) };
        (Witness::new(manner, config), Application::default())
    }

    fn state(nodes: &Nodes<Self>, node: usize) -> Facts {
        let machine = nodes.machine(node).map(Witness::machine);
        let mut knows: Vec<_> = machine.into_iter().flat_map(Kademlia::contacts).collect();
        knows.sort_unstable_by_key(|contact| contact.at);
        let knows: Vec<_> = knows.into_iter().map(|contact| Self::number(contact.at)).collect();
        let kept = |name: &Bytes| machine.is_some_and(|machine| machine.item(Family::V4, target(name)).is_some());
        let keeps: Vec<_> = nodes.own.texts.keys().filter(|name| kept(name)).map(text_of).collect();
        let state = match machine {
            None => "down",
            Some(_) if knows.is_empty() => "alone",
            Some(_) => "joined",
        };
        object(json!({
            "id": node, "up": machine.is_some(), "state": state, "knows": knows, "keeps": (!keeps.is_empty()).then_some(keeps),
            "put": nodes.own.put_results.get(&node), "got": nodes.own.get_results.get(&node),
        }))
    }

    fn asks(application: &mut Application, _: &Witness) -> Vec<Command> {
        std::mem::take(&mut application.0)
    }

    fn on_event(
        &mut self,
        node: usize,
        _: &Witness,
        application: &mut Application,
        event: Event,
    ) -> Result<(), String> {
        match event {
            Event::Found { id, found } => self.on_found(node, id, *found, application),
            Event::Stored { id, stored: Stored { copies, .. } } => {
                if let Some((_, PendingRequest::Store { name, version })) = self.pending.remove(&id) {
                    self.put_results.insert(node, format!("{copies} copies"));
                    let facts =
                        object(json!({ "id": node, "put": text_of(&name), "version": version, "copies": copies }));
                    self.late.push(Late { ok: copies > 0, facts });
                }
                Ok(())
            }
            Event::Alone { .. }
            | Event::Bootstrapped { .. }
            | Event::Answered { .. }
            | Event::Queried { .. }
            | Event::Kept { .. }
            | Event::Full { .. }
            | Event::Expired { .. }
            | Event::Renamed { .. } => Ok(()),
        }
    }

    fn on_settled(&mut self, node: usize, witness: &Witness, _: &mut Application) -> Result<(), String> {
        self.ids.extend(witness.machine().id(Family::V4).map(|id| (node, id)));
        Ok(())
    }

    fn on_crashed(&mut self, node: usize) {
        self.pending.retain(|_, (requester, _)| *requester != node);
    }

    fn take_late(&mut self) -> Vec<Late> {
        std::mem::take(&mut self.late)
    }

    /// Does nothing, because [`Witness`] checks the invariants of each node at every step.
    fn check(_: &Nodes<Self>) -> Result<(), String> {
        Ok(())
    }
}

impl DhtScript {
    fn add_pending(&mut self, node: usize, what: PendingRequest) -> RequestId {
        self.next_request += 1;
        let id = RequestId(self.next_request);
        self.pending.insert(id, (node, what));
        id
    }

    fn on_found(
        &mut self,
        node: usize,
        id: RequestId,
        found: Found,
        application: &mut Application,
    ) -> Result<(), String> {
        let Some((_, what)) = self.pending.remove(&id) else { return Ok(()) };
        let version = found.item.as_ref().and_then(Item::seq);
        match what {
            PendingRequest::Put { name, text } => {
                let version = version.unwrap_or_default() + 1;
                let value = [text.len().to_string().as_bytes(), b":", &text].concat();
                let item = Item::mutable(&OWNER, name.clone(), version, value.into());
                self.texts.entry(name.clone()).or_default().insert(text);
                let id = self.add_pending(node, PendingRequest::Store { name, version });
                let what = Store::Item { item, cas: None };
                application.0.push(Command::Store { id, what, places: found.places, timeout: REQUEST_TIMEOUT });
            }
            PendingRequest::Get { name } => {
                let text = found.item.and_then(|item| {
                    let colon = item.value.iter().position(|byte| *byte == b':')?;
                    Some(item.value.slice(colon + 1..))
                });
                if let Some(text) = &text
                    && !self.texts.get(&name).is_some_and(|texts| texts.contains(text))
                {
                    return Err(format!("integrity: node {node} receives {text:?}, which no client has stored"));
                }
                let text = text.as_ref().map(text_of);
                self.get_results.insert(node, text.clone().unwrap_or_else(|| "nothing".to_owned()));
                let facts = object(json!({
                    "id": node, "get": text_of(&name), "text": text, "version": version, "copies": found.copies,
                    "forged": found.forged, "hops": found.hops,
                }));
                self.late.push(Late { ok: text.is_some(), facts });
            }
            PendingRequest::Store { .. } => {} // a store request ends with `Event::Stored` instead
        }
        Ok(())
    }
}

/// Returns the id of the item with this name.
pub(crate) fn target(name: &[u8]) -> Id {
    mutable_target(&OWNER.verifying_key().to_bytes(), name)
}

fn text_of(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
