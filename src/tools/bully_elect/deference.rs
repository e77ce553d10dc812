//! Keeps a node that is not healthy from leading while a fitter peer can.
//!
//! The node only postpones its own candidacy, and must renew that. So no lease is affected, and it may lead soon after that peer is gone.

use std::time::Duration;

use netbelt_client::documents::{BullyStatus, Fitness};
use netbelt_node::bully::api::ServiceState;
use netbelt_node::net::driver::Handle;
use netbelt_protocols::bully::{Bully, Command, RoleName};
use tokio::sync::watch;
use tokio::time::Instant;

use super::peers::{Peers, live_peers};

/// A node of the lesson has only tie-breakers as peers. It asks them this rarely, unless they or their leader change.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until the machine stops.
pub(super) async fn defer_to_fitter_peers(
    machine: Handle<Bully>,
    peers: Peers,
    mut service: watch::Receiver<ServiceState>,
) -> Option<()> {
    let heartbeat = machine.inspect(|machine| machine.config().heartbeat).await.ok()?;
    let surroundings = |machine: &Bully| (live_peers(machine), machine.leader());
    loop {
        let own = service.wait_for(|service| service.fitness != Fitness::Healthy).await.ok()?.fitness;
        let seen = machine.inspect(surroundings).await.ok()?;
        let leads = machine.inspect(|machine| machine.role() == RoleName::Leader).await.ok()?;
        let asked = Instant::now();
        let is_outranked =
            peers.any(seen.0.clone(), |peer| peer.is_some_and(|peer| gives_way(own, leads, &peer))).await;
        // After a shared outage, a peer can be healthy one check before the leader.
        let is_recovering = leads && own == Fitness::Failing && service.borrow().check_failure.is_none();
        if is_outranked && !is_recovering && service.borrow().fitness == own {
            if leads {
                machine.request(Command::Lose { rest: Duration::ZERO }).await.ok()?;
            }
            machine.request(Command::Postpone { rest: 3 * heartbeat + 2 * asked.elapsed() }).await.ok()?;
        }
        let pause = if own == Fitness::TieBreaker && !is_outranked { IDLE_INTERVAL } else { heartbeat };
        let change = machine.until(move |machine| (surroundings(machine) != seen).then_some(()));
        let _ = tokio::time::timeout(pause, change).await; // either is a reason to ask again
    }
}

/// Returns true if a node with the fitness `own` leaves the leadership to `peer`.
fn gives_way(own: Fitness, leads: bool, peer: &BullyStatus) -> bool {
    let rank = peer.rank();
    // Only a fitter node takes over from a leader, because any other move interrupts the clients for nothing.
    let keeps_service = !leads && own != Fitness::TieBreaker && peer.standing.role == "leader" && rank == own;
    let is_fitter = rank < own || keeps_service;
    is_fitter && peer.electable != Some(false)
}

#[cfg(test)]
mod tests {
    use Fitness::{Failing, NoCarrier, TieBreaker};
    use netbelt_client::documents::read;
    use serde_json::json;

    use super::*;

    #[test]
    fn node_gives_way_only_to_a_peer_that_helps() {
        for (own, leads, peer, expected) in [
            (Failing, true, json!({ "fitness": "healthy" }), true),
            (Failing, true, json!({ "fitness": "healthy", "checkFailure": "exit code 7" }), false),
            (Failing, true, json!({ "fitness": "healthy", "electable": false }), false),
            (NoCarrier, true, json!({ "fitness": "failing" }), true),
            (NoCarrier, true, json!({ "fitness": "no-carrier" }), false),
            (NoCarrier, false, json!({ "fitness": "failing" }), true),
            (Failing, false, json!({ "fitness": "failing" }), false),
            (Failing, false, json!({ "fitness": "failing", "role": "leader" }), true),
            (NoCarrier, false, json!({ "fitness": "tie-breaker", "role": "leader" }), false),
            (TieBreaker, true, json!({ "fitness": "no-carrier" }), true),
            (TieBreaker, true, json!({ "failedRuns": 3 }), true),
            (TieBreaker, true, json!({}), false),
        ] {
            assert_eq!(gives_way(own, leads, &read(&peer)), expected, "{own:?}, leads: {leads}, {peer}");
        }
    }
}
