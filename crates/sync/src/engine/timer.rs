//! The reasons for which a waiting engine must run again without any input.

use netbelt_wire::time::Time;

use super::Engine;
use super::listed::listed;
use crate::folder::FileSystem;

listed! {
    /// A timer is never started or stopped. Its deadline is derived from the state of its work, so the two cannot disagree.
    pub(super) enum Timer {
        /// The earliest check of a path.
        Check,
        /// The next scan of the directories that are not watched.
        Poll,
        /// A new directory counts as complete.
        Growth,
        /// A removed rule or the wait for the first peer ends, or unknown rules are read again.
        Rules,
        /// The next attempt at a path with an error.
        Retry,
        /// Contents that have not arrived are requested again.
        Refetch,
        /// A pause of the installs ends.
        Install,
        /// The wait for the events of a directory's rename ends.
        Move,
        /// A failed round is repeated, or its result expires.
        Barrier,
        /// Changes are flushed although work is pending.
        Flush,
        /// The changed index is saved.
        SaveIndex,
        /// The log is compressed.
        Compact,
        /// The replaced files that a program may have open are checked.
        Replaced,
        /// A clean-up starts, because the old versions may exceed their limit.
        SizeLimit,
        /// The free space of a full disk is measured.
        Space,
    }
}

impl<F: FileSystem> Engine<F> {
    /// The work of a timer must move or end its deadline, or the engine would spin.
    pub(super) fn deadline(&self, timer: Timer) -> Option<Time> {
        let shared = &self.shared;
        let now = self.shared.clock.now;
        match timer {
            Timer::Check => shared.todo.next_check_at(),
            Timer::Poll => self.next_poll_at(),
            Timer::Growth => shared.scan.delayed_files().next_deadline(),
            Timer::Rules => shared.rules.next_deadline(now),
            Timer::Retry => shared.troubles.next_retry(),
            Timer::Refetch => self.fetches.is_waiting().then_some(self.refetch_at),
            Timer::Install => Some(shared.todo.install_at()).filter(|at| *at > now),
            Timer::Move => shared.todo.moves().until.filter(|until| *until > now),
            Timer::Barrier => self.next_barrier_at(),
            Timer::Flush => self.flush_at,
            Timer::SaveIndex => shared.index.is_dirty().then_some(shared.save_at),
            Timer::Compact => {
                if self.is_idle {
                    self.compact_at
                } else {
                    None
                }
            }
            Timer::Replaced => shared.versions.store().has_twins().then_some(self.replaced_check_at),
            Timer::SizeLimit => self.next_limit_at(),
            Timer::Space => shared.versions.space().next_poll(),
        }
    }

    pub(super) fn is_due(&self, timer: Timer) -> bool {
        self.deadline(timer).is_some_and(|at| self.shared.clock.now >= at)
    }

    pub(super) fn next_deadline(&self) -> Option<Time> {
        Timer::ALL.iter().filter_map(|timer| self.deadline(*timer)).min()
    }
}
