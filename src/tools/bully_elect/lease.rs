//! Publishes the end of the leader's lease to the guard of the command, and to the holder of the addresses.

use netbelt_node::net::driver::Handle;
use netbelt_protocols::bully::{Bully, RoleName, Term};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::guard::protocol::Moment;

/// The term of this leader and the time at which its lease ends. `None` if this node is not the leader.
pub(super) type Lease = Option<(Term, Moment)>;

/// Updates the lease after every step of the `machine`, whose clock was zero at `epoch`.
pub(super) fn watch(machine: Handle<Bully>, epoch: Instant) -> watch::Receiver<Lease> {
    let (sender, receiver) = watch::channel(None);
    let publish = move |machine: &Bully| {
        let leads = machine.role() == RoleName::Leader;
        let until = match machine.leads_until() {
            Some(until) => Moment::of(epoch + until.since_epoch()),
            None if machine.config().quorum => Moment::NEVER, // a cluster of one node
            // Without a quorum, the election has no leases. This artificial one expires if the node hangs, because the peers then
            // replace it.
            None => Moment::now() + machine.config().lease(),
        };
        let now = leads.then_some((machine.term(), until));
        sender.send_if_modified(|before| std::mem::replace(before, now) != now);
        None::<()>
    };
    tokio::spawn(async move { machine.until(publish).await }); // returns when the driver stops
    receiver
}
