//! A simulated operator, which requests step-downs, promotions, state comparisons and snapshots.

use std::collections::BTreeSet;
use std::time::Duration;

use netbelt_protocols::replica::{Ask, Command, Replica, RequestId};
use rand_chacha::rand_core::Rng;

use crate::faults::{Kind, Schedule, pick};
use crate::world::World;

const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// The statistics count each request of the simulated operator as a fault of this kind.
pub(super) const OPERATOR: Kind = Kind::Own("operator");

/// Sends administrative requests at random intervals.
#[derive(Debug)]
pub(super) struct Operator {
    pub(super) schedule: Schedule,
    /// True if the operator may force the promotion of a node whose log is behind.
    may_force: bool,
    pending: BTreeSet<RequestId>,
}

impl Operator {
    /// Creates an operator. `rate` is the probability of a request per tick, in millionths.
    pub(super) fn new(rate: u32, may_force: bool) -> Self {
        Self { schedule: Schedule::new(rate), may_force, pending: BTreeSet::new() }
    }

    /// Sends a random request if one is due.
    pub(super) fn send_request(&mut self, world: &mut World<Replica>, next_request: &mut u64) {
        if !self.schedule.take_due(world.now(), world.rng()) {
            return;
        }
        let peers = world.peers().to_vec();
        let at = pick(world.rng(), &peers);
        let to = pick(world.rng(), &peers);
        let leader = world.machine(at).and_then(Replica::leader).unwrap_or(at);
        let (at, ask) = match world.rng().next_u64() % 8 {
            0 => (leader, Ask::StepDown { to: None }),
            1 => (leader, Ask::StepDown { to: Some(to) }),
            2 => (at, Ask::Promote { force: false }),
            3 => (at, Ask::Promote { force: self.may_force }),
            4 | 5 => (leader, Ask::Verify),
            _ => (at, Ask::Snapshot),
        };
        world.count(OPERATOR);
        let id = RequestId(*next_request);
        *next_request += 1;
        if world.request(at, Command::Ask { id, ask, timeout: REQUEST_TIMEOUT }) {
            self.pending.insert(id);
        }
    }

    /// Removes `id` from the pending requests. Returns true if the operator had sent this request.
    pub(super) fn take_pending(&mut self, id: RequestId) -> bool {
        self.pending.remove(&id)
    }
}
