//! What the leader of a store in data format 3 does by itself: it advances the [lease clock](crate::kv::leases), logs the limit of the
//! history, and announces commits.

use std::time::Duration;

use super::application::Application;
use super::message::{Message, RequestId};
use super::node::{Origin, Replicated};
use crate::kv::State;
use crate::kv::entry::Entry;
use crate::kv::leases::{MAX_TICK, MIN_TICK_INTERVAL, TICK_INTERVAL};
use crate::kv::request::Request;
use crate::mutant;
use crate::protocol::{Effects, Time};
use crate::raft::RoleName;

/// The shortest time between two announcements to followers that have no waiting client. Under load, the next append carries the commit
/// sooner, and an announcement of every commit would double the messages.
const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(2);

impl<A: Application> Replicated<A> {
    /// Runs after each input.
    pub(super) fn do_duties(&mut self, now: Time, out: &mut Effects<Self>) {
        let Some(store) = self.switched().map(State::store) else { return };
        let (clock, until_end, limit) =
            (store.leases().clock(), store.leases().until_first_end(), store.history_limit());
        let term = self.raft.hard_state().current_term;
        let leads = self.raft.role() == RoleName::Leader && self.duties.leads_in == Some(term);
        let was_leading = std::mem::replace(&mut self.duties.was_leading, leads);
        if std::mem::replace(&mut self.duties.clock, clock) != clock {
            self.duties.is_tick_in_flight = false;
            // The append that deposes a leader can commit a tick of its successor.
            let is_own_tick = was_leading && (leads || mutant!("lease_counts_time_of_successor"));
            if !is_own_tick && !mutant!("lease_clock_of_follower") {
                self.duties.ticked_at = now;
            }
        }
        if !leads {
            (self.duties.is_tick_in_flight, self.duties.proposed_limit) = (false, None);
            self.duties.waiting.clear();
            return self.forward_tick(was_leading, out);
        }
        if mutant!("lease_renewed_by_election") && !was_leading {
            self.renew_all_leases(now, out);
        }
        if self.duties.proposed_limit.or(limit) != Some(self.limits.history) {
            self.duties.proposed_limit = Some(self.limits.history);
            self.propose(now, Origin::Internal, Entry::limit_history(self.limits.history), out);
        }
        if let Some(until_end) = until_end {
            self.tick_if_due(now, until_end, out);
        }
        if !mutant!("commit_not_announced") {
            self.announce_commit(now, out);
        }
    }

    fn tick_if_due(&mut self, now: Time, until_end: Duration, out: &mut Effects<Self>) {
        let pause = if self.duties.is_tick_in_flight {
            TICK_INTERVAL
        } else {
            until_end.clamp(MIN_TICK_INTERVAL, TICK_INTERVAL)
        };
        let mut due = self.duties.ticked_at + pause;
        if now >= due {
            due = now + TICK_INTERVAL;
            // The clock stands still while keep-alives are rejected.
            if self.accepts_writes(now) {
                let elapsed = now.since(std::mem::replace(&mut self.duties.ticked_at, now));
                let elapsed = if mutant!("lease_counts_pause") { elapsed } else { elapsed.min(MAX_TICK) };
                self.duties.is_tick_in_flight = true;
                self.propose(now, Origin::Internal, Entry::tick(elapsed), out);
            }
        }
        self.deadlines.set(now, due, out);
    }

    fn announce_commit(&mut self, now: Time, out: &mut Effects<Self>) {
        let (commit, due) = (self.raft.commit_index(), self.duties.announced_at + ANNOUNCE_INTERVAL);
        for follower in self.raft.progress().into_iter().flatten().map(|(id, _)| *id) {
            let sent = self.duties.sent_commit.entry(follower).or_default();
            if *sent >= commit {
                continue;
            }
            let Some(notice) = self.raft.commit_notice(follower) else {
                if mutant!("commit_not_announced_after_probe") {
                    *sent = commit;
                }
                continue;
            };
            if now >= due {
                self.duties.announced_at = now;
            } else if !self.duties.waiting.contains(&follower) {
                self.deadlines.set(now, due, out);
                continue;
            }
            *sent = commit;
            out.send(follower, Message::Raft(notice));
        }
        self.duties.waiting.clear();
    }

    /// The known bug `lease_tick_forwarded`: a deposed leader passes its tick on to its successor.
    fn forward_tick(&mut self, was_leading: bool, out: &mut Effects<Self>) {
        if mutant!("lease_tick_forwarded") && was_leading {
            let Some(leader) = self.raft.leader() else { return self.duties.was_leading = true };
            let (term, request) = (self.raft.hard_state().current_term, Entry::tick(MAX_TICK).into_bytes());
            out.send(leader, Message::Forward { id: RequestId(u64::MAX), term, request });
        }
    }

    /// The known bug `lease_renewed_by_election`.
    fn renew_all_leases(&mut self, now: Time, out: &mut Effects<Self>) {
        let ids = self.switched().into_iter().flat_map(|state| state.store().leases().ids()).collect();
        Request::KeepAlive(ids)
            .encode(None, false)
            .into_iter()
            .for_each(|all| self.propose(now, Origin::Internal, all, out));
    }
}
