//! The writes of a leader in data format 3: the ticks of the [lease clock](super::leases), and the limit of the history.

use std::mem::replace;
use std::time::Duration;

use netbelt_wire::mutant;
use netbelt_wire::time::Time;

use super::bugs;
use super::command::EncodedRequest;
use super::entry::Entry;
use super::leases::{MAX_TICK, MIN_TICK_INTERVAL, TICK_INTERVAL};
use super::retention::Retention;
use super::state::State;
use crate::replicated::{Agenda, Standing};

/// This node's part in the clock. It is not replicated.
#[derive(Debug, Default)]
pub(super) struct LeaseClock {
    /// Whether this node was leading after the previous step.
    was_leading: bool,
    /// The replicated clock after the previous step.
    clock: Duration,
    /// No earlier than the proposal of the latest tick.
    ticked_at: Time,
    is_tick_in_flight: bool,
    /// The limit of the history that this leader has proposed.
    pub(super) proposed_limit: Option<u64>,
    pub(super) retention: Retention,
}

impl LeaseClock {
    pub(super) fn agenda(&mut self, state: &State, standing: &Standing<'_>) -> Agenda<EncodedRequest> {
        let Standing { now, leads, limits, .. } = *standing;
        let store = state.store();
        let was_leading = replace(&mut self.was_leading, leads);
        let mut agenda = Agenda::NOTHING;
        if replace(&mut self.clock, store.leases().clock()) != self.clock {
            self.is_tick_in_flight = false;
            // The append that deposes a leader can commit a tick of its successor.
            let is_own_tick = was_leading && (leads || mutant!("lease_counts_time_of_successor"));
            if !is_own_tick && !mutant!("lease_clock_of_follower") {
                self.ticked_at = now;
            }
        }
        let current = self.proposed_limit.or(store.history_limit());
        let limit = self.retention.limit(now, store, current.unwrap_or(0), limits);
        if !leads {
            self.is_tick_in_flight = false;
            self.proposed_limit = None;
            if mutant!("lease_tick_forwarded") && was_leading {
                return bugs::tick_for_successor(&mut self.was_leading, standing.raft);
            }
            return agenda;
        }
        if mutant!("lease_renewed_by_election") && !was_leading {
            agenda.writes.extend(state.renewal_of_all_leases());
        }
        if current != Some(limit) {
            self.proposed_limit = Some(limit);
            agenda.writes.push(Entry::limit_history(limit));
        }
        let until_expiry = store.staging.open().map(|staged| staged.end.saturating_sub(self.clock));
        // The clock stands still while a large entry delays the responses to keep-alives.
        if let Some(until_end) = store.leases().until_first_end().or(until_expiry)
            && !state.is_busy()
        {
            self.tick_if_due(until_end, standing, &mut agenda);
        }
        agenda
    }

    fn tick_if_due(&mut self, until_end: Duration, standing: &Standing<'_>, agenda: &mut Agenda<EncodedRequest>) {
        let pause =
            if self.is_tick_in_flight { TICK_INTERVAL } else { until_end.clamp(MIN_TICK_INTERVAL, TICK_INTERVAL) };
        let now = standing.now;
        let due = self.ticked_at + pause;
        agenda.next_at = Some(if now < due { due } else { now + TICK_INTERVAL });
        // The clock stands still while keep-alives are rejected.
        if now >= due && standing.accepts_writes() {
            let elapsed = now.since(replace(&mut self.ticked_at, now));
            let elapsed = if mutant!("lease_counts_pause") { elapsed } else { elapsed.min(MAX_TICK) };
            self.is_tick_in_flight = true;
            agenda.writes.push(Entry::tick(elapsed));
        }
    }
}
