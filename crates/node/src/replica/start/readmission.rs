//! Accepts each peer that has returned empty, once the cluster has shown that it works without the peer's old directory.
//!
//! That takes a heartbeat of the leader after this node has found the empty directory. Regular heartbeats are seconds apart, so the leader
//! sends further ones for a moment. One would not do, because each node finds the directory at another time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use netbelt_protocols::replica::Replica;
use netbelt_wire::time::Time;
use tokio::time::{Instant, timeout};

use super::cluster_id::NAME_RETRY_INTERVAL;
use crate::net::driver::{Handle, Stopped};
use crate::peering::roster::Roster;
use crate::replica::api::{Api, ReplicaProtocol};

/// The duration and the interval of the further heartbeats.
const HURRY: Duration = Duration::from_millis(500);
const HURRIED_INTERVAL: Duration = Duration::from_millis(20);

/// Runs until the machine stops. `epoch` is the origin of the machine's time.
pub(super) async fn run(
    roster: Arc<Roster<ReplicaProtocol>>,
    handle: Handle<Replica>,
    api: Api,
    epoch: Instant,
) -> Result<(), Stopped> {
    let Some(known) = roster.known_peers() else { return Ok(()) };
    let mut first_seen = BTreeMap::new();
    let mut hurry_until = Instant::now();
    loop {
        let pause = if Instant::now() < hurry_until { HURRIED_INTERVAL } else { NAME_RETRY_INTERVAL };
        if timeout(pause, known.until_found_empty()).await.is_ok() {
            hurry_until = Instant::now() + HURRY;
        }
        let found = known.found_empty();
        first_seen.retain(|seen, _| found.values().any(|incarnation| incarnation.0 == *seen));
        for incarnation in found.values() {
            first_seen.entry(incarnation.0).or_insert_with(|| Time::after_epoch(epoch.elapsed()));
        }
        if Instant::now() < hurry_until {
            api.send_heartbeats(HURRIED_INTERVAL).await;
        }
        for (name, incarnation) in found {
            let Ok(peer) = name.parse() else { continue };
            let since = first_seen[&incarnation.0];
            if handle.inspect(move |machine| machine.can_do_without(peer, since)).await? {
                match known.readmit(&name, incarnation) {
                    Ok(()) => tracing::info!("{name} rejoins with an empty directory"),
                    Err(why) => tracing::debug!("{why}"), // the next dial finds the peer again
                }
            }
        }
    }
}
