//! A second storm, in which the first peer only sends and the others are its mirrors, and the start of the [nights](super::nights).

use std::time::Duration;

use super::nights::Nights;
use super::{BACKUP, FAULTS, RUNS, Storm};
use crate::merge::RelPath;
use netbelt_sim::scenario::{Plan, catch_panic};

impl Storm {
    /// Checks that the source never changes, and that the mirrors end with its files.
    pub(super) fn run_backups(&mut self, actions: u64) -> Result<(), String> {
        self.tally.count(BACKUP);
        self.weights.retain(|(kind, _)| FAULTS.contains(kind));
        self.backups.fill_with(|| None); // they would bring ignore rules back
        // The mirrors begin with events that the source lacks.
        let peers = 0..self.net.peers.len();
        peers.clone().for_each(|peer| self.net.cut(0, peer));
        peers.clone().cycle().take(8).for_each(|peer| self.edit(peer));
        self.net.run(Duration::from_secs(2));
        peers.clone().for_each(|peer| self.net.stop(peer, true));
        self.collect_notices_and_saves();
        self.net.is_one_way = true;
        self.end_faults();
        for _ in 0..actions {
            self.random_action();
            self.check_source(Self::let_time_pass)?;
        }
        self.end_faults();
        self.scheduled_saves[0] = None;
        self.check_source(|storm| {
            storm.recover(storm.net.now);
            storm.must_survive.clear(); // the mirrors revert the work of their users
            storm.check()
        })
    }

    /// Counts a fault for each run that succeeded although its source changed.
    pub(super) fn run_nights(&mut self, seed: u64, plan: &Plan) -> Result<(), String> {
        if !plan.has(RUNS) || plan.has(BACKUP) && seed % 3 != 1 {
            return Ok(());
        }
        let mut nights = Nights::after(&mut self.net, seed);
        let busy_runs = catch_panic(|| nights.run_and_check());
        self.net = nights.net;
        (0..busy_runs?).for_each(|_| self.tally.count(RUNS));
        Ok(())
    }

    fn check_source(&mut self, run: impl FnOnce(&mut Self) -> Result<(), String>) -> Result<(), String> {
        let (before, is_user_due) = (self.net.peers[0].tree(&RelPath::root()), self.scheduled_saves[0].is_some());
        run(self)?;
        let after = self.net.peers[0].tree(&RelPath::root());
        if before == after || is_user_due {
            Ok(())
        } else {
            Err(format!("source: peer 1 changes from {before:?} to {after:?}"))
        }
    }
}
