//! Lets the leader write the new address of a member into the log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use netbelt_protocols::raft::{RoleName, Seat};
use netbelt_protocols::replicated::{Application, Replicated};

use super::address_book::Move;
use super::endpoint::{Endpoint, is_at};
use crate::identity::random_id::MemberAddr;
use crate::net::driver::{Handle, Stopped};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// One timeout must not cancel a correction, but the far end of a tunnel never answers.
const ATTEMPTS: u32 = 3;

pub(crate) async fn log_moves<A: Application>(node: Handle<Replicated<A>>, from: Arc<Endpoint>) -> Result<(), Stopped> {
    let mut dismissed = BTreeMap::<_, (Move, u32)>::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        for found in from.members.moves() {
            let leads = || node.inspect(|machine| machine.raft().role() == RoleName::Leader);
            let attempts =
                dismissed.get(&found.id).filter(|(before, _)| *before == found).map_or(0, |(_, count)| *count);
            if attempts == ATTEMPTS || !leads().await? {
                continue;
            }
            if !is_real(&found, &from).await {
                dismissed.insert(found.id, (found, attempts + 1));
                continue;
            }
            let Move { id, entry, to, .. } = found;
            let addr = MemberAddr { addr: to, ..MemberAddr::of(&entry) }.to_string();
            let addr = Seat::of(&entry).map(|seat| seat.attach(&addr)).unwrap_or(addr);
            node.configure(move |machine| machine.correct_addr(id, entry, addr)).await?;
            break; // Raft makes one change at a time
        }
    }
}

/// Returns true if the member answers at the new address, and not at the logged one.
async fn is_real(found: &Move, from: &Endpoint) -> bool {
    let Some(start) = found.start else { return true };
    let logged = MemberAddr::of(&found.entry).addr;
    (found.is_abandoned || !is_at(&logged, from, found.id, start).await)
        && is_at(&found.to, from, found.id, start).await
}
