//! A simulated test of a small DHT with faults, read-only nodes and lying nodes. Clients put items, get items and announce peers. The test
//! checks these properties:
//!
//! | property | check |
//! |---|---|
//! | no forged results | every value and every peer that a search finds was stored by a client |
//! | no dead nodes in results | a search never returns a node that was down during the whole search |
//! | every search ends | each search returns a result, even if it started during the faults |
//! | stored items are found | after the faults, a search finds the newest version that one of the eight closest nodes has |
//! | items survive growth and restarts | in every third run, 4 to 24 nodes join after the faults, and each node restarts once (`aftermath`); the closest nodes must still have the items |
//! | items expire | two hours after the last put, no node has an item, even if nodes have passed the items on to other nodes |
//! | each node follows the rules | [`Witness`] checks at every step: routing tables hold only nodes that have responded, limits hold, and read-only nodes neither receive nor answer queries |

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::Ipv4Addr;
use std::time::Duration;

use bytes::Bytes;
use ed25519_dalek::SigningKey;
use netbelt_protocols::kademlia::{
    Command, Config, Endpoint, Event, Family, Found, Id, Item, LIFETIME, Limits, RequestId, Search, Store, Stored,
};
use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::Rng;
use serde::Serialize;

use super::address::PORT;
use super::aftermath::Aftermath;
use super::witness::{Manner, Witness};
use crate::faults::{draw_within, pick};
use crate::scenario::{Draws, Plan, Report, Scenario, Violation, perform};
use crate::world::{Occurrence, Spawn, World};

/// Time limit for finding all items after the faults end. The limit is long because nodes refresh sparse buckets only every 15 minutes.
pub const RECOVERY: Duration = Duration::from_mins(40);
/// Time after the end of the faults by which all items must have expired. The extra 25 s allow for a `put` that is still in flight.
const EXPIRY: Duration = LIFETIME.saturating_add(Duration::from_secs(25));
/// Time that a node gets to delete its expired items after it resumes from a pause.
const WAKE_UP: Duration = Duration::from_secs(1);
/// Request timeout. A request that times out returns its partial result.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before a node with an empty routing table is bootstrapped again.
const BACK_OFF: Duration = Duration::from_secs(2);
/// Number of key pairs that sign mutable items.
const OWNERS: u8 = 3;
/// Number of nodes that store each item.
const COPIES: usize = 8;
/// Number of bootstrap nodes, whose addresses all nodes know.
const BOOTSTRAP_NODES: usize = 3;

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Figures {
    /// Number of put requests.
    pub puts: u64,
    /// Total number of copies that nodes accepted.
    pub copies: u64,
    /// Number of searches for items.
    pub gets: u64,
    /// Number of searches that found an item.
    pub found: u64,
    /// Number of forged values that searches rejected.
    pub forged: u64,
}

crate::add_by_field!(Figures: puts, copies, gets, found, forged);

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { puts, copies, gets, found, forged } = self;
        write!(
            f,
            "{puts} items stored, {copies} copies, {gets} searches, {found} found an item, {forged} forged values rejected"
        )
    }
}

/// A simulated test of a small DHT. The seed determines its parameters.
pub struct Nodes {
    draws: Draws,
    nodes: BTreeMap<Endpoint, Manner>,
    limits: Limits,
    /// Maximum time between two client requests.
    max_request_interval: Duration,
    next_at: Time,
    requests: u64,
    pending: BTreeMap<RequestId, PendingRequest>,
    /// Every version of every item that a client has put.
    item_versions: BTreeMap<Id, Vec<Item>>,
    announced: BTreeMap<Id, BTreeSet<Endpoint>>,
    /// The nodes that are down, with the time of their crash.
    down: BTreeMap<Endpoint, Time>,
    /// The nodes with an empty routing table, with the time of their next bootstrap.
    bootstrap_at: BTreeMap<Endpoint, Time>,
    /// Ids of the items that clients still have to find after the faults. `None` until fault injection ends.
    remaining_targets: Option<BTreeSet<Id>>,
    phase: Phase,
    healed_at: Time,
    aftermath: Aftermath,
    /// The version of each item that survived the faults. Clients must still find this version after nodes have joined and restarted.
    surviving_versions: BTreeMap<Id, Option<i64>>,
    /// A violation that `act` has detected, for `check_end` to report.
    violation: Option<String>,
    figures: Figures,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Faults,
    /// Clients search for the items that have survived the faults.
    Recovery,
    Aftermath,
    /// The phase after new nodes have joined and all nodes have restarted. Clients search again for the items that survived the faults.
    Recheck,
    Expiry,
    Over,
}

struct PendingRequest {
    node: Endpoint,
    at: Time,
    goal: Goal,
}

enum Goal {
    Put(Item),
    Get(Id),
    Announce(Id),
    /// The second step of a `put` or an `announce`: storing the data on the nodes that the search has found.
    Store,
}

impl fmt::Display for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of = |manner| self.nodes.values().filter(|other| **other == manner).count();
        let liars = of(Manner::Liar);
        let readers = of(Manner::ReadOnly);
        let addresses = if self.bootstrap_nodes()[0].is_local() { "private" } else { "public" };
        let Limits { items, replies_per_source, .. } = self.limits;
        write!(
            f,
            "{liars} liars, {readers} read-only nodes, {addresses} addresses, at most {items} items per node and \
             {replies_per_source} answers per second to one address, {}, {}",
            self.aftermath, self.draws.faults
        )
    }
}

impl Scenario for Nodes {
    type Machine = Witness;
    type Figures = Figures;

    const NODES: usize = 12;
    const MOST_NODES: usize = 100_000; // only the performance measurements use networks this large
    const RECOVERY: Duration = EXPIRY.saturating_add(RECOVERY);
    const RECOVERED: &'static str = "kept every remaining item until it expired";

    fn draw(rng: &mut ChaCha8Rng, plan: &Plan) -> Self {
        let mut up_to = |most: u64| rng.next_u64() % (most + 1);
        let is_public = up_to(1) == 0;
        let is_small = up_to(3) == 0;
        // Some seeds use public addresses, because nodes apply their defences against Sybil attacks only to public addresses.
        let address = |node: usize| {
            let node = node as u8;
            if is_public { Ipv4Addr::new(100 + node, 1 + node, 7, 1) } else { Ipv4Addr::new(10, 0, 0, 1 + node) }
        };
        let liars = up_to(plan.nodes as u64 / 6) as usize;
        let readers = up_to(2) as usize;
        let manner = |node| match plan.nodes - node {
            left if left <= liars => Manner::Liar,
            left if left <= liars + readers && node >= BOOTSTRAP_NODES => Manner::ReadOnly,
            _ => Manner::Honest,
        };
        let nodes: BTreeMap<_, _> =
            (0..plan.nodes).map(|node| (Endpoint::new(address(node).into(), PORT), manner(node))).collect();
        let mut limits = Limits::default();
        if is_small {
            limits.items = 1 + up_to(20) as usize;
            limits.replies_per_source = 2 + up_to(10) as u32;
        }
        let max_request_interval = Duration::from_millis(50 + up_to(1000));
        let mut draws = Draws::new(rng, plan);
        draws.faults.down_for = Duration::from_millis(100)..=Duration::from_secs(10);
        let newcomer =
            |node| Endpoint::new(if is_public { [60, 1 + node, 7, 1] } else { [10, 0, 1, 1 + node] }.into(), PORT);
        let aftermath = Aftermath::draw(rng, &nodes.keys().copied().collect::<Vec<_>>(), newcomer);
        Self {
            draws,
            nodes,
            limits,
            max_request_interval,
            next_at: Time::ZERO,
            requests: 0,
            pending: BTreeMap::new(),
            item_versions: BTreeMap::new(),
            announced: BTreeMap::new(),
            down: BTreeMap::new(),
            bootstrap_at: BTreeMap::new(),
            remaining_targets: None,
            phase: Phase::Faults,
            healed_at: Time::ZERO,
            aftermath,
            surviving_versions: BTreeMap::new(),
            violation: None,
            figures: Figures::default(),
        }
    }

    fn draws(&self) -> &Draws {
        &self.draws
    }

    fn peers(&self) -> Vec<Endpoint> {
        self.nodes.keys().copied().collect()
    }

    fn spawn(&self) -> Spawn<Witness> {
        let nodes = self.nodes.clone();
        let limits = self.limits;
        let well_known = self.bootstrap_nodes();
        let disks = self.aftermath.disks.clone();
        Box::new(move |at, seed, _| {
            let manner = nodes.get(&at).copied().unwrap_or_default();
            let contacts = well_known.iter().copied().filter(|other| *other != at).collect();
            let (id, items) = disks.lock().expect("no holder of the lock panics").remove(&at).unwrap_or_default();
            let networks = vec![(Family::V4, id)];
            let read_only = manner == Manner::ReadOnly;
            let mut node = Witness::new(manner, Config { networks, contacts, read_only, limits, ..Config::new(seed) });
            for stored in &items {
                node.restore(stored);
            }
            node
        })
    }

    fn next_at(&self) -> Option<Time> {
        self.bootstrap_at.values().copied().chain([self.next_at]).min()
    }

    fn act(&mut self, world: &mut World<Witness>) {
        let now = world.now();
        for node in self.bootstrap_at.extract_if(.., |_, at| *at <= now).map(|(node, _)| node).collect::<Vec<_>>() {
            let known = self.bootstrap_nodes().into_iter().filter(|other| *other != node).collect();
            world.request(node, Command::Bootstrap(known));
        }
        if self.next_at > now || self.advance_phase(world) {
            return;
        }
        self.next_at = now + draw_within(world.rng(), &(Duration::ZERO..=self.max_request_interval));
        let peers = self.peers();
        let node = pick(world.rng(), &peers);
        if self.nodes[&node] == Manner::Liar {
            return;
        }
        let choice = world.rng().next_u64() % 8;
        match &self.remaining_targets {
            Some(sought) => {
                self.next_at = now + Duration::from_secs(1);
                let target = sought.iter().nth(choice as usize % sought.len().max(1)).copied();
                if let Some(target) = target {
                    self.get(world, node, target, false);
                }
            }
            None if choice < 3 || self.item_versions.is_empty() => {
                let item = self.draw_item(world.rng());
                let versions = self.item_versions.entry(item.target()).or_default();
                if !versions.contains(&item) {
                    versions.push(item.clone());
                }
                self.figures.puts += 1;
                let search = search_for(&item, false);
                self.search(world, node, search, Goal::Put(item));
            }
            None if choice < 7 => {
                let targets: Vec<_> = self.item_versions.keys().copied().collect();
                let target = pick(world.rng(), &targets);
                let first = choice == 3;
                self.get(world, node, target, first);
            }
            None => {
                let torrent = Id([world.rng().next_u64() as u8 % 4; Id::LEN]);
                self.search(world, node, Search::Peers(torrent), Goal::Announce(torrent));
            }
        }
    }

    fn on_occurrence(&mut self, world: &mut World<Witness>, occurrence: Occurrence<Witness>) -> Result<(), String> {
        match occurrence {
            Occurrence::Emitted { node, event } => self.on_event(world, node, event)?,
            Occurrence::Durable { records, .. } => assert!(records.is_empty(), "a node of the DHT has no disk"),
            Occurrence::Crashed { node } => {
                self.down.insert(node, world.now());
                self.bootstrap_at.remove(&node);
                self.pending.retain(|_, request| request.node != node);
            }
            Occurrence::Restarted { node } => drop(self.down.remove(&node)),
        }
        Ok(())
    }

    fn on_healed(&mut self, world: &mut World<Witness>) {
        self.remaining_targets = Some(self.item_versions.keys().copied().collect());
        self.phase = Phase::Recovery;
        self.healed_at = world.now();
        self.next_at = world.now();
    }

    fn has_recovered(&self, _world: &World<Witness>) -> bool {
        self.phase == Phase::Over || self.violation.is_some()
    }

    fn check_end(&self, _world: &World<Witness>) -> Result<(), String> {
        self.violation.clone().map_or(Ok(()), Err)
    }

    fn missing(&self, world: &World<Witness>) -> String {
        let open: Vec<_> =
            self.pending.values().map(|request| format!("{} since {:?}", request.node, request.at)).collect();
        let sought = self
            .remaining_targets
            .iter()
            .flatten()
            .map(|target| format!("{target}: {:?}", self.expected(world, *target)));
        let sought: Vec<_> = sought.collect();
        format!("not found, although a close node has it: {sought:?}; unfinished searches: {open:?}")
    }

    fn run_seed(seed: u64, plan: &Plan) -> Result<Report<Figures>, Violation> {
        perform::<Self>(seed, plan)
    }

    fn figures(&self) -> Figures {
        self.figures
    }
}

impl Nodes {
    fn bootstrap_nodes(&self) -> Vec<Endpoint> {
        self.nodes.keys().copied().take(BOOTSTRAP_NODES).collect()
    }

    /// Performs the next step of the checks that run after fault injection. Returns false while faults are still being injected. The caller
    /// then lets the clients send more requests.
    fn advance_phase(&mut self, world: &mut World<Witness>) -> bool {
        let now = world.now();
        let has_found_all = self.pending.is_empty() && self.remaining_targets.as_ref().is_some_and(BTreeSet::is_empty);
        match self.phase {
            Phase::Faults => return false,
            Phase::Recovery if has_found_all => {
                // Record the items that must survive when nodes join and restart. With a small storage limit, no item has to survive,
                // because a full node cannot take over items from other nodes.
                if self.limits.items == Limits::default().items {
                    let version = |target: &Id| Some((*target, self.expected(world, *target)?));
                    self.surviving_versions = self.item_versions.keys().filter_map(version).collect();
                }
                self.phase = Phase::Aftermath;
            }
            Phase::Recovery if now > self.healed_at + RECOVERY => {
                self.violation = Some(format!("liveness: {RECOVERY:?} after the last fault, {}", self.missing(world)));
                self.next_at = now + RECOVERY;
            }
            Phase::Aftermath => match self.aftermath.step(world) {
                Some(next_at) => self.next_at = next_at,
                None => {
                    let lost = self
                        .surviving_versions
                        .iter()
                        .find(|(target, version)| self.expected(world, **target) < Some(**version));
                    self.violation =
                        lost.map(|(target, _)| format!("durability: none of the closest nodes has {target}"));
                    (self.phase, self.remaining_targets) =
                        (Phase::Recheck, Some(self.surviving_versions.keys().copied().collect()));
                }
            },
            Phase::Recheck if has_found_all => {
                // Pause the nodes until the items expire, because simulating two hours of maintenance would dominate the run time.
                let expiry = now.max(self.healed_at + EXPIRY);
                for node in world.peers().to_vec() {
                    world.pause(node, expiry.since(now));
                }
                self.phase = Phase::Expiry;
                self.next_at = expiry + WAKE_UP;
            }
            Phase::Recovery | Phase::Recheck => return false,
            Phase::Expiry | Phase::Over => {
                let items: usize = world.machines().map(|node| node.machine().kept().0).sum();
                self.violation =
                    (items > 0).then(|| format!("expiry: nodes have {items} items {EXPIRY:?} after the last put"));
                self.phase = Phase::Over;
                self.next_at = now + RECOVERY;
            }
        }
        true
    }

    /// Draws an item to put: a new immutable item, the next version of a mutable item, or an item that was put before.
    fn draw_item(&self, rng: &mut ChaCha8Rng) -> Item {
        if !self.item_versions.is_empty() && rng.next_u64().is_multiple_of(4) {
            let items: Vec<_> = self.item_versions.values().flatten().collect();
            return pick(rng, &items).clone();
        }
        let value = Bytes::from(format!("i{}e", rng.next_u64()));
        let owner = rng.next_u64() as u8 % (2 * OWNERS);
        if owner >= OWNERS {
            return Item::immutable(value);
        }
        let key = SigningKey::from_bytes(&[owner + 1; 32]);
        let salt = Bytes::from(vec![b's'; usize::from(owner)]);
        let first = Item::mutable(&key, salt.clone(), 1, value.clone());
        match self.item_versions.get(&first.target()).and_then(|versions| versions.last()?.seq()) {
            Some(seq) => Item::mutable(&key, salt, seq + 1, value),
            None => first,
        }
    }

    fn get(&mut self, world: &mut World<Witness>, node: Endpoint, target: Id, first: bool) {
        self.figures.gets += 1;
        let search = search_for(&self.item_versions[&target][0], first);
        self.search(world, node, search, Goal::Get(target));
    }

    fn search(&mut self, world: &mut World<Witness>, node: Endpoint, search: Search, goal: Goal) {
        let id = self.next_request_id();
        let at = world.now();
        self.pending.insert(id, PendingRequest { node, at, goal });
        if !world.request(node, Command::Search { id, search, timeout: TIMEOUT, trace: false }) {
            self.pending.remove(&id); // the node is down
        }
    }

    fn next_request_id(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }

    fn on_event(&mut self, world: &mut World<Witness>, node: Endpoint, event: Event) -> Result<(), String> {
        match event {
            Event::Alone { .. } => {
                self.bootstrap_at.entry(node).or_insert(world.now() + BACK_OFF);
            }
            Event::Found { id, found } => {
                let Some(request) = self.pending.remove(&id) else { return Ok(()) };
                self.on_found(world, request, *found)?;
            }
            Event::Stored { id, stored: Stored { copies, .. } } => {
                self.pending.remove(&id);
                self.figures.copies += copies as u64;
            }
            Event::Bootstrapped { .. }
            | Event::Answered { .. }
            | Event::Queried { .. }
            | Event::Kept { .. }
            | Event::Full { .. }
            | Event::Expired { .. }
            | Event::Renamed { .. } => {}
        }
        Ok(())
    }

    fn on_found(&mut self, world: &mut World<Witness>, request: PendingRequest, found: Found) -> Result<(), String> {
        let PendingRequest { node, at, goal } = request;
        let was_down = |other: &Endpoint| self.down.get(other).is_some_and(|since| *since < at);
        if let Some(ghost) = found.closest.iter().find(|contact| was_down(&contact.at)) {
            return Err(format!("answers: {node} names {ghost:?}, which was down the whole time"));
        }
        self.figures.forged += found.forged as u64;
        if let Some(item) = &found.item
            && !self.item_versions.get(&item.target()).is_some_and(|versions| versions.contains(item))
        {
            return Err(format!("integrity: {node} receives {item:?}, which no client has stored"));
        }
        let id = self.next_request_id();
        let places = found.places;
        let what = match goal {
            Goal::Get(target) => {
                self.figures.found += u64::from(found.item.is_some());
                let expected = self.expected(world, target).max(self.surviving_versions.get(&target).copied());
                let is_enough = expected.is_none() || found.item.as_ref().map(Item::seq) >= expected;
                if is_enough && let Some(sought) = self.remaining_targets.as_mut() {
                    sought.remove(&target);
                }
                return Ok(());
            }
            Goal::Store => return Ok(()),
            Goal::Put(item) => Store::Item { item, cas: None },
            Goal::Announce(info_hash) => {
                let known = self.announced.entry(info_hash).or_default();
                if let Some(stranger) = found.peers.iter().find(|peer| !known.contains(peer)) {
                    return Err(format!(
                        "integrity: {node} receives {stranger} for a torrent that {stranger} never announced"
                    ));
                }
                known.insert(node);
                Store::Peer { info_hash, port: None }
            }
        };
        self.pending.insert(id, PendingRequest { node, at: world.now(), goal: Goal::Store });
        world.request(node, Command::Store { id, what, places, timeout: TIMEOUT });
        Ok(())
    }

    /// Returns the newest version of the item `target` on the eight closest nodes, counting only honest nodes. Returns `None` if no such
    /// node has the item, and `Some(None)` if the item is immutable.
    fn expected(&self, world: &World<Witness>, target: Id) -> Option<Option<i64>> {
        let newcomers = self.aftermath.newcomers.iter().filter(|node| world.peers().contains(node));
        let all = self.nodes.iter().chain(newcomers.map(|node| (node, &Manner::Honest)));
        let answers = all.filter(|(_, manner)| **manner != Manner::ReadOnly);
        let mut closest: Vec<_> = answers
            .filter_map(|(at, manner)| {
                let machine = world.machine(*at)?.machine();
                let has =
                    if *manner == Manner::Honest { machine.item(Family::V4, target).map(Item::seq) } else { None };
                Some((machine.id(Family::V4)?.distance(target), has))
            })
            .collect();
        closest.sort_unstable();
        closest.into_iter().take(COPIES).filter_map(|(_, has)| has).max()
    }
}

fn search_for(item: &Item, first: bool) -> Search {
    let salt = item.signed.as_ref().map_or_default(|signed| signed.salt.clone());
    Search::Item { target: item.target(), salt, first }
}
