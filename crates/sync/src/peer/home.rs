//! The files in `.sync` that describe this device: its key, its trusted peers and its settings.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ed25519_dalek::SigningKey;
use netbelt_base::atomic_file::AtomicFile;
use netbelt_base::file_lock::LockedFile;
use netbelt_os::folder::{give_new_file, open_or_create};
use netbelt_wire::hex;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::boot::{boot_mark, boot_time, is_this_boot};
use super::error::{Error, cannot, no_randomness};
use crate::backup::catalog::{DIRECTORIES, Ending, Head, Records};
use crate::engine::{self, Access, Keep, Life, LogError, Past};
use crate::folder::{Disk, IgnoreRules, is_absent, is_full, reserve};
use crate::merge::{DeviceId, History};

/// Version of the format of all files in `.sync`.
const FORMAT: u32 = 1;
/// That of a backup whose runs are trees of listings.
const FORMAT_OF_TREES: u32 = 2;
const PEERS: &str = ".sync/peers.jsonl";
/// A fresh container brings a new place or id in each run, but all of them must fit into one message.
pub(super) const MAX_REMEMBERED: usize = 100;
const LOCK_RETRIES: u32 = 200;
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(5);
/// Interval between checks that the directory has not been moved or replaced.
const PATH_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A synchronised directory that `init` has prepared.
#[derive(Clone)]
pub struct Home {
    pub root: PathBuf,
    /// The directory that contains `.sync`. It differs from `root` for the link of a backup.
    pub(super) base: PathBuf,
    pub(super) key: SigningKey,
    pub folder: String,
}

/// The content of `.sync/folder.json`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Folder {
    format: u32,
    folder: String,
    /// Random number that is stored in each event, to distinguish this directory from a copy of it with the same key.
    incarnation: u64,
    /// Inode and device number of the directory. A mismatch shows that the directory was copied.
    inode: u64,
    device: u64,
    /// Modification time of the key in nanoseconds. A later time shows a copy that has not kept the dates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key_time: Option<i64>,
    /// True if the last `run` or `once` had `--receive-only`. Other commands that scan must then publish nothing either.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    receive_only: bool,
    /// `--keep` and `--max-size` of that command. A peer's `--with` must not remove what they keep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    limits: Option<(Duration, u64)>,
    /// The peer whose `--send-only` has made this directory a mirror.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    source: Option<String>,
}

/// What an engine needs to know at its start.
pub(super) struct Start {
    pub(super) life: Life,
    pub(super) past: Past,
    pub(super) receives_only: bool,
}

/// A trusted peer: a line of `.sync/peers.jsonl`.
#[derive(Default, Serialize, Deserialize)]
pub struct Peer {
    id: String,
    pub read_only: bool,
    /// The name that the user has given to the peer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The address at which the peer was paired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addr: Option<String>,
    /// Each `MACHINE:PATH` at which `--with` has met the peer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<String>,
    /// True if `--send-only` has made the peer a mirror of this directory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backup: bool,
    /// The last `--with` for the peer. Messages name it, but nothing connects to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<Route>,
}

/// The options that lead to a peer or a backup from any working directory.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    pub with: OsString,
    pub bring: bool,
    pub remote_path: Option<String>,
}

/// An exclusive lock on the directory, held until this value is dropped.
pub(super) struct DirLock {
    _lock: LockedFile,
    root: PathBuf,
    boot: PathBuf,
}

impl Home {
    /// Prepares a directory for synchronisation and creates its key. For a directory that is already prepared, `new_id` replaces the key,
    /// and `folder` without `new_id` changes only the folder name.
    pub fn init(root: &Path, folder: Option<String>, new_id: bool) -> Result<Self, Error> {
        let home = Self::init_with(root, folder, new_id, None)?;
        if let Some(outer) = outer(root) {
            let root = root.display();
            let outer = outer.display();
            tracing::warn!("{root} is inside the synchronised directory {outer}, so both synchronise its files");
        }
        Ok(home)
    }

    /// Like [`Self::init`], with the key of `twin`.
    pub(super) fn init_with(
        root: &Path,
        folder: Option<String>,
        new_id: bool,
        twin: Option<&Self>,
    ) -> Result<Self, Error> {
        fs::create_dir_all(root).map_err(cannot("create", root))?;
        let own = root.join(".sync");
        if own.is_symlink() {
            return Err(Error::Foreign(root.to_owned()));
        }
        let is_ready = own.join("folder.json").exists();
        if let (true, false, Some(folder)) = (is_ready, new_id, &folder) {
            let _lock = lock(root)?;
            write_folder(root, &Folder { folder: folder.clone(), ..read_folder(root)? })?;
            return Self::open(root);
        }
        if is_ready && !new_id {
            return Err(Error::Prepared(root.to_owned()));
        }
        let _lock = if is_ready { Some(lock(root)?) } else { None };
        if !is_ready && own.exists() && !is_unfinished(&own) {
            return Err(Error::Foreign(root.to_owned()));
        }
        let folder = match (folder, is_ready) {
            (Some(folder), _) => folder,
            (None, true) => read_folder(root)?.folder,
            (None, false) => name_of(root),
        };
        let source = if is_ready { source_of_trees(root)? } else { None };
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&own).map_err(cannot("create", &own))?;
        let mut secret = [0; 32];
        getrandom::fill(&mut secret).map_err(no_randomness)?;
        let secret = twin.map_or(secret, |twin| twin.key.to_bytes());
        write_key(root, &secret)?;
        let home = Self {
            root: root.to_owned(),
            base: root.to_owned(),
            key: SigningKey::from_bytes(&secret),
            folder: folder.clone(),
        };
        let at = fs::metadata(root).map_err(cannot("access", root))?;
        let inode = at.ino();
        let device = at.dev();
        let key_time = modified(&own.join("key"));
        let receive_only = source.is_some() || (is_ready && read_folder(root).is_ok_and(|before| before.receive_only));
        let incarnation = entropy()?;
        let folder = Folder {
            format: if source.is_some() { FORMAT_OF_TREES } else { FORMAT },
            folder,
            incarnation,
            inode,
            device,
            key_time,
            receive_only,
            limits: None,
            source,
        };
        write_folder(root, &folder)?;
        hide_from_git(root)?;
        if !is_ready {
            write(&own.join("ignore"), IgnoreRules::DEFAULTS.as_bytes())?;
        }
        Ok(home)
    }

    /// Opens a directory that `init` has prepared.
    pub fn open(root: &Path) -> Result<Self, Error> {
        let folder = read_folder(root)?;
        let secret = match read_key(root) {
            // A backup signs nothing, and needs its key only for a stable id. A restore must not depend on it.
            Err(_) if folder.source.is_some() => blake3::hash(&folder.incarnation.to_le_bytes()).into(),
            secret => secret?,
        };
        Ok(Self {
            root: root.to_owned(),
            base: root.to_owned(),
            key: SigningKey::from_bytes(&secret),
            folder: folder.folder,
        })
    }

    pub fn id(&self) -> DeviceId {
        DeviceId(self.key.verifying_key().to_bytes())
    }

    /// Returns the path of `name` in `.sync`.
    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.base.join(".sync").join(name)
    }

    pub fn disk(&self) -> Result<Disk, Error> {
        let disk =
            if self.is_link() { Disk::open_source(&self.root, Some(&self.base)) } else { Disk::open(&self.root) };
        disk.map(Disk::for_owner).map_err(self.read_error())
    }

    pub fn is_link(&self) -> bool {
        self.base != self.root
    }

    pub fn is_running(&self) -> bool {
        is_locked(&self.base)
    }

    /// Returns true if the directory has peers, and all of them are its backups.
    pub fn has_only_backups(&self) -> Result<bool, Error> {
        self.peers().map(|peers| !peers.is_empty() && peers.values().all(|peer| peer.backup))
    }

    pub fn read_error(&self) -> impl Fn(io::Error) -> Error {
        cannot("read", &self.root)
    }

    /// Reads the event log, even while another process appends to it. Verifies every signature if `is_strict` is true.
    pub fn read_log(&self, is_strict: bool) -> Result<History, Error> {
        let disk = Disk::open(&self.base).map_err(LogError::Disk);
        disk.and_then(|disk| engine::read_log(&disk, is_strict)).map_err(|error| self.log_error(error))
    }

    pub(super) fn log_error(&self, source: LogError) -> Error {
        Error::Log { root: self.root.clone(), folder: self.folder.clone(), source }
    }

    /// Checks that a peer uses the same folder name. The error message is shown on both sides.
    pub(super) fn check_folder_name(&self, theirs: &[u8]) -> Result<(), String> {
        if theirs == self.folder.as_bytes() {
            return Ok(());
        }
        let ours = &self.folder;
        let theirs = String::from_utf8_lossy(theirs).escape_debug().to_string();
        let advice = "change one of them with sync-peer init DIR --folder NAME";
        Err(format!("the folder names '{ours}' and '{theirs}' are different: {advice}"))
    }

    /// Locks the directory and returns the start parameters for the engine. If the directory was copied or restored, it gets a new random
    /// id (`incarnation`), which distinguishes it from the original.
    /// `receives_only` is `None` unless the command is `run` or `once`, whose options are recorded.
    pub(super) fn lock_for_engine(&self, receives_only: Option<bool>, keep: Keep) -> Result<(DirLock, Start), Error> {
        // The first check gives the better error during a run. The second one covers a conversion that has just ended.
        self.refuse_backup()?;
        let lock = lock(&self.base)?;
        self.refuse_backup()?;
        hide_from_git(&self.base)?;
        let rules = self.base.join(".sync/ignore");
        if fs::read_to_string(&rules).is_ok_and(|text| text + ".DS_Store\n" == IgnoreRules::DEFAULTS) {
            write(&rules, IgnoreRules::DEFAULTS.as_bytes())?; // the unedited rules of an earlier release
        }
        let before = read_folder(&self.base)?;
        let at = fs::metadata(&self.base).map_err(cannot("access", &self.base))?;
        let boot = self.base.join(".sync/boot");
        if before.device != at.dev() && fs::read(&boot).is_ok_and(|id| is_this_boot(&id)) {
            // The last shutdown was not clean and the device number has changed, so the disk may have been unplugged and lost data. Store
            // an invalid boot id, which makes this start look like one after a power failure.
            write(&boot, b"elsewhere\n")?;
        }
        let key_time = modified(&self.base.join(".sync/key"));
        let has_lost_dates = before.key_time.zip(key_time).is_some_and(|(before, now)| is_later(now, before));
        let is_other = has_lost_dates || (before.inode, before.device) != (at.ino(), at.dev());
        let folder = Folder {
            incarnation: if is_other { entropy()? } else { before.incarnation },
            inode: at.ino(),
            device: at.dev(),
            key_time,
            receive_only: receives_only.unwrap_or(before.receive_only),
            limits: receives_only.map(|_| (keep.age, keep.bytes)).or(before.limits),
            ..before.clone()
        };
        if folder != before {
            write_folder(&self.base, &folder)?;
        }
        let lost_power = fs::read(&boot).is_ok_and(|before| !is_this_boot(&before));
        if !lost_power {
            // An empty mark needs no block, and only makes the next start more careful.
            write(&boot, boot_mark()).or_else(|_| write(&boot, b""))?;
        }
        let life = Life { incarnation: folder.incarnation, next: entropy()?, lost_power };
        let booted_at = Some(boot_time()).filter(|time| modified(&boot).is_some_and(|started| started < time.0));
        let start = Start { life, past: Past { booted_at, has_lost_dates }, receives_only: folder.receive_only };
        Ok((DirLock { _lock: lock, root: self.base.clone(), boot }, start))
    }

    /// Fails for a backup of any format. An engine would remove the versions of its runs.
    pub(super) fn refuse_backup(&self) -> Result<(), Error> {
        if self.source()?.is_some() {
            return Err(Error::Backup(self.root.clone()));
        }
        Ok(())
    }

    /// Returns true if the last `run` or `once` had `--receive-only`.
    pub fn is_mirror(&self) -> Result<bool, Error> {
        Ok(read_folder(&self.base)?.receive_only)
    }

    /// Returns the id of the peer of which this directory is a backup.
    pub fn source(&self) -> Result<Option<String>, Error> {
        Ok(read_folder(&self.base)?.source)
    }

    /// Returns true for a backup whose runs are in the catalog.
    pub fn stores_trees(&self) -> Result<bool, Error> {
        Ok(read_folder(&self.base)?.format == FORMAT_OF_TREES)
    }

    /// Makes the directory a backup of `source` that earlier releases refuse. The caller has the lock, and has made the catalog durable.
    pub(super) fn set_stores_trees(&self, source: String) -> Result<(), Error> {
        let before = read_folder(&self.base)?;
        let after = Folder { format: FORMAT_OF_TREES, receive_only: true, source: Some(source), ..before };
        if read_stored_folder(&self.base).is_ok_and(|stored| stored == after) {
            return Ok(());
        }
        write_folder(&self.base, &after)
    }

    /// Returns the damage that a backup works without. Its next run repairs that.
    pub(super) fn faults(&self) -> Vec<Error> {
        let folder = read_stored_folder(&self.base).and_then(|stored| {
            if stored == read_folder(&self.base)? {
                return Ok(());
            }
            Err(cannot("read", &self.file("folder.json"))(io::Error::other("it does not describe this backup")))
        });
        [folder.err(), read_key(&self.base).err(), self.read_peers(|| false).err()].into_iter().flatten().collect()
    }

    /// Replaces the damaged key and peers of a backup by what stands in for them. The caller has the lock.
    pub(super) fn repair(&self) -> Result<(), Error> {
        if read_key(&self.base).is_err() {
            write_key(&self.base, &self.key.to_bytes())?;
        }
        if self.read_peers(|| false).is_err() {
            self.set_peers(&self.peers()?)?;
        }
        Ok(())
    }

    /// Returns the limits of the last `run` or `once` in this directory.
    pub(super) fn own_limits(&self) -> Result<Option<Keep>, Error> {
        Ok(read_folder(&self.base)?.limits.map(|(age, bytes)| Keep { age, bytes }))
    }

    /// Raises `keep` to [`Self::own_limits`].
    pub(super) fn at_least_own(&self, keep: Keep) -> Result<Keep, Error> {
        let own = self.own_limits()?.unwrap_or(keep);
        Ok(Keep { age: own.age.max(keep.age), bytes: own.bytes.max(keep.bytes) })
    }

    /// Records that all files have been checked after a power failure. Until this call, the engine repeats that check at every start.
    pub(super) fn mark_recovered(&self) -> Result<(), Error> {
        write(&self.base.join(".sync/boot"), boot_mark())
    }

    /// Stores the random number that distinguishes this directory from its copies. The number takes effect at the next start.
    pub(super) fn set_incarnation(&self, incarnation: u64) -> Result<(), Error> {
        let folder = read_folder(&self.base)?;
        if folder.incarnation != incarnation {
            write_folder(&self.base, &Folder { incarnation, ..folder })?;
        }
        Ok(())
    }

    pub fn trusted(&self) -> Result<BTreeMap<DeviceId, Access>, Error> {
        let access = |peer: Peer| if peer.read_only { Access::ReadOnly } else { Access::ReadWrite };
        Ok(self.peers()?.into_iter().map(|(id, peer)| (id, access(peer))).collect())
    }

    /// Returns the addresses at which peers were paired.
    pub fn addrs(&self) -> Result<Vec<String>, Error> {
        Ok(self.peers()?.into_values().filter_map(|peer| peer.addr).collect())
    }

    pub fn peers(&self) -> Result<BTreeMap<DeviceId, Peer>, Error> {
        // The peers of a backup only name its sources, and a restore must not depend on them.
        self.read_peers(|| self.source().is_ok_and(|source| source.is_some()))
    }

    fn read_peers(&self, skips_damage: impl Fn() -> bool) -> Result<BTreeMap<DeviceId, Peer>, Error> {
        let path = self.base.join(PEERS);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound || skips_damage() => String::new(),
            text => text.map_err(cannot("read", &path))?,
        };
        let peer = |line| serde_json::from_str::<Peer>(line).ok().and_then(|peer| Some((peer.id.parse().ok()?, peer)));
        let mut peers = BTreeMap::new();
        for (line, number) in text.lines().zip(1..) {
            match peer(line) {
                Some((id, peer)) => drop(peers.insert(id, peer)),
                None if skips_damage() => {}
                None => return Err(Error::BadPeer { path, line: number }),
            }
        }
        Ok(peers)
    }

    /// Trusts `device` if it is not trusted yet, and lets `change` edit its record.
    pub fn trust(&self, device: DeviceId, change: impl FnOnce(&mut Peer)) -> Result<(), Error> {
        let mut peers = self.peers()?;
        change(peers.entry(device).or_insert_with(|| Peer { id: device.to_string(), ..Peer::default() }));
        self.set_peers(&peers)
    }

    /// Trusts `device`, and records its `MACHINE:PATH`. A known peer keeps its name and its rights, and without `is_backup` also its role.
    pub(super) fn trust_at(
        &self,
        device: DeviceId,
        name: &str,
        place: &str,
        is_backup: Option<bool>,
    ) -> Result<(), Error> {
        if let Some(peer) = self.peers()?.get(&device)
            && peer.places.last().is_some_and(|last| last == place)
            && is_backup != Some(!peer.backup)
        {
            return Ok(());
        }
        self.trust(device, |peer| {
            peer.name.get_or_insert_with(|| name.to_owned());
            peer.places.retain(|other| other != place);
            peer.places.drain(..peer.places.len().saturating_sub(MAX_REMEMBERED));
            peer.places.push(place.to_owned());
            peer.backup = is_backup.unwrap_or(peer.backup);
        })
    }

    pub fn set_peers(&self, peers: &BTreeMap<DeviceId, Peer>) -> Result<(), Error> {
        let lines = peers.values().map(|peer| serde_json::to_string(peer).expect("a peer is JSON") + "\n");
        write(&self.base.join(PEERS), lines.collect::<String>().as_bytes())
    }

    /// Waits until the directory is moved, removed or replaced. The engine must then stop, because its open directory is no longer at that path.
    pub async fn displaced(&self) {
        // Include the inode of the lock file, to detect that `.sync` was removed and created again.
        let place = || {
            let at = fs::metadata(&self.root)?;
            let own = fs::metadata(self.base.join(".sync/lock"))?;
            io::Result::Ok((at.dev(), at.ino(), own.ino()))
        };
        let Ok(before) = place() else { return };
        // If `place` fails with "not found", the directory was moved or removed. After any other error, keep waiting.
        while place().map_or_else(|error| !is_absent(&error), |now| now == before) {
            tokio::time::sleep(PATH_CHECK_INTERVAL).await;
        }
    }
}

impl DirLock {
    /// Records a clean shutdown and releases the lock.
    pub(super) fn release(self) {
        // A key that was touched while the engine ran is no sign of a copy.
        let key_time = modified(&self.root.join(".sync/key"));
        if let Ok(folder) = read_folder(&self.root)
            && folder.key_time != key_time
        {
            let _ = write_folder(&self.root, &Folder { key_time, ..folder });
        }
        if fs::read(&self.boot).is_ok_and(|boot| is_this_boot(&boot)) {
            // If the removal fails, the next reboot looks like a power failure. That only causes an unnecessary check of all files.
            let _ = fs::remove_file(&self.boot);
        }
    }
}

/// Creates the directory if it is missing. It is as private as the other side, whose permissions are `mode`.
pub(super) fn create_root(root: &Path, mode: Option<u32>) -> Result<(), Error> {
    let created = fs::DirBuilder::new().mode(mode.unwrap_or(0o777) | 0o700).create(root);
    created.or_else(|error| if root.exists() { Ok(()) } else { Err(cannot("create", root)(error)) })
}

/// Locks the directory against other processes until the returned file is dropped.
pub(super) fn lock(root: &Path) -> Result<LockedFile, Error> {
    let path = root.join(".sync/lock");
    let lock = open_or_create(&path, OpenOptions::new().write(true).mode(0o600));
    let lock = lock.map_err(cannot("open", &path))?;
    let mut retries = 0..LOCK_RETRIES;
    while flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
        // Retry if the obstacle was only the shared lock that `is_locked` takes for a moment in another process.
        if is_locked(root) || retries.next().is_none() {
            return Err(Error::Locked(root.to_owned()));
        }
        std::thread::park_timeout(LOCK_RETRY_INTERVAL);
    }
    Ok(LockedFile(lock))
}

/// Returns true if a process holds the lock of the directory.
pub fn is_locked(root: &Path) -> bool {
    File::open(root.join(".sync/lock"))
        .map(LockedFile)
        .is_ok_and(|lock| flock(&*lock, FlockOperation::NonBlockingLockShared) == Err(Errno::WOULDBLOCK))
}

/// Returns true if `.sync` contains only the leftovers of an `init` that failed, for example on a full disk. `init` may then run again.
pub(super) fn is_unfinished(own: &Path) -> bool {
    let first = ["key", "key.tmp", "folder.json.tmp", "key.new", "folder.new"]; // earlier releases use `.new`
    fs::read_dir(own).is_ok_and(|mut names| {
        names.all(|name| name.is_ok_and(|name| first.iter().any(|own| name.file_name() == *own)))
    })
}

/// Returns the modification time in nanoseconds.
fn modified(path: &Path) -> Option<i64> {
    fs::metadata(path).ok().map(|at| at.mtime().saturating_mul(1_000_000_000).saturating_add(at.mtime_nsec()))
}

/// Returns true if `now` is later than `before`, and the rounding of FAT and exFAT does not explain that.
fn is_later(now: i64, before: i64) -> bool {
    now > before.saturating_add(if now % 10_000_000 == 0 { 2_000_000_000 } else { 0 })
}

/// Returns the nearest synchronised directory that contains `root`.
fn outer(root: &Path) -> Option<PathBuf> {
    let root = root.canonicalize().ok()?;
    root.ancestors().skip(1).find(|outer| outer.join(".sync/folder.json").exists()).map(Path::to_path_buf)
}

fn write_key(root: &Path, secret: &[u8; 32]) -> Result<(), Error> {
    write(&root.join(".sync/key"), format!("{}\n", hex::of(secret)).as_bytes())
}

fn read_key(root: &Path) -> Result<[u8; 32], Error> {
    let path = root.join(".sync/key");
    let text = fs::read_to_string(&path).map_err(cannot("read", &path))?;
    let secret = hex::parse(text.as_bytes()).ok().and_then(|bytes| bytes.try_into().ok());
    secret.ok_or_else(|| Error::DamagedKey { path, root: root.to_owned() })
}

/// Returns the source of a backup of format 2, which must keep that format.
fn source_of_trees(root: &Path) -> Result<Option<String>, Error> {
    match read_folder(root) {
        Ok(folder) if folder.format == FORMAT_OF_TREES => Ok(folder.source),
        Err(newer @ Error::Format { .. }) => Err(newer),
        Ok(_) | Err(_) => Ok(None),
    }
}

/// Like [`read_stored_folder`], but a catalog outranks the file. A restore must not depend on it, and the `init --new-id` of 0.8.0 resets
/// its format. The source is then unknown, which an empty id stands for.
fn read_folder(root: &Path) -> Result<Folder, Error> {
    let folder = match read_stored_folder(root) {
        Ok(folder) if folder.format == FORMAT_OF_TREES => folder,
        // A conversion that was interrupted has left a catalog without runs.
        Ok(folder) if disk_with_catalog(root).is_some_and(|disk| has_runs(&disk)) => folder,
        Err(Error::Io { .. } | Error::Unprepared { .. }) if disk_with_catalog(root).is_some() => {
            Folder { folder: name_of(root), ..Folder::default() }
        }
        other => return other,
    };
    Ok(Folder {
        format: FORMAT_OF_TREES,
        receive_only: true,
        source: Some(folder.source.unwrap_or_default()),
        ..folder
    })
}

fn disk_with_catalog(root: &Path) -> Option<Disk> {
    if !DIRECTORIES.iter().any(|name| root.join(".sync").join(name).exists()) {
        return None;
    }
    Disk::open(root).ok().filter(|disk| matches!(Head::read(disk), Ok(Some(_))))
}

fn has_runs(disk: &Disk) -> bool {
    !Records::read(disk).is_ok_and(|records| records.runs().all(|(_, run)| run.ending == Ending::Found))
}

/// Returns the default name of the folder.
fn name_of(root: &Path) -> String {
    let real = root.canonicalize().unwrap_or_default();
    real.file_name().map_or_else(|| "folder".to_owned(), |name| name.to_string_lossy().into_owned())
}

fn read_stored_folder(root: &Path) -> Result<Folder, Error> {
    let path = root.join(".sync/folder.json");
    let text = fs::read(&path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound if !root.exists() => Error::Missing(root.to_owned()),
        io::ErrorKind::NotFound => Error::Unprepared { root: root.to_owned(), outer: outer(root) },
        _ => cannot("read", &path)(error),
    })?;
    let folder: Folder = serde_json::from_slice(&text).map_err(io::Error::from).map_err(cannot("read", &path))?;
    if folder.format > FORMAT_OF_TREES {
        return Err(Error::Format { path, format: folder.format, supported: FORMAT_OF_TREES });
    }
    Ok(folder)
}

/// Creates `.sync/.gitignore`, so that `git add` and `git clean` ignore the key.
fn hide_from_git(root: &Path) -> Result<(), Error> {
    let path = root.join(".sync/.gitignore");
    if path.exists() { Ok(()) } else { write(&path, b"*\n") }
}

fn write_folder(root: &Path, folder: &Folder) -> Result<(), Error> {
    write_json(&root.join(".sync/folder.json"), folder)
}

/// Returns `None` if the file is missing.
pub(super) fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Error> {
    match fs::read(path) {
        Err(error) if is_absent(&error) => Ok(None),
        text => text.and_then(|text| Ok(Some(serde_json::from_slice(&text)?))).map_err(cannot("read", path)),
    }
}

pub(super) fn write_json(path: &Path, value: &impl Serialize) -> Result<(), Error> {
    write(path, (serde_json::to_string(value).expect("the value is JSON") + "\n").as_bytes())
}

/// Replaces the file atomically and durably.
pub(super) fn write(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    let written = AtomicFile::in_own_directory(path, 0o600).and_then(|mut file| {
        give_new_file(&path.with_added_extension("tmp"), file.file());
        file.write_all(bytes)?;
        file.commit()
    });
    match written {
        Err(error) if is_full(&error) && reserve::write_into_piece(path, bytes).is_some() => Ok(()),
        written => written.map(drop).map_err(cannot("write", path)),
    }
}

pub(super) fn entropy() -> Result<u64, Error> {
    getrandom::u64().map_err(no_randomness)
}
