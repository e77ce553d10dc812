//! A run in a real directory: its lock, its settings and its conversion, around the [`Target`].

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use netbelt_base::file_lock::LockedFile;
use netbelt_os::disk::flush;
use netbelt_os::lock::Mutex;
use serde::{Deserialize, Serialize};

use super::identity::Identity;
use super::limits::{self, Limits};
use super::runs::{Ledger, Run, State};
use super::{conversion, privacy, sources};
use crate::backup::Omissions;
use crate::backup::catalog::{Ending, Entry, Report, Root, empty_listing};
use crate::backup::destination::{Destination, Lane, Move, Refusal, Survey};
use crate::backup::expiry::{Periods, Retention};
use crate::backup::target::{self, FirstTree, Known, Target, Terms};
use crate::folder::{Disk, is_absent};
use crate::merge::{DeviceId, ListingId, RelPath};
use crate::peer::add_rules::pin;
use crate::peer::error::{Error, cannot};
use crate::peer::home::{self, Home};
use crate::peer::paths::Name;

const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// What a source tells its backup before a run.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::peer) struct Order {
    /// The name of the folder and the permissions, for a new backup.
    pub(in crate::peer) folder: String,
    pub(in crate::peer) mode: Option<u32>,
    /// The id of the source, its name, and its `MACHINE:PATH`.
    pub(in crate::peer) id: String,
    pub(in crate::peer) name: String,
    pub(in crate::peer) place: String,
    pub(in crate::peer) identity: Option<Identity>,
    /// The limits that the user has named.
    pub(in crate::peer) limits: Limits,
    /// The rules to pin.
    pub(in crate::peer) rules: Vec<String>,
    /// The paths of `forget` since the last run.
    pub(in crate::peer) forget: Vec<Name>,
    /// True if `begin` will not be called. The backup is then neither locked nor repaired.
    pub(in crate::peer) is_dry: bool,
}

/// The circumstances of a run, apart from its [`Order`].
pub(in crate::peer) struct Arrival {
    /// The absolute path of the backup.
    pub(in crate::peer) root: PathBuf,
    /// True if the source has been told that the directory has a `.sync`. The run is refused if that has changed.
    pub(in crate::peer) is_prepared: bool,
    pub(in crate::peer) is_remote: bool,
    /// The time to wait for the lock, which the agent of an interrupted run may still hold.
    pub(in crate::peer) patience: Duration,
}

/// The destination for a directory in any state. Until `begin`, it only finishes the batch of an interrupted run.
pub(in crate::peer) struct Receiver {
    arrival: Arrival,
    order: Order,
    source: DeviceId,
    /// Unset until `begin` for a directory without a `.sync`.
    home: OnceLock<Home>,
    /// Unset until `begin` for a directory without a catalog.
    target: OnceLock<Target<Disk>>,
    /// Stands in for the head of such a directory, once it has been read.
    first_tree: Mutex<Option<FirstTree>>,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    lock: Option<LockedFile>,
    /// True between `begin` and `finish`.
    is_running: bool,
    /// Those of the last run. The warnings about them have been given.
    known_omissions: Option<Omissions>,
    /// True if the last run was one of `sync-peer run`, which warns of the limits only at its start.
    follows_continuous: bool,
    privacy_warning: Option<String>,
}

impl Receiver {
    pub(in crate::peer) fn open(arrival: Arrival, order: Order) -> io::Result<Self> {
        let source = order.id.parse().map_err(|_| io::Error::other("the id of the source is invalid"))?;
        let receiver = Self {
            arrival,
            order,
            source,
            home: OnceLock::new(),
            target: OnceLock::new(),
            first_tree: Mutex::default(),
            progress: Mutex::default(),
        };
        if receiver.arrival.is_prepared {
            receiver.open_prepared().map_err(io::Error::other)?;
        }
        Ok(receiver)
    }

    /// Turns an error of the receiver for `root` into one that names the directory.
    pub(in crate::peer) fn explain(root: &Path, error: io::Error) -> Error {
        error.downcast().unwrap_or_else(cannot("update", root))
    }

    fn open_prepared(&self) -> Result<(), Error> {
        let home = Home::open(&self.arrival.root)?;
        let mut progress = self.progress.lock();
        if !self.order.is_dry {
            progress.lock = Some(self.wait_for_lock(&home)?);
        }
        if !home.stores_trees()? {
            sources::check_alone(&home, self.source, &self.order.place)?;
        } else {
            if !self.order.is_dry {
                let (_, _, records) = target::recover(&home.disk()?).map_err(cannot("repair", &home.root))?;
                let ended =
                    || records.runs().rev().filter(|(_, run)| run.ending == Ending::Ended).map(|(_, run)| &run.report);
                progress.known_omissions = ended().find_map(|report| report.omissions.clone());
                progress.follows_continuous = ended().next().is_some_and(|last| last.is_continuous);
            }
            self.open_target(&home)?;
        }
        self.home.get_or_init(|| home);
        Ok(())
    }

    fn wait_for_lock(&self, home: &Home) -> Result<LockedFile, Error> {
        for _ in 0..self.arrival.patience.div_duration_f64(LOCK_RETRY_INTERVAL) as u64 {
            match home::lock(&home.root) {
                Err(Error::Locked(_)) => std::thread::park_timeout(LOCK_RETRY_INTERVAL),
                locked => return locked,
            }
        }
        match home::lock(&home.root) {
            // In format 2, only another run or `gc` can hold the lock.
            Err(Error::Locked(root)) if !home.stores_trees()? => Err(Error::RunsInBackup(root)),
            locked => locked,
        }
    }

    fn open_target(&self, home: &Home) -> Result<(), Error> {
        let retention = match self.order.limits.retention(home) {
            // A dry run removes nothing.
            Err(_) if self.order.is_dry => Retention { keep: limits::DEFAULT, periods: Periods::default() },
            retention => retention?,
        };
        let terms = Terms {
            retention,
            verifies: self.arrival.is_remote,
            rules: self.order.rules.clone(),
            forget: self.forgotten_paths(),
        };
        let target = Target::open(home.disk()?, terms).map_err(home.read_error())?;
        self.target.get_or_init(|| target);
        Ok(())
    }

    fn forgotten_paths(&self) -> Vec<RelPath> {
        self.order.forget.iter().map(|Name(path)| path.clone()).collect()
    }

    /// Returns `None` if the directory is missing.
    fn disk(&self) -> io::Result<Option<Disk>> {
        if let Some(home) = self.home.get() {
            return home.disk().map(Some).map_err(io::Error::other);
        }
        match Disk::open(&self.arrival.root) {
            Err(error) if is_absent(&error) => Ok(None),
            disk => disk.map(Some),
        }
    }

    /// Passes the files of a directory without a catalog to `work`. Reads them at the first call.
    fn with_first_tree<T>(&self, disk: &Disk, work: impl FnOnce(&mut FirstTree) -> io::Result<T>) -> io::Result<T> {
        let mut slot = self.first_tree.lock();
        let tree = match (&mut *slot, self.home.get()) {
            (Some(tree), _) => tree,
            (empty, Some(home)) => {
                empty.insert(conversion::first_tree(home, &self.order.rules).map_err(io::Error::other)?)
            }
            (empty, None) => empty.insert(FirstTree::read(disk, &self.order.rules, &|_, _| Known::Unknown)?),
        };
        work(tree)
    }

    /// Creates the directory if it is missing, gives it a `.sync`, and locks it.
    fn prepare(&self) -> Result<(Home, LockedFile), Error> {
        let root = &self.arrival.root;
        home::create_root(root, self.order.mode.map(|mode| mode & 0o777))?;
        // Another run may have come first, at any point before the lock is taken.
        let home = match Home::init(root, Some(self.order.folder.clone()), false) {
            Err(Error::Prepared(root)) => return Err(Error::Locked(root)),
            home => home?,
        };
        let lock = home::lock(root)?;
        if home.stores_trees()? {
            return Err(Error::Locked(root.clone()));
        }
        for directory in root.ancestors().take(2) {
            let _ = File::open(directory).and_then(flush); // not all file systems can flush a directory
        }
        Ok((home, lock))
    }

    /// Makes the directory a backup of format 2 with the settings of the order. Writes only what differs.
    fn set_up(&self, progress: &mut Progress) -> io::Result<()> {
        let Order { id, name, place, identity, limits, rules, .. } = &self.order;
        let was_prepared = self.home.get().is_some();
        if self.target.get().is_none() {
            // A conversion needs the old settings, and a plain copy is read without the rules of a new `.sync`.
            if let Some(disk) = self.disk()? {
                self.with_first_tree(&disk, |_| Ok(()))?;
            }
        }
        let home = match self.home.get() {
            Some(home) => home,
            None => {
                let (home, lock) = self.prepare().map_err(io::Error::other)?;
                progress.lock = Some(lock);
                self.home.get_or_init(|| home)
            }
        };
        let mut store = || {
            let disk = home.disk()?;
            // Whether the default of `--keep` is stored depends on the directory not being a backup yet.
            limits.store(home)?;
            if was_prepared && home.source()?.is_none() {
                privacy::reset(&disk);
            }
            let may_have_readers = self.target.get().is_some() || home.file("index").exists();
            progress.privacy_warning = privacy::close_once(&disk, may_have_readers);
            if self.target.get().is_none() {
                self.convert(home, &disk)?;
            }
            sources::set(home, self.source, name, place)?;
            if let Some(identity) = identity {
                identity.store(home, id);
            }
            pin(home, rules)
        };
        store().map_err(io::Error::other)
    }

    fn convert(&self, home: &Home, disk: &Disk) -> Result<(), Error> {
        let mut tree = match self.first_tree.lock().take() {
            Some(tree) => tree,
            None => FirstTree::read(disk, &self.order.rules, &|_, _| Known::Unknown).map_err(home.read_error())?,
        };
        conversion::convert(home, &mut tree, self.order.id.clone())?;
        self.open_target(home)
    }

    /// Fails outside a run.
    fn running(&self) -> io::Result<(&Home, &Target<Disk>)> {
        match (self.home.get(), self.target.get()) {
            (Some(home), Some(target)) if self.progress.lock().is_running => Ok((home, target)),
            _ => Err(io::Error::other("the run has not begun")),
        }
    }

    /// Fails if the path no longer leads to the directory that has received the run.
    fn check_place(&self, home: &Home) -> io::Result<()> {
        let identity = |found: fs::Metadata| (found.dev(), found.ino());
        let locked = self.progress.lock().lock.as_ref().map(|lock| lock.metadata()).transpose()?;
        let is_displaced = match fs::metadata(home.file("lock")) {
            Ok(found) => Some(identity(found)) != locked.map(identity),
            Err(error) => is_absent(&error),
        };
        if is_displaced {
            return Err(io::Error::other("it was moved, unmounted or replaced, or its .sync was removed"));
        }
        Ok(())
    }

    /// Names the omitted paths that no earlier run has named. Call this before the run is recorded.
    fn warnings_of_omissions(&self, home: &Home, report: &Report) -> Result<Vec<String>, Error> {
        let Some(omissions) = &report.omissions else { return Ok(Vec::new()) };
        let known = self.progress.lock().known_omissions.replace(omissions.clone());
        if omissions.by_rule.is_empty() || known.as_ref() == Some(omissions) {
            return Ok(Vec::new());
        }
        Ok(Ledger::read(home)?.add(Run::of_report(report.clone(), 0, State::Partial)))
    }
}

impl Destination for Receiver {
    fn id(&self) -> Option<DeviceId> {
        self.home.get().map(Home::id)
    }

    fn survey(&self) -> io::Result<Survey> {
        if let Some(target) = self.target.get() {
            return target.survey();
        }
        let Some(disk) = self.disk()? else { return Ok(Survey::default()) };
        self.with_first_tree(&disk, |_| Ok(Survey { rules: target::own_rules(&disk)?, ..Survey::default() }))
    }

    fn top(&self) -> io::Result<Entry> {
        if let Some(target) = self.target.get() {
            return target.top();
        }
        let Some(disk) = self.disk()? else { return Ok(Entry::bare_directory(Root::NAME, empty_listing())) };
        self.with_first_tree(&disk, |tree| tree.trees(&disk).top(tree.root()))
    }

    fn listings(&self, ids: &[ListingId], take: &mut dyn FnMut(Vec<Entry>) -> io::Result<()>) -> io::Result<()> {
        if let Some(target) = self.target.get() {
            return target.listings(ids, take);
        }
        let Some(disk) = self.disk()? else {
            if ids.iter().any(|id| *id != empty_listing()) {
                return Err(io::ErrorKind::NotFound.into());
            }
            return ids.iter().try_for_each(|_| take(Vec::new()));
        };
        self.with_first_tree(&disk, |tree| ids.iter().try_for_each(|id| take(tree.trees(&disk).listing(*id)?)))
    }

    fn begin(&self, start: &Report) -> io::Result<()> {
        let mut progress = self.progress.lock();
        if self.order.is_dry || progress.is_running {
            return Err(io::Error::other("a run cannot begin now"));
        }
        self.set_up(&mut progress)?;
        self.target.get().expect("the set-up opens the target").begin(start)?;
        progress.is_running = true;
        Ok(())
    }

    fn move_directories(&self, moves: &[Move]) -> io::Result<()> {
        let (_, target) = self.running()?;
        target.move_directories(moves)
    }

    fn lanes(&self) -> io::Result<Vec<Box<dyn Lane + '_>>> {
        let (_, target) = self.running()?;
        target.lanes()
    }

    fn commit(&self) -> io::Result<Vec<Refusal>> {
        let (_, target) = self.running()?;
        target.commit()
    }

    fn finish(&self, report: &Report) -> io::Result<Vec<String>> {
        let (home, target) = self.running()?;
        self.check_place(home)?;
        let mut warnings = self.warnings_of_omissions(home, report).map_err(io::Error::other)?;
        let keep = self.order.limits.in_force(home).map_err(io::Error::other)?;
        let paths = self.forgotten_paths();
        let mut cleaned = conversion::clean_old_runs(home, keep, &paths);
        // If the paths cannot be forgotten, the run must still be recorded, and old versions must expire.
        let mut forgotten = Ok(());
        if cleaned.is_err() && !paths.is_empty() {
            forgotten = cleaned;
            cleaned = conversion::clean_old_runs(home, keep, &[]);
        }
        if let Err(error) = cleaned {
            warnings.push(format!("cannot remove old versions: {error}"));
        }
        warnings.extend(target.finish(report)?);
        // After a success, the source would not repeat the paths to forget.
        forgotten.map_err(|error| io::Error::other(format!("the run is recorded, but forget has failed: {error}")))?;
        let mut progress = self.progress.lock();
        if !(report.is_continuous && progress.follows_continuous) {
            warnings.extend(limits::warning_of_defaults(home));
        }
        progress.is_running = false;
        warnings.extend(progress.privacy_warning.take());
        warnings.extend(report.vanished.text());
        Ok(warnings)
    }
}
