//! Checks that a Raft cluster with the default timeouts and message sizes makes progress on slow and far links.
//!
//! | phase | property |
//! |---|---|
//! | warm-up | a leader is elected |
//! | writes of up to 1 MB within the capacity, and reads | each succeeds in time, and the term stays |
//! | a member joins or returns, amid the requests | it catches up in 1.5 times the link's time plus 5 s, and gets each byte about once |
//! | the leader crashes | another node soon leads and serves |
//! | all nodes write a snapshot, the leader changes again, and the crashed node returns | it catches up from the log |

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::kv::command::{Operation, SessionRequest};
use netbelt_protocols::kv::request::Read;
use netbelt_protocols::kv::{KeyValue, StoreNode};
use netbelt_protocols::raft::{self, Change, Raft, RoleName, Term};
use netbelt_protocols::replicated::{Administration, Ask, Command, Event, RequestId};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use serde::Serialize;

use super::checker::Checker;
use crate::faults::{Kind, TICK, happens, pick};
use crate::scenario::{Experiment, Plan, Report, Violation, catch_panic, conclude};
use crate::world::{Network, Occurrence, Spawn, World};

/// The connections of the member break in the middle of its snapshot.
const OUTAGE: Kind = Kind::Own("outage");
const SLOW_SYNC: Duration = Duration::from_millis(250);
const WARM_UP: Duration = Duration::from_secs(15);
const LARGEST: usize = 1_000_000;
const SIZES: [usize; 5] = [100, 100, 10_000, 250_000, LARGEST];
/// The first writes have the largest size, so that a snapshot has several chunks.
const FIRST_WRITES: usize = 5;
/// The writer uses a quarter of the bandwidth, but at most this many bytes per second.
const MAX_WRITE_RATE: u32 = 500_000;
/// The log that a snapshot leaves in memory.
const RETAINED_BYTES: usize = 64 << 10;
/// The time for a step that has no tighter limit.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Figures {
    pub writes: usize,
    pub reads: usize,
    /// What the members needed to catch up.
    pub needed_bytes: usize,
    /// What they received meanwhile.
    pub received_bytes: usize,
}

crate::add_by_field!(Figures: writes, reads, needed_bytes, received_bytes);

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [needed, received] = [self.needed_bytes, self.received_bytes].map(|bytes| bytes as f64 / 1e6);
        write!(
            f,
            "{} writes, {} reads, {received:.1} MB received to catch up with {needed:.1} MB",
            self.writes, self.reads
        )
    }
}

struct Settings {
    seed: u64,
    network: Network,
    /// The time for a disk sync, or zero for fast disks.
    sync: Duration,
    has_outage: bool,
    /// If true, a follower is down during the writes. Otherwise a new member joins after them.
    has_straggler: bool,
}

impl Settings {
    fn draw(seed: u64, plan: &Plan) -> Self {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut network = Network::draw(seed);
        network.silence *= plan.has(Network::SILENCE).into();
        Self {
            seed: rng.next_u64(),
            network,
            sync: SLOW_SYNC * (happens(rng, 250_000) && plan.has(Kind::Disk)).into(),
            has_outage: happens(rng, 500_000) && plan.has(OUTAGE),
            has_straggler: happens(rng, 500_000) && plan.has(Kind::Crash) && plan.nodes >= 3,
        }
    }

    /// Returns the longest time for a message, a disk write after the running one, and the response.
    fn exchange(&self) -> Duration {
        self.network.round_trip + self.network.silence + 2 * self.sync
    }
}

/// Sends one request at a time.
#[derive(Default)]
struct Client {
    next_at: Time,
    pending: Option<RequestId>,
}

pub struct Progress {
    settings: Settings,
    world: World<StoreNode>,
    checker: Checker,
    /// The nodes that get requests. The clients wait while it is empty.
    servers: Vec<NodeId>,
    /// The term that must not end.
    term: Option<Term>,
    writer: Client,
    reader: Client,
    last_request: u64,
    /// The bytes of the answered writes, and of all writes.
    stored_bytes: usize,
    written_bytes: usize,
    figures: Figures,
}

impl Experiment for Progress {
    type Figures = Figures;

    const COUNT: usize = 3;
    const MOST: usize = 9;
    const DONE: &'static str = "had a leader";

    fn faults() -> Vec<Kind> {
        vec![Network::SILENCE, OUTAGE, Kind::Crash, Kind::Disk]
    }

    fn draws(seed: u64, plan: &Plan) -> String {
        let Settings { network, sync, has_outage, has_straggler, .. } = Settings::draw(seed, plan);
        let disks = if sync.is_zero() { "fast disks".to_owned() } else { format!("syncs of {sync:?}") };
        let member = if has_straggler { "a follower returns" } else { "a member joins" };
        format!("{network}, {disks}, {member}{}", if has_outage { " and has an outage" } else { "" })
    }

    fn run(seed: u64, plan: &Plan) -> Result<Report<Figures>, Violation> {
        let mut run = Self::new(Settings::draw(seed, plan), plan);
        let recovery = catch_panic(|| run.run_phases(plan));
        conclude(&mut run.world, recovery, run.figures)
    }
}

fn spawn(founders: Vec<NodeId>) -> Spawn<StoreNode> {
    Box::new(move |id, boot_nonce, records| {
        let members = if founders.contains(&id) { founders.clone() } else { Vec::new() };
        // The log is short, so that a member needs a snapshot, and the leader compacts during the transfer.
        let config = raft::Config {
            batch_delay: Duration::from_millis(1),
            retained_bytes: RETAINED_BYTES,
            ..raft::Config::new(id, boot_nonce, members)
        };
        StoreNode::recover(config, 2 << 20, records).expect("a node can read its own records")
    })
}

impl Progress {
    fn new(settings: Settings, plan: &Plan) -> Self {
        let founders: Vec<_> = (1..=plan.nodes).map(NodeId::numbered).collect();
        let mut world = World::new(settings.seed, founders.clone(), spawn(founders), plan.keep);
        world.set_network(settings.network);
        if !settings.sync.is_zero() {
            world.count(Kind::Disk);
            for node in 1..=plan.nodes + 1 {
                world.set_disk(NodeId::numbered(node), settings.sync..=settings.sync);
            }
        }
        Self {
            settings,
            world,
            checker: Checker::default(),
            servers: Vec::new(),
            term: None,
            writer: Client::default(),
            reader: Client::default(),
            last_request: 0,
            stored_bytes: 0,
            written_bytes: 0,
            figures: Figures::default(),
        }
    }

    /// Returns the time without a leader after its crash.
    fn run_phases(&mut self, plan: &Plan) -> Result<Duration, String> {
        self.run_until(|run| Ok(run.world.now() >= Time::ZERO + WARM_UP))?;
        self.wait_for("no leader after the warm-up", self.failover_time(), |run| run.leader().is_some())?;
        let raft = self.leader().expect("a node leads");
        let leader = raft.config().id;
        let term = raft.hard_state().current_term;
        (self.term, self.servers) = (Some(term), self.world.peers().to_vec());

        let follower = self.servers.iter().copied().find(|node| *node != leader);
        let straggler = if self.settings.has_straggler { follower } else { None };
        if let Some(node) = straggler {
            self.crash(node);
        }
        let end = self.world.now() + plan.faults_for;
        self.run_until(|run| Ok(run.world.now() >= end && run.figures.writes > FIRST_WRITES))?;

        let member = straggler.unwrap_or_else(|| NodeId::numbered(plan.nodes + 1));
        if straggler.is_some() {
            self.world.restart(member);
        } else {
            self.world.add(member);
            self.request(
                leader,
                Ask::Administer(Administration::Change(Change::Add { node: member, addr: String::new() })),
            );
        }
        self.catch_up(leader, member)?;
        if !plan.has(Kind::Crash) || plan.nodes < 2 {
            return Ok(Duration::ZERO);
        }
        self.stop_clients()?;
        let written = self.written_bytes;
        let took = self.fail_over(leader)?;
        self.run_until(|run| Ok(run.written_bytes > written + 2 * RETAINED_BYTES))?;
        self.return_without_snapshot(leader)?;
        Ok(took)
    }

    fn catch_up(&mut self, leader: NodeId, member: NodeId) -> Result<(), String> {
        let network = self.settings.network;
        let began = self.world.now();
        let stored = self.node(leader).state().snapshot_bytes() as usize;
        let written = self.stored_bytes;
        let received = self.world.bytes_received(member);
        let needed = |run: &Self| stored + run.written_bytes - written;
        let received = |run: &Self| run.world.bytes_received(member) - received;
        let is_done = |run: &Self| {
            let raft = run.node(leader).raft();
            raft.configuration().is_voter(member)
                && raft.log().configuration_position().index <= raft.commit_index()
                && run.node(member).raft().last_applied() >= raft.commit_index()
        };
        let check = |run: &Self, allowance: Duration| {
            let took = run.world.now().since(began);
            let needed = needed(run);
            let received = received(run);
            // A chunk is sent again if its acknowledgement is lost, and a returning follower may reject an append.
            if received > needed + needed / 10 + LARGEST * (1 + usize::from(run.settings.has_straggler)) {
                return Err(format!("progress: {member} has received {received} bytes to catch up with {needed}"));
            }
            if took > network.transmission_time(needed) * 3 / 2 + allowance {
                return Err(format!("progress: {member} has not caught up with {needed} bytes after {took:?}"));
            }
            Ok(())
        };
        let mut allowance = Duration::from_secs(5) + 12 * self.settings.sync;
        if self.settings.has_outage {
            self.run_until(|run| check(run, allowance).map(|()| received(run) > stored / 2 || is_done(run)))?;
            self.world.count(OUTAGE);
            self.world.silence(member, network.stall_timeout());
            allowance += network.stall_timeout() + 6 * self.settings.exchange();
        }
        self.run_until(|run| check(run, allowance).map(|()| is_done(run)))?;
        (self.figures.needed_bytes, self.figures.received_bytes) = (needed(self), received(self));
        Ok(())
    }

    fn stop_clients(&mut self) -> Result<(), String> {
        self.servers.clear();
        self.run_until(|run| Ok(run.writer.pending.is_none() && run.reader.pending.is_none()))
    }

    fn fail_over(&mut self, leader: NodeId) -> Result<Duration, String> {
        self.term = None;
        // The new leader may need a follower that still lacks the last write, before it can commit.
        let commit = self.node(leader).raft().commit_index();
        let lags = self.world.machines().any(|node| node.raft().log().position(commit).is_none());
        let limit = self.failover_time() + self.settings.network.transmission_time(LARGEST) * lags.into();
        self.crash(leader);
        let crashed = self.world.now();
        self.wait_for("no new leader after a crash", limit, |run| run.leader().is_some())?;
        let took = self.world.now().since(crashed);
        let writes = self.figures.writes;
        self.servers = self.leader().map(|raft| raft.config().id).into_iter().collect();
        self.run_until(|run| Ok(run.figures.writes > writes))?;
        Ok(took)
    }

    /// Restarts `member`, which has missed a small part of the state, after snapshots and a change of the leader.
    fn return_without_snapshot(&mut self, member: NodeId) -> Result<(), String> {
        self.stop_clients()?;
        let is_settled = |run: &Self| {
            let last = run.leader().map(|leader| leader.log().last().index);
            run.world
                .machines()
                .all(|node| Some(node.raft().last_applied()) == last && !node.raft().is_taking_snapshot())
        };
        self.wait_for("the nodes have not settled", PATIENCE, is_settled)?;
        let leader = self.leader().expect("a node leads").config().id;
        let running: Vec<_> = self.world.machines().map(|node| node.raft().config().id).collect();
        for node in &running {
            self.request_within(*node, Ask::Snapshot, PATIENCE);
        }
        self.wait_for("no snapshots", PATIENCE, |run| {
            run.world.machines().all(|node| node.raft().snapshot().index == node.raft().last_applied())
        })?;
        let successor = running.into_iter().find(|node| *node != leader);
        self.request_within(leader, Ask::Administer(Administration::Transfer(successor)), PATIENCE);
        self.wait_for("no transfer", PATIENCE, |run| run.leader().is_some_and(|raft| raft.config().id != leader))?;

        self.world.restart(member);
        let gets_snapshot = |run: &Self| run.world.machines().any(|node| node.sent_snapshot(member).is_some());
        self.wait_for("the crashed node has not caught up", PATIENCE, |run| is_settled(run) || gets_snapshot(run))?;
        if gets_snapshot(self) {
            return Err(format!("progress: {member} gets a snapshot after a short absence"));
        }
        Ok(())
    }

    /// Allows for split votes.
    fn failover_time(&self) -> Duration {
        Duration::from_secs(2) + 15 * self.settings.exchange()
    }

    fn node(&self, node: NodeId) -> &StoreNode {
        self.world.machine(node).expect("it is up")
    }

    /// Returns the leader, once all running nodes follow it and it has committed an entry.
    fn leader(&self) -> Option<&Raft> {
        let nodes = || self.world.machines().map(StoreNode::raft);
        nodes().filter(|raft| raft.role() == RoleName::Leader).find(|raft| {
            raft.log().position(raft.commit_index()).is_some_and(|at| at.term == raft.hard_state().current_term)
                && nodes().all(|other| other.leader() == Some(raft.config().id))
        })
    }

    fn crash(&mut self, node: NodeId) {
        self.world.count(Kind::Crash);
        self.world.crash(node);
        self.servers.retain(|server| *server != node);
    }

    fn wait_for(&mut self, failure: &str, limit: Duration, is_done: impl Fn(&Self) -> bool) -> Result<(), String> {
        let end = self.world.now() + limit;
        self.run_until(|run| {
            if run.world.now() > end { Err(format!("progress: {failure} within {limit:?}")) } else { Ok(is_done(run)) }
        })
    }

    fn run_until(&mut self, is_done: impl Fn(&Self) -> Result<bool, String>) -> Result<(), String> {
        while !is_done(self)? {
            self.send_requests();
            let end = self.world.now() + TICK;
            while self.world.advance(end) {
                for occurrence in self.world.take_occurrences() {
                    self.on_occurrence(occurrence)?;
                }
            }
        }
        Ok(())
    }

    fn send_requests(&mut self) {
        let now = self.world.now();
        let is_due = |client: &Client| !self.servers.is_empty() && client.pending.is_none() && client.next_at <= now;
        let writes = is_due(&self.writer);
        let reads = is_due(&self.reader);
        if writes {
            let number = self.figures.writes;
            let node = pick(self.world.rng(), &self.servers);
            let size = if number < FIRST_WRITES { LARGEST } else { pick(self.world.rng(), &SIZES) };
            let key = format!("{size}/{}", number % FIRST_WRITES).into();
            let value = vec![b'v'; size].into();
            let write = SessionRequest::once(Operation::Set { key, value, condition: None }).encode();
            let pause = (4 * self.settings.network.transmission_time(size))
                .max(Duration::from_secs(size as u64) / MAX_WRITE_RATE);
            self.written_bytes += size;
            self.writer =
                Client { next_at: now + pause.max(PAUSE), pending: Some(self.request(node, Ask::Write(write))) };
        }
        if reads {
            let node = pick(self.world.rng(), &self.servers);
            let read = Ask::Read(Read::Key(Bytes::from_static(b"100/0")));
            self.reader = Client { next_at: now + PAUSE, pending: Some(self.request(node, read)) };
        }
    }

    /// The timeout allows for a large write that is forwarded, and then waits behind another one.
    fn request(&mut self, node: NodeId, ask: Ask<KeyValue>) -> RequestId {
        let transmission = self.settings.network.transmission_time(LARGEST);
        self.request_within(node, ask, 3 * transmission + 4 * self.settings.exchange() + PAUSE)
    }

    fn request_within(&mut self, node: NodeId, ask: Ask<KeyValue>, timeout: Duration) -> RequestId {
        self.last_request += 1;
        let id = RequestId(self.last_request);
        self.world.request(node, Command { id, ask, timeout });
        id
    }

    fn on_occurrence(&mut self, occurrence: Occurrence<StoreNode>) -> Result<(), String> {
        let now = self.world.now();
        match occurrence {
            Occurrence::Emitted { node, event: Event::Answered { id, answer } } => {
                answer.map_err(|error| format!("progress: at {now:?}, {node} answers {id:?} with {error:?}"))?;
                if self.writer.pending.take_if(|pending| *pending == id).is_some() {
                    self.figures.writes += 1;
                    self.stored_bytes = self.written_bytes;
                }
                self.figures.reads += usize::from(self.reader.pending.take_if(|pending| *pending == id).is_some());
                Ok(())
            }
            Occurrence::Emitted { node, event: Event::RoleChanged { role, term, .. } } => {
                if self.term.is_some_and(|stable| term > stable) {
                    return Err(format!(
                        "progress: at {now:?}, {node} starts an election for {term:?} on working links"
                    ));
                }
                let raft = self.world.machine(node).map(StoreNode::raft);
                if role == RoleName::Leader { self.checker.on_leader(node, term, raft) } else { Ok(()) }
            }
            Occurrence::Emitted { node, event: Event::SnapshotRefused { from, why } } => {
                Err(format!("{node} rejects the snapshot of {from}: {why}"))
            }
            Occurrence::Durable { node, records } => self.checker.on_durable(node, &records),
            Occurrence::Emitted { event: Event::Changed { .. } | Event::MembersChanged(_), .. }
            | Occurrence::Crashed { .. }
            | Occurrence::Restarted { .. } => Ok(()),
        }
    }
}
