//! The engine of sync-peer, which publishes local changes as events and installs the changes of peers.
//!
//! The engine never waits and reads no clock. The caller passes in received messages and changed paths, sends the outgoing messages, and
//! calls [`Engine::work`] until no work is left. The same code runs on a real disk and on a simulated disk.
//!
//! # The way of a file
//!
//! | folder | job |
//! |---|---|
//! | `scan` | compares the disk with the `index` to find local changes |
//! | `publish` | appends these changes to the `log` as events |
//! | `transfer` | exchanges events and contents with peers |
//! | `install` | makes the disk match the merged tree (the files that result from all events) |
//! | `versions` | keeps, restores and removes the files that were replaced |
//!
//! Along the way, `ignoring` keeps ignored files on their machine, `recovery` repairs what a crash has left, and
//! `in_step` finds out whether a peer has the same files. The parts communicate through the state in `shared` and the
//! queues in `todo`. That state is made of `index`, `rules`, `connection` and the types in `state`, which use none of
//! the working parts.
//!
//! # Scheduling
//!
//! `work_some` runs the first part that has work ready. If there is none, the engine does its `housekeeping`, and waits for the next
//! `timer`. Work can also be left without being ready, so the table in `pending` decides whether the engine is settled or "in sync".
//!
//! # Adding a queue
//!
//! 1. Add a field to `Todo` in `todo.rs`, with the methods that fill and drain it, and return it from `Todo::queues`.
//! 2. In `pending.rs`, add a kind of `Pending`, and test the queue in `Engine::has`.
//! 3. Give the kind a row in `Pending::blocks`. If "in sync" must wait for it, it blocks `Drained`, `Calm`, `Settled`, `Complete`,
//!    `AtRest` and `Finished`, and `Quiet` if the peers must notice. A barrier, which can end `sync-peer wait` and `once`, follows only
//!    checks and wanted paths, so it waits for another queue only if that blocks `Listed`.
//! 4. Say in `Pending::trigger` what wakes the engine for it. If the work waits for a time, add a `Timer` and its deadline in `timer.rs`.
//! 5. Drain the queue in `work_some` below, which ends the idle state, or in a `Chore` of `housekeeping.rs`, which does not. Code that fills it
//!    outside `work_some` must clear `is_idle`.
//! 6. If it holds paths, add them to `Engine::delays` in `waiting.rs` for the user, and to `is_undisturbed` in `install/move_directory.rs`.
//! 7. Queues are not saved. Unless the first scan finds the work again, refill the queue in `Engine::open`.
//!
//! A new field of `Todo`, `Scanner`, `Shared` or [`Engine`] does not compile until it has a kind, a row and a trigger, or is listed as
//! holding no work. Only a test that fills the queue shows that these are right.
//! The fields of the types in `state` have no such check.
//!
//! The hash of a simulated run covers all goals and the next deadline at each step. A change that keeps the behaviour keeps this output:
//!
//! ```sh
//! for seed in $(seq 0 499); do netsim sync --seed "$seed" --json; done | jq -r '.trace_hash // empty'
//! ```

mod clock;
mod compaction;
mod connection;
mod flush;
pub mod fuzzing;
mod housekeeping;
mod ignoring;
mod in_step;
mod index;
mod install;
mod leftovers;
mod listed;
mod log;
mod notice;
mod pending;
mod publish;
mod recovery;
mod reftable;
mod report;
mod rules;
mod scan;
mod shared;
mod state;
#[cfg(test)]
mod tests;
mod timer;
mod todo;
mod transfer;
mod troubles;
mod versions;
mod waiting;

use std::collections::{BTreeMap, VecDeque};
use std::io;

pub use clock::Clock;
pub use connection::access::Access;
use connection::barrier::Calls;
pub(crate) use connection::barrier::EarlierChanges;
pub use connection::message::{MAX_MESSAGE, Message};
pub(crate) use connection::packet::{BUNDLE_BYTES, Bundle, Packet};
use ed25519_dalek::SigningKey;
pub(crate) use flush::Flush;
use ignoring::withholding::Secrets;
use index::Index;
pub(crate) use index::peek::{Indexed, read_index};
use install::Plan;
use install::installer::{Available, Installer};
pub(crate) use install::mirror::reverted_versions;
use log::Log;
pub(crate) use log::erased;
pub use log::{LogError, log_bytes, read_log};
use netbelt_wire::time::Time;
pub use notice::Notice;
pub(crate) use recovery::RUN_MARK;
use rules::Rules;
use scan::Polling;
pub(crate) use scan::fingerprint::Fingerprint;
pub use scan::fingerprint::Walk;
use scan::scanner::{Scanner, WATCHER_LATENCY};
use shared::{SAVE_INTERVAL, Shared};
pub use state::copies::Copies;
use state::journal::Journal;
pub(crate) use state::recovery::Past;
use state::recovery::Recovery;
pub(crate) use state::role::Role;
use state::scan::ScanState;
use state::scratch::Scratch;
pub use state::versions::Keep;
use state::versions::Versions;
use todo::{InstallQueue, Todo};
use transfer::Rights;
use transfer::backlog::Backlog;
use transfer::fetch::Fetches;
use transfer::successors::SharedChunks;
pub use troubles::Trouble;
use troubles::Troubles;
pub(crate) use versions::present::{Present, ROUNDING};
use versions::restorer::Restorer;
pub(crate) use versions::retention::expired_until;
pub(crate) use versions::run::{RunFiles, RunState};
pub use versions::size::MaxSize;
use versions::{Cleaning, SizeLimit, keep_copies};

use crate::folder::FileSystem;
use crate::merge::{DeviceId, Recall, RelPath};

/// Start-up parameters of the engine.
#[derive(Clone, Copy, Debug)]
pub struct Life {
    /// Random id of this copy of the directory. Each event that the engine writes carries this id.
    pub incarnation: u64,
    /// A spare directory id. The engine switches to it if another copy of the directory turns out to use the same `incarnation`.
    pub next: u64,
    /// True if the computer may have lost power since the engine last ran.
    pub lost_power: bool,
}

/// Result of [`Engine::work`]: when to call it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// More work is ready, so call again immediately.
    More,
    /// The engine is idle until this time or until new input arrives. `None` means that there is no deadline.
    Until(Option<Time>),
}

/// Synchronises one directory by scheduling the scan, publish, fetch and install work.
pub struct Engine<F: FileSystem> {
    shared: Shared<F>,
    scanner: Scanner<F>,
    plan: Plan,
    installer: Installer,
    fetches: Fetches<F>,
    backlog: Backlog,
    restorer: Restorer,
    rights: Rights,
    secrets: Secrets,
    polling: Polling,
    cleaning: Option<Cleaning>,
    /// When to flush the changes, unless the engine becomes idle earlier.
    flush_at: Option<Time>,
    size_limit: SizeLimit,
    shared_chunks: SharedChunks,
    calls: Calls,
    /// When to request missing content from the peers again.
    refetch_at: Time,
    /// Time of the next check of the files that the engine has replaced, but that a program may still have open.
    replaced_check_at: Time,
    /// Time of the next clean-up of expired data about recently changed files (their rate limits and installation times).
    prune_at: Time,
    /// True if the user's advance confirmation of a mass deletion is valid only until the current scan ends.
    allowance_ends_with_scan: bool,
    is_idle: bool,
    /// The start of the first wait since the engine was idle.
    busy_since: Option<Time>,
    /// Number of events that the last unloading left in memory, at first one for each path. `None` if the engine never unloads events.
    kept_events: Option<usize>,
    compact_at: Option<Time>,
    /// The value of `compact_at` before further work postponed it.
    compact_from: Time,
    /// The file index's version and the number of event batches when [`Notice::Idle`] was last emitted. That notice is emitted again only
    /// after one of the two values has changed.
    last_idle_versions: Option<(u64, usize)>,
}

impl<F: FileSystem> Engine<F> {
    /// Opens the directory and schedules a full scan. If `unloads` is true, old events stay on the disk, and only
    /// [`Self::whole_history`] has them.
    pub(crate) fn open(
        disk: F,
        key: SigningKey,
        role: Role,
        life: Life,
        past: Past,
        clock: Clock,
        unloads: bool,
    ) -> Result<Self, LogError> {
        match disk.make_directory(&RelPath::private("tmp"), 0o700) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error.into()),
            Ok(()) | Err(_) => {}
        }
        let (log, history, cut) = Log::open(&disk, unloads)?;
        let mut journal = Journal::new(key, life.incarnation, life.next, log, history);
        let mut index = Index::open(&disk, journal.tree())?;
        let unloaded: Vec<_> = index.events_outside(journal.tree()).copied().collect();
        journal.recall(&disk, Recall::Ids(&unloaded))?;
        let versions = Versions::open(&disk, &mut index, journal.history())?;
        let rules = Rules::open(&disk, journal.history(), clock.now)?;
        let mut wanted = InstallQueue::default();
        let changed = journal.take_changed_unsorted();
        let history = journal.history();
        wanted.extend(changed.into_iter().filter(|path| !index.matches(history.tree(), path)));
        // Also queue the removal of files that are in the index but not in the merged tree, such as obsolete conflict copies. No event
        // would trigger their removal. The index and the tree are both sorted by path.
        let mut tree = history.tree().iter().map(|(path, _)| path).peekable();
        wanted.extend(index.range(&RelPath::root()).filter_map(|(path, known)| {
            while tree.next_if(|at| *at < path).is_some() {}
            // Keep the file if the event log lacks an event that produced the file. Events can be missing after the index was restored from
            // a backup.
            let is_known = || known.on_disk.base.iter().all(|id| history.contains(id));
            (tree.peek() != Some(&path) && is_known()).then(|| path.clone())
        }));
        drop(tree);
        // A lost index is treated like a power failure, because the state of the disk is unknown in both cases.
        let has_lost_index = !index.was_closed && index.indexed_events.is_none() && history.count() > 0;
        let lost_power = life.lost_power || has_lost_index || index.may_have_been_unplugged();
        if has_lost_index || index.lacks_log_inode() {
            index.mark_all_unflushed();
        }
        if past.has_lost_dates {
            index.mark_copied();
        }
        let past = Past { has_lost_dates: index.is_marked_copied(), ..past }; // an earlier start may have found that out
        let is_copy = index.was_copied() || (index.lacks_log_inode() && journal.has_only_other_incarnations());
        let shared = Shared {
            disk,
            clock,
            role,
            journal,
            recovery: Recovery::new(index.was_closed, lost_power, is_copy, past),
            index,
            save_at: clock.now + SAVE_INTERVAL,
            versions,
            scan: ScanState::new(clock),
            rules,
            todo: Todo::new(wanted),
            troubles: Troubles::default(),
            notices: VecDeque::new(),
            peers: BTreeMap::new(),
            scratch: Scratch::new(),
        };
        let mut engine = Self {
            polling: Polling::new(&shared.disk, clock.wall),
            kept_events: unloads.then_some(shared.index.len()),
            shared,
            scanner: Scanner::default(),
            plan: Plan::default(),
            installer: Installer::default(),
            fetches: Fetches::default(),
            backlog: Backlog::default(),
            restorer: Restorer::default(),
            rights: Rights::default(),
            secrets: Secrets::default(),
            cleaning: None,
            flush_at: None,
            size_limit: SizeLimit::default(),
            shared_chunks: SharedChunks::default(),
            calls: Calls::default(),
            refetch_at: Time::ZERO,
            replaced_check_at: Time::ZERO,
            prune_at: Time::ZERO,
            allowance_ends_with_scan: false,
            is_idle: false,
            busy_since: None,
            compact_at: None,
            compact_from: Time::ZERO,
            last_idle_versions: None,
        };
        if cut > 0 {
            engine.shared.notices.push_back(Notice::Cut { bytes: cut });
        }
        recovery::sweep_temps(&mut engine.shared)?;
        if engine.shared.recovery.is_active() {
            if !recovery::was_at_rest(&engine.shared) {
                engine.shared.recall(Recall::All)?;
            }
            recovery::repair_index(&mut engine.shared);
        }
        recovery::check_orphans(&mut engine.shared);
        engine.shared.refresh_rules();
        engine.shared.adopt_ignored();
        engine.shared.save_index();
        Ok(engine)
    }

    /// Sets the access rights of devices. A device's rights matter even while it is disconnected, because other peers relay its events.
    pub fn allow(&mut self, devices: BTreeMap<DeviceId, Access>) {
        self.rights.change(&mut self.shared, devices);
        if self.is_idle {
            self.send_settled();
        }
    }

    /// Sets how long old file versions are kept, and how much space they may use. If these limits are too low to undo a peer's mass
    /// deletion, the local user must confirm that deletion.
    pub const fn keep_old_versions(&mut self, keep: Keep) {
        self.shared.versions.set_limits(keep);
    }

    /// Sets the policy for making backup copies of the current files, so that later local edits and deletions can be undone.
    pub const fn keep_copies(&mut self, wanted: Copies) {
        self.shared.versions.copies_mut().set_policy(wanted);
    }

    /// Lets all deletions pass without confirmation. The files of an unmounted file system still do not count as deleted.
    pub const fn turn_guard_off(&mut self) {
        self.shared.scan.guard_mut().turn_off();
    }

    /// Confirms that up to `files` files were deleted on purpose while the engine was stopped. Later deletions are not confirmed.
    pub const fn allow_deletes(&mut self, files: usize) {
        self.shared.scan.guard_mut().allow(files);
    }

    /// Starts a full scan. Confirms in advance that up to `files` files were deleted on purpose, if this scan finds them missing.
    pub fn allow_missing(&mut self, files: usize) {
        self.shared.scan.guard_mut().allow(files);
        self.allowance_ends_with_scan = true;
        self.scan_all();
    }

    /// Confirms the pending mass deletion, unless it affects more than `files` files.
    pub fn allow_held(&mut self, files: usize) {
        if self.doubtful_deletes().is_some_and(|held| held <= files) {
            self.shared.scan.guard_mut().confirm_held();
            self.shared.judge_held_again();
        }
    }

    /// Performs one bounded unit of work.
    ///
    /// # Errors
    /// Fails if the event log cannot be read or flushed. The error is fatal, because the engine must not rely on events that may be lost.
    pub fn work(&mut self, clock: Clock) -> io::Result<Work> {
        self.shared.clock = clock;
        self.shared.recovery.coverage().on_clock(clock);
        self.scanner.forget_names(&self.shared);
        self.shared.save_index_if_due();
        self.rights.check_caught_up(&mut self.shared);
        self.follow_rules()?;
        self.poll_if_due();
        if clock.now >= self.prune_at {
            self.prune_at = clock.now + WATCHER_LATENCY;
            if self.shared.todo.prune_throttles(clock.now) {
                self.shared.versions.copies_mut().review();
            }
            self.installer.installed_at.retain(|_, at| clock.now < *at + WATCHER_LATENCY);
        }
        let work = self.work_some()?;
        self.update_peers();
        self.advance_barriers(work)
    }

    fn work_some(&mut self) -> io::Result<Work> {
        let is_much = self.shared.todo.unpublished().len() >= publish::PUBLISH_THRESHOLD;
        if (!is_much && self.scan_some()?)
            || self.publish_found()?
            || self.publish_late_writes()?
            || self.fetches.fetch_some(&mut self.shared, &self.restorer.needed_contents())?
            || self.restore_some()?
            || self.install_some()?
            || self.scanner.hash_some(&mut self.shared)?
            || self.shared.rules.has_news()
        {
            self.is_idle = false;
            return Ok(Work::More);
        }
        if self.clean_some()? || self.do_housekeeping()? {
            return Ok(Work::More);
        }
        Ok(Work::Until(self.next_deadline()))
    }

    fn publish_found(&mut self) -> io::Result<bool> {
        if self.shared.role.is_mirror() {
            return Ok(self.revert_found());
        }
        let has_published = publish::publish(&mut self.shared)? || self.shared.drop_refreshed_indexes()?;
        if has_published {
            self.retire_copies();
            self.queue_tree_changes();
        }
        Ok(has_published)
    }

    /// Moves the backup copies of changed or deleted files to the version store, because these copies have become old versions. Then
    /// retries the file updates that were waiting for the content of these copies.
    pub(super) fn retire_copies(&mut self) {
        let stored = keep_copies::retire(&mut self.shared);
        self.installer.available.extend(stored.into_iter().map(Available::Stored));
        self.report_available();
    }

    /// Sets the size in bytes at which the event log file is compressed. Compression runs only while the engine is idle.
    pub fn pack_log_from(&mut self, bytes: u64) {
        self.shared.journal.pack_from(bytes);
    }

    /// Returns true if the receive buffer is filling up. The caller should then let the engine work before passing in more messages.
    pub fn has_enough(&self) -> bool {
        self.fetches.needs_drain()
    }

    /// Shuts the engine down cleanly.
    ///
    /// # Errors
    /// Returns disk errors. The engine then performs crash recovery at its next start.
    pub fn close(mut self) -> io::Result<()> {
        self.shut_down()
    }

    /// Like [`Self::close`], but lets the caller report the result before it frees the memory. The engine must not be used again.
    pub(crate) fn shut_down(&mut self) -> io::Result<()> {
        if self.is_idle && self.compact_at.is_some() {
            let _ = self.compact(); // a failure only slows the next start
        }
        self.shared.flush_all()?;
        self.shared.close_index()
    }

    pub fn next_notice(&mut self) -> Option<Notice> {
        self.shared.notices.pop_front()
    }
}
