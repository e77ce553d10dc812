//! Puts one version into its directory. An entry is complete, with its attributes, before it gets its name.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::sync::LazyLock;

use netbelt_os::folder::is_root;
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};

use super::node::{Node, type_and_numbers};
use super::plan::{Job, Method};
use crate::folder::attributes::{Omitted, Wanted};
use crate::folder::staging::{Metadata, Unopenable, set_file_time};
use crate::folder::{Disk, FileSystem, Kind, Stat};
use crate::merge::{MAX_NAME, RelPath};
use crate::peer::survey::content;
use crate::peer::with::side;

/// The default rules ignore the names that start with this.
const PREFIX: &str = ".sync-peer-restore.";

/// The numbers in the temporary names of the first thread. Each worker has a higher one.
const STAGING: usize = 0;
const ENTRY: usize = 1;
pub(super) const FIRST_WORKER: usize = 2;

/// The start of this restore's temporary names. Restores in two containers can have the same process id, so it also has a random part.
static OWN_PREFIX: LazyLock<String> = LazyLock::new(|| {
    format!("{PREFIX}{}.{:016x}.", std::process::id(), getrandom::u64().expect("the system has randomness"))
});

pub(super) fn temporary_name(number: usize) -> RelPath {
    RelPath::new(format!("{}{number}.tmp~", *OWN_PREFIX)).expect("the name is valid")
}

pub(super) fn remove_temporary(disk: &Disk, temp: &RelPath) -> io::Result<()> {
    if disk.stat(temp)?.kind == Kind::Directory { disk.remove_staging(temp) } else { disk.remove_file(temp) }
}

/// Returns true for a temporary entry of a restore that no longer runs.
fn is_leftover(name: &[u8]) -> bool {
    let Some(name) =
        str::from_utf8(name).ok().filter(|name| name.ends_with(".tmp~") && !name.starts_with(&*OWN_PREFIX))
    else {
        return false;
    };
    let is_running = |rest: &str| match Vec::from_iter(rest.split('.'))[..] {
        [pid, _, _, _] if pid != std::process::id().to_string() => pid
            .parse()
            .ok()
            .filter(|pid| *pid > 0)
            .and_then(Pid::from_raw)
            .is_some_and(|pid| test_kill_process(pid) != Err(Errno::SRCH)),
        _ => false,
    };
    name.strip_prefix(PREFIX).is_some_and(|rest| !is_running(rest))
}

pub(super) fn name(bytes: &[u8]) -> io::Result<RelPath> {
    RelPath::from_slice(bytes).map_err(io::Error::other)
}

/// Gives a file its time, its permissions and its attributes.
pub(super) fn finish(disk: &Disk, file: &File, metadata: Metadata<'_>) -> io::Result<BTreeSet<Omitted>> {
    let Metadata { mode, mtime, wanted } = metadata;
    let mtime = mtime.expect("a regular file has a time");
    let Some(wanted) = wanted else {
        disk.set_attributes(file, mode, mtime)?;
        return Ok(BTreeSet::new());
    };
    set_file_time(file, mtime)?;
    wanted.apply(file, mode)
}

/// The open directory of some paths to restore.
pub(super) struct Directory<'a> {
    top: &'a Disk,
    pub(super) path: RelPath,
    /// Has this directory as its root.
    pub(super) disk: Disk,
    pub(super) device: u64,
    /// False if each change makes the directory writable for a moment.
    pub(super) is_writable: bool,
    /// True if a `chmod` of a new directory could clear an inherited setgid bit for good.
    pub(super) may_lose_setgid: bool,
    temp: RelPath,
}

impl<'a> Directory<'a> {
    /// Creates the missing directories above `entry`.
    pub(super) fn around(top: &'a Disk, entry: &RelPath) -> io::Result<Self> {
        side::create_parents(top, entry)?;
        let path = entry.parent().unwrap_or_default();
        let Stat { device, mode, .. } = top.stat(&path)?;
        let is_writable = mode & 0o700 == 0o700 || is_root();
        let may_lose_setgid = mode & 0o2000 != 0 && !is_root();
        let disk = top.open_below(&path)?;
        Ok(Self { top, path, disk, device, is_writable, may_lose_setgid, temp: temporary_name(ENTRY) })
    }

    /// Removes the temporary entries of killed restores.
    pub(super) fn clean(&self) {
        for found in self.top.names(&self.path).unwrap_or_default() {
            if is_leftover(&found)
                && let Ok(temp) = name(&found)
            {
                self.remove(&temp);
            }
        }
    }

    fn change<T>(&self, act: impl Fn(&Disk) -> io::Result<T>) -> io::Result<T> {
        self.top.write_into(&self.path, || act(&self.disk))
    }

    pub(super) fn remove(&self, temp: &RelPath) {
        let _ = self.change(|disk| remove_temporary(disk, temp)); // the next restore tries again
    }

    /// Makes a replaced version private. It may be a tampered program with setuid, or its directory may have been closed before.
    fn close(&self, kept: &RelPath) {
        if let Ok(stat) = self.disk.stat(kept)
            && (stat.kind == Kind::Directory || (stat.kind == Kind::File && stat.links == 1))
        {
            let _ = self.disk.set_mode(kept, stat.mode & 0o700); // only its owner can
        }
    }

    /// Returns the new path. The rules for a file also cover `NAME.orig`, and the default rules cover the numbered names.
    fn move_away(&self, entry: &RelPath) -> io::Result<RelPath> {
        for suffix in [".orig".to_owned()].into_iter().chain((1..1000).map(|number| format!(".~{number}~"))) {
            let stem = &entry.name()[..entry.name().len().min(MAX_NAME - suffix.len())];
            let kept = name(&[stem, suffix.as_bytes()].concat())?;
            match self.change(|disk| disk.rename_new(entry, &kept)) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                moved => {
                    return moved
                        .and_then(|()| self.path.join(kept.name()).map_err(io::Error::other))
                        .inspect(|_| self.close(&kept));
                }
            }
        }
        Err(io::ErrorKind::AlreadyExists.into())
    }
}

/// The temporary entry of a directory. It is removed when the value is dropped.
pub(super) struct Temporary<'a> {
    pub(super) directory: &'a Directory<'a>,
    exists: bool,
    pub(super) omitted: BTreeSet<Omitted>,
}

impl<'a> Temporary<'a> {
    pub(super) const fn new(directory: &'a Directory<'a>) -> Self {
        Self { directory, exists: false, omitted: BTreeSet::new() }
    }

    pub(super) fn create(&mut self) -> io::Result<File> {
        self.exists = true;
        self.directory.change(|disk| disk.create(&self.directory.temp))
    }

    pub(super) fn inode(&self) -> io::Result<u64> {
        Ok(self.directory.disk.stat(&self.directory.temp)?.inode)
    }

    /// Gives the file its attributes, after its content.
    pub(super) fn finish(&mut self, file: &File, job: &Job) -> io::Result<()> {
        let disk = &self.directory.disk;
        self.omitted.extend(finish(disk, file, job.metadata())?);
        // A power failure must not leave an empty file in place of the user's. New files are flushed together at the end.
        if (job.found.is_some() || job.method == Method::FirstName) && !disk.send_to_device(file)? {
            disk.sync(file)?;
        }
        Ok(())
    }

    /// Creates the link or the special file of `job`, with its attributes. Returns false if the system or the disk rejects a special file.
    pub(super) fn make_unopenable(&mut self, job: &Job) -> io::Result<bool> {
        self.exists = true;
        match &job.node {
            Node::Symlink { target, .. } => self.make_symlink(job, target).map(|()| true),
            Node::Special { kind, .. } => {
                let (kind, numbers) = type_and_numbers(*kind);
                match self.make_privately(job, Unopenable::Special { kind, numbers }) {
                    Err(error) if is_rejection(&error) => Ok(false),
                    made => made.map(|()| true),
                }
            }
            Node::File { .. } | Node::Directory { .. } => unreachable!("these can be opened"),
        }
    }

    fn make_symlink(&mut self, job: &Job, target: &[u8]) -> io::Result<()> {
        let directory @ Directory { disk, temp, .. } = self.directory;
        if job.wanted.as_ref().is_some_and(Wanted::has_extended) {
            if self.make_privately(job, Unopenable::Symlink { target }).is_ok() {
                return Ok(());
            }
            self.omitted.insert(Omitted::ExtendedAttributes);
        }
        directory.change(|disk| disk.make_symlink(temp, target))?;
        if job.node.mtime().is_some_and(|mtime| disk.set_mtime(temp, mtime).is_err()) {
            self.omitted.insert(Omitted::Time);
        }
        if let Some(wanted) = &job.wanted {
            self.omitted.extend(disk.apply_to_symlink(temp, wanted)?);
        }
        Ok(())
    }

    /// The attributes of `entry` need its name, so it gets them where no other user can replace it with a link.
    fn make_privately(&mut self, job: &Job, entry: Unopenable<'_>) -> io::Result<()> {
        let private = temporary_name(STAGING);
        let omitted = self.directory.change(|disk| {
            let made = disk.make_staging(&private);
            let made = made.and_then(|staging| staging.make_for(entry, job.metadata(), disk, &self.directory.temp));
            let _ = disk.remove_staging(&private); // the next restore tries again
            made
        })?;
        self.omitted.extend(omitted);
        Ok(())
    }

    /// Makes it a further name of the entry that this restore has written to `first`, or else a copy.
    pub(super) fn link(&mut self, job: &Job, first: &RelPath, inode: u64) -> io::Result<()> {
        let directory @ Directory { top, disk, temp, .. } = self.directory;
        let changed = || io::Error::other(format!("its other name {first} has changed meanwhile"));
        self.exists = directory.change(|disk| top.link(first, disk, temp)).is_ok();
        if self.exists {
            return if self.inode()? == inode { Ok(()) } else { Err(changed()) };
        }
        self.omitted.insert(Omitted::HardLink);
        if job.node.content().is_none() {
            let is_made = self.make_unopenable(job)?;
            return if is_made { Ok(()) } else { Err(io::Error::other("its disk rejects special files")) };
        }
        let from = top.open(first)?;
        let to = self.create()?;
        disk.copy(&from, 0..disk.stat_file(&from)?.size, &to, 0)?;
        if Some(content(disk, temp)) != job.node.content() {
            return Err(changed());
        }
        self.finish(&to, job)
    }

    /// Gives the path its entry. Returns the new path of the previous one, unless that `is_dispensable` and has not changed since.
    pub(super) fn place(&mut self, job: &Job, is_dispensable: bool) -> io::Result<Option<RelPath>> {
        let directory @ Directory { disk, temp, .. } = self.directory;
        let path = &name(job.path.name())?;
        let wanted = job.wanted.as_ref();
        let create = |disk: &Disk| {
            let Node::Directory { mode, .. } = job.node else { return disk.rename_new(temp, path) };
            let parent = || Some(disk.attributes_of_root().ok()?.1);
            disk.make_directory(path, if wanted.is_none_or(|it| it.is_inherited_from(parent)) { mode } else { 0o700 })
        };
        let mut kept = None;
        if job.found.is_some() || directory.change(create).is_err() {
            let now = disk.stat(path).ok();
            match job.node {
                Node::Directory { mode, .. } if now.is_some_and(|stat| stat.kind == Kind::Directory) => {
                    if wanted.is_none() {
                        disk.set_mode(path, mode)?;
                    }
                }
                Node::Symlink { .. } | Node::Special { .. } if job.node.is_same_unopenable(disk, path) => {
                    directory.change(|disk| disk.rename_over(temp, path))?;
                }
                Node::File { .. } if job.method == Method::InPlace => {
                    let file = disk.open(path)?;
                    if wanted.is_some() && !is_unchanged(job, disk.stat_file(&file).ok()) {
                        return Err(io::Error::other("it has changed meanwhile"));
                    }
                    self.omitted = finish(disk, &file, job.metadata())?;
                }
                Node::File { .. } if (is_dispensable || job.has_data()) && is_unchanged(job, now) => {
                    if wanted.is_none() {
                        disk.copy_unsynchronised(path, temp);
                    }
                    directory.change(|disk| disk.rename_over(temp, path))?;
                }
                // A whiteout in place of a file that the backup has, for example.
                Node::Special { .. } if is_dispensable && is_unchanged(job, now) => {
                    directory.change(|disk| disk.rename_over(temp, path))?;
                }
                _ => {
                    kept = now.map(|_| directory.move_away(path)).transpose()?;
                    directory.change(create)?;
                }
            }
        }
        self.exists = false;
        if let Node::Directory { mode, .. } = job.node
            && let Some(wanted) = wanted
        {
            self.omitted = disk.apply_to_directory(path, mode, wanted)?;
        }
        Ok(kept)
    }
}

/// Containers, overlayfs and FAT answer `mknod` with `EPERM`.
fn is_rejection(error: &io::Error) -> bool {
    let rejections = [Errno::PERM, Errno::NOSYS, Errno::NOTSUP, Errno::OPNOTSUPP];
    error.kind() == io::ErrorKind::Unsupported || Errno::from_io_error(error).is_some_and(|it| rejections.contains(&it))
}

fn is_unchanged(job: &Job, now: Option<Stat>) -> bool {
    // The replacement of one name changes the ctime of the others.
    let alike = |found: Stat, now: Stat| {
        if found.links > 1 { Stat { ctime: now.ctime, links: now.links, ..found } } else { found }
    };
    job.found.zip(now).is_some_and(|(found, now)| alike(found.stat, now) == now)
}

impl Drop for Temporary<'_> {
    fn drop(&mut self) {
        if self.exists {
            self.directory.remove(&self.directory.temp);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_of_ended_restores_are_leftovers() {
        let of = |pid: u32| format!("{PREFIX}{pid}.00.1.tmp~");
        let names = [of(std::process::id()), of(i32::MAX as u32), format!("{PREFIX}2.tmp~"), format!("{PREFIX}tmp~")];
        assert!(names.iter().all(|name| is_leftover(name.as_bytes())));
        let names = [of(std::os::unix::process::parent_id()), temporary_name(2).to_string(), "a.tmp~".to_owned()];
        assert!(!names.iter().any(|name| is_leftover(name.as_bytes())));
    }
}
