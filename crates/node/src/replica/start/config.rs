//! The configuration of a node of the leader-replicated store.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netbelt_protocols::replica;
use netbelt_wire::node_id::NodeId;

use crate::limits::budget::Budget;
use crate::peering::roster::{CHANGES, MAJORITY, Settings};

#[derive(Clone, Debug)]
pub struct Config {
    pub machine: replica::Config,
    /// Peers do not compare this.
    pub scaling: replica::Scaling,
    /// True if the user has set the election timeout, which then does not follow the network.
    pub has_fixed_timeout: bool,
    /// The peers whose ids are known.
    pub named: BTreeMap<NodeId, String>,
    /// The addresses of the other peers.
    pub unnamed: BTreeSet<String>,
    pub advertise: Option<String>,
    /// Accept peers with other settings.
    pub change_settings: bool,
    /// Start with other nodes, even if they may lack acknowledged writes.
    pub accept_loss: bool,
    /// Delay of outgoing messages, for experiments.
    pub delay: Duration,
    /// The web origins that may read and write. `*` stands for all.
    pub allow_origin: Vec<String>,
    /// The limit of the store, instead of the one that follows from the memory.
    pub max_data: Option<u64>,
}

/// Returns the backlog that fits the memory of this process, and the limit of the store if one is given.
pub fn default_backlog(max_data: Option<u64>) -> u64 {
    Budget::of_process().backlog(max_data.unwrap_or(u64::MAX))
}

impl Config {
    pub(super) fn with_unnamed(&self, unnamed: usize) -> replica::Config {
        replica::Config { unnamed, ..self.machine.clone() }
    }

    /// Returns the settings that must be the same on every node. The number of nodes must match too, but `Roster` adds that setting.
    pub(super) fn settings(&self) -> Settings {
        let machine = &self.machine;
        let time = Settings::time;
        let start = *machine.election_timeout.start();
        let end = *machine.election_timeout.end();
        let changes = self.change_settings.then(|| (CHANGES, "yes".to_owned()));
        let settings = vec![
            ("rule", machine.rule.as_str().to_owned()),
            ("take-over", Settings::switch(!machine.sticky)),
            ("replication", machine.replication.as_str().to_owned()),
            ("min-replicas", machine.min_replicas.to_string()),
            ("lag-timeout", machine.lag_timeout.map_or("none".to_owned(), time)),
            ("heartbeat", time(machine.heartbeat)),
            ("election-timeout", format!("{}..{}", time(start), time(end))),
            ("hash-every", machine.hash_every.to_string()),
        ];
        let matters = (machine.rule, machine.replication) == (replica::Rule::Vote, replica::Replication::SemiSync);
        let majority = matters.then(|| (MAJORITY, Settings::switch(machine.computes_majority)));
        Settings(settings.into_iter().chain(majority).chain(changes).collect())
    }
}
