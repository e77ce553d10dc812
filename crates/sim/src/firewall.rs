//! The last phase of a simulation: a firewall blocks one direction of all links of one node.
//!
//! Unlike the random faults, this one has a liveness check while it lasts:
//!
//! - The other nodes agree on one of them as the leader within the scenario's recovery time. They then keep it, and serve all the time.
//! - If the node is a follower of a calm cluster, the leader and its term do not change at all.
//! - A node that cannot send does not lead.

use std::time::Duration;

use rand_chacha::rand_core::Rng;

use crate::faults::{Kind, draw_within, pick};
use crate::observe::Observable;
use crate::world::World;

pub(crate) const FIREWALL: Kind = Kind::Own("firewall");

/// Number of liveness checks per recovery time.
const CHECKS: u32 = 4;
/// On links, a leader counts a follower as starved for this time (`pace`). Meanwhile, the loss of another follower can make it give way.
const STARVATION_MEMORY: Duration = Duration::from_secs(15);

/// A leader and its term.
pub type Leadership<P> = (P, u64);

/// A simulation that the firewall can drive.
pub(crate) trait Walled {
    type Machine: Observable;

    fn world(&mut self) -> &mut World<Self::Machine>;

    fn run_for(&mut self, duration: Duration) -> Result<(), String>;

    /// Returns the leader that `node` follows or is.
    fn leadership(&self, node: Peer<Self>) -> Option<Leadership<Peer<Self>>>;

    /// Starts a request. Returns true if the previous one has succeeded.
    fn serve(&mut self, leader: Peer<Self>, healthy: &[Peer<Self>]) -> bool;
}

type Peer<W> = <<W as Walled>::Machine as netbelt_protocols::protocol::Protocol>::Peer;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Moment {
    /// The cluster has been calm for a while.
    Calm,
    /// The cluster has only just recovered from the random faults.
    Recovered,
    NodeStarts,
    AllStart,
}

/// Closes a random firewall and checks the other nodes. They have the time `recovery` to elect a leader.
pub(crate) fn check<W: Walled>(run: &mut W, recovery: Duration) -> Result<(), String> {
    let moments = [Moment::Calm, Moment::Calm, Moment::Calm, Moment::Recovered, Moment::NodeStarts, Moment::AllStart];
    let moment = pick(run.world().rng(), &moments);
    if moment != Moment::Recovered {
        let calm = draw_within(run.world().rng(), &(recovery / 2..=recovery));
        run.run_for(calm)?;
    }
    if moment == Moment::Calm && run.world().has_links() {
        run.run_for(STARVATION_MEMORY)?;
    }
    let all = run.world().peers().to_vec();
    let before = agreed(run, &all);
    let world = run.world();
    let at_leader = world.rng().next_u64().is_multiple_of(3);
    let is_inbound = world.rng().next_u64().is_multiple_of(2);
    let node = match before {
        Some((leader, _)) if at_leader => leader,
        _ => pick(world.rng(), &all),
    };
    world.count(FIREWALL);
    for other in all.iter().copied().filter(|other| *other != node) {
        if is_inbound { world.cut(other, node) } else { world.cut(node, other) }
    }
    for starting in all {
        if moment == Moment::AllStart || (moment == Moment::NodeStarts && starting == node) {
            world.crash(starting);
            world.restart(starting);
        }
    }
    let kept = before.filter(|(leader, _)| moment == Moment::Calm && *leader != node);
    let direction = if is_inbound { "receive" } else { "send" };
    let violation = |what: String| format!("liveness: while {node:?} cannot {direction}, {what}");
    run.run_for(recovery)?;
    let mut expected = kept;
    for round in 0..=CHECKS {
        let healthy: Vec<_> = run.world().peers().iter().copied().filter(|other| *other != node).collect();
        let Some(current) = agreed(run, &healthy).filter(|(leader, _)| *leader != node) else {
            let leaders: Vec<_> = healthy.iter().map(|other| (*other, run.leadership(*other).map(|of| of.0))).collect();
            return Err(violation(format!("the other nodes have no leader of their own. They follow: {leaders:?}")));
        };
        let (leader, term) = current;
        let (earlier, earlier_term) = *expected.get_or_insert(current);
        if (leader, term) != (earlier, earlier_term) {
            return Err(violation(format!("{leader:?} in term {term} replaces {earlier:?} in term {earlier_term}")));
        }
        if !run.serve(leader, &healthy) && round > 0 {
            return Err(violation(format!("the other nodes do not serve, although {leader:?} leads")));
        }
        if !is_inbound && run.leadership(node).is_some_and(|(leader, _)| leader == node) {
            return Err(violation(format!("it leads beside {leader:?}")));
        }
        run.run_for(recovery / CHECKS)?;
    }
    Ok(())
}

/// Returns the leadership on which all `nodes` agree.
fn agreed<W: Walled>(run: &W, nodes: &[Peer<W>]) -> Option<Leadership<Peer<W>>> {
    let first = run.leadership(nodes[0])?;
    nodes.iter().all(|node| run.leadership(*node) == Some(first)).then_some(first)
}
