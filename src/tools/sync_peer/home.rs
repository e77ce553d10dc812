//! The files in `.sync` that describe this device: its key, its trusted peers and its settings.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use ed25519_dalek::SigningKey;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::command::Failure;
use crate::merge::DeviceId;
use crate::sync::{Access, Life};
use crate::wire::hex;

/// Version of the format of all files in `.sync`.
const FORMAT: u32 = 1;
const LOCK_RETRIES: u32 = 200;
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(5);
/// The local ignore rules of a new directory. An editor's temporary file can hold the text of an ignored file.
const EDITOR_RULES: &str = "\
# Rules for this peer only, in the syntax of .gitignore. These are the temporary files of editors.
*~
.*.sw[a-p]
.*.swx
.#*
\\#*#
.~lock.*#
~$*
.goutputstream-*
*.kate-swp
*___jb_tmp___
*___jb_old___
";

/// A synchronised directory that `init` has prepared.
#[derive(Clone)]
pub(super) struct Home {
    pub(super) root: PathBuf,
    pub(super) key: SigningKey,
    pub(super) folder: String,
}

/// The content of `.sync/folder.json`.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Folder {
    format: u32,
    folder: String,
    /// Random number that is stored in each event, to distinguish this directory from a copy of it with the same key.
    incarnation: u64,
    /// Inode and device number of the directory. A mismatch shows that the directory was copied.
    inode: u64,
    device: u64,
}

/// A line of `.sync/peers.jsonl`.
#[derive(Serialize, Deserialize)]
struct PeerRecord {
    id: String,
    read_only: bool,
    /// The name that the user has given to the peer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// The address at which `sync-peer pair` reached the peer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    addr: Option<String>,
}

#[derive(Clone)]
struct TrustedPeer {
    access: Access,
    name: Option<String>,
    addr: Option<String>,
}

/// An exclusive lock on the directory, held until this value is dropped.
pub(super) struct DirLock {
    _lock: File,
    boot: PathBuf,
}

impl Home {
    /// Prepares a directory for synchronisation and creates its key. For a directory that is already prepared, `new_id` replaces the key,
    /// and `folder` without `new_id` changes only the folder name.
    pub(super) fn init(root: &Path, folder: Option<String>, new_id: bool) -> Result<Self, Failure> {
        fs::create_dir_all(root).map_err(|error| path_error("create", root, &error))?;
        let own = root.join(".sync");
        let is_ready = own.join("folder.json").exists();
        if let (true, false, Some(folder)) = (is_ready, new_id, &folder) {
            let _lock = lock(root)?;
            write_folder(root, &Folder { folder: folder.clone(), ..read_folder(root)? })?;
            return Self::open(root);
        }
        if is_ready && !new_id {
            return Err(Failure::new(
                crate::command::Kind::No,
                format!(
                    "{} is already prepared: sync-peer id {} prints its id, and --new-id gives it a new id",
                    root.display(),
                    root.display()
                ),
            ));
        }
        let _lock = if is_ready { Some(lock(root)?) } else { None };
        if !is_ready && own.exists() && !is_unfinished(&own) {
            return Err(Failure::local(format!(
                "{}/.sync belongs to another program: move it away, or choose another directory",
                root.display()
            )));
        }
        let name = || root.canonicalize().ok().and_then(|root| Some(root.file_name()?.to_string_lossy().into_owned()));
        let folder = match (folder, is_ready) {
            (Some(folder), _) => folder,
            (None, true) => read_folder(root)?.folder,
            (None, false) => name().unwrap_or_else(|| "folder".to_owned()),
        };
        fs::create_dir_all(&own).map_err(|error| path_error("create", &own, &error))?;
        let mut secret = [0; 32];
        getrandom::fill(&mut secret)
            .map_err(|error| Failure::local(format!("cannot get random numbers from the system: {error}")))?;
        write(&own.join("key"), format!("{}\n", hex::of(&secret)).as_bytes(), 0o600)?;
        let home = Self { root: root.to_owned(), key: SigningKey::from_bytes(&secret), folder: folder.clone() };
        let at = fs::metadata(root).map_err(|error| path_error("access", root, &error))?;
        let folder =
            Folder { format: FORMAT, folder, incarnation: crate::tools::entropy()?, inode: at.ino(), device: at.dev() };
        write_folder(root, &folder)?;
        hide_from_git(root)?;
        if !is_ready {
            write(&own.join("ignore"), EDITOR_RULES.as_bytes(), 0o600)?;
        }
        if let Some(outer) = outer(root) {
            let (root, outer) = (root.display(), outer.display());
            tracing::warn!("{root} is inside the synchronised directory {outer}, so both synchronise its files");
        }
        Ok(home)
    }

    /// Opens a directory that `init` has prepared.
    pub(super) fn open(root: &Path) -> Result<Self, Failure> {
        let folder = read_folder(root)?;
        let path = root.join(".sync/key");
        let text = fs::read_to_string(&path).map_err(|error| path_error("read", &path, &error))?;
        let secret = hex::parse(text.as_bytes()).ok().and_then(|bytes| bytes.try_into().ok());
        let secret = secret.ok_or_else(|| {
            Failure::local(format!(
                "{} is damaged: create a new key with sync-peer init --new-id {}, and pair this directory again",
                path.display(),
                root.display()
            ))
        })?;
        Ok(Self { root: root.to_owned(), key: SigningKey::from_bytes(&secret), folder: folder.folder })
    }

    pub(super) fn id(&self) -> DeviceId {
        DeviceId(self.key.verifying_key().to_bytes())
    }

    /// Checks that a peer uses the same folder name. The error message is shown on both sides.
    pub(super) fn check_folder_name(&self, theirs: &[u8]) -> Result<(), String> {
        if theirs == self.folder.as_bytes() {
            return Ok(());
        }
        let (ours, theirs) = (&self.folder, String::from_utf8_lossy(theirs).escape_debug().to_string());
        let advice = "change one of them with sync-peer init DIR --folder NAME";
        Err(format!("the folder names '{ours}' and '{theirs}' are different: {advice}"))
    }

    /// Locks the directory and returns the start parameters for the engine. If the directory was copied or restored, it gets a new random
    /// id (`incarnation`), which distinguishes it from the original.
    pub(super) fn lock_for_engine(&self) -> Result<(DirLock, Life), Failure> {
        let lock = lock(&self.root)?;
        hide_from_git(&self.root)?;
        let mut folder = read_folder(&self.root)?;
        let at = fs::metadata(&self.root).map_err(|error| path_error("access", &self.root, &error))?;
        let boot = self.root.join(".sync/boot");
        if folder.device != at.dev() && boot.exists() {
            // The last shutdown was not clean and the device number has changed, so the disk may have been unplugged and lost data. Store
            // an invalid boot id, which makes this start look like one after a power failure.
            write(&boot, b"elsewhere\n", 0o600)?;
        }
        if (folder.inode, folder.device) != (at.ino(), at.dev()) {
            (folder.inode, folder.device, folder.incarnation) = (at.ino(), at.dev(), crate::tools::entropy()?);
            write_folder(&self.root, &folder)?;
        }
        let lost_power = fs::read(&boot).is_ok_and(|before| before != boot_id());
        if !lost_power {
            write(&boot, &boot_id(), 0o600)?;
        }
        let life = Life { incarnation: folder.incarnation, next: crate::tools::entropy()?, lost_power };
        Ok((DirLock { _lock: lock, boot }, life))
    }

    /// Records that all files have been checked after a power failure. Until this call, the engine repeats that check at every start.
    pub(super) fn mark_recovered(&self) -> Result<(), Failure> {
        write(&self.root.join(".sync/boot"), &boot_id(), 0o600)
    }

    /// Stores the random number that distinguishes this directory from its copies. The number takes effect at the next start.
    pub(super) fn set_incarnation(&self, incarnation: u64) -> Result<(), Failure> {
        let folder = read_folder(&self.root)?;
        if folder.incarnation != incarnation {
            write_folder(&self.root, &Folder { incarnation, ..folder })?;
        }
        Ok(())
    }

    pub(super) fn trusted(&self) -> Result<BTreeMap<DeviceId, Access>, Failure> {
        Ok(self.read_peers()?.into_iter().map(|(id, peer)| (id, peer.access)).collect())
    }

    /// Returns the names that the user has given to peers.
    pub(super) fn names(&self) -> Result<BTreeMap<DeviceId, String>, Failure> {
        Ok(self.read_peers()?.into_iter().filter_map(|(id, peer)| Some((id, peer.name?))).collect())
    }

    /// Returns the peer addresses that `sync-peer pair` has stored.
    pub(super) fn addrs(&self) -> Result<Vec<String>, Failure> {
        Ok(self.read_peers()?.into_values().filter_map(|peer| peer.addr).collect())
    }

    fn read_peers(&self) -> Result<BTreeMap<DeviceId, TrustedPeer>, Failure> {
        let path = self.peers_path();
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(path_error("read", &path, &error)),
        };
        let peer = |line: &str| {
            let PeerRecord { id, read_only, name, addr } = serde_json::from_str(line).ok()?;
            let access = if read_only { Access::ReadOnly } else { Access::ReadWrite };
            Some((id.parse().ok()?, TrustedPeer { access, name, addr }))
        };
        let bad = |number: usize| Failure::local(format!("{}, line {}: not a valid peer", path.display(), number + 1));
        text.lines().enumerate().map(|(number, line)| peer(line).ok_or_else(|| bad(number))).collect()
    }

    /// Replaces the list of trusted peers. Peers that stay in the list keep their name and address.
    pub(super) fn set_trusted(&self, peers: &BTreeMap<DeviceId, Access>) -> Result<(), Failure> {
        let before = self.read_peers()?;
        let friend = |(id, access): (&DeviceId, &Access)| {
            let (name, addr) = before.get(id).cloned().map_or((None, None), |peer| (peer.name, peer.addr));
            (*id, TrustedPeer { access: *access, name, addr })
        };
        self.write_peers(&peers.iter().map(friend).collect())
    }

    pub(super) fn set_name(&self, device: DeviceId, name: &str) -> Result<(), Failure> {
        self.change_peer(device, |peer| peer.name = Some(name.to_owned()))
    }

    pub(super) fn record_addr(&self, device: DeviceId, addr: &str) -> Result<(), Failure> {
        self.change_peer(device, |peer| peer.addr = Some(addr.to_owned()))
    }

    fn change_peer(&self, device: DeviceId, change: impl FnOnce(&mut TrustedPeer)) -> Result<(), Failure> {
        let mut peers = self.read_peers()?;
        if let Some(peer) = peers.get_mut(&device) {
            change(peer);
        }
        self.write_peers(&peers)
    }

    fn write_peers(&self, peers: &BTreeMap<DeviceId, TrustedPeer>) -> Result<(), Failure> {
        let line = |(id, peer): (&DeviceId, &TrustedPeer)| {
            let TrustedPeer { access, name, addr } = peer.clone();
            let peer = PeerRecord { id: id.to_string(), read_only: access == Access::ReadOnly, name, addr };
            serde_json::to_string(&peer).expect("a peer is JSON") + "\n"
        };
        write(&self.peers_path(), peers.iter().map(line).collect::<String>().as_bytes(), 0o600)
    }

    pub(super) fn peers_path(&self) -> PathBuf {
        self.root.join(".sync/peers.jsonl")
    }
}

impl DirLock {
    /// Records a clean shutdown and releases the lock.
    pub(super) fn release(self) {
        if fs::read(&self.boot).is_ok_and(|boot| boot == boot_id()) {
            // If the removal fails, the next reboot looks like a power failure. That only causes an unnecessary check of all files.
            let _ = fs::remove_file(&self.boot);
        }
    }
}

/// Locks the directory against other processes until the returned file is closed.
fn lock(root: &Path) -> Result<File, Failure> {
    let path = root.join(".sync/lock");
    let lock = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
    let lock = lock.map_err(|error| path_error("open", &path, &error))?;
    let mut retries = 0..LOCK_RETRIES;
    while flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
        // Retry if the obstacle was only the shared lock that `is_locked` takes for a moment in another process.
        if is_locked(root) || retries.next().is_none() {
            return Err(Failure::local(format!("another sync-peer process uses {}: stop it first", root.display())));
        }
        std::thread::park_timeout(LOCK_RETRY_INTERVAL);
    }
    Ok(lock)
}

/// Returns true if a process holds the lock of the directory.
pub(super) fn is_locked(root: &Path) -> bool {
    File::open(root.join(".sync/lock"))
        .is_ok_and(|lock| flock(&lock, FlockOperation::NonBlockingLockShared) == Err(Errno::WOULDBLOCK))
}

/// Returns true if `.sync` contains only the leftovers of an `init` that failed, for example on a full disk. `init` may then run again.
fn is_unfinished(own: &Path) -> bool {
    let first = ["key", "key.new", "folder.new"];
    fs::read_dir(own).is_ok_and(|mut names| {
        names.all(|name| name.is_ok_and(|name| first.iter().any(|own| name.file_name() == *own)))
    })
}

/// Returns the kernel's boot id, which changes at each reboot.
fn boot_id() -> Vec<u8> {
    fs::read("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

/// Returns the nearest synchronised directory that contains `root`.
fn outer(root: &Path) -> Option<PathBuf> {
    let root = root.canonicalize().ok()?;
    root.ancestors().skip(1).find(|outer| outer.join(".sync/folder.json").exists()).map(Path::to_path_buf)
}

fn read_folder(root: &Path) -> Result<Folder, Failure> {
    let path = root.join(".sync/folder.json");
    let text = fs::read(&path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound if !root.exists() => Failure::local(format!("{} does not exist", root.display())),
        io::ErrorKind::NotFound if let Some(outer) = outer(root) => Failure::local(format!(
            "{} is not prepared for synchronisation. Mount its disk if that is missing, or else pass {}, the synchronised directory around it",
            root.display(),
            outer.display()
        )),
        io::ErrorKind::NotFound => Failure::local(format!(
            "{} is not prepared for synchronisation. Mount its disk if that is missing, or else run sync-peer init {}",
            root.display(),
            root.display()
        )),
        _ => path_error("read", &path, &error),
    })?;
    let folder: Folder = serde_json::from_slice(&text).map_err(|error| path_error("read", &path, &error))?;
    if folder.format > FORMAT {
        return Err(Failure::local(format!(
            "{} has format {}, and this sync-peer supports only format {FORMAT}: use a newer version",
            path.display(),
            folder.format
        )));
    }
    Ok(folder)
}

/// Creates `.sync/.gitignore`, so that `git add` and `git clean` ignore the key.
fn hide_from_git(root: &Path) -> Result<(), Failure> {
    let path = root.join(".sync/.gitignore");
    if path.exists() { Ok(()) } else { write(&path, b"*\n", 0o600) }
}

fn write_folder(root: &Path, folder: &Folder) -> Result<(), Failure> {
    let json = serde_json::to_string(folder).expect("a folder is JSON") + "\n";
    write(&root.join(".sync/folder.json"), json.as_bytes(), 0o600)
}

/// Replaces the file atomically and durably.
pub(super) fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<(), Failure> {
    let new = path.with_extension("new");
    let written = || -> io::Result<()> {
        let _ = fs::remove_file(&new);
        let mut file = OpenOptions::new().create_new(true).write(true).mode(mode).open(&new)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&new, path)?;
        path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
    };
    written().map_err(|error| path_error("write", path, &error))
}

pub(super) fn path_error(what: &str, path: &Path, error: &dyn std::fmt::Display) -> Failure {
    Failure::local(format!("cannot {what} {}: {error}", path.display()))
}
