//! Simulates clusters whose nodes lose their disks. Checks that no acknowledged write is lost while at least one node keeps its disk.
//!
//! The nodes form a new cluster by the rules of [`founding`]. A handshake between two nodes takes one simulation step, and sometimes one
//! node crashes before the response. Two nodes stay disconnected until both have joined the cluster and have accepted each other.
//!
//! One random node, the survivor, never loses its disk. Once the survivor has joined the cluster, any other node may lose its disk, even
//! while the survivor is down. A client writes and reads throughout the simulation. After the faults end, every node with an intact disk
//! must join the cluster. If these nodes are a majority, each of them must serve a write.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::founding::{self, Introduction, Verdict};
use netbelt_protocols::kv::command::{Operation, SessionRequest};
use netbelt_protocols::kv::request::{Read, Reply};
use netbelt_protocols::kv::{KeyValue, StoreNode};
use netbelt_protocols::raft::{self};
use netbelt_protocols::replicated::{Answer, Ask, Command, Event, RequestError, RequestId};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::cluster::RECOVERY;
use crate::faults::{Faults, draw_within, pick};
use crate::trace::Keep;
use crate::world::{Occurrence, World};

/// Interval between rounds of handshakes and client requests.
const TICK: Duration = Duration::from_millis(20);
const FAULTS_FOR: Duration = Duration::from_secs(12);
const CLIENT_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
pub struct Report {
    pub acknowledged: usize,
    /// Number of nodes that lost their disk.
    pub wiped: usize,
    /// True if the nodes with an intact disk are not a majority.
    pub is_lost: bool,
}

/// A node's simulated data directory, with its progress in forming the cluster. Only the field `vouched` is lost in a crash.
#[derive(Default)]
struct Directory {
    incarnation: u64,
    has_begun: bool,
    is_wiped: bool,
    known_peers: BTreeMap<NodeId, u64>,
    /// The peers that allow this node to join the new cluster, with the ids of their data directories. Kept in memory only.
    vouched: BTreeMap<NodeId, u64>,
}

struct Run {
    world: World<StoreNode>,
    rng: ChaCha8Rng,
    nodes: Vec<NodeId>,
    directories: BTreeMap<NodeId, Directory>,
    incarnations: u64,
    requests: u64,
    /// The client's pending request, as (request id, key, whether the request is a write).
    pending: Option<(RequestId, Bytes, bool)>,
    acknowledged: Vec<Bytes>,
    /// The nodes that have served a write since the faults ended.
    served: BTreeSet<NodeId>,
    probes: BTreeMap<RequestId, NodeId>,
}

/// Runs the simulation for one seed. An error describes the violated property.
pub fn run(seed: u64) -> Result<Report, String> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let nodes: Vec<_> = (1..=if seed.is_multiple_of(3) { 5 } else { 3 }).map(NodeId::numbered).collect();
    let config = raft::Config::new(nodes[0], 0, nodes.iter().copied());
    let spawn = move |id, boot_nonce, records| {
        let config = raft::Config { id, boot_nonce, ..config.clone() };
        StoreNode::recover(config, u64::MAX, records).expect("the configuration and its records are valid")
    };
    let mut run = Run {
        world: World::new(rng.next_u64(), nodes.clone(), Box::new(spawn), Keep::Nothing),
        rng,
        directories: BTreeMap::new(),
        nodes,
        incarnations: 0,
        requests: 0,
        pending: None,
        acknowledged: Vec::new(),
        served: BTreeSet::new(),
        probes: BTreeMap::new(),
    };
    run.run_to_end()
}

impl Run {
    fn run_to_end(&mut self) -> Result<Report, String> {
        let nodes = self.nodes.clone();
        for node in &nodes {
            self.reset_directory(*node);
        }
        self.world.set_faults(Faults {
            crash: (self.rng.next_u64() % 4_000) as u32,
            down_for: Duration::from_millis(1)..=Duration::from_secs(2),
            loss: (self.rng.next_u64() % 50_000) as u32,
            ..Faults::none()
        });
        let survivor = pick(&mut self.rng, &nodes);
        let mut wipes = BTreeMap::new();
        // Wipe all chosen disks within one second, because nearly simultaneous losses are the most dangerous.
        let at = draw_within(&mut self.rng, &(FAULTS_FOR / 4..=FAULTS_FOR / 2));
        for node in nodes.iter().filter(|node| **node != survivor) {
            if !self.rng.next_u64().is_multiple_of(3) {
                wipes.insert(*node, at + draw_within(&mut self.rng, &(Duration::ZERO..=Duration::from_secs(1))));
            }
        }
        let goes_down = self.rng.next_u64().is_multiple_of(2);
        let end = Time::ZERO + FAULTS_FOR;
        while self.world.now() < end {
            self.tick()?;
            let now = self.world.now().since_epoch();
            if !self.directories[&survivor].has_begun {
                continue;
            }
            if goes_down && wipes.values().any(|at| *at <= now) {
                self.world.crash(survivor); // stays down until a scheduled restart or the end of the faults
            }
            for node in wipes.extract_if(.., |_, at| *at <= now).map(|(node, _)| node).collect::<Vec<_>>() {
                self.world.wipe(node);
                self.reset_directory(node);
                self.directories.get_mut(&node).expect("a node").is_wiped = true;
                self.world.restart(node);
            }
        }
        self.heal()
    }

    fn heal(&mut self) -> Result<Report, String> {
        self.world.heal();
        for node in self.nodes.clone() {
            self.isolate(node); // `World::heal` has restored all links, but each link needs a handshake first
        }
        let end = self.world.now() + RECOVERY;
        while self.world.now() < end {
            self.tick()?;
        }
        let whole: Vec<_> = self.nodes.iter().copied().filter(|node| !self.directories[node].is_wiped).collect();
        if let Some(node) = whole.iter().find(|node| !self.directories[node].has_begun) {
            return Err(format!("{node} still has its disk, but has not started to serve"));
        }
        let is_lost = 2 * whole.len() <= self.nodes.len();
        let end = self.world.now() + RECOVERY;
        while !is_lost && !whole.iter().all(|node| self.served.contains(node)) {
            if self.world.now() >= end {
                return Err(format!("{whole:?} are a majority, but only {:?} have served a write", self.served));
            }
            for node in &whole {
                let id = self.next_request();
                let key = Bytes::from(format!("probe of {node}"));
                self.probes.insert(id, *node);
                self.send_request(*node, id, write(&key));
            }
            self.tick()?;
        }
        let wiped = self.nodes.len() - whole.len();
        Ok(Report { acknowledged: self.acknowledged.len(), wiped, is_lost })
    }

    /// Gives a node a new, empty data directory and disconnects it from all peers.
    fn reset_directory(&mut self, node: NodeId) {
        self.incarnations += 1;
        self.directories.insert(node, Directory { incarnation: self.incarnations, ..Directory::default() });
        self.isolate(node);
    }

    /// Disconnects all links of `node` until later handshakes restore them.
    fn isolate(&mut self, node: NodeId) {
        for other in self.nodes.iter().filter(|other| **other != node) {
            self.world.cut(node, *other);
            self.world.cut(*other, node);
        }
    }

    fn tick(&mut self) -> Result<(), String> {
        let until = self.world.now() + TICK;
        while self.world.advance(until) {}
        for occurrence in self.world.take_occurrences() {
            match occurrence {
                Occurrence::Emitted { event: Event::Answered { id, answer }, .. } => self.on_answer(id, &answer)?,
                Occurrence::Crashed { node } => {
                    self.directories.get_mut(&node).expect("a node").vouched.clear();
                    self.pending = None;
                }
                Occurrence::Emitted { .. } | Occurrence::Durable { .. } | Occurrence::Restarted { .. } => {}
            }
        }
        for from in self.nodes.clone() {
            for to in self.nodes.clone() {
                if from != to && self.rng.next_u64().is_multiple_of(4) {
                    self.dial(from, to);
                }
            }
        }
        if self.pending.is_none() {
            self.send_client_request();
        }
        Ok(())
    }

    fn is_up(&self, node: NodeId) -> bool {
        self.world.machine(node).is_some()
    }

    fn introduction(&self, of: NodeId, to: NodeId) -> Introduction {
        let directory = &self.directories[&of];
        Introduction {
            incarnation: directory.incarnation,
            has_begun: directory.has_begun,
            knows: directory.known_peers.get(&to).copied(),
        }
    }

    fn dial(&mut self, from: NodeId, to: NodeId) {
        if !self.is_up(from) || !self.is_up(to) {
            return;
        }
        let was_new = !self.directories[&from].has_begun;
        let takes = self.on_introduction(to, from, self.introduction(from, to));
        let answer = self.introduction(to, from);
        let died = match self.rng.next_u64() % 40 {
            0 => Some(from),
            1 => Some(to),
            _ => None,
        };
        if was_new && let Some(node) = died {
            self.world.crash(node);
            self.world.restart(node);
            return;
        }
        let is_taken = self.on_introduction(from, to, answer);
        if takes && is_taken && !was_new && answer.has_begun {
            self.world.join(from, to);
        } else {
            self.world.cut(from, to);
        }
    }

    /// Handles the handshake message that `node` receives from `from`. Returns true if `node` accepts the sender's identity.
    fn on_introduction(&mut self, node: NodeId, from: NodeId, introduction: Introduction) -> bool {
        let directory = self.directories.get_mut(&node).expect("a node");
        let takes = founding::accepts_peer(
            directory.has_begun,
            directory.known_peers.get(&from).copied(),
            false,
            &introduction,
        );
        if takes {
            directory.known_peers.insert(from, introduction.incarnation);
        }
        match founding::verdict(directory.incarnation, &introduction) {
            Verdict::Vouched => _ = directory.vouched.insert(from, introduction.incarnation),
            Verdict::NotYet | Verdict::HasData => _ = directory.vouched.remove(&from),
        }
        let peers = self.nodes.iter().filter(|peer| **peer != node);
        let words = peers.map(|peer| (directory.known_peers.get(peer).copied(), directory.vouched.get(peer).copied()));
        directory.has_begun = directory.has_begun || founding::may_begin(words);
        takes
    }

    fn send_client_request(&mut self) {
        let node = pick(&mut self.rng, &self.nodes);
        let id = self.next_request();
        let is_write = self.acknowledged.is_empty() || self.rng.next_u64().is_multiple_of(2);
        let key = if is_write { Bytes::from(format!("k{}", id.0)) } else { pick(&mut self.rng, &self.acknowledged) };
        let ask = if is_write { write(&key) } else { Ask::Read(Read::Key(key.clone())) };
        if self.send_request(node, id, ask) {
            self.pending = Some((id, key, is_write));
        }
    }

    fn send_request(&mut self, node: NodeId, id: RequestId, ask: Ask<KeyValue>) -> bool {
        self.world.request(node, Command { id, ask, timeout: CLIENT_TIMEOUT })
    }

    fn next_request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }

    fn on_answer(&mut self, id: RequestId, answer: &Result<Answer<Reply>, RequestError>) -> Result<(), String> {
        if let Some(node) = self.probes.remove(&id) {
            if matches!(answer, Ok(Answer::Reply(Reply::Outcome(_)))) {
                self.served.insert(node);
            }
            return Ok(());
        }
        let Some((_, key, _)) = self.pending.take_if(|(pending_id, _, _)| *pending_id == id) else { return Ok(()) };
        match answer {
            Ok(Answer::Reply(Reply::Outcome(_))) => self.acknowledged.push(key),
            Ok(Answer::Reply(Reply::Record(None))) => {
                return Err(format!("durability: {key:?} was acknowledged, but is missing at {:?}", self.world.now()));
            }
            _ => {} // the read found the key, or the request failed and proves nothing
        }
        Ok(())
    }
}

fn write(key: &Bytes) -> Ask<KeyValue> {
    let set = Operation::Set { key: key.clone(), value: Bytes::from_static(b"kept"), condition: None };
    Ask::Write(SessionRequest::once(set).encode())
}
