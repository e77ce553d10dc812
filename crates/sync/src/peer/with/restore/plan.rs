//! Compares the selected versions with the disk.

use std::collections::{BTreeMap, BTreeSet};

use crate::folder::attributes::Wanted;
use crate::folder::{Disk, FileSystem, IgnoreRules, Kind, Stat};
use crate::merge::{ContentId, Entry, RelPath};
use crate::peer::survey::content;

const MAX_SMALL_FILE_BYTES: u64 = 64 << 10;

pub(super) struct Version {
    pub(super) path: RelPath,
    pub(super) entry: Entry,
    /// `None` if the other directory keeps no attributes.
    pub(super) wanted: Option<Wanted>,
    /// Equal for the hard links of one file.
    pub(super) file: Option<RelPath>,
    /// True for a directory above the selected path. It is only created.
    pub(super) is_parent: bool,
}

/// How a regular file gets its version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    /// The file has the content. This is also the method for all that is no regular file.
    InPlace,
    Download,
    /// Like `Download`, and later jobs link to it.
    DownloadFirstName,
    /// Links to the file of the job with this number.
    Link(usize),
}

pub(super) struct Job {
    pub(super) path: RelPath,
    pub(super) entry: Entry,
    pub(super) wanted: Option<Wanted>,
    /// The local state, with the content of a file.
    pub(super) found: Option<(Stat, Option<ContentId>)>,
    pub(super) method: Method,
}

impl Job {
    pub(super) const fn needs_content(&self) -> bool {
        matches!(self.method, Method::Download | Method::DownloadFirstName)
    }

    pub(super) fn is_small_and_new(&self) -> bool {
        self.found.is_none()
            && self.method == Method::Download
            && matches!(self.entry, Entry::File { size: ..=MAX_SMALL_FILE_BYTES, .. })
    }

    pub(super) fn has_content(&self) -> bool {
        self.entry.content().is_some() && self.found.is_some_and(|(_, found)| found == self.entry.content())
    }

    pub(super) fn replaced(&self) -> Option<(ContentId, u64)> {
        let (stat, content) = self.found?;
        content.filter(|content| self.entry.content() != Some(*content)).map(|content| (content, stat.size))
    }

    /// Returns true if at most the mode, the time and the attributes differ.
    fn has_data(&self, disk: &Disk) -> bool {
        match &self.entry {
            Entry::File { .. } => self.has_content(),
            Entry::Directory { .. } => self.found.is_some_and(|(stat, _)| stat.kind == Kind::Directory),
            Entry::Symlink { target } => disk.read_link(&self.path).is_ok_and(|found| found == *target),
        }
    }

    fn is_done(&self, disk: &Disk) -> bool {
        let Some((stat, _)) = self.found else { return false };
        let has_status = match &self.entry {
            Entry::File { mode, mtime, .. } => (stat.mode & 0o777, stat.mtime) == (*mode, *mtime),
            Entry::Directory { mode } => stat.mode & 0o777 == *mode,
            Entry::Symlink { .. } => true,
        };
        let is_met = |wanted: &Wanted| {
            disk.attributes(&self.path, stat.kind == Kind::Symlink).is_ok_and(|(_, it)| wanted.is_met_by(&it))
        };
        has_status && self.has_data(disk) && self.wanted.as_ref().is_none_or(is_met)
    }

    /// A change in place would also reach the other names of a file, and a program that has it open could use its new privileges.
    fn needs_new_file(&self) -> bool {
        let is_shared = self.found.is_some_and(|(stat, _)| stat.links > 1);
        let needs_own = |wanted: &Wanted| is_shared || wanted.attributes.as_ref().is_some_and(|it| it.has_privileges());
        self.entry.content().is_some() && (!self.has_content() || self.wanted.as_ref().is_some_and(needs_own))
    }
}

pub(super) struct Plan {
    /// One for each version from which the disk differs.
    pub(super) jobs: Vec<Job>,
    /// The files with rules that differ, and stay.
    pub(super) other_rules: Vec<RelPath>,
}

/// `uses_git` is true if a backup of the directory has `--gitignore`.
pub(super) fn plan(disk: Option<&Disk>, named: &BTreeSet<RelPath>, versions: Vec<Version>, uses_git: bool) -> Plan {
    let (rules, _) = disk.and_then(|disk| IgnoreRules::read(disk).ok()).unwrap_or_default();
    let has_rules = |path: &RelPath| !rules.levels_of(path).is_empty() || (uses_git && IgnoreRules::may_be_at(path));
    let (mut missing, mut candidates, mut linked) = (None, Vec::new(), BTreeMap::new());
    let mut other_rules = Vec::new();
    for Version { path, entry, wanted, file, is_parent } in versions {
        let disk = disk.filter(|_| missing.as_ref().is_none_or(|directory| !path.is_below(directory)));
        let look = |disk: &Disk| {
            disk.stat(&path).ok().map(|stat| (stat, (stat.kind == Kind::File).then(|| content(disk, &path))))
        };
        let found = disk.and_then(look);
        if disk.is_some() {
            missing = found.is_none().then(|| path.clone());
        }
        if found.is_some() && is_parent {
            continue;
        }
        let mut job = Job { path, entry, wanted, found, method: Method::InPlace };
        // Older rules would release ignored files.
        let is_protected = found.is_some() && !named.contains(&job.path) && has_rules(&job.path);
        if is_protected && disk.is_some_and(|disk| !job.has_data(disk)) {
            other_rules.push(job.path);
            continue;
        }
        job.method = if job.needs_new_file() { Method::Download } else { Method::InPlace };
        let file = file.filter(|_| job.entry.content().is_some());
        // Two files of the source must not stay one.
        let is_own = found
            .filter(|(stat, _)| stat.kind == Kind::File && stat.links > 1 && job.wanted.is_some())
            .is_none_or(|(stat, _)| {
                let name = file.as_ref().unwrap_or(&job.path);
                linked.entry((stat.device, stat.inode)).or_insert_with(|| name.clone()) == name
            });
        let is_done = is_own && disk.is_some_and(|disk| job.is_done(disk));
        if !is_done || file.is_some() {
            candidates.push(Candidate { job, file, is_done });
        }
    }
    Plan { jobs: link(candidates), other_rules }
}

struct Candidate {
    job: Job,
    file: Option<RelPath>,
    is_done: bool,
}

/// If one name of a file differs, writes that file anew, so that only a file of this restore gets further names.
fn link(candidates: Vec<Candidate>) -> Vec<Job> {
    let inode = |job: &Job| job.found.map(|(stat, _)| (stat.device, stat.inode));
    let attributes = |job: &Job| job.wanted.as_ref().and_then(|wanted| wanted.attributes.clone());
    let (mut firsts, mut groups, mut differing) = (BTreeMap::new(), Vec::new(), BTreeSet::new());
    for (position, Candidate { job, file, is_done }) in candidates.iter().enumerate() {
        let first = file.as_ref().map_or(position, |file| *firsts.entry(file).or_insert(position));
        let other = &candidates[first].job;
        // A file can change between the reads of two of its names.
        let first = if (&job.entry, attributes(job)) == (&other.entry, attributes(other)) { first } else { position };
        if !is_done || inode(job) != inode(&candidates[first].job) {
            differing.insert(first);
        }
        groups.push(first);
    }
    let (mut jobs, mut numbers) = (Vec::<Job>::new(), BTreeMap::new());
    for (Candidate { mut job, file, .. }, first) in
        candidates.into_iter().zip(groups).filter(|(_, first)| differing.contains(first))
    {
        let number = if file.is_some() { *numbers.entry(first).or_insert(jobs.len()) } else { jobs.len() };
        if let Some(first) = jobs.get_mut(number) {
            (first.method, job.method) = (Method::DownloadFirstName, Method::Link(number));
        }
        jobs.push(job);
    }
    jobs
}
