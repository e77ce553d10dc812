//! Simulates clusters whose disks are restored from snapshots of different moments, and started at different times.
//!
//! A client writes new keys. After the restore, each node that answers must have the last acknowledged key. After the faults end, each
//! node must serve a read, unless it has stopped because its committed entries contradict its leader's. A majority must serve.
//!
//! Leaders pause or restart between the snapshots, so the older copies do not know all terms that were used.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use netbelt_protocols::kv::command::{Operation, SessionRequest};
use netbelt_protocols::kv::request::{Read, Reply};
use netbelt_protocols::kv::{KeyValue, StoreNode};
use netbelt_protocols::raft::{self, Record, Term};
use netbelt_protocols::replicated::{Answer, Ask, Command, Event, RequestId};
use netbelt_wire::node_id::NodeId;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::cluster::RECOVERY;
use crate::faults::{Faults, draw_within, pick};
use crate::trace::Keep;
use crate::world::{Occurrence, World};

/// The seconds that a restore takes. They exceed the number of elections before it.
const RESTORE_SECONDS: u64 = 60;
const TICK: Duration = Duration::from_millis(10);
const CLIENT_TIMEOUT: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
pub struct Report {
    /// Number of reads that were checked.
    pub reads: usize,
    /// Number of nodes that have stopped.
    pub contradicted: usize,
}

enum Pending {
    Write(Bytes),
    Read(NodeId, Bytes),
}

struct Run {
    world: World<StoreNode>,
    rng: ChaCha8Rng,
    /// The seconds of the wall clock, from which a starting node takes its `cold_term`.
    clock: Arc<AtomicU64>,
    nodes: Vec<NodeId>,
    requests: u64,
    pending: BTreeMap<RequestId, Pending>,
    /// The last key that was acknowledged, but none from before the restore.
    acknowledged: Option<Bytes>,
    readers: BTreeSet<NodeId>,
    reads: usize,
}

/// Runs the simulation for one seed. An error describes the violated property.
pub fn run(seed: u64) -> Result<Report, String> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let nodes: Vec<_> = (1..=if seed.is_multiple_of(3) { 5 } else { 3 }).map(NodeId::numbered).collect();
    let config = raft::Config {
        note_commit: Duration::from_millis(20),
        retained_bytes: 200,
        ..raft::Config::new(nodes[0], 0, nodes.iter().copied())
    };
    let snapshot_every = pick(&mut rng, &[1000, 10_000, u64::MAX]);
    let clock = Arc::new(AtomicU64::new(1000));
    let seconds = Arc::clone(&clock);
    let spawn = move |id, boot_nonce, records| {
        let config =
            raft::Config { id, boot_nonce, cold_term: Term(seconds.load(Ordering::Relaxed)), ..config.clone() };
        StoreNode::recover(config, snapshot_every, records).expect("the configuration and its records are valid")
    };
    let mut run = Run {
        world: World::new(rng.next_u64(), nodes.clone(), Box::new(spawn), Keep::Nothing),
        rng,
        clock,
        nodes,
        requests: 0,
        pending: BTreeMap::new(),
        acknowledged: None,
        readers: BTreeSet::new(),
        reads: 0,
    };
    let disks = run.take_snapshots()?;
    run.restore(disks)?;
    run.heal()
}

impl Run {
    fn take_snapshots(&mut self) -> Result<Vec<(NodeId, Vec<Record>)>, String> {
        self.run_for(RECOVERY / 3..=RECOVERY / 3)?;
        let mut disks = Vec::new();
        for node in self.nodes.clone() {
            self.disturb_leader()?;
            self.run_for(Duration::ZERO..=Duration::from_secs(1))?;
            disks.push((node, self.world.disk(node).to_vec()));
        }
        if self.contradicted() > 0 { Err("a node has stopped before the restore".to_owned()) } else { Ok(disks) }
    }

    /// Causes an election in every second call.
    fn disturb_leader(&mut self) -> Result<(), String> {
        let leader = self.world.machines().find_map(|machine| machine.raft().leader());
        match (leader, self.rng.next_u64() % 4) {
            (Some(leader), 0) => self.world.pause(leader, Duration::from_secs(1)),
            (Some(leader), 1) => {
                self.world.crash(leader);
                self.world.restart(leader);
            }
            _ => return Ok(()),
        }
        self.run_for(Duration::from_secs(1)..=Duration::from_secs(2))
    }

    fn restore(&mut self, mut disks: Vec<(NodeId, Vec<Record>)>) -> Result<(), String> {
        self.clock.fetch_add(RESTORE_SECONDS, Ordering::Relaxed);
        for (node, records) in &disks {
            self.world.restore(*node, records.clone());
        }
        self.world.take_occurrences();
        self.pending = BTreeMap::new();
        self.acknowledged = None;
        self.reads = 0;
        self.world.set_faults(Faults { loss: (self.rng.next_u64() % 200_000) as u32, ..Faults::none() });
        while !disks.is_empty() {
            // The oldest snapshot is the most dangerous start.
            let place =
                if self.rng.next_u64().is_multiple_of(3) { self.rng.next_u64() as usize % disks.len() } else { 0 };
            self.world.restart(disks.remove(place).0);
            self.run_for(Duration::ZERO..=Duration::from_secs(1))?;
        }
        // A liveness probe restarts a stopped node.
        for node in self.nodes.clone() {
            if self.world.machine(node).is_some_and(|machine| machine.raft().contradiction().is_some()) {
                self.world.crash(node);
                self.world.restart(node);
                self.run_for(Duration::ZERO..=Duration::from_secs(1))?;
            }
        }
        Ok(())
    }

    fn heal(&mut self) -> Result<Report, String> {
        self.world.heal();
        self.run_for(RECOVERY..=RECOVERY)?;
        self.readers.clear();
        self.run_for(CLIENT_TIMEOUT..=CLIENT_TIMEOUT)?;
        let serving = self.readers.len();
        let contradicted = self.contradicted();
        if serving + contradicted != self.nodes.len() || serving <= contradicted {
            return Err(format!("{:?} serve reads, and {contradicted} nodes have stopped", self.readers));
        }
        Ok(Report { reads: self.reads, contradicted })
    }

    fn contradicted(&self) -> usize {
        self.world.machines().filter(|machine| machine.raft().contradiction().is_some()).count()
    }

    fn run_for(&mut self, time: RangeInclusive<Duration>) -> Result<(), String> {
        let end = self.world.now() + draw_within(&mut self.rng, &time);
        while self.world.now() < end {
            self.send_requests();
            let until = self.world.now() + TICK;
            while self.world.advance(until) {}
            for occurrence in self.world.take_occurrences() {
                if let Occurrence::Emitted { event: Event::Answered { id, answer }, .. } = occurrence {
                    self.on_answer(id, answer.ok())?;
                }
            }
        }
        Ok(())
    }

    fn send_requests(&mut self) {
        if let Some(key) = self.acknowledged.clone() {
            for node in self.nodes.clone() {
                self.send(node, Ask::Read(Read::Key(key.clone())), Pending::Read(node, key.clone()));
            }
        }
        if self.rng.next_u64().is_multiple_of(2) {
            let node = pick(&mut self.rng, &self.nodes);
            let key = Bytes::from(format!("k{}", self.requests));
            let set = Operation::Set { key: key.clone(), value: Bytes::new(), condition: None };
            self.send(node, Ask::Write(SessionRequest::once(set).encode()), Pending::Write(key));
        }
    }

    fn send(&mut self, node: NodeId, ask: Ask<KeyValue>, pending: Pending) {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.pending.insert(id, pending);
        self.world.request(node, Command { id, ask, timeout: CLIENT_TIMEOUT });
    }

    fn on_answer(&mut self, id: RequestId, answer: Option<Answer<Reply>>) -> Result<(), String> {
        match (self.pending.remove(&id), answer) {
            (Some(Pending::Write(key)), Some(Answer::Reply(Reply::Outcome(_)))) => self.acknowledged = Some(key),
            (Some(Pending::Read(node, key)), Some(Answer::Reply(Reply::Record(record)))) => {
                record.ok_or_else(|| {
                    format!("{key:?} was acknowledged, but {node} lacks it at {:?}", self.world.now())
                })?;
                self.readers.insert(node);
                self.reads += 1;
            }
            _ => {} // a failed request proves nothing
        }
        Ok(())
    }
}
