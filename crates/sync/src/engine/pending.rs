//! Answers "is work left?" from one table, which says which kind of pending work blocks which goal.

#[cfg(feature = "sim")]
use netbelt_wire::time::Time;

use super::Engine;
use super::listed::listed;
use super::scan::scanner::Scanner;
use super::shared::Shared;
#[cfg(feature = "sim")]
use super::timer::Timer;
use super::todo::Queues;
use crate::folder::FileSystem;
use crate::merge::RelPath;

listed! {
    /// A state in which certain kinds of work are done. These are the columns of the table, in order.
    pub(super) enum Goal {
        /// No local change is in sight. Otherwise a busy engine withdraws its digest.
        Quiet,
        /// Each local change that was found has a check, or is being read. A barrier advances only then.
        Listed,
        /// Each file was read at least once, which ends a recovery.
        Read,
        /// All local changes are published, except in files that change during each read.
        Scanned,
        /// `Scanned`, and the guard has seen all missing files. An advance confirmation of deletions ends here.
        Judged,
        /// `Settled`, except that some files must be read again.
        Drained,
        /// `Drained`, and it is safe to compact the log and to copy files without being idle.
        Calm,
        /// All changes are published or installed, as far as possible. The engine then flushes, and becomes idle.
        Settled,
        /// The disk has no changes that cannot be published.
        Certain,
        /// `Certain`, and all events are installed. "In sync" requires this of an idle engine.
        Complete,
        /// The engine is idle, and the disk has exactly the files that the events describe.
        AtRest,
        /// `AtRest`, and the next start would have nothing to do.
        Finished,
    }
}

listed! {
    /// A kind of work that is left. The kinds are tested in this order, so one that searches a queue follows the one that includes it.
    enum Pending {
        /// The engine has worked, or has received events or a question, since it was last idle.
        Activity,
        /// A directory must be listed.
        Listing,
        /// A large file is being read.
        Hashing,
        /// A local change has no event yet.
        Unpublished,
        /// A missing path does not count as deleted yet.
        Missing,
        /// A path must be compared with the index.
        Check,
        /// A `Check` of a file that has not changed during a read.
        UntriedCheck,
        /// An `UntriedCheck` of a file that was not published recently.
        FirstCheck,
        /// Ignore rules must be read or applied.
        RuleNews,
        /// Paths will be synchronised once a lingering rule, or the wait for the first peer, ends.
        RuleWait,
        /// The rules of a directory are unknown.
        RulePause,
        /// The `RuleWait` and `RulePause` of a directory that expects its first peer's rules.
        FirstPeer,
        /// A file that was synchronised is ignored.
        Dormant,
        /// A mirror has postponed the revert of a local change.
        Revert,
        /// A peer seems to have renamed a directory.
        Move,
        /// A path may differ from the merged tree.
        Wanted,
        /// A `Wanted` path without an obstacle.
        Installable,
        /// A deletion needs the confirmation of the user.
        Held,
        /// A path is reported as not synchronised.
        Skipped,
        /// A path is `Skipped` because of an error.
        Trouble,
        /// A `Trouble` that may hide a difference from the peers.
        Difference,
        /// The first scan after a crash, or in a copy, has not ended.
        Recovery,
        /// A current file may lack its backup copy.
        Copying,
        /// A program may still have a replaced file open.
        Replaced,
        /// A write to a replaced file must be checked or published.
        LateWrite,
        /// The store may have contents that must be erased.
        Forgetting,
        /// An old version is being fetched or restored.
        Restore,
        /// Old versions are being counted or removed.
        CleanUp,
    }
}

/// What makes the engine go on with a kind of work.
#[cfg(feature = "sim")]
enum Trigger {
    /// The engine does not wait while such work is pending.
    AtOnce,
    Timer(Timer),
    /// The work can depend on a peer, on the user, or on other work.
    Input,
}

impl Pending {
    /// `Read`, `Drained`, `Calm` and `Settled` omit some work that never waits, such as `Hashing`. Rely on them only when no work is ready.
    #[rustfmt::skip]
    const fn blocks(self, goal: Goal) -> bool {
        const X: bool = true;
        const __: bool = false;
        let row: &[bool; Goal::ALL.len()] = match self {
            //                      Quiet Listed Read Scanned Judged Drained Calm Settled Certain Complete AtRest Finished
            Self::Activity     => &[__,   __,    __,  __,     __,    __,     __,  __,     __,     __,      X,     X],
            Self::Listing      => &[__,   X,     __,  X,      X,     X,      X,   X,      __,     __,      X,     X],
            Self::Hashing      => &[X,    __,    __,  X,      X,     __,     __,  __,     __,     __,      __,    __],
            Self::Unpublished  => &[__,   X,     __,  X,      X,     X,      X,   X,      __,     __,      X,     X],
            Self::Missing      => &[__,   __,    __,  __,     X,     __,     X,   __,     __,     __,      __,    __],
            Self::Check        => &[X,    __,    __,  __,     __,    __,     __,  X,      __,     __,      X,     X],
            Self::UntriedCheck => &[X,    __,    __,  X,      X,     __,     __,  X,      __,     __,      X,     X],
            Self::FirstCheck   => &[X,    __,    X,   X,      X,     __,     __,  X,      __,     __,      X,     X],
            Self::RuleNews     => &[__,   X,     __,  __,     __,    __,     __,  __,     __,     __,      __,    __],
            Self::RuleWait     => &[X,    X,     __,  __,     __,    X,      X,   X,      __,     __,      X,     X],
            Self::RulePause    => &[__,   __,    X,   __,     __,    __,     __,  __,     X,      X,       X,     X],
            Self::FirstPeer    => &[X,    X,     X,   X,      X,     X,      X,   X,      X,      X,       X,     X],
            Self::Dormant      => &[__,   __,    __,  __,     __,    __,     __,  __,     __,     __,      X,     X],
            Self::Revert       => &[__,   __,    __,  __,     __,    X,      X,   X,      __,     __,      X,     X],
            Self::Move         => &[__,   __,    __,  __,     __,    X,      X,   X,      __,     __,      X,     X],
            Self::Wanted       => &[__,   __,    __,  __,     __,    __,     __,  __,     __,     X,       X,     X],
            Self::Installable  => &[__,   __,    __,  __,     __,    X,      X,   X,      __,     X,       X,     X],
            Self::Held         => &[__,   __,    __,  __,     __,    __,     __,  __,     X,      X,       X,     X],
            Self::Skipped      => &[__,   __,    __,  __,     __,    __,     __,  __,     __,     __,      __,    X],
            Self::Trouble      => &[__,   __,    __,  __,     __,    __,     __,  __,     __,     __,      X,     X],
            Self::Difference   => &[__,   __,    __,  __,     __,    __,     __,  __,     X,      X,       X,     X],
            Self::Recovery     => &[__,   __,    __,  __,     __,    __,     X,   __,     __,     __,      __,    X],
            Self::Copying      => &[__,   __,    __,  __,     __,    __,     __,  __,     __,     __,      __,    X],
            Self::Replaced     => &[__,   __,    __,  __,     __,    __,     __,  __,     __,     __,      __,    X],
            Self::LateWrite    => &[__,   __,    __,  __,     __,    __,     __,  __,     __,     __,      __,    X],
            Self::Forgetting   => &[__,   __,    __,  __,     __,    __,     __,  __,     __,     __,      __,    X],
            Self::Restore      => &[__,   __,    __,  __,     __,    __,     __,  __,     __,     __,      __,    __],
            Self::CleanUp      => &[__,   __,    __,  __,     __,    __,     __,  __,     __,     __,      __,    __],
        };
        row[goal as usize]
    }

    #[cfg(feature = "sim")]
    const fn trigger(self) -> Trigger {
        match self {
            Self::Listing | Self::Hashing | Self::Unpublished | Self::RuleNews | Self::Forgetting | Self::CleanUp => {
                Trigger::AtOnce
            }
            Self::Missing | Self::Check | Self::UntriedCheck | Self::FirstCheck => Trigger::Timer(Timer::Check),
            Self::RulePause | Self::FirstPeer => Trigger::Timer(Timer::Rules),
            Self::Replaced => Trigger::Timer(Timer::Replaced),
            Self::Activity
            | Self::RuleWait
            | Self::Dormant
            | Self::Revert
            | Self::Move
            | Self::Wanted
            | Self::Installable
            | Self::Held
            | Self::Skipped
            | Self::Trouble
            | Self::Difference
            | Self::Recovery
            | Self::Copying
            | Self::LateWrite
            | Self::Restore => Trigger::Input,
        }
    }
}

impl<F: FileSystem> Engine<F> {
    /// Tests only the kinds of work that block `goal`, and stops at the first that is pending.
    pub(super) fn has_reached(&self, goal: Goal) -> bool {
        !Pending::ALL.iter().any(|kind| kind.blocks(goal) && self.has(*kind))
    }

    fn has(&self, kind: Pending) -> bool {
        // These patterns have no `..`, so that a new field does not compile. If it holds work, it needs a kind of `Pending`.
        #[rustfmt::skip]
        let Self {
            shared, scanner, restorer, cleaning, is_idle,
            // Their paths stay `Wanted`, or belong to a `Restore`.
            plan: _, installer: _, fetches: _, backlog: _,
            rights: _, secrets: _, polling: _, flush_at: _, size_limit: _, shared_chunks: _, calls: _, refetch_at: _,
            replaced_check_at: _, prune_at: _, allowance_ends_with_scan: _, busy_since: _, kept_events: _, compact_at: _,
            compact_from: _, last_idle_versions: _,
        } = self;
        #[rustfmt::skip]
        let Shared {
            todo, index, versions, scan, rules, troubles, recovery,
            // The next step empties its queue of git's indexes.
            role,
            disk: _, clock: _, journal: _, save_at: _, notices: _, peers: _, scratch: _,
        } = shared;
        #[rustfmt::skip]
        let Scanner {
            hashing, missing,
            unlisted: _, missing_since: _, has_listed: _, unchanged: _,
            forget_names_at: _, narrow: _,
        } = scanner;
        let Queues { checks, listings, unpublished, wanted, moves } = todo.queues();
        match kind {
            Pending::Activity => !is_idle,
            Pending::Listing => !listings.is_empty(),
            Pending::Hashing => !hashing.is_empty(),
            Pending::Unpublished => !unpublished.is_empty(),
            Pending::Missing => !missing.is_empty(),
            Pending::Check => !checks.is_empty(),
            Pending::UntriedCheck => checks.values().any(|check| check.tries == 0),
            Pending::FirstCheck => checks.iter().any(|(path, check)| check.tries == 0 && !todo.is_throttled(path)),
            Pending::RuleNews => rules.has_news(),
            Pending::RuleWait => rules.is_waiting(),
            Pending::RulePause => rules.has_pause(),
            Pending::FirstPeer => rules.waits_for_first_peer(),
            Pending::Dormant => index.all_dormant().next().is_some(),
            Pending::Revert => role.postponed_at().is_some(),
            Pending::Move => !moves.directories.is_empty(),
            Pending::Wanted => !wanted.is_empty(),
            Pending::Installable => wanted.iter().any(|path| !self.cannot_install(path)),
            Pending::Held => !scan.guard().held().is_empty(),
            Pending::Skipped => self.troubles().next().is_some(),
            Pending::Trouble => troubles.iter().next().is_some(),
            Pending::Difference => troubles.hides_difference(),
            Pending::Recovery => recovery.is_active(),
            Pending::Copying => versions.copies().has_work(index.version()),
            Pending::Replaced => versions.store().has_twins(),
            Pending::LateWrite => !versions.late_writes().is_empty(),
            Pending::Forgetting => versions.has_to_forget(),
            Pending::Restore => !restorer.restores.is_empty(),
            Pending::CleanUp => cleaning.is_some(),
        }
    }

    pub(super) fn cannot_install(&self, path: &RelPath) -> bool {
        // If a directory cannot be created, for example because of a case conflict, the files below it cannot be installed either.
        let lacks = |at: RelPath| self.shared.troubles.has(&at) && self.shared.index.get(&at).is_none();
        self.shared.troubles.has(path)
            || path.ancestors().any(lacks)
            || self.shared.scan.guard().is_held(path)
            || self.scanner.is_below_unlisted(path)
            || self.scanner.contains_unlisted(path)
            || self.fetches.unavailable.contains(path)
            || self.shared.rules.is_paused(path)
            || self.shared.is_in_diverged_repository(path)
            || self.shared.list_that_needs(path).is_some_and(|list| self.cannot_install(&list))
    }

    /// Returns true if all local changes have been scanned and published. Files that change constantly are not considered.
    pub fn has_looked(&self) -> bool {
        self.has_reached(Goal::Scanned)
    }

    /// Returns true if all local changes are published and all peers' changes are applied. Ignores paths that cannot be synchronised.
    pub fn is_settled(&self) -> bool {
        self.has_reached(Goal::Settled)
    }

    /// Returns true if the engine is idle, and the disk has exactly the files that the events describe.
    #[cfg(feature = "sim")]
    pub(crate) fn is_at_rest(&self) -> bool {
        self.has_reached(Goal::AtRest)
    }

    /// Panics if the engine, which is about to wait, would sleep through pending work.
    #[cfg(feature = "sim")]
    pub(crate) fn assert_may_wait(&self) {
        for kind in Pending::ALL.iter().filter(|kind| self.has(**kind)) {
            let may_wait = match kind.trigger() {
                Trigger::AtOnce => false,
                Trigger::Timer(timer) => self.deadline(timer).is_some(),
                Trigger::Input => true,
            };
            assert!(may_wait, "nothing wakes the engine for {kind:?}: {}", self.state());
        }
    }

    /// Returns a bit for each goal that is reached, and the next deadline. The simulator adds both to the hash of its trace.
    #[cfg(feature = "sim")]
    pub(crate) fn progress(&self) -> (u32, Option<Time>) {
        (Goal::ALL.iter().fold(0, |bits, goal| 2 * bits + u32::from(self.has_reached(*goal))), self.next_deadline())
    }
}
