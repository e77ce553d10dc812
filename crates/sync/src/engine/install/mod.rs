//! Brings the disk up to date with the changes of all peers. Plans the steps, prepares the new files, and calls the installer.
//!
//! - `installer` executes a step without overwriting an unscanned local change.
//! - `new_directory` and `move_directory` create or rename a whole directory in one step.
//! - `mirror` makes a directory only receive.

pub(super) mod installer;
pub(super) mod mirror;
pub(super) mod move_directory;
pub(super) mod new_directory;

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::time::Duration;

use installer::{Available, Staged, StepOutcome, path_of};
use netbelt_wire::mutant;

use super::Engine;
use super::index::Stamp;
use super::publish::attributes::keep_originals;
use super::scan::scanner::Hashing;
use super::shared::Shared;
use super::state::guard::Verdict;
use super::todo::INSTALL_RETRY_DELAY;
use super::transfer::backlog;
use crate::folder::{FileSystem, WHOLE, is_absent};
use crate::merge::{Entry, EventId, Recall, RelPath, Step, plan};

/// Maximum number of install steps before other work can run. Tests use a small number to interleave the steps with other work.
const MAX_STEPS: usize = if cfg!(test) { 3 } else { 1000 };
/// With less free space, installs wait for a pause in a long series of events. Files could otherwise take the room of the later events,
/// without which their deletion can never arrive.
const LOW_SPACE: u64 = 256 << 20;
const EVENT_PAUSE: Duration = Duration::from_secs(2);

/// The steps that bring the disk up to date with the changes of all peers. Changes that arrive after planning go into the next plan.
#[derive(Default)]
pub(super) struct Plan {
    steps: VecDeque<Step>,
    /// All paths that this plan updates. Those that are also in the field `incomplete` or `changed` must be planned again afterwards.
    paths: BTreeSet<RelPath>,
    /// Paths whose step could not be executed.
    incomplete: BTreeSet<RelPath>,
    /// Paths for which a new change arrived after planning.
    changed: BTreeSet<RelPath>,
    /// Index version on which the steps are based. The plan is stale if another part of the engine has changed the index.
    index_version: u64,
}

impl Plan {
    /// Returns the events that the remaining steps will put into the index.
    pub(super) fn events(&self) -> impl Iterator<Item = &EventId> {
        self.steps.iter().flat_map(heads_of)
    }
}

impl<F: FileSystem> Engine<F> {
    /// Executes the next steps that apply changes to the disk. Returns false if no step is ready.
    pub(super) fn install_some(&mut self) -> io::Result<bool> {
        if self.shared.versions.space_mut().take_expects_events() && self.shared.disk.space()? < LOW_SPACE {
            self.shared.todo.pause_installs_until(self.shared.clock.now + EVENT_PAUSE);
        }
        // Finish scanning before replacing any file.
        if self.shared.clock.now < self.shared.todo.install_at()
            || !self.shared.todo.listings().is_empty()
            || self.shared.rules.has_news()
            || self.shared.rules.waits_for_first_peer()
            || self.shared.role.must_revert_first()
            || (self.shared.recovery.is_active() && !self.scanner.hashing.is_empty())
            || move_directory::is_waiting(&mut self.shared)
        {
            return Ok(false);
        }
        let hashing: Vec<_> = self.scanner.hashing.iter().map(Hashing::path).collect();
        if move_directory::move_all(&mut self.shared, &hashing)? {
            return Ok(true);
        }
        self.queue_tree_changes();
        if (self.plan.steps.is_empty() || self.plan.index_version != self.shared.index.version())
            && !self.make_plan()?
        {
            self.fetches.clear_buffer(&mut self.shared);
            return Ok(false);
        }
        let steps: Vec<_> = self.plan.steps.drain(..MAX_STEPS.min(self.plan.steps.len())).collect();
        if !self.begin_steps(&steps) {
            return Ok(true);
        }
        self.stage(&steps)?;
        for step in &steps {
            let path = path_of(step);
            let is_left = self.plan.incomplete.contains(path);
            let done = if is_left { Ok(StepOutcome::NeedsContent) } else { self.execute(step) };
            if let Step::Move { from, .. } = step
                && !matches!(done, Ok(StepOutcome::Applied))
            {
                self.plan.incomplete.insert(from.clone()); // the next plan handles the source path
            }
            if !is_left && !self.record_outcome(path, done) {
                return Ok(true);
            }
        }
        self.plan.index_version = self.shared.index.version();
        if self.plan.steps.is_empty() {
            let Plan { paths, incomplete, changed, .. } = std::mem::take(&mut self.plan);
            let done = paths.iter().filter(|path| !incomplete.contains(path) && !changed.contains(path));
            for path in done {
                self.shared.todo.remove_wanted(path);
            }
            self.shared.todo.want_all(incomplete);
        }
        Ok(true)
    }

    /// Queues the paths that new events have changed, so that they are updated on the disk.
    pub(super) fn queue_tree_changes(&mut self) {
        for path in self.shared.journal.take_changed() {
            // Most local changes need no step.
            let Shared { index, journal, todo, scan, troubles, .. } = &self.shared;
            let history = journal.history();
            let guard = scan.guard();
            let is_pending =
                !self.plan.steps.is_empty() || todo.is_wanted(&path) || guard.is_held(&path) || troubles.has(&path);
            self.fetches.unavailable.remove(&path);
            if !is_pending && index.matches(history.tree(), &path) {
                continue;
            }
            if troubles.has(&path) && history.tree().at(&path).is_none() && index.get(&path).is_none() {
                // The version that could not be installed is gone. The check finds an error that remains.
                self.shared.troubles.clear(&path);
                self.shared.recheck(path.clone());
            }
            if self.shared.troubles.lacks_room(&path) {
                self.shared.troubles.clear(&path); // the new version may fit
                self.shared.recheck(path.clone());
            }
            self.installer.received_at.entry(path.clone()).or_insert(self.shared.clock.now);
            self.shared.todo.wake(&path);
            if self.shared.scan.guard().is_held(&path) {
                self.shared.judge_held_again();
            }
            self.plan.changed.insert(path.clone());
            self.shared.todo.want(path);
        }
    }

    /// Records in the index which paths the steps are about to change. Returns false if the index cannot be written.
    fn begin_steps(&mut self, steps: &[Step]) -> bool {
        // Omit `Know` and `Touch` steps, because they change only the index or the attributes of a file.
        let is_change = |step: &&Step| !matches!(step, Step::Know { .. } | Step::Touch { .. });
        let changing: BTreeSet<_> = steps.iter().filter(is_change).flat_map(paths_of).cloned().collect();
        if changing.is_empty() {
            return true;
        }
        let Err(error) = self.shared.index.begin_install(&self.shared.disk, self.shared.indexed_events(), &changing)
        else {
            return true;
        };
        for path in changing {
            self.shared.record_error(path.clone(), &error);
            self.shared.todo.wait(&path);
        }
        self.plan = Plan::default();
        self.shared.todo.pause_installs_until(self.shared.clock.now + INSTALL_RETRY_DELAY); // avoid replanning the same paths at once
        false
    }

    /// Records the result of a step. Returns false if the rest of the plan has become invalid.
    fn record_outcome(&mut self, path: &RelPath, done: io::Result<StepOutcome>) -> bool {
        match done {
            Ok(StepOutcome::Applied) => {
                self.shared.troubles.clear(path);
                self.shared.todo.wake(path); // stop waiting for the content of this path
            }
            Ok(StepOutcome::NeedsContent) => {
                if !self.plan.changed.contains(path) {
                    self.shared.todo.wait(path); // another step may provide the content
                }
                self.plan.incomplete.insert(path.clone());
            }
            Ok(StepOutcome::Deferred) => {
                self.shared.check_soon(path.clone());
                self.plan.incomplete.insert(path.clone());
            }
            Ok(StepOutcome::NeedsScan(path)) => {
                if let Ok(Some(stat)) = self.shared.disk.find(&path)
                    && self.shared.rules.is_ignored(&path, Stamp::of(&stat).is_directory)
                {
                    self.shared.record_error_message(
                        path.clone(),
                        "an ignored file or directory is in its place: move it away",
                    );
                }
                let is_hopeless = self.shared.scan.guard().is_held(&path) || self.shared.troubles.is_backing_off(&path);
                if self.shared.todo.has_check(&path) || self.scanner.missing.contains(&path) || is_hopeless {
                    self.shared.todo.pause_installs_until(self.shared.clock.now + INSTALL_RETRY_DELAY); // retry after the path has been scanned again
                } else {
                    self.shared.recheck(path);
                }
                self.plan = Plan::default();
                return false;
            }
            Err(error) => {
                // If a directory above could not be created, its error is the cause, and the path is retried with it.
                let is_missing = |at: &RelPath| !at.is_root() && self.shared.index.get(at).is_none();
                let follows_directory = is_absent(&error)
                    && path.ancestors().take_while(is_missing).any(|at| self.shared.troubles.is_backing_off(&at));
                if is_absent(&error) && !follows_directory {
                    // A parent directory is missing, so schedule a scan of each ancestor. Skip an ancestor whose scan is already scheduled,
                    // because scheduling the scan again would postpone it.
                    let ancestors = path.ancestors().filter(|at| !at.is_root() && !self.shared.todo.has_check(at));
                    for at in ancestors.collect::<Vec<_>>() {
                        self.shared.recheck(at);
                    }
                    self.shared.troubles.clear(path); // reset the backoff, because the error is temporary
                }
                if !follows_directory {
                    self.shared.record_error(path.clone(), &error);
                    self.shared.todo.wait(path);
                }
                self.plan.incomplete.insert(path.clone());
                let content = self.installer.staged.get(path).map(|staged| staged.content);
                if content.is_some_and(|content| self.fetches.waits_for(content)) {
                    self.unstage(path); // another path waits for this content
                }
            }
        }
        true
    }

    /// Plans the next steps. Returns false if no path is ready.
    fn make_plan(&mut self) -> io::Result<bool> {
        if self.doubtful_deletes().is_none() {
            // No file deletion is waiting for confirmation. Directories alone need no confirmation, so check their deletions again.
            self.shared.judge_held_again();
        }
        self.recreate_held_directories();
        self.installer.retry_ended_collisions(&mut self.shared);
        self.backlog.request(&mut self.shared, &mut self.fetches)?;
        // A directory that cannot be listed is normally skipped. Still apply new permissions to it, because they may make it readable.
        let gets_permissions = |path: &RelPath| {
            let node = self.shared.journal.tree().at(path);
            node.zip(self.shared.index.get(path)).is_some_and(|(node, known)| {
                node.entry.is_directory() && known.on_disk.entry.is_directory() && node.entry != known.on_disk.entry
            }) && !self.shared.is_unmounted(path)
        };
        let is_free = |path: &RelPath| {
            !self.shared.todo.has_check(path)
                && self.scanner.hashing.iter().all(|hashing| hashing.path() != path)
                && !self.shared.scan.guard().is_held(path)
                && (!self.scanner.contains_unlisted(path) || gets_permissions(path))
                && !self.scanner.is_below_unlisted(path)
                && !self.shared.rules.is_paused(path)
                && (!self.shared.troubles.is_backing_off(path) || gets_permissions(path))
        };
        // Writing a path also creates its missing parent directories. So postpone the path while one of these directories is blocked, for
        // example by a pending scan.
        let has_directory = |path: &RelPath| {
            let is_there =
                |at: &RelPath| self.shared.index.get(at).is_some_and(|known| known.on_disk.entry.is_directory());
            path.ancestors().take_while(|at| !at.is_root() && !is_there(at)).all(|at| is_free(&at))
        };
        let mut last = (RelPath::root(), true);
        let can_change = |path: &&RelPath| {
            if !path.is_in(&last.0) {
                last = (path.parent().unwrap_or_default(), has_directory(path));
            }
            last.1 && is_free(path)
        };
        let mut paths: BTreeSet<_> = self.shared.todo.wanted().ready().iter().filter(can_change).cloned().collect();
        if self.shared.keep_reftables(&mut paths)? {
            self.plan = Plan::default();
            return Ok(true);
        }
        if paths.is_empty() {
            return Ok(false);
        }
        backlog::refuse_excess(&mut self.shared, &mut paths, |path| self.installer.staged.contains_key(path))?;
        self.backlog.defer(&mut self.shared, &self.fetches, &mut paths);
        self.shared.journal.flush(&self.shared.disk)?;
        let mut steps = plan(self.shared.journal.tree(), &self.shared.index, &paths);
        let mut incomplete: Vec<_> = steps.extract_if(.., |step| must_skip(&mut self.shared, step)).collect();
        let touched = steps.iter().filter(|step| matches!(step, Step::Touch { .. })).flat_map(heads_of);
        self.shared.recall(Recall::Ancestors(&touched.copied().collect::<Vec<_>>()))?;
        let originals = keep_originals(&self.shared, &steps);
        if !originals.is_empty() && self.shared.publish_before_install(originals)?.is_ok() {
            self.plan = Plan::default();
            return Ok(true);
        }
        if self.shared.judge_removals(&steps) == Verdict::Hold {
            incomplete.extend(steps.extract_if(.., |step| self.shared.scan.guard().is_held(path_of(step))));
        }
        // `incomplete` holds the steps that were removed from the plan. The source path of each removed rename must be planned again.
        let moved = |step| if let Step::Move { from, .. } = step { Some(from) } else { None };
        let incomplete = incomplete.into_iter().filter_map(moved).collect();
        self.plan = Plan {
            steps: steps.into(),
            paths,
            incomplete,
            index_version: self.shared.index.version(),
            ..Plan::default()
        };
        let done =
            new_directory::install_all(&mut self.shared, &mut self.installer, &self.fetches, self.plan.steps.iter())?;
        self.plan.steps.retain(|step| !done.contains(path_of(step)));
        for path in &done {
            self.shared.troubles.clear(path);
        }
        self.report_available();
        Ok(true)
    }

    /// Recreates each directory whose local deletion still waits for the user's confirmation, if a peer has added a file to it.
    fn recreate_held_directories(&mut self) {
        let shared = &mut self.shared;
        if shared.scan.guard().held().is_empty() {
            return;
        }
        let is_new = |path: &&RelPath| shared.index.get(path).is_none() && shared.journal.tree().at(path).is_some();
        let new = shared.todo.wanted().iter().filter(is_new);
        let held: BTreeSet<_> = new.flat_map(RelPath::ancestors).filter(|at| shared.scan.guard().is_held(at)).collect();
        for directory in held {
            shared.scan.guard_mut().release(&directory);
            if matches!(shared.disk.find(&directory), Ok(None)) {
                shared.fetch_again(directory);
            }
        }
    }

    /// Executes a step, unless its content is not ready.
    fn execute(&mut self, step: &Step) -> io::Result<StepOutcome> {
        if let Step::Install { path, entry, instead_of, .. } = step
            && let Some(missing) = self.install_blocker(path, entry, instead_of.as_ref())
        {
            return Ok(missing);
        }
        let done = self.installer.do_step(&mut self.shared, step);
        self.report_available();
        done
    }

    /// Returns the reason why `entry` cannot be written to `path` yet, or `None` if it can be written.
    fn install_blocker(&self, path: &RelPath, entry: &Entry, instead_of: Option<&Entry>) -> Option<StepOutcome> {
        if let Some(Entry::File { content, .. }) = instead_of
            && (self.fetches.is_needed_elsewhere(self.shared.journal.history(), path, *content)
                || self.restorer.needs(*content))
        {
            return Some(StepOutcome::Deferred); // another path must copy the old content first
        }
        let Entry::File { content, .. } = entry else { return None };
        if self.installer.staged.contains_key(path) {
            return None;
        }
        // This path has no temporary file yet. Check whether its content has just arrived, in another file or in a saved old version.
        let is_here = self.shared.index.with_content(*content).next().is_some()
            || (!self.fetches.waits_for(*content) && !self.shared.troubles.has(path));
        Some(if is_here && !self.shared.troubles.lacks_room(path) {
            StepOutcome::Deferred
        } else {
            StepOutcome::NeedsContent
        })
    }

    /// Collects the file contents that the installer has just written to the disk, and retries the paths that were waiting for them.
    pub(super) fn report_available(&mut self) {
        for available in std::mem::take(&mut self.installer.available) {
            match available {
                Available::Installed(content) => {
                    self.fetches.wake_waiting(&mut self.shared, content);
                    self.fetches.release_buffer(content);
                }
                Available::Stored(content) => self.fetches.wake_waiting(&mut self.shared, content),
            }
        }
    }

    /// Writes the content of new files to temporary files, and flushes them together. Missing content is requested from peers.
    fn stage(&mut self, steps: &[Step]) -> io::Result<()> {
        let stale =
            self.installer.staged.iter().filter(|(path, staged)| !self.shared.lacks_content(path, staged.content));
        for path in &stale.map(|(path, _)| path.clone()).collect::<Vec<_>>() {
            self.unstage(path);
        }
        for step in steps {
            let Step::Install { path, entry: entry @ Entry::File { content, size, .. }, .. } = step else { continue };
            if self.installer.staged.get(path).is_some_and(|staged| staged.content == *content) {
                continue;
            }
            self.unstage(path);
            let other = if *size > WHOLE { self.installer.staged_with(*content).cloned() } else { None };
            let is_staged = other.as_ref().is_some_and(|other| steps.iter().any(|step| path_of(step) == other));
            // Another path may already have a temporary file with the same content. If none of `steps` writes that path, take over its
            // file. Waiting is not safe, because that path may never be written, for example if its name differs from another name only in
            // case.
            if !is_staged && let Some(other) = other {
                self.fetches.wait_for(path, *content);
                self.unstage(&other);
            }
            match self.fetches.write_content(&mut self.shared, path, entry, is_staged) {
                Ok(Some(temp)) => {
                    let staged = Staged { temp, content: *content, is_durable: false };
                    self.installer.staged.insert(path.clone(), staged);
                }
                Ok(None) => {}
                Err(error) => self.shared.record_content_error(path.clone(), &error),
            }
        }
        let fresh: Vec<_> = self.installer.staged.values_mut().filter(|staged| !staged.is_durable).collect();
        if mutant!("sync_installed_before_durable") {
            return Ok(());
        }
        self.shared.flush_temps(fresh.iter().map(|staged| &staged.temp))?;
        for staged in fresh {
            staged.is_durable = true;
        }
        Ok(())
    }

    /// Releases the temporary file of `path`. If another path needs the same content, it gets the file. Otherwise the file is removed.
    fn unstage(&mut self, path: &RelPath) {
        let Some(Staged { temp, content, .. }) = self.installer.staged.remove(path) else { return };
        if !self.fetches.hand_over(&mut self.shared, content, &temp) {
            let _ = self.shared.disk.remove_file(&temp); // if this fails, the next start removes the file
        }
    }
}

/// Returns true if the step must be skipped, because the rules exclude the path or its deletion is waiting for confirmation.
fn must_skip<F: FileSystem>(shared: &mut Shared<F>, step: &Step) -> bool {
    let entry = match step {
        Step::Know { .. } => return false,
        Step::Touch { entry, .. } | Step::Move { entry, .. } | Step::Install { entry, .. } => entry,
        Step::Remove { was, .. } => was,
    };
    let is_directory = entry.is_directory();
    shared.scan.guard().is_held(path_of(step)) || paths_of(step).any(|path| shared.is_excluded(path, is_directory))
}

fn paths_of(step: &Step) -> impl Iterator<Item = &RelPath> {
    let from = if let Step::Move { from, .. } = step { Some(from) } else { None };
    [path_of(step)].into_iter().chain(from)
}

fn heads_of(step: &Step) -> &[EventId] {
    match step {
        Step::Know { heads, .. }
        | Step::Touch { heads, .. }
        | Step::Move { heads, .. }
        | Step::Install { heads, .. } => heads,
        Step::Remove { .. } => &[],
    }
}
