//! Compares the selected versions with the disk.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use netbelt_os::folder::is_root;

use super::node::Node;
use crate::folder::attributes::{Attributes, Wanted};
use crate::folder::staging::Metadata;
use crate::folder::{BackupDisk, Disk, FileSystem, IgnoreRules, Kind, Stat};
use crate::merge::{ContentId, RelPath, WallTime};
use crate::peer::survey::content;

/// Limits the search among the names that have one link key, and different entries.
const MAX_STATES: usize = 16;

pub(super) struct Version {
    pub(super) path: RelPath,
    pub(super) node: Node,
    /// `None` if the other directory keeps no attributes.
    pub(super) wanted: Option<Wanted>,
    /// Equal for the hard links of one file.
    pub(super) file: Option<RelPath>,
    /// True for a directory above the selected path. It is only created.
    pub(super) is_parent: bool,
}

/// How a path gets its version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    /// For a directory, and for a regular file that has the content.
    InPlace,
    /// The entry is made under a temporary name.
    New,
    /// Like `New`, and later jobs link to it.
    FirstName,
    /// Links to the entry of the job with this number.
    Link(usize),
}

/// The local state of a path.
#[derive(Clone, Copy)]
pub(super) struct Found {
    pub(super) stat: Stat,
    /// That of a regular file.
    content: Option<ContentId>,
    /// True if at most the mode, the time and the attributes differ from the version.
    pub(super) has_data: bool,
}

impl Found {
    fn at(disk: &Disk, path: &RelPath, node: &Node) -> Option<Self> {
        let stat = disk.stat(path).ok()?;
        let content = (stat.kind == Kind::File).then(|| content(disk, path));
        let has_data = match node {
            Node::File { .. } => content == node.content(),
            Node::Directory { .. } => stat.kind == Kind::Directory,
            Node::Symlink { .. } | Node::Special { .. } => node.is_same_unopenable(disk, path),
        };
        Some(Self { stat, content, has_data })
    }
}

pub(super) struct Job {
    pub(super) path: RelPath,
    pub(super) node: Node,
    pub(super) wanted: Option<Wanted>,
    pub(super) found: Option<Found>,
    pub(super) method: Method,
}

impl Job {
    pub(super) const fn needs_content(&self) -> bool {
        self.node.content().is_some() && matches!(self.method, Method::New | Method::FirstName)
    }

    pub(super) const fn metadata(&self) -> Metadata<'_> {
        Metadata { mode: self.node.mode(), mtime: self.node.mtime(), wanted: self.wanted.as_ref() }
    }

    pub(super) fn has_data(&self) -> bool {
        self.found.is_some_and(|found| found.has_data)
    }

    /// Returns the content and the size of the file that the job replaces with other data.
    pub(super) fn replaced(&self) -> Option<(ContentId, u64)> {
        let found = self.found?;
        if found.has_data { None } else { Some((found.content?, found.stat.size)) }
    }

    fn attributes(&self) -> Option<&Attributes> {
        self.wanted.as_ref()?.attributes.as_deref()
    }

    fn inode(&self) -> Option<(u64, u64)> {
        self.found.map(|found| (found.stat.device, found.stat.inode))
    }

    /// Ignores the time of a directory, which each change inside it alters.
    fn is_done(&self, disk: &Disk) -> bool {
        let Some(Found { stat, has_data: true, .. }) = self.found else { return false };
        let has_mode = stat.kind == Kind::Symlink || stat.mode & 0o777 == self.node.mode();
        let has_time = self.node.is_directory() || self.node.mtime().is_none_or(|mtime| mtime == stat.mtime);
        has_mode && has_time && self.wanted.as_ref().is_none_or(|wanted| self.has_attributes(disk, wanted))
    }

    fn has_attributes(&self, disk: &Disk, wanted: &Wanted) -> bool {
        let found = disk.status(&self.path).and_then(|status| match self.node {
            Node::File { .. } => disk.attributes_of(&disk.open(&self.path)?, &status),
            // Such a run has only the owner of a link.
            Node::Symlink { mtime: None, .. } => Ok(Attributes::of_status(&status)),
            Node::Directory { .. } | Node::Symlink { .. } | Node::Special { .. } => {
                disk.attributes_at(&self.path, &status)
            }
        });
        found.is_ok_and(|found| wanted.is_met_by(&found))
    }

    fn can_stay_in_place(&self) -> bool {
        match self.node {
            Node::Directory { .. } => true,
            // A change in place would also reach the other names of a file, and a program that has it open could use its new privileges.
            Node::File { .. } => {
                let is_shared = self.wanted.is_some() && self.found.is_some_and(|found| found.stat.links > 1);
                self.has_data() && !is_shared && !self.attributes().is_some_and(Attributes::has_privileges)
            }
            // These cannot be opened, so a change in place could reach an entry that another user has put there.
            Node::Symlink { .. } | Node::Special { .. } => false,
        }
    }

    /// Returns true if the version shows whether the entry has other names.
    const fn knows_links(&self) -> bool {
        self.wanted.is_some() && !self.node.is_directory() && self.node.mtime().is_some()
    }

    fn is_forbidden_device(&self) -> bool {
        let is_allowed = is_root() && self.wanted.as_ref().is_some_and(|wanted| wanted.allows_privileges);
        self.node.is_privileged_device() && !is_allowed
    }
}

#[derive(Default)]
pub(super) struct Plan {
    /// One for each version from which the disk differs.
    pub(super) jobs: Vec<Job>,
    /// The selected directories that need no job, with the times that they must have in the end.
    pub(super) times: Vec<(RelPath, WallTime)>,
    /// The files with rules that differ, and stay.
    pub(super) other_rules: Vec<RelPath>,
    /// The devices that differ, and that this restore may not create.
    pub(super) devices: Vec<RelPath>,
}

/// `uses_git` is true if a backup of the directory has `--gitignore`.
pub(super) fn plan(disk: Option<&Disk>, named: &BTreeSet<RelPath>, versions: Vec<Version>, uses_git: bool) -> Plan {
    let (rules, _) = disk.and_then(|disk| IgnoreRules::read(disk).ok()).unwrap_or_default();
    let has_rules = |path: &RelPath| !rules.levels_of(path).is_empty() || (uses_git && IgnoreRules::may_be_at(path));
    let mut plan = Plan::default();
    let mut candidates = Vec::new();
    // The last path that the disk lacks. Those below it need no look-up.
    let mut missing: Option<RelPath> = None;
    // For each local file with several names, the file of the source that it may stay.
    let mut claims = BTreeMap::new();
    for Version { path, node, wanted, file, is_parent } in versions {
        let mut found = None;
        if let Some(disk) = disk
            && missing.as_ref().is_none_or(|directory| !path.is_below(directory))
        {
            found = Found::at(disk, &path, &node);
            missing = found.is_none().then(|| path.clone());
        }
        if found.is_some() && is_parent {
            continue;
        }
        let mut job = Job { path, node, wanted, found, method: Method::InPlace };
        // Older rules would release ignored files.
        if found.is_some_and(|found| !found.has_data) && !named.contains(&job.path) && has_rules(&job.path) {
            plan.other_rules.push(job.path);
            continue;
        }
        if !job.can_stay_in_place() {
            job.method = Method::New;
        }
        let file = if job.knows_links() { file } else { None };
        // Two files of the source must not stay one.
        let mut is_own = true;
        if job.knows_links() && found.is_some_and(|found| found.stat.links > 1) {
            let name = file.as_ref().unwrap_or(&job.path);
            is_own = claims.entry(job.inode()).or_insert_with(|| name.clone()) == name;
        }
        let is_done = is_own && disk.is_some_and(|disk| job.is_done(disk));
        if job.is_forbidden_device() {
            if !is_done {
                plan.devices.push(job.path);
            }
        } else if !is_done || file.is_some() {
            candidates.push(Candidate { job, file, is_done });
        } else if let Node::Directory { mtime: Some(mtime), .. } = job.node {
            plan.times.push((job.path, mtime));
        }
    }
    plan.jobs = link(candidates);
    plan
}

struct Candidate {
    job: Job,
    file: Option<RelPath>,
    is_done: bool,
}

/// If one name of a file differs, writes that file anew, so that only a file of this restore gets further names.
fn link(candidates: Vec<Candidate>) -> Vec<Job> {
    // The position of the first name of each candidate's file.
    let mut firsts = Vec::with_capacity(candidates.len());
    let mut by_file = BTreeMap::new();
    // By the position of the first name.
    let mut differs = vec![false; candidates.len()];
    for (position, Candidate { job, file, is_done }) in candidates.iter().enumerate() {
        let mut first = position;
        if let Some(file) = file {
            // A file can change between the reads of two of its names, and several paths can come from different runs.
            let earlier: &mut Vec<usize> = by_file.entry(file).or_default();
            let is_equal = |other: &Job| other.node == job.node && other.attributes() == job.attributes();
            match earlier.iter().find(|other| is_equal(&candidates[**other].job)) {
                Some(other) => first = *other,
                None if earlier.len() < MAX_STATES => earlier.push(position),
                None => {}
            }
        }
        differs[first] |= !is_done || job.inode() != candidates[first].job.inode();
        firsts.push(first);
    }
    let mut jobs: Vec<Job> = Vec::with_capacity(candidates.len());
    let mut numbers = BTreeMap::new();
    for (Candidate { mut job, file, .. }, first) in candidates.into_iter().zip(firsts) {
        if !differs[first] {
            continue;
        }
        if file.is_some() {
            match numbers.entry(first) {
                Entry::Vacant(number) => {
                    number.insert(jobs.len());
                }
                Entry::Occupied(number) => {
                    jobs[*number.get()].method = Method::FirstName;
                    job.method = Method::Link(*number.get());
                }
            }
        }
        jobs.push(job);
    }
    jobs
}
