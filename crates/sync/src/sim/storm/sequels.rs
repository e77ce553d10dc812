//! What can follow a storm: a second one with mirrors, [nights](super::nights) of `once`, or those of a [backup](backups).

use netbelt_sim::scenario::{Plan, catch_panic};
use netbelt_wire::trace::facts::facts;
use serde_json::json;

use super::nights::Nights;
use super::{BACKUP, FAULTS, MIRRORS, RUNS, Storm};
use crate::sim::backups;

impl Storm {
    /// Checks that the mirrors end with the files of the first peer.
    pub(super) fn run_mirrors(&mut self, actions: u64) -> Result<(), String> {
        self.tally.count(MIRRORS);
        self.weights.retain(|(kind, _)| FAULTS.contains(kind));
        self.backups.fill_with(|| None); // they would bring ignore rules back
        for peer in 0..self.net.peers.len() {
            self.net.stop(peer, true);
        }
        self.collect_notices_and_saves();
        self.net.has_mirrors = true;
        self.end_faults();
        for _ in 0..actions {
            self.random_action();
            self.let_time_pass()?;
        }
        self.end_faults();
        self.recover(self.net.now);
        self.must_survive.clear(); // the mirrors revert the work of their users
        self.check()
    }

    /// Adds the story of a failure to the trace.
    pub(super) fn run_backups(&mut self, seed: u64, plan: &Plan) -> Result<(), String> {
        if !plan.has(BACKUP) || (plan.has(MIRRORS) && seed % 3 != 2) {
            return Ok(());
        }
        self.tally.count(BACKUP);
        let Err(failure) = backups::run(seed) else { return Ok(()) };
        for line in failure.story {
            self.net.trace_event(0, "notice", || facts([("says", json!(line))]));
        }
        Err(failure.what)
    }

    /// Counts a fault for each run that succeeded although its source changed.
    pub(super) fn run_nights(&mut self, seed: u64, plan: &Plan) -> Result<(), String> {
        if !plan.has(RUNS) || (plan.has(MIRRORS) && seed % 3 != 1) {
            return Ok(());
        }
        let mut nights = Nights::after(&mut self.net, seed);
        let busy_runs = catch_panic(|| nights.run_and_check());
        self.net = nights.net;
        for _ in 0..busy_runs? {
            self.tally.count(RUNS);
        }
        Ok(())
    }
}
