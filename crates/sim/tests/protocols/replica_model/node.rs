//! One node of the replica model: the real machine, its data directory, and the directories of its peers that it accepts.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use netbelt_protocols::protocol::{Effect, Effects, Input, Protocol};
use netbelt_protocols::replica::change::Past;
use netbelt_protocols::replica::{Command, Config, Event, Message, Record, Replica, Replication, Rule, Timer};
use netbelt_wire::node_id::NodeId;
use netbelt_wire::time::Time;

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) machine: Replica,
    disk: Vec<Record>,
    /// The time at which the directory was created, which also identifies it.
    pub(super) created: Time,
    pub(super) accepted: BTreeMap<NodeId, Time>,
}

/// What a node has sent and reported.
#[derive(Default)]
pub(super) struct Outputs {
    pub(super) messages: Vec<(NodeId, NodeId, Message)>,
    pub(super) events: Vec<(NodeId, Event)>,
}

/// Returns the settings that `replica-node --rule RULE` has without further options.
pub(super) fn config(id: NodeId, nodes: &BTreeSet<NodeId>, rule: Rule) -> Config {
    let replication = if rule == Rule::Vote { Replication::SemiSync } else { Replication::Async };
    let peers = nodes.iter().copied().filter(|peer| *peer != id);
    Config { rule, replication, computes_majority: true, ..Config::new(id, 0, peers) }
}

impl Node {
    pub(super) fn empty(config: Config, now: Time) -> Self {
        Self { machine: recover(config, &[], now), disk: Vec::new(), created: now, accepted: BTreeMap::new() }
    }

    /// Loads the machine from the disk, but does not start it.
    pub(super) fn reload(&mut self, config: Config, now: Time) {
        self.machine = recover(config, &self.disk, now);
    }

    pub(super) fn past(&self) -> Option<Past> {
        let config = self.machine.config();
        let nodes = config.peers.iter().chain([&config.id]).map(ToString::to_string).collect();
        (!self.disk.is_empty()).then(|| self.machine.past(nodes, config.rule == Rule::Vote, config.is_lossless()))
    }

    pub(super) fn step(&mut self, now: Time, input: Input<Replica>, outputs: &mut Outputs) {
        let id = self.machine.config().id;
        let mut effects = Effects::new();
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            self.machine.step(now, input, &mut effects);
            for effect in effects.drain() {
                match effect {
                    Effect::Persist(record) => self.disk.push(record),
                    Effect::Send { to, message } => outputs.messages.push((id, to, message)),
                    Effect::SetTimer(Timer::Flush, _) => inputs.push(Input::Elapsed(Timer::Flush)),
                    Effect::Emit(Event::Rejected(rejected)) => {
                        inputs.push(Input::Requested(Command::Saved { fork: rejected.fork }));
                    }
                    Effect::Emit(event) | Effect::EmitAtOnce(event) => outputs.events.push((id, event)),
                    Effect::SetTimer(..) | Effect::CancelTimer(_) | Effect::Meanwhile { .. } => {}
                }
            }
        }
    }
}

fn recover(config: Config, disk: &[Record], now: Time) -> Replica {
    let mut seed = DefaultHasher::new();
    (config.id, now).hash(&mut seed);
    let config = Config { seed: seed.finish(), ..config };
    Replica::recover(config, disk.iter().cloned()).expect("the records are its own").without_memory()
}
