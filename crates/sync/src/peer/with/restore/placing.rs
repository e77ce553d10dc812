//! Puts one version into its directory. A file is complete, with its attributes, before it gets its name.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::sync::LazyLock;

use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};

use super::plan::{Job, Method};
use crate::folder::attributes::{Omitted, Wanted, is_root};
use crate::folder::{Disk, FileSystem, Kind, Stat};
use crate::merge::{Entry, MAX_NAME, RelPath, WallTime};
use crate::peer::survey::content;
use crate::peer::with::side;

/// The default rules ignore the names that start with this.
const PREFIX: &str = ".sync-peer-restore.";

/// The start of this restore's temporary names. Restores in two containers can have the same process id, so it also has a random part.
static OWN_PREFIX: LazyLock<String> = LazyLock::new(|| {
    format!("{PREFIX}{}.{:016x}.", std::process::id(), getrandom::u64().expect("the system has randomness"))
});

/// Returns the name of the temporary file of one thread.
pub(super) fn temporary_name(thread: u8) -> io::Result<RelPath> {
    name(format!("{}{thread}.tmp~", *OWN_PREFIX).as_bytes())
}

/// Returns true for the temporary file of a restore that no longer runs.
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
pub(super) fn finish(
    disk: &Disk,
    file: &File,
    mode: u32,
    mtime: WallTime,
    wanted: Option<&Wanted>,
) -> io::Result<BTreeSet<Omitted>> {
    disk.set_attributes(file, if wanted.is_some() { 0o600 } else { mode }, mtime)?;
    wanted.map_or_else(|| Ok(BTreeSet::new()), |wanted| wanted.apply(file, mode))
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
    temp: RelPath,
}

impl<'a> Directory<'a> {
    /// Creates the missing directories above `entry`.
    pub(super) fn around(top: &'a Disk, entry: &RelPath) -> io::Result<Self> {
        side::create_parents(top, entry)?;
        let path = entry.parent().unwrap_or_default();
        let Stat { device, mode, .. } = top.stat(&path)?;
        let is_writable = mode & 0o700 == 0o700 || is_root();
        Ok(Self { top, disk: top.open_below(&path)?, device, is_writable, temp: temporary_name(1)?, path })
    }

    /// Removes the temporary files of killed restores.
    pub(super) fn clean(&self) {
        let names = self.top.names(&self.path).unwrap_or_default();
        names.iter().filter(|it| is_leftover(it)).filter_map(|it| name(it).ok()).for_each(|temp| self.remove(&temp));
    }

    fn change<T>(&self, act: impl Fn(&Disk) -> io::Result<T>) -> io::Result<T> {
        self.top.write_into(&self.path, || act(&self.disk))
    }

    pub(super) fn remove(&self, temp: &RelPath) {
        let _ = self.change(|disk| disk.remove_file(temp)); // the next restore tries again
    }

    /// Makes a replaced version private. It may be a tampered program with setuid, or its directory may have been closed before.
    fn close(&self, kept: &RelPath) {
        if let Ok(stat) = self.disk.stat(kept)
            && (stat.kind == Kind::Directory || stat.kind == Kind::File && stat.links == 1)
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

/// The temporary file of a directory. It is removed when the value is dropped.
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
        let (Entry::File { mode, mtime, .. }, disk) = (&job.entry, &self.directory.disk) else { return Ok(()) };
        self.omitted.extend(finish(disk, file, *mode, *mtime, job.wanted.as_ref())?);
        // A power failure must not leave an empty file in place of the user's. New files are flushed together at the end.
        if (job.found.is_some() || job.method == Method::DownloadFirstName) && !disk.send_to_device(file)? {
            disk.sync(file)?;
        }
        Ok(())
    }

    /// Makes it a further name of the file that this restore has written to `first`, or else a copy.
    pub(super) fn link(&mut self, job: &Job, first: &RelPath, inode: u64) -> io::Result<()> {
        let directory @ Directory { top, disk, temp, .. } = self.directory;
        self.exists = directory.change(|disk| top.link(first, disk, temp)).is_ok();
        let is_intact = if self.exists {
            self.inode()? == inode
        } else {
            let (from, to) = (top.open(first)?, self.create()?);
            disk.copy(&from, 0..disk.stat_file(&from)?.size, &to, 0)?;
            let is_intact = Some(content(disk, temp)) == job.entry.content();
            if is_intact {
                self.omitted.insert(Omitted::HardLink);
                self.finish(&to, job)?;
            }
            is_intact
        };
        if is_intact { Ok(()) } else { Err(io::Error::other(format!("its other name {first} has changed meanwhile"))) }
    }

    /// Gives the path its entry. Returns the new path of the previous one, unless that `is_dispensable` and has not changed since.
    pub(super) fn place(&mut self, job: &Job, is_dispensable: bool) -> io::Result<Option<RelPath>> {
        let directory @ Directory { disk, temp, .. } = self.directory;
        let (path, wanted) = (&name(job.path.name())?, job.wanted.as_ref());
        let create = |disk: &Disk| match &job.entry {
            Entry::File { .. } => disk.rename_new(temp, path),
            Entry::Directory { mode } => {
                let parent = || Some(disk.attributes(&RelPath::root(), false).ok()?.1);
                disk.make_directory(
                    path,
                    if wanted.is_none_or(|it| it.is_inherited_from(parent)) { *mode } else { 0o700 },
                )
            }
            Entry::Symlink { target } => disk.make_symlink(path, target),
        };
        let mut kept = None;
        if job.found.is_some() || directory.change(create).is_err() {
            let now = disk.stat(path).ok();
            match &job.entry {
                Entry::Directory { mode } if now.is_some_and(|stat| stat.kind == Kind::Directory) => {
                    wanted.map_or_else(|| disk.set_mode(path, *mode), |_| Ok(()))?;
                }
                Entry::Symlink { target } if disk.read_link(path).is_ok_and(|found| found == *target) => {}
                Entry::File { mode, mtime, .. } if job.method == Method::InPlace => {
                    let file = disk.open(path)?;
                    if wanted.is_some() && !is_unchanged(job, disk.stat_file(&file).ok()) {
                        return Err(io::Error::other("it has changed meanwhile"));
                    }
                    self.omitted = finish(disk, &file, *mode, *mtime, wanted)?;
                }
                Entry::File { .. } if (is_dispensable || job.has_content()) && is_unchanged(job, now) => {
                    if wanted.is_none() {
                        disk.copy_unsynchronised(path, temp);
                    }
                    directory.change(|disk| disk.rename_over(temp, path))?;
                }
                _ => {
                    kept = now.map(|_| directory.move_away(path)).transpose()?;
                    directory.change(create)?;
                }
            }
        }
        self.exists = false;
        match (&job.entry, wanted) {
            (Entry::Directory { mode }, Some(wanted)) => self.omitted = disk.apply_to_directory(path, *mode, wanted)?,
            (Entry::Symlink { .. }, Some(wanted)) => self.omitted = disk.apply_to_symlink(path, wanted)?,
            (Entry::File { .. }, _) | (_, None) => {}
        }
        Ok(kept)
    }
}

fn is_unchanged(job: &Job, now: Option<Stat>) -> bool {
    // The replacement of one name changes the ctime of the others.
    let alike = |found: Stat, now: Stat| {
        if found.links > 1 { Stat { ctime: now.ctime, links: now.links, ..found } } else { found }
    };
    job.found.zip(now).is_some_and(|((found, _), now)| alike(found, now) == now)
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
        let names =
            [of(std::os::unix::process::parent_id()), temporary_name(2).unwrap().to_string(), "a.tmp~".to_owned()];
        assert!(!names.iter().any(|name| is_leftover(name.as_bytes())));
    }
}
