//! `restore --with`: copies versions out of the other directory. No engine runs, so that directory learns nothing of the damage here, and
//! this one need not be prepared.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::timeout;

use super::messages::{LONG_TIMEOUT, Name, Query, QueryError, in_thread, receive_list, send, send_list};
use super::side;
use crate::folder::{Disk, FileSystem, Hasher, IgnoreRules, Kind, MAX_CHUNK, Stat};
use crate::merge::{ContentId, Entry, MAX_NAME, RelPath};
use crate::peer::error::cannot;
use crate::peer::past::size_of;
use crate::peer::survey::{Version, content};
use netbelt_base::ssh::Ssh;

/// The default rules ignore this name.
const TEMPORARY: &[u8] = b".sync-peer-restore.tmp~";
const LACKING: &str =
    "this version has expired in the other directory, or never arrived, or is damaged: try another --at";
const OUTDATED: &str = "its last version has never arrived in the other directory, so an earlier one was used";

pub struct Selection {
    pub path: RelPath,
    pub at: Option<String>,
    /// Selects the local changes that a mirror has reverted.
    pub reverted: bool,
}

pub enum Outcome {
    /// `kept` is the new name of a replaced version that the other directory lacks.
    Restored {
        kept: Option<RelPath>,
    },
    Failed(String),
}

struct Job {
    path: RelPath,
    entry: Entry,
    /// The local state, with the content of a file.
    found: Option<(Stat, Option<ContentId>)>,
}

impl Job {
    fn needs_content(&self) -> bool {
        self.entry.content().is_some_and(|content| self.found.is_none_or(|(_, found)| found != Some(content)))
    }

    fn replaced(&self) -> Option<(ContentId, u64)> {
        let (stat, content) = self.found?;
        content.filter(|content| self.entry.content() != Some(*content)).map(|content| (content, stat.size))
    }
}

/// Writes the selected versions into `root`, which gets `mode` if it is new. Reports each path that differed.
pub(super) async fn retrieve(
    ssh: &mut Ssh,
    (root, mode): (&Path, Option<u32>),
    Selection { path, at, reverted }: Selection,
    mut report: impl FnMut(&RelPath, Outcome),
) -> Result<(), QueryError> {
    let (to, from) = (&mut ssh.input, &mut ssh.output.0);
    send(to, &Query::Retrieve { path: Name(path.clone()), at, reverted }).await?;
    let versions: Vec<(Name, Version)> = receive_list(from).await?;
    let outdated: Vec<Name> = receive_list(from).await?;
    if versions.iter().any(|(Name(at), _)| at.is_root() || *at != path && !at.is_below(&path)) {
        return Err(io::Error::from(io::ErrorKind::InvalidData).into());
    }
    side::create(root, mode)?;
    let disk = Disk::open(root).map_err(cannot("open", root))?;
    let (jobs, disk) = in_thread(move || Ok((plan(&disk, &path, versions), disk))).await?;
    send_list(to, jobs.iter().filter_map(Job::replaced)).await?;
    let are_kept: Vec<bool> = receive_list(from).await?;
    let kept: BTreeSet<_> =
        jobs.iter().filter_map(Job::replaced).zip(are_kept).filter(|it| it.1).map(|it| it.0).collect();
    let needed = jobs.iter().filter(|job| job.needs_content());
    send_list(to, needed.map(|job| (job.entry.content(), size_of(&job.entry)))).await?;

    let mut directories = BTreeSet::new();
    for job in &jobs {
        disk.forget_names();
        let temp = Temporary::beside(&disk, &job.path);
        let temp = if job.needs_content() { download(from, temp, &job.entry).await? } else { temp };
        let is_dispensable = job.replaced().is_some_and(|replaced| kept.contains(&replaced));
        match temp.and_then(|temp| temp.place(job, is_dispensable)) {
            Ok(kept) => {
                directories.extend(job.path.ancestors());
                report(&job.path, Outcome::Restored { kept });
            }
            Err(error) => report(&job.path, Outcome::Failed(error.to_string())),
        }
    }
    outdated.iter().for_each(|path| report(&path.0, Outcome::Failed(OUTDATED.to_owned())));
    Ok(directories.iter().try_for_each(|directory| disk.sync_directory(directory)).map_err(cannot("flush", root))?)
}

/// Returns the versions from which the disk differs.
fn plan(disk: &Disk, named: &RelPath, versions: Vec<(Name, Version)>) -> Vec<Job> {
    let (rules, _) = IgnoreRules::read(disk).unwrap_or_default();
    let job = |(Name(path), Version(entry))| {
        let found = disk.stat(&path).ok().map(|stat| (stat, (stat.kind == Kind::File).then(|| content(disk, &path))));
        let is_done = found.is_some_and(|(stat, found)| match &entry {
            // Older rules would release ignored files.
            _ if path != *named && !rules.levels_of(&path).is_empty() => true,
            Entry::File { content, mode, mtime, .. } => {
                (found, stat.mode & 0o777, stat.mtime) == (Some(*content), *mode, *mtime)
            }
            Entry::Directory { mode } => stat.kind == Kind::Directory && stat.mode & 0o777 == *mode,
            Entry::Symlink { target } => disk.read_link(&path).is_ok_and(|found| found == *target),
        });
        (!is_done).then_some(Job { path, entry, found })
    };
    versions.into_iter().filter_map(job).collect()
}

/// Reads one content to its end, even if it cannot be written. The outer error is that of the connection.
async fn download<'a>(
    from: &mut (impl AsyncRead + Unpin),
    temp: io::Result<Temporary<'a>>,
    entry: &Entry,
) -> io::Result<io::Result<Temporary<'a>>> {
    let Entry::File { content, size, mode, mtime } = *entry else { return Ok(temp) };
    let mut open = temp.and_then(|temp| Ok((temp.change(|| temp.disk.create(&temp.path))?, temp)));
    let (mut hasher, mut piece, mut offset) = (Hasher::new(size), Vec::new(), 0);
    while let length @ 1.. = timeout(LONG_TIMEOUT, from.read_u32()).await?? {
        if length > MAX_CHUNK || u64::from(length) > size - offset {
            return Err(io::ErrorKind::InvalidData.into());
        }
        piece.resize(length as usize, 0);
        timeout(LONG_TIMEOUT, from.read_exact(&mut piece)).await??;
        hasher.update(&piece);
        if piece.iter().any(|byte| *byte != 0) {
            open = open.and_then(|(file, temp)| temp.disk.write_at(&file, &piece, offset).map(|()| (file, temp)));
        }
        offset += u64::from(length);
    }
    Ok(open.and_then(|(file, temp)| {
        hasher.finish().filter(|manifest| manifest.content() == content).ok_or_else(|| io::Error::other(LACKING))?;
        temp.disk.set_len(&file, size)?;
        temp.disk.set_attributes(&file, mode, mtime)?;
        if !temp.disk.send_to_device(&file)? {
            temp.disk.sync(&file)?;
        }
        Ok(temp)
    }))
}

/// A name beside the path to restore. Its file is removed when the value is dropped.
struct Temporary<'a> {
    disk: &'a Disk,
    parent: RelPath,
    path: RelPath,
}

impl<'a> Temporary<'a> {
    /// Creates the missing directories above `path`.
    fn beside(disk: &'a Disk, path: &RelPath) -> io::Result<Self> {
        side::create_parents(disk, path)?;
        let parent = path.parent().unwrap_or_default();
        let temp = Self { disk, path: parent.join(TEMPORARY).map_err(io::Error::other)?, parent };
        temp.remove(); // a killed restore may have left it
        Ok(temp)
    }

    fn change<T>(&self, act: impl Fn() -> io::Result<T>) -> io::Result<T> {
        self.disk.write_into(&self.parent, act)
    }

    fn remove(&self) {
        let _ = self.change(|| self.disk.remove_file(&self.path)); // it is usually missing
    }

    /// Gives the path its entry. Returns the new name of the previous one, unless that `is_dispensable` and has not changed since.
    fn place(&self, job: &Job, is_dispensable: bool) -> io::Result<Option<RelPath>> {
        let (disk, path) = (self.disk, &job.path);
        let now = disk.stat(path).ok();
        match job.entry {
            Entry::Directory { mode } if now.is_some_and(|stat| stat.kind == Kind::Directory) => {
                return disk.set_mode(path, mode).map(|()| None);
            }
            Entry::File { mode, mtime, .. } if !job.needs_content() => {
                return disk.set_mode(path, mode).and_then(|()| disk.set_mtime(path, mtime)).map(|()| None);
            }
            Entry::File { .. } if is_dispensable && now == job.found.map(|(stat, _)| stat) => {
                disk.copy_unsynchronised(path, &self.path);
                return self.change(|| disk.rename_over(&self.path, path)).map(|()| None);
            }
            _ => {}
        }
        let kept = now.map(|_| self.move_away(path)).transpose()?;
        self.change(|| match &job.entry {
            Entry::File { .. } => disk.rename_new(&self.path, path),
            Entry::Directory { mode } => disk.make_directory(path, *mode),
            Entry::Symlink { target } => disk.make_symlink(path, target),
        })?;
        Ok(kept)
    }

    /// The rules for a file also cover `NAME.orig`, and the default rules cover the numbered names.
    fn move_away(&self, path: &RelPath) -> io::Result<RelPath> {
        for suffix in [".orig".to_owned()].into_iter().chain((1..1000).map(|number| format!(".~{number}~"))) {
            let stem = &path.name()[..path.name().len().min(MAX_NAME - suffix.len())];
            let kept = self.parent.join(&[stem, suffix.as_bytes()].concat()).map_err(io::Error::other)?;
            match self.change(|| self.disk.rename_new(path, &kept)) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                moved => return moved.map(|()| kept),
            }
        }
        Err(io::ErrorKind::AlreadyExists.into())
    }
}

impl Drop for Temporary<'_> {
    fn drop(&mut self) {
        self.remove();
    }
}
