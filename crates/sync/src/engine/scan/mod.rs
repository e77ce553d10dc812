//! Finds local changes. This file turns reports of changes into scans, and polls the directories from which no reports come.
//!
//! - `scanner`, `missing` and `renames` compare the disk with the index, and `fingerprint` spares them the `unchanged` directories.
//! - `searches` repeats an unwatched scan if paths may have moved during it. Some repeats are `narrow`.
//! - `new_files` delays the new files that may turn out to be ignored.
//! - `deletions` holds a mass deletion until the user confirms it.

mod deletions;
pub(super) mod fingerprint;
mod missing;
mod narrow;
mod new_files;
mod renames;
pub(super) mod scanner;
mod searches;
mod unchanged;

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use narrow::Narrow;
use netbelt_wire::mutant;
use netbelt_wire::time::Time;
use scanner::WATCHER_LATENCY;
use searches::{Need, Searches};

use super::rules::Editor;
use super::timer::Timer;
use super::todo::{Check, Writer};
use super::{Engine, Message};
use crate::folder::FileSystem;
use crate::merge::{RelPath, WallTime};

/// Maximum number of paths that are checked before other work can run.
const PATHS_PER_STEP: usize = 256;
/// Interval between scans of unwatched directories. It grows by `POLL_TIME_PER_PATH` in a large directory, to limit the load.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
const POLL_TIME_PER_PATH: Duration = Duration::from_micros(100);
/// The same if a scan only has to find the writes to open files.
const WATCHED_POLL_TIME_PER_PATH: Duration = Duration::from_millis(1);

pub(super) struct Polling {
    /// The tops of the trees that are not watched.
    directories: BTreeSet<RelPath>,
    /// True if all files are scanned, including old versions, because the watcher can miss writes.
    covers_all: bool,
    at: Time,
    searches: Searches,
}

impl Polling {
    pub(super) fn new(disk: &impl FileSystem, now: WallTime) -> Self {
        Self {
            directories: BTreeSet::new(),
            covers_all: !disk.reports_writes(),
            at: Time::ZERO,
            searches: Searches::new(now),
        }
    }
}

fn is_in_any(tops: &BTreeSet<RelPath>, path: &RelPath) -> bool {
    path.ancestors().any(|at| tops.contains(&at))
}

impl<F: FileSystem> Engine<F> {
    /// Notifies the engine that a path may have changed. `is_closed` is true if a program wrote the file and closed it.
    pub fn touch(&mut self, path: RelPath, is_closed: bool) {
        if !is_closed && mutant!("sync_unclosed_file_not_read") {
            return;
        }
        self.shared.rules.touch(&path, Editor::User);
        let writer = if is_closed { Writer::Closed(None) } else { Writer::MayWrite };
        self.shared.todo.schedule_check(self.shared.clock.now, path, writer);
    }

    /// Schedules a scan of the whole directory.
    pub fn scan_all(&mut self) {
        self.scanner.unchanged.clear();
        self.polling.searches.restart();
        self.scan_with_old_versions();
    }

    /// Like [`Self::scan_all`], for the question of a peer.
    pub(super) fn scan_for_peer(&mut self) {
        self.scanner.unchanged.on_question();
        self.polling.searches.restart();
        self.scan_with_old_versions();
    }

    fn scan_with_old_versions(&mut self) {
        self.scan(RelPath::root());
        if let Err(error) = self.shared.versions.poll(&self.shared.disk, self.shared.clock.wall) {
            self.shared.record_error(RelPath::private("chunks"), &error);
        }
    }

    /// Schedules a recursive scan of a directory.
    pub fn scan(&mut self, directory: RelPath) {
        self.scanner.narrow = None;
        self.shared.todo.scan(self.shared.clock.now, directory);
    }

    /// Notifies the engine that a program has finished writing `path`: the program closed the file, or renamed another file to `path`. The
    /// argument `by` is the latest time at which this can have happened.
    pub fn touch_closed(&mut self, path: RelPath, by: WallTime) {
        self.shared.rules.touch(&path, Editor::User);
        let now = self.shared.clock.now;
        let is_own = self.installer.installed_at.remove(&path).is_some_and(|at| now < at + WATCHER_LATENCY);
        self.shared.todo.schedule_check(
            self.shared.clock.now,
            path,
            if is_own { Writer::MayWrite } else { Writer::Closed(Some(by)) },
        );
    }

    /// Sets the directories whose changes are not reported, with all their descendants. The engine scans them at intervals.
    pub fn set_unwatched(&mut self, directories: BTreeSet<RelPath>) {
        // No poll would find these deletions.
        for path in self.polling.searches.postponed.extract_if(.., |path| !is_in_any(&directories, path)) {
            self.shared.todo.ensure_check(path, Check::at(self.shared.clock.now, Writer::Unknown));
        }
        self.polling.directories = directories;
    }

    /// Limits further scans to the searches for moved files. Each scan publishes what was written meanwhile, and small files are sent
    /// first, so a program that writes as fast as the link would keep the earlier files from arriving.
    pub(crate) fn scan_once(&mut self) {
        self.shared.scan.scan_once();
    }

    /// Schedules a scan for the changes that a watcher has missed. Returns false after [`Self::scan_once`].
    pub(crate) fn rescan(&mut self) -> bool {
        if !self.shared.scan.scans_once() {
            self.scan_all();
        }
        !self.shared.scan.scans_once()
    }

    /// Returns a path whose file may have moved to a place that no scan has listed since.
    pub(super) const fn escaped(&self) -> Option<&RelPath> {
        self.polling.searches.escaped.as_ref()
    }

    /// Returns what [`Self::set_unwatched`] has set.
    pub const fn unwatched(&self) -> &BTreeSet<RelPath> {
        &self.polling.directories
    }

    pub(super) fn next_poll_at(&self) -> Option<Time> {
        let Polling { directories, covers_all, at, searches } = &self.polling;
        let is_periodic = !self.shared.scan.scans_once() && (*covers_all || !directories.is_empty());
        (is_periodic || (self.shared.scan.scans_once() && searches.can_end_escape(self.has_round()))).then_some(*at)
    }

    fn has_round(&self) -> bool {
        self.shared.peers.values().any(|peer| peer.barriers.has_round())
    }

    pub(super) fn poll_if_due(&mut self) {
        if self.is_due(Timer::Poll) {
            if self.shared.todo.listings().is_empty() {
                self.poll();
            } else {
                self.polling.at = self.shared.clock.now + POLL_INTERVAL; // starting again would keep a slow scan from ever ending
            }
        }
    }

    /// Like [`Self::poll`], and postpones no earlier deletion.
    pub(super) fn poll_for_status(&mut self) {
        self.polling.searches.restart();
        self.poll();
    }

    /// Schedules a scan of the unwatched directories.
    fn poll(&mut self) {
        if self.polling.searches.end_escape(self.has_round()) {
            for peer in self.shared.peers.values_mut() {
                peer.barriers.read_again();
            }
        }
        if !self.polling.directories.is_empty() {
            self.polling.searches.on_poll(&self.shared);
        }
        self.scanner.unchanged.clear();
        self.scanner.narrow = None;
        let now = self.shared.clock.now;
        let paths =
            u32::try_from(self.shared.index.len() + self.shared.versions.store().polled_files()).unwrap_or(u32::MAX);
        let is_watched = self.polling.covers_all && self.polling.directories.is_empty();
        let per_path = if is_watched { WATCHED_POLL_TIME_PER_PATH } else { POLL_TIME_PER_PATH };
        self.polling.at = now + POLL_INTERVAL.max(per_path * paths);
        if self.polling.covers_all {
            return self.scan_with_old_versions();
        }
        for directory in &self.polling.directories {
            self.shared.todo.scan(now, directory.clone());
        }
    }

    /// Cancels the rate limits of constantly changing files, so that these files are checked immediately.
    pub fn hurry(&mut self) {
        self.shared.todo.hurry(self.shared.clock.now);
    }

    /// Like [`Self::hurry`], and also stops waiting for the programs that write to published files. A new file may be a temporary one, so
    /// it keeps its delay.
    pub(super) fn hurry_open_files(&mut self) {
        self.hurry();
        self.shared.todo.end_writer_waits(self.shared.clock.now, |path| self.shared.index.get(path).is_some());
    }

    /// Lists one directory, or checks some paths that are due. Returns false if nothing is due.
    pub(super) fn scan_some(&mut self) -> io::Result<bool> {
        if let Some(directory) = self.shared.todo.next_listing() {
            self.scanner.list(&mut self.shared, &directory)?;
            return Ok(true);
        }
        self.scanner.has_listed = true;
        if let Some(narrow) = self.scanner.narrow.take() {
            self.polling.searches.postponed.extend(narrow.missing);
        }
        let now = self.shared.clock.now;
        let mut is_own_due = false;
        for path in self.shared.troubles.take_due(now) {
            is_own_due |= path.is_private();
            if !path.is_private() {
                self.shared.todo.wake(&path);
                self.shared.todo.ensure_check(path, Check::at(now, Writer::Unknown));
            }
        }
        if is_own_due {
            self.installer.retry_unstored(&mut self.shared);
            self.report_available();
            // Ask the peers to resend missing events. The engine drops received events whenever it cannot write its event log.
            let known = self.shared.journal.history().known();
            for peer in self.shared.peers.values_mut() {
                peer.send(Message::Known(known.clone()));
            }
        }
        let due: Vec<_> = self.shared.todo.due_checks(now).take(PATHS_PER_STEP).collect();
        let must_repeat = self.polling.searches.on_listed(&self.shared, !self.polling.directories.is_empty());
        let mut search = if must_repeat { Need::Search } else { Need::Nothing };
        for (path, check) in &due {
            self.shared.todo.remove_check(path);
            let is_polled = is_in_any(&self.polling.directories, path);
            match self.shared.disk.find(path) {
                Ok(Some(stat)) => {
                    if is_polled {
                        search = search.max(self.polling.searches.on_found(&self.shared, path, *check, &stat));
                    }
                    self.scanner.check_existing(&mut self.shared, path, &stat, *check)?;
                }
                Ok(None) if self.polling.directories.is_empty() => {
                    self.scanner.check_missing(&mut self.shared, path, *check);
                }
                Ok(None) => {
                    let need = self.polling.searches.on_missing(&self.shared, path, *check, is_polled);
                    search = search.max(need);
                    if need != Need::NextPoll {
                        self.scanner.check_missing(&mut self.shared, path, *check);
                    }
                }
                Err(error) => self.scanner.check_failed(&mut self.shared, path, &error),
            }
        }
        let must_search = search >= Need::NarrowSearch;
        if must_search {
            self.polling.searches.count += 1;
            for peer in self.shared.peers.values_mut() {
                peer.barriers.read_again();
            }
            self.poll();
            // The first search can repeat the first scan, and must find the files that this has missed.
            let is_outweighed = self.polling.searches.count > 1 && self.shared.scan.old_files().are_outweighed();
            if self.shared.scan.scans_once()
                && (search == Need::NarrowSearch || (search == Need::Search && is_outweighed))
            {
                let checked = due.iter().filter_map(|(_, check)| Some(check.seen?.0));
                let read = self.scanner.hashing.iter().map(|hashing| hashing.stamp.inode);
                let inodes = checked.chain(read).chain(self.polling.searches.old.iter().copied());
                self.scanner.narrow = Some(Narrow::new(&self.shared, inodes));
            }
        } else {
            self.scanner.commit_deletions(&mut self.shared)?;
        }
        Ok(!due.is_empty() || must_search)
    }
}
