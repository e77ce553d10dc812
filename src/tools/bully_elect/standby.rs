//! Decides how long a node stays out of the elections if its command keeps failing, or if it has none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use netbelt_client::Client;
use netbelt_client::documents::{BullyStatus, read};
use netbelt_client::tls::Keyring;
use netbelt_node::net::driver::Handle;
use netbelt_protocols::bully::{Bully, Config, Id, RoleName};

use super::args::NAME;
use super::pardon::Evidence;

pub(super) struct Standby {
    config: Config,
    /// The address of each peer, and a client that keeps its connection.
    peers: BTreeMap<Id, (String, Client)>,
    /// The peers that have led since this node last did.
    successors: BTreeSet<Id>,
    /// True if the latest status of the leader showed no running command, unless the leader only waits for a run and has no failed one.
    is_leader_idle: bool,
    /// True if the leader has run the command with no failed run on record.
    was_leader_healthy: bool,
}

impl Standby {
    pub(super) fn new(config: &Config, peers: BTreeMap<Id, String>, keyring: Option<&Arc<Keyring>>) -> Self {
        let with_client = |(id, addr): (Id, String)| {
            let mut client = Client::new([&addr]);
            client.server = NAME;
            client.keyring = keyring.cloned();
            client.status_timeout = config.timeout;
            (id, (addr, client))
        };
        Self {
            config: config.clone(),
            peers: peers.into_iter().map(with_client).collect(),
            successors: BTreeSet::new(),
            is_leader_idle: false,
            was_leader_healthy: false,
        }
    }

    /// Asks the peers, and returns true if one runs without a quorum.
    pub(super) fn has_classic_peer(&self) -> impl Future<Output = bool> + use<> {
        let peers = self.peers.clone();
        async move {
            for (addr, client) in peers.values() {
                if client.status(addr).await.is_ok_and(|status| status.json["quorum"] == false) {
                    return true;
                }
            }
            false
        }
    }

    /// Returns true unless each live peer states that it has no command.
    pub(super) async fn has_successor(&self, machine: &Handle<Bully>) -> bool {
        let live = machine.inspect(live_peers).await.unwrap_or_default();
        for (addr, client) in live.iter().filter_map(|id| self.peers.get(id)) {
            if !client.status(addr).await.is_ok_and(|status| read::<BullyStatus>(&status.json).failed_runs.is_none()) {
                return true;
            }
        }
        false
    }

    pub(super) fn on_leader(&mut self, leader: Id) {
        self.is_leader_idle = false;
        self.was_leader_healthy = false;
        if self.peers.contains_key(&leader) {
            self.successors.insert(leader);
        } else {
            self.successors.clear();
        }
    }

    /// Returns how long the command must run nowhere before this node tries again. The node with the oldest attempt has the shortest rest,
    /// so that two broken nodes cannot starve a repaired one.
    pub(super) fn rest(&self) -> Duration {
        self.turns(1 + self.peers.len() - self.successors.len())
    }

    /// In one turn, a peer can win an election and start its command.
    fn turns(&self, count: usize) -> Duration {
        2 * self.config.timeout * count as u32
    }

    /// Waits for a reason to replace the rest of a standby, and returns the new rest.
    pub(super) async fn next_rest(&mut self, machine: &Handle<Bully>) -> Duration {
        let was_leader_healthy = self.was_leader_healthy;
        tokio::select! {
            _ = machine.until(|machine| machine.leader().is_none().then_some(())), if was_leader_healthy => {
                self.was_leader_healthy = false;
                self.config.timeout / 2 // the head start of the nodes that are no standbys
            }
            () = self.until_peer_runs_command(machine) => self.rest(),
        }
    }

    /// Waits until a peer leads and runs its command. A leader without one, such as a tie-breaker, must not keep this node from trying.
    async fn until_peer_runs_command(&mut self, machine: &Handle<Bully>) {
        loop {
            tokio::time::sleep(self.config.heartbeat).await;
            let leader = machine.inspect(Bully::leader).await.ok().flatten();
            let Some((addr, client)) = leader.and_then(|leader| self.peers.get(&leader)) else { continue };
            if let Ok(status) = client.status(addr).await {
                let status: BullyStatus = read(&status.json);
                self.is_leader_idle = status.command.is_none() && status.failed_runs != Some(0);
                self.was_leader_healthy |= !self.is_leader_idle && status.failed_runs.unwrap_or(0) == 0;
            }
            if !self.is_leader_idle {
                return;
            }
        }
    }

    /// Waits for a [pardon](super::pardon), and returns a last rest. That of the preferred node ends first, so the command moves only once.
    pub(super) fn until_pardon(
        &self,
        machine: Handle<Bully>,
        futile_pardons: u64,
    ) -> impl Future<Output = Duration> + use<> {
        let Config { id, rule, heartbeat, timeout, .. } = self.config;
        let peers = self.peers.clone();
        let mut evidence = Evidence::new(futile_pardons);
        async move {
            loop {
                tokio::time::sleep(heartbeat).await;
                let live = machine.inspect(live_peers).await.unwrap_or_default();
                for (peer, (addr, client)) in peers.iter().filter(|(peer, _)| live.contains(peer)) {
                    let Ok(status) = client.status(addr).await else { continue };
                    let Some(failed_runs) = read::<BullyStatus>(&status.json).failed_runs else { continue };
                    let tenure =
                        if status.is_leader() { status.leader_for_ms.map(Duration::from_millis) } else { None };
                    if evidence.record(*peer, failed_runs, tenure) {
                        let preferred = evidence.failed_peers().filter(|other| rule.prefers(*other, id));
                        return timeout * (1 + preferred.count() as u32);
                    }
                }
            }
        }
    }

    /// For a node without a command: waits until it is a sticky leader, which no peer can replace, while a peer has a command. Returns a
    /// rest that outlasts that of every standby.
    pub(super) async fn until_blocking_command(&self, machine: &Handle<Bully>) -> Duration {
        let blocked_peers = |machine: &Bully| {
            let blocks = machine.config().sticky && machine.role() == RoleName::Leader;
            blocks.then(|| live_peers(machine))
        };
        loop {
            let blocked = machine.until(blocked_peers).await.unwrap_or_default();
            for (addr, client) in blocked.iter().filter_map(|id| self.peers.get(id)) {
                if client.status(addr).await.is_ok_and(|status| read::<BullyStatus>(&status.json).failed_runs.is_some())
                {
                    return self.turns(2 + self.peers.len());
                }
            }
            tokio::time::sleep(self.config.timeout).await;
        }
    }
}

fn live_peers(machine: &Bully) -> Vec<Id> {
    machine.peers().filter_map(|(id, is_alive)| is_alive.then_some(id)).collect()
}
