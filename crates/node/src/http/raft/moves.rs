//! Lets the leader write the new address of a member into the log.

use std::collections::BTreeMap;
use std::time::Duration;

use netbelt_protocols::node_id::NodeId;
use netbelt_protocols::raft::{RoleName, Seat};
use netbelt_protocols::replicated::{Application, Replicated};

use super::peers::{Dialler, is_at};
use crate::net::driver::{Handle, Stopped};
use crate::net::identity::boot_history::Boot;
use crate::net::identity::random_id::MemberAddr;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A member that reports another address than the log has.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Move {
    pub(super) id: NodeId,
    /// The member's whole entry in the configuration.
    pub(super) entry: String,
    pub(super) to: String,
    /// The start that this node is connected to. `None` for this node itself.
    pub(super) start: Option<Boot>,
    /// True if the logged address must not be dialled, or is known to be unused.
    pub(super) is_abandoned: bool,
}

pub(crate) async fn log_moves<A: Application>(node: Handle<Replicated<A>>, from: Dialler) -> Result<(), Stopped> {
    let mut dismissed = BTreeMap::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        for found in from.members.moves() {
            let leads = || node.inspect(|machine| machine.raft().role() == RoleName::Leader);
            if dismissed.get(&found.id) == Some(&found) || !leads().await? {
                continue;
            }
            if !is_real(&found, &from).await {
                dismissed.insert(found.id, found);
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
async fn is_real(found: &Move, from: &Dialler) -> bool {
    let Some(start) = found.start else { return true };
    let logged = MemberAddr::of(&found.entry).addr;
    (found.is_abandoned || !is_at(&logged, from, found.id, start).await)
        && is_at(&found.to, from, found.id, start).await
}
