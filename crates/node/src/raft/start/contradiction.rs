//! Halts a node whose committed entries contradict its leader's.

use std::sync::Arc;
use std::time::Duration;

use netbelt_protocols::raft::{Contradiction, Index};
use netbelt_protocols::replicated::{Application, Replicated};

use crate::net::driver::Handle;
use crate::raft::store::first_contact::FirstContact;
use crate::runtime::site::Tasks;

/// A leader normally reaches a restarted node within this time.
const FIRST_CONTACT: Duration = Duration::from_secs(1);

/// Ends the `contact` once the log has matched, and calls `halt` if it never can.
pub(super) fn spawn<A: Application>(
    tasks: &Tasks,
    machine: Handle<Replicated<A>>,
    contact: Arc<FirstContact>,
    is_store: bool,
    halt: impl FnOnce(String) + Send + 'static,
) {
    let unmatched = machine.clone();
    let held = contact.hold();
    let freeze = tasks.freeze.clone();
    tasks.spawn(async move {
        wait_for_match(unmatched).await;
        drop(held);
    });
    tasks.spawn(wait(machine, is_store, move |reason| {
        contact.contradict(|| halt(reason));
        freeze.cancel();
    }));
}

/// Waits until a leader has confirmed the committed entries of a node that has just started, or for [`FIRST_CONTACT`]. Meanwhile the node
/// holds its stale reads and watches, because a probe may have restarted it after a halt.
async fn wait_for_match<A: Application>(machine: Handle<Replicated<A>>) {
    let matched = machine.until(|machine| {
        let raft = machine.raft();
        (raft.commit_index() == Index(0) || (raft.leader().is_some() && raft.has_matched())).then_some(())
    });
    drop(tokio::time::timeout(FIRST_CONTACT, matched).await);
}

/// Calls `halt` with the reason, once the machine has stopped. Only a store has a command that saves its data.
async fn wait<A: Application>(machine: Handle<Replicated<A>>, is_store: bool, halt: impl FnOnce(String)) {
    let found = machine.until(|machine| Some((machine.raft().config().id, machine.raft().contradiction()?))).await;
    let Ok((id, Contradiction { leader, of_leader, own })) = found else { return };
    let save =
        if is_store { "save it with raft-ctl snapshot --stale --out FILE at this node" } else { "keep its directory" };
    halt(format!(
        "{id} has committed {own}, but its leader {leader} has {of_leader}, as after a restore of volumes from different moments. \
         {id} may have the only copy of acknowledged writes: {save}, and then replace {id}; see docs/recovery.md, 'Volume snapshots'"
    ));
}
