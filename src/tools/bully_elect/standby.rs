//! Decides how long a node whose command keeps failing stays out of the elections.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use netbelt_client::Client;
use netbelt_client::tls::Keyring;
use netbelt_node::net::driver::Handle;
use netbelt_protocols::bully::{Bully, Config, Id};

use super::args::NAME;

pub(super) struct Standby {
    peers: BTreeMap<Id, String>,
    /// The peers that have led since this node last did.
    successors: BTreeSet<Id>,
    /// Time in which a peer can win an election and start its command.
    turn: Duration,
    poll_interval: Duration,
    status_timeout: Duration,
    keyring: Option<Arc<Keyring>>,
}

impl Standby {
    pub(super) fn new(config: &Config, peers: BTreeMap<Id, String>, keyring: Option<Arc<Keyring>>) -> Self {
        Self {
            peers,
            successors: BTreeSet::new(),
            turn: 2 * config.timeout,
            poll_interval: config.heartbeat,
            status_timeout: config.lease(),
            keyring,
        }
    }

    pub(super) fn on_leader(&mut self, leader: Id) {
        if self.peers.contains_key(&leader) {
            self.successors.insert(leader);
        } else {
            self.successors.clear();
        }
    }

    /// Returns how long the command must run nowhere before this node tries again. The node with the oldest attempt has the shortest rest,
    /// so that two broken nodes cannot starve a repaired one.
    pub(super) fn rest(&self) -> Duration {
        self.turn * (1 + self.peers.len() - self.successors.len()) as u32
    }

    /// Waits until a peer leads and runs its command. A leader without one, such as a tie-breaker, must not keep this node from trying.
    pub(super) async fn until_peer_runs_command(&self, machine: &Handle<Bully>) {
        loop {
            tokio::time::sleep(self.poll_interval).await;
            let leader = machine.inspect(Bully::leader).await.ok().flatten();
            let Some(addr) = leader.and_then(|leader| self.peers.get(&leader)) else { continue };
            let mut client = Client::new([addr]);
            (client.server, client.keyring, client.status_timeout) = (NAME, self.keyring.clone(), self.status_timeout);
            // A failed request is no reason to interrupt a leader whose heartbeats arrive.
            if !client.status(addr).await.is_ok_and(|status| status.json["command"].is_null()) {
                return;
            }
        }
    }
}
