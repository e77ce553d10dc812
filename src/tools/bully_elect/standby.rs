//! Decides how long a node stays out of the elections if its command keeps failing, and when its failed runs stop counting.

use std::collections::BTreeSet;
use std::time::Duration;

use netbelt_client::documents::{BullyStatus, read};
use netbelt_node::net::driver::Handle;
use netbelt_protocols::bully::{Bully, Id};

use super::args::Args;
use super::failures::HEALTHY_RUN_TIME;
use super::peers::{Peers, live_peers};

pub(super) struct Standby {
    peers: Peers,
    heartbeat: Duration,
    timeout: Duration,
    /// The time in which a peer can win an election.
    election_time: Duration,
    /// The peers that have led since this node last did.
    successors: BTreeSet<Id>,
    /// True if the latest status of the leader showed no running command, unless the leader only waits for a run and has no failed one.
    is_leader_idle: bool,
    /// The rest that follows the end of the present leader, once that has run the command.
    rest_after_leader: Option<Duration>,
    /// True if the leader has run the command with no failed run on record.
    was_leader_healthy: bool,
}

impl Standby {
    pub(super) fn new(args: &Args, peers: Peers) -> Self {
        let config = args.config();
        Self {
            peers,
            heartbeat: config.heartbeat,
            timeout: config.timeout,
            election_time: args.times.response_time(),
            successors: BTreeSet::new(),
            is_leader_idle: false,
            rest_after_leader: None,
            was_leader_healthy: false,
        }
    }

    /// Returns true unless each live peer states that it is a tie-breaker.
    pub(super) async fn has_successor(&self, machine: &Handle<Bully>) -> bool {
        let live = machine.inspect(live_peers).await.unwrap_or_default();
        self.peers.any(live, |status| status.is_none_or(|status| status.failed_runs.is_some())).await
    }

    pub(super) fn on_leader(&mut self, leader: Id) {
        self.is_leader_idle = false;
        self.was_leader_healthy = false;
        self.rest_after_leader = None;
        if self.peers.ids().contains(&leader) {
            self.successors.insert(leader);
        } else {
            self.successors.clear();
        }
    }

    /// Returns how long the command must run nowhere before this node tries again. In one turn, a peer can win an election and start its
    /// command. The node with the oldest attempt has the fewest turns, so that two broken nodes cannot starve a repaired one.
    pub(super) fn rest(&self) -> Duration {
        let turns = 1 + self.peers.ids().len() - self.successors.len();
        2 * self.election_time * turns as u32
    }

    /// Waits for a reason to replace the rest of a standby, and returns the new rest.
    pub(super) async fn next_rest(&mut self, machine: &Handle<Bully>) -> Duration {
        let rest_after_leader = self.rest_after_leader;
        tokio::select! {
            _ = machine.until(|machine| machine.leader().is_none().then_some(())), if rest_after_leader.is_some() => {
                self.rest_after_leader.take().unwrap_or_default()
            }
            () = self.until_peer_runs_command(machine) => {
                // After a healthy leader, the nodes that are no standbys only get a head start.
                self.rest_after_leader = Some(if self.was_leader_healthy { self.election_time / 2 } else { self.rest() });
                self.rest().max(2 * self.timeout) // it must outlast the lease of a leader that fails now
            }
        }
    }

    /// Waits until a peer leads and runs its command. A leader without one, such as a tie-breaker, must not keep this node from trying.
    async fn until_peer_runs_command(&mut self, machine: &Handle<Bully>) {
        loop {
            tokio::time::sleep(self.heartbeat).await;
            let Ok(Some(leader)) = machine.inspect(Bully::leader).await else { continue };
            if let Some(status) = self.peers.status(leader).await {
                let status: BullyStatus = read(&status.json);
                self.is_leader_idle = status.command.is_none() && status.failed_runs != Some(0);
                self.was_leader_healthy |= !self.is_leader_idle && status.failed_runs.unwrap_or(0) == 0;
            }
            if !self.is_leader_idle {
                return;
            }
        }
    }

    /// Waits until the cause of this node's failed runs has proved to be shared and gone. Returns a rest that replaces the present one.
    pub(super) fn until_pardon(&self, machine: Handle<Bully>) -> impl Future<Output = Duration> + use<> {
        let peers = self.peers.clone();
        let heartbeat = self.heartbeat;
        let mut evidence = Evidence::default();
        async move {
            loop {
                tokio::time::sleep(heartbeat).await;
                for peer in machine.inspect(live_peers).await.unwrap_or_default() {
                    let Some(status) = peers.status(peer).await else { continue };
                    let Some(failed_runs) = read::<BullyStatus>(&status.json).failed_runs else { continue };
                    let tenure =
                        if status.is_leader() { status.leader_for_ms.map(Duration::from_millis) } else { None };
                    if evidence.record(peer, failed_runs, tenure) {
                        return heartbeat;
                    }
                }
            }
        }
    }
}

/// The peers on which the command has failed since this node last led.
#[derive(Default)]
struct Evidence(BTreeSet<Id>);

impl Evidence {
    /// Records the status of a peer, and returns true if it pardons this node. `tenure` is the time for which the peer has led.
    fn record(&mut self, peer: Id, failed_runs: u64, tenure: Option<Duration>) -> bool {
        if failed_runs > 0 {
            self.0.insert(peer);
            return false;
        }
        let Some(tenure) = tenure else { return false };
        // An outage may have ended before the leader's first run.
        self.0.contains(&peer) || (!self.0.is_empty() && tenure >= HEALTHY_RUN_TIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: Id = Id(1);

    fn minutes_until_pardon(failed_peer: Option<Id>) -> Option<u64> {
        let mut evidence = Evidence::default();
        if let Some(peer) = failed_peer {
            assert!(!evidence.record(peer, 1, Some(Duration::MAX)), "a leader that still fails");
            assert!(!evidence.record(peer, 0, None), "a restarted follower");
        }
        (0..10_000).find(|minutes| evidence.record(LEADER, 0, Some(Duration::from_mins(*minutes))))
    }

    #[test]
    fn pardon_needs_a_peer_that_has_failed_too() {
        assert_eq!([None, Some(LEADER), Some(Id(2))].map(minutes_until_pardon), [None, Some(0), Some(1)]);
    }
}
