//! The engine of sync-peer: it publishes the changes of the user as events, and installs the changes of the peers.
//!
//! The engine does not wait for anything, and reads no clock. Its caller reports messages and paths that may have changed, takes messages for the
//! peers, and calls [`Engine::work`] as long as there is work. The same code runs with a real directory and with a simulated one.
//!
//! [`Engine`] decides the order of the work, which its parts do:
//!
//! | part | job |
//! |---|---|
//! | `scan` | compares the disk with the `index`, and finds the changes of the user |
//! | `publish` | writes these changes to the `log` as events, and sends them |
//! | `permissions` | combines a change of permissions with an edit by another peer |
//! | `reconcile` | plans the steps after which the disk has the same files as the tree |
//! | `install` | does these steps, and never overwrites a change that it does not know |
//! | `fetch`, `serve` | get content from peers, and send content to them |
//! | `deletes` | holds a mass deletion until the user confirms it |
//! | `recovery` | separates the changes of the user from unfinished work, after a run that did not end in order |
//! | `keep_copies` | keeps copies of the current files, which become old versions |
//! | `restore`, `forget`, `clean` | bring old versions back, or remove them |
//!
//! The parts use each other only through `shared`, which has what all of them need, and the queues in `todo`.

mod assembly;
mod clean;
mod copies;
mod deletes;
mod fetch;
mod forget;
mod index;
mod install;
mod keep_copies;
mod late;
mod log;
mod message;
mod notice;
mod peer;
mod permissions;
mod publish;
mod reconcile;
mod recovery;
mod restore;
mod scan;
mod serve;
mod shared;
#[cfg(test)]
mod tests;
mod todo;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::time::Duration;

use ed25519_dalek::SigningKey;

use crate::folder::{FileSystem, IgnoreRules, Store};
use crate::merge::{Author, DeviceId, Entry, History, RelPath};
use clean::Cleaning;
pub use copies::Copies;
use copies::OwnCopies;
use deletes::Deletes;
use fetch::Fetches;
use index::Index;
use install::{Available, Installer};
use late::LateWrites;
use log::Log;
pub use log::{LogError, log_bytes, read_log};
pub use message::{MAX_MESSAGE, Message};
use netbelt_machines::protocol::Time;
pub use notice::{Notice, Trouble};
pub use peer::Access;
use reconcile::Planned;
use restore::Restorer;
use scan::Scanner;
use serve::Rights;
pub use shared::{Clock, Keep};
use shared::{Recovery, SAVE, Shared};
use todo::{Todo, Wanted};

/// Which life of a directory this is.
#[derive(Clone, Copy, Debug)]
pub struct Life {
    /// Under which incarnation its events are written.
    pub incarnation: u64,
    /// Another random number, for when it turns out that others know more of that one than this directory does.
    pub next: u64,
    /// The machine was off since the last life, or may have been.
    pub lost_power: bool,
}

/// What [`Engine::work`] leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// More of it, at once.
    More,
    /// None before this moment, unless something comes. None: not at all.
    Until(Option<Time>),
}

/// A directory that is being synchronised: the parts of the engine, and the order of their work.
pub struct Engine<F: FileSystem> {
    shared: Shared<F>,
    scanner: Scanner<F>,
    planned: Planned,
    installer: Installer,
    fetches: Fetches<F>,
    restorer: Restorer,
    rights: Rights,
    cleaning: Option<Cleaning>,
    /// When peers are asked again for content that no peer had.
    ask_at: Time,
    /// When the engine looks again whether a program still has replaced files open.
    twins_at: Time,
    /// When the engine next forgets which files changed recently.
    tidy_at: Time,
    /// The permission to delete files ends with the present scan.
    permits_until_scanned: bool,
    is_idle: bool,
    /// The versions of the index and of the log at the last [`Notice::Idle`].
    told_idle: Option<(u64, usize)>,
}

/// Contents that nobody had are asked for again after this.
const ASK: Duration = Duration::from_secs(5);
/// After so long without a change all that was installed is made durable.
const SETTLE: Duration = Duration::from_secs(3);
/// The pause between two looks at replaced files that a program may have open.
const TWINS: Duration = Duration::from_secs(60);

impl<F: FileSystem> Engine<F> {
    /// Opens the directory. Everything in it is looked at first.
    ///
    /// # Errors
    /// When the log is damaged, or the disk does not let it be read.
    pub fn open(disk: F, key: SigningKey, life: Life, clock: Clock) -> Result<Self, LogError> {
        let author = Author { device: DeviceId(key.verifying_key().to_bytes()), incarnation: life.incarnation };
        match disk.make_directory(&RelPath::private("tmp"), 0o700) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error.into()),
            Ok(()) | Err(_) => {}
        }
        let mut history = History::new();
        let (log, cut) = Log::open(&disk, &mut history)?;
        let mut index = Index::open(&disk)?;
        let store = Store::open(&disk)?;
        let copies = OwnCopies::open(&disk, &mut index)?;
        let mut late = LateWrites::default();
        // Programs may have written to replaced files while sync-peer was not running.
        let entries = history.events().filter_map(|event| event.change.entry);
        let time = |entry| if let Entry::File { content, mtime, .. } = entry { Some((content, mtime)) } else { None };
        late.written = store.perhaps_written(&disk, &entries.filter_map(time).collect())?;
        let (rules, bad_rules) = IgnoreRules::read(&disk)?;
        let mut wanted = Wanted::default();
        wanted.extend(history.take_changed());
        // A conflict copy that was there and is to go has no events of its own. Both are in the order of their paths.
        let mut tree = history.tree().iter().map(|(path, _)| path).peekable();
        wanted.extend(index.range(&RelPath::root()).filter_map(|(path, known)| {
            while tree.next_if(|at| *at < path).is_some() {}
            // An index from a backup may know more than the log: that file is nobody's to remove.
            let is_known = || known.is.base.iter().all(|id| history.get(id).is_some());
            (tree.peek() != Some(&path) && is_known()).then(|| path.clone())
        }));
        drop(tree);
        // After the loss of the index, the engine knows as little of the disk as after a power failure.
        let has_lost_index = !index.was_closed && index.noted.is_none() && history.count() > 0;
        let lost_power = life.lost_power || has_lost_index;
        if has_lost_index || index.has_no_home() {
            index.doubt_all();
        }
        let is_copy = index.was_copied() || index.has_no_home() && continues_elsewhere(&history, author);
        let shared = Shared {
            disk,
            clock,
            key,
            author,
            history,
            log,
            recovers: !index.was_closed || lost_power || is_copy,
            lost_power,
            is_copy,
            index,
            store,
            rules,
            buffer: vec![0; 256 * 1024],
            troubles: BTreeMap::new(),
            notices: VecDeque::new(),
            todo: Todo { wanted, listings: BTreeSet::from([RelPath::root()]), ..Todo::default() },
            deletes: Deletes::default(),
            keep: Keep { age: Duration::MAX, bytes: u64::MAX },
            removed: 0,
            recovery: Recovery::default(),
            needs_room: false,
            room_at: Time::ZERO,
            late,
            copies,
            has_new_rules: true,
            has_to_forget: true,
            save_at: clock.now + SAVE,
            next_life: life.next,
            peers: BTreeMap::new(),
            next_temp: 0,
        };
        let mut engine = Self {
            shared,
            scanner: Scanner::default(),
            planned: Planned::default(),
            installer: Installer::default(),
            fetches: Fetches::default(),
            restorer: Restorer::default(),
            rights: Rights::default(),
            cleaning: None,
            ask_at: Time::ZERO,
            twins_at: Time::ZERO,
            tidy_at: Time::ZERO,
            permits_until_scanned: false,
            is_idle: false,
            told_idle: None,
        };
        if cut > 0 {
            engine.shared.notices.push_back(Notice::Cut { bytes: cut });
        }
        engine.shared.notices.extend(bad_rules.into_iter().map(|why| Notice::BadRule { why }));
        recovery::sweep_temps(&mut engine.shared)?;
        if engine.shared.recovers {
            recovery::remember(&mut engine.shared);
        }
        engine.shared.save_index();
        Ok(engine)
    }

    /// What devices may do here, connected or not: others bring their events, too.
    pub fn allow(&mut self, devices: BTreeMap<DeviceId, Access>) {
        self.rights.change(&mut self.shared, devices);
        if self.is_idle {
            serve::tell_settled(&mut self.shared);
        }
    }

    /// Sets how long old versions stay. If this is short, mass deletions by peers need a confirmation here, too.
    pub const fn keep_old_versions(&mut self, keep: Keep) {
        self.shared.keep = keep;
    }

    /// Sets which of the current files get a copy, which becomes an old version when the user changes or deletes the file.
    pub const fn keep_copies(&mut self, wanted: Copies) {
        self.shared.copies.wanted = wanted;
    }

    /// Confirms mass deletions up to this number of files that happened before this start. Later ones need another confirmation.
    pub const fn allow_deletes(&mut self, files: usize) {
        self.shared.deletes.allow(files);
    }

    /// Scans everything, and confirms the deletion of up to this number of files that are found to be missing.
    pub fn allow_missing(&mut self, files: usize) {
        self.shared.deletes.allow(files);
        self.permits_until_scanned = true;
        self.scan_all();
    }

    /// Confirms the deletion of the files that are held now, if they are not more than this number.
    pub fn allow_held(&mut self, files: usize) {
        if self.doubtful_deletes().is_some_and(|held| held <= files) {
            self.shared.deletes.confirm_held();
            self.shared.judge_held_again();
        }
    }

    /// Does one piece of work.
    ///
    /// # Errors
    /// When the log cannot be made durable: what was told to nobody must not be relied on either, so this is the end.
    pub fn work(&mut self, clock: Clock) -> io::Result<Work> {
        self.shared.clock = clock;
        self.shared.disk.forget_names();
        self.shared.save_index_if_due();
        if std::mem::take(&mut self.shared.has_new_rules) {
            self.read_rules()?;
        }
        let is_much = self.shared.todo.found.len() >= publish::MANY;
        if !is_much && self.look_at_some()?
            || self.publish_found()?
            || self.tell_late_changes()?
            || self.fetches.fetch_some(&mut self.shared, &self.restorer.sought())?
            || self.restore_some()?
            || self.install_some()?
            || self.scanner.read_on(&mut self.shared)?
        {
            self.is_idle = false;
            return Ok(Work::More);
        }
        if self.clean_some()? {
            return Ok(Work::More);
        }
        if self.rest()? {
            return Ok(Work::More);
        }
        Ok(Work::Until(self.next_at()))
    }

    fn publish_found(&mut self) -> io::Result<bool> {
        let has_published = publish::publish(&mut self.shared)?;
        if has_published {
            self.installer.unsettled = Some(self.shared.clock.now);
            self.retire_copies();
        }
        Ok(has_published)
    }

    /// Moves copies of changed and deleted files to the store, where other parts find their contents.
    pub(super) fn retire_copies(&mut self) {
        let stored = keep_copies::retire(&mut self.shared);
        self.installer.available.extend(stored.into_iter().map(Available::Stored));
        self.report_available();
    }

    /// What is ignored here may be different.
    pub const fn touch_rules(&mut self) {
        self.shared.has_new_rules = true;
    }

    /// Reads the ignore rules. Ignored files stay unchanged, here and on the peers. Files to which no rule applies are scanned again: if
    /// such a file is missing here, the user did not delete it, so the engine fetches it from a peer.
    fn read_rules(&mut self) -> io::Result<()> {
        match IgnoreRules::read(&self.shared.disk) {
            Ok((rules, bad)) => {
                self.shared.notices.extend(bad.into_iter().map(|why| Notice::BadRule { why }));
                self.shared.rules = rules;
            }
            // Those that were hold on: without them, all that was ignored would be published.
            Err(error) => self.shared.notices.push_back(Notice::BadRule { why: error.to_string() }),
        }
        let root = RelPath::root();
        let ignored = self
            .shared
            .index
            .range(&root)
            .filter(|(path, known)| self.shared.rules.is_ignored(path, known.is.entry.is_directory()));
        for path in ignored.map(|(path, _)| path.clone()).collect::<Vec<_>>() {
            self.shared.index.remove(&path);
        }
        self.shared.todo.wanted.extend(
            self.shared
                .history
                .tree()
                .iter()
                .map(|(path, _)| path.clone())
                .filter(|path| self.shared.index.get(path).is_none()),
        );
        self.scan_all();
        Ok(())
    }

    /// Nothing is left to be done now. Returns true if this has led to more work.
    fn rest(&mut self) -> io::Result<bool> {
        let now = self.shared.clock.now;
        if self.shared.todo.looks.values().all(|look| look.tries > 0) {
            if std::mem::take(&mut self.shared.recovers) {
                if self.shared.lost_power {
                    self.forget_what_is_unread();
                }
                self.shared.index.end_recovery();
                self.shared.is_copy = false;
                self.installer.unsettled = Some(now);
            }
            self.shared.recovery.old_paths.clear();
            self.shared.recovery.are_apart.clear();
        }
        if self.permits_until_scanned && self.has_looked() && self.scanner.gone.is_empty() {
            self.permits_until_scanned = false;
            self.shared.deletes.allow(0);
        }
        self.installer.heard.clear();
        if now >= self.tidy_at {
            self.tidy_at = now + scan::TOLD;
            self.shared.todo.paces.retain(|_, pace| !pace.is_over(now));
            self.installer.put.retain(|_, at| now < *at + scan::TOLD);
        }
        if !self.shared.recovers && self.installer.unsettled.is_some_and(|since| now >= since + SETTLE) {
            self.shared.settle()?;
            self.installer.unsettled = None;
        }
        self.shared.save_index_if_due();
        if self.shared.lost_power && !self.shared.recovers && !self.shared.index.has_news() {
            self.shared.lost_power = false;
            self.shared.notices.push_back(Notice::Recovered);
        }
        if self.fetches.is_waiting() && now >= self.ask_at {
            self.ask_at = now + ASK;
            self.fetches.ask_again(&mut self.shared, &self.restorer.sought());
            self.fetches.fetch_some(&mut self.shared, &self.restorer.sought())?; // and so for large ones
        }
        if self.shared.store.has_twins() && now >= self.twins_at {
            self.twins_at = now + TWINS;
            match self.shared.store.remove_twins(&self.shared.disk) {
                Ok((written, has_more)) => {
                    self.shared.late.written.extend(written);
                    self.twins_at = if has_more { now } else { self.twins_at };
                }
                Err(error) => self.shared.trouble(RelPath::private("chunks"), &error),
            }
        }
        self.retire_copies();
        let keep = self.shared.keep;
        if self.shared.copies.retired > keep.bytes / 2 && self.cleaning.is_none() {
            self.clean(keep, false);
        }
        if std::mem::take(&mut self.shared.has_to_forget) {
            self.forget_for_good()?;
        }
        if !self.is_idle && self.is_settled() {
            self.is_idle = true;
            self.shared.deletes.allow(0);
            serve::tell_settled(&mut self.shared);
            if let Err(error) = self.shared.log.pack(&self.shared.disk) {
                self.shared.trouble(RelPath::private("events.next"), &error);
            }
            let state = (self.shared.index.version(), self.shared.log.batches());
            if self.told_idle.replace(state) != Some(state) {
                self.shared
                    .notices
                    .push_back(Notice::Idle { files: self.shared.index.files(), paths: self.shared.index.len() });
            }
        }
        if self.is_idle && keep_copies::copy_some(&mut self.shared)? {
            return Ok(true);
        }
        // A peer that has the same events knows no later change of these files.
        if self.shared.peers.keys().any(|peer| self.is_in_step(*peer)) {
            let combined = permissions::combine(&self.shared);
            return Ok(!combined.is_empty() && self.shared.tell(combined)?.is_ok());
        }
        Ok(false)
    }

    /// What could not be read since a power cut may have lost something. So nothing that is missing there, once it can be read, was deleted by
    /// the user, and nothing that he has there replaces what others have.
    fn forget_what_is_unread(&mut self) {
        let unread: Vec<_> = self
            .shared
            .troubles
            .keys()
            .chain(&self.scanner.unlisted)
            .filter(|path| !path.is_private())
            .cloned()
            .collect();
        let unread: BTreeSet<_> = unread.iter().flat_map(|path| self.shared.with_all_below(path)).collect();
        for path in unread {
            self.shared.index.remove(&path);
            self.shared.todo.wanted.insert(path.clone());
            self.shared.recovery.unread.insert(path);
        }
    }

    /// Packs the log from now on when its last file has so many bytes, and there is nothing else to do.
    pub fn pack_log_from(&mut self, bytes: u64) {
        self.shared.log.long = bytes;
    }

    /// Returns true if all changes by users are known, except those of files that change all the time.
    pub fn has_looked(&self) -> bool {
        self.scanner.has_looked(&self.shared)
    }

    /// Returns true if so much content has arrived that it should be installed before more is taken.
    pub fn has_enough(&self) -> bool {
        self.fetches.has_enough()
    }

    /// Whether the disk is as the tree says, but for what cannot be.
    pub fn is_settled(&self) -> bool {
        // A directory that cannot be created here, because the file system ignores case, keeps its files away.
        let lacks = |at: RelPath| self.shared.troubles.contains_key(&at) && self.shared.index.get(&at).is_none();
        let cannot = |path: &RelPath| {
            self.shared.troubles.contains_key(path)
                || path.ancestors().any(lacks)
                || self.shared.deletes.held.contains(path)
                || self.scanner.is_hidden(path)
                || self.scanner.hides(path)
                || self.fetches.unavailable.contains(path)
        };
        self.shared.todo.wanted.iter().all(cannot)
            && self.shared.todo.looks.is_empty()
            && self.shared.todo.listings.is_empty()
            && self.shared.todo.found.is_empty()
    }

    fn next_at(&self) -> Option<Time> {
        let looks = self.shared.todo.looks.values().map(|look| look.due);
        let troubles = self.shared.troubles.values().map(|trouble| trouble.again_at);
        let settles = self.installer.unsettled.filter(|_| !self.shared.recovers).map(|since| since + SETTLE);
        let twins = self.shared.store.has_twins().then_some(self.twins_at);
        let saves = self.shared.index.has_news().then_some(self.shared.save_at);
        let installs = (self.shared.todo.install_at > self.shared.clock.now).then_some(self.shared.todo.install_at);
        let asks = self.fetches.is_waiting().then_some(self.ask_at);
        looks.chain(asks).chain(installs).chain(troubles).chain(settles).chain(saves).chain(twins).min()
    }

    /// Ends this life in order.
    ///
    /// # Errors
    /// Those of the disk. Then the next life looks at everything.
    pub fn close(mut self) -> io::Result<()> {
        if self.installer.unsettled.is_some() && !self.shared.recovers {
            self.shared.settle()?;
        }
        self.shared.index.save(&self.shared.disk, self.shared.noted(), !self.shared.recovers) // else the next life has to look at everything, too
    }

    /// The next thing to tell the user.
    pub fn next_notice(&mut self) -> Option<Notice> {
        self.shared.notices.pop_front()
    }

    /// What it is about to do, for people who look for a mistake.
    pub fn state(&self) -> String {
        let Shared { todo, troubles, .. } = &self.shared;
        let Todo { looks, listings, found, wanted, .. } = todo;
        let found: Vec<_> = found.keys().collect();
        format!(
            "looks {looks:?}, listings {listings:?}, found {found:?}, {wanted:?}, gone {:?}, {:?}, \
             troubles {troubles:?}, fetches {}",
            self.scanner.gone,
            self.shared.deletes,
            self.fetches.state()
        )
    }

    /// All that happened.
    pub const fn history(&self) -> &History {
        &self.shared.history
    }

    /// What cannot be synchronised now, and why.
    pub fn troubles(&self) -> impl Iterator<Item = (&RelPath, &str)> {
        let unavailable = self.fetches.unavailable.iter().filter(|path| !self.shared.troubles.contains_key(*path));
        let troubles = self.shared.troubles.iter().map(|(path, trouble)| (path, &*trouble.why));
        troubles.chain(unavailable.map(|path| (path, fetch::UNAVAILABLE)))
    }

    /// Paths that lack something, in most cases a content that nobody has who is here.
    pub fn waiting(&self) -> impl Iterator<Item = &RelPath> {
        self.shared.todo.wanted.waiting().iter()
    }

    /// How many files are still to come, and how many bytes of them.
    pub fn left(&self) -> (usize, u64) {
        // A peer may say any size.
        let add = |(files, bytes): (usize, u64), (_, left, _)| (files + 1, bytes.saturating_add(left));
        self.coming().fold((0, 0), add)
    }

    /// How many files there are on the disk.
    pub fn files(&self) -> usize {
        self.shared.index.files()
    }

    /// Files that are still to come: each with how many bytes of it are, and its size.
    pub fn coming(&self) -> impl Iterator<Item = (&RelPath, u64, u64)> {
        self.shared.todo.wanted.iter().filter_map(|path| match self.shared.history.tree().at(path)?.entry {
            Entry::File { content, size, .. } => Some((path, self.fetches.left(content).unwrap_or(size), size)),
            Entry::Directory { .. } | Entry::Symlink { .. } => None,
        })
    }

    /// How many files are not deleted until somebody says that it is meant.
    pub fn doubtful_deletes(&self) -> Option<usize> {
        let is_held = |path: &&RelPath| self.shared.index.get(path).is_some_and(|known| known.is_held);
        Some(self.shared.deletes.held.iter().filter(is_held).count()).filter(|files| *files > 0)
    }
}

/// Returns true if this device has written events, but only under other incarnations: the directory was copied or restored since then, or the log
/// of another copy was longer.
fn continues_elsewhere(history: &History, author: Author) -> bool {
    history.tip(author).is_none() && history.events().any(|event| event.author.device == author.device)
}
