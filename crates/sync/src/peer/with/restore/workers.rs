//! Writes small new entries on other threads, because creating them takes most of the time of a restore.
//!
//! An *item* is a small file, or a small directory with all that it contains. It is built under a temporary name, and then renamed.
//! The files in a directory therefore need no temporary names of their own.
//!
//! A worker handles only the usual case. It changes no existing entry, so it cannot disturb the first thread. It returns each item that it
//! could not write, and the first thread then tries those jobs again, and reports their failures.
//!
//! It gets no items of a read-only directory. It could create its temporary entry while the first thread has made that writable, and then
//! neither rename nor remove it.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::thread::JoinHandle;

use netbelt_base::threads;

use super::node::Node;
use super::placing::{Directory, finish, name, remove_temporary};
use super::plan::{Job, Method};
use super::supply::Share;
use crate::folder::attributes::{Omitted, Wanted};
use crate::folder::staging::{Staging, write_sparse};
use crate::folder::{BackupDisk, Disk, FileSystem};
use crate::merge::RelPath;

/// Fewer jobs are not worth a thread.
const MIN_JOBS: usize = 16;
/// A batch that has one of these sizes gets no further item.
const ENOUGH: Size = Size { jobs: 256, bytes: 2 << 20 };
/// An item is in memory as a whole, and a kill discards it.
const MAX_ITEM: Size = Size { jobs: 4096, bytes: 16 << 20 };
const MAX_FILE_BYTES: u64 = 512 << 10;
/// A worker keeps a descriptor for each level of an item.
const MAX_DEPTH: usize = 12;

#[derive(Clone, Copy, Default)]
struct Size {
    jobs: usize,
    bytes: u64,
}

impl Size {
    const fn add(&mut self, job: &Job) {
        self.jobs += 1;
        self.bytes += job.node.size();
    }

    const fn reaches(self, limit: Self) -> bool {
        self.jobs >= limit.jobs || self.bytes >= limit.bytes
    }
}

/// Returns true if a worker can do the job inside a new directory.
fn is_simple(job: &Job) -> bool {
    let is_simple = match job.node {
        Node::File { size, .. } => job.method == Method::New && size <= MAX_FILE_BYTES,
        Node::Directory { .. } => true,
        Node::Symlink { .. } => job.method == Method::New && !job.wanted.as_ref().is_some_and(Wanted::has_extended),
        Node::Special { .. } => false,
    };
    is_simple && job.found.is_none()
}

/// Returns the number of jobs of the item with which `jobs` begins, if it begins with one.
fn item_len(jobs: &[Job], takes_directories: bool) -> Option<usize> {
    let top = jobs.first().filter(|job| is_simple(job))?;
    match top.node {
        Node::File { .. } => return Some(1),
        Node::Directory { .. } if takes_directories => {}
        Node::Directory { .. } | Node::Symlink { .. } | Node::Special { .. } => return None,
    }
    let mut size = Size { jobs: 1, bytes: 0 };
    let mut entered = vec![&top.path];
    for job in jobs[1..].iter().take_while(|job| job.path.is_below(&top.path)) {
        if !is_simple(job) || size.reaches(MAX_ITEM) || entered.len() > MAX_DEPTH {
            return None;
        }
        // This fails if the other side has left out a directory.
        while !job.path.is_in(entered.last()?) {
            entered.pop();
        }
        if job.node.is_directory() {
            entered.push(&job.path);
        }
        size.add(job);
    }
    Some(size.jobs)
}

/// Successive items of one directory.
pub(super) struct Batch {
    /// The numbers of the jobs of each item.
    items: Vec<Range<usize>>,
    pub(super) numbers: Range<usize>,
}

impl Batch {
    /// Returns the batch that begins with the job `start`, which is in `directory`.
    pub(super) fn starting_at(
        jobs: &[Job],
        start: usize,
        directory: &RelPath,
        takes_directories: bool,
    ) -> Option<Self> {
        let mut items = Vec::new();
        let mut size = Size::default();
        while !size.reaches(ENOUGH) {
            let next = start + size.jobs;
            if !jobs.get(next).is_some_and(|job| job.path.is_in(directory)) {
                break;
            }
            let Some(len) = item_len(&jobs[next..], takes_directories) else { break };
            items.push(next..next + len);
            for job in &jobs[next..next + len] {
                size.add(job);
            }
        }
        let numbers = start..start + size.jobs;
        (size.jobs >= MIN_JOBS || size.reaches(ENOUGH)).then_some(Self { items, numbers })
    }
}

/// A batch with its contents.
pub(super) struct Load {
    pub(super) batch: Batch,
    pub(super) share: Share,
}

impl Load {
    pub(super) fn content(&self, number: usize, job: &Job) -> io::Result<Cow<'_, [u8]>> {
        self.share.content(number - self.batch.numbers.start, job)
    }
}

/// What a written entry lacks.
type Written = io::Result<BTreeSet<Omitted>>;

/// A batch that is being written. Dropping it waits for the thread, so that no temporary entry remains.
pub(super) struct Worker {
    pub(super) load: Arc<Load>,
    pub(super) temp: RelPath,
    /// That of the batch's directory.
    pub(super) device: u64,
    /// `None` if no thread has started.
    thread: Option<JoinHandle<Vec<Option<Written>>>>,
}

impl Worker {
    pub(super) fn start(directory: &Directory<'_>, temp: RelPath, jobs: &Arc<[Job]>, load: Load) -> Self {
        let load = Arc::new(load);
        let task = Task {
            directory: directory.disk.for_thread(),
            temp: temp.clone(),
            jobs: Arc::clone(jobs),
            load: Arc::clone(&load),
        };
        let thread = threads::spawn("restore", move || task.run()).ok();
        Self { load, temp, device: directory.device, thread }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Waits for the thread. Returns the number of each job with its result, which is `None` if the job was not done.
    pub(super) fn finish(&mut self) -> Vec<(usize, Option<Written>)> {
        let results = self.thread.take().and_then(|thread| thread.join().ok());
        let mut results = results.unwrap_or_default().into_iter();
        self.load.batch.numbers.clone().map(|number| (number, results.next().flatten())).collect()
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.finish();
    }
}

struct Task {
    /// Has the batch's directory as its root.
    directory: Disk,
    temp: RelPath,
    jobs: Arc<[Job]>,
    load: Arc<Load>,
}

impl Task {
    fn run(self) -> Vec<Option<Written>> {
        let mut results = Vec::with_capacity(self.load.batch.numbers.len());
        for item in &self.load.batch.items {
            let written = if self.jobs[item.start].node.is_directory() {
                self.write_directory(item.clone())
            } else {
                self.write_file(item.start).map(|omitted| vec![Ok(omitted)])
            };
            if let Ok(written) = written {
                results.extend(written.into_iter().map(Some));
            } else {
                let _ = remove_temporary(&self.directory, &self.temp); // the first thread tries again
                results.extend(item.clone().map(|_| None));
            }
        }
        results
    }

    fn write_file(&self, number: usize) -> io::Result<BTreeSet<Omitted>> {
        let job = &self.jobs[number];
        let bytes = self.load.content(number, job)?;
        let file = self.directory.create(&self.temp)?;
        write_sparse(&file, &bytes)?;
        let omitted = finish(&self.directory, &file, job.metadata())?;
        self.directory.rename_new(&self.temp, &name(job.path.name())?)?;
        Ok(omitted)
    }

    /// After an error, no entry of the item has its name.
    fn write_directory(&self, item: Range<usize>) -> io::Result<Vec<Written>> {
        let top = &self.jobs[item.start];
        let mut staging = self.directory.make_staging(&self.temp)?;
        let omitted = self.fill(&mut staging, item.start + 1..item.end)?;
        self.directory.rename_new(&self.temp, &name(top.path.name())?)?;
        let mut written = vec![staging.finish(top.metadata())];
        written.extend(omitted.into_iter().map(Ok));
        Ok(written)
    }

    /// Returns what each of these jobs lacks.
    fn fill(&self, staging: &mut Staging, numbers: Range<usize>) -> io::Result<Vec<BTreeSet<Omitted>>> {
        let jobs = &self.jobs[numbers.clone()];
        let mut omitted = vec![BTreeSet::new(); jobs.len()];
        // Positions in `jobs`.
        let mut entered: Vec<usize> = Vec::new();
        for (position, job) in jobs.iter().enumerate() {
            while let Some(last) = entered.pop_if(|last| !job.path.is_in(&jobs[*last].path)) {
                omitted[last] = staging.leave(jobs[last].metadata())?;
            }
            let name = job.path.name();
            match &job.node {
                Node::File { .. } => {
                    let bytes = self.load.content(numbers.start + position, job)?;
                    omitted[position] = staging.write_file(name, &bytes, job.metadata())?;
                }
                Node::Directory { .. } => {
                    staging.enter(name)?;
                    entered.push(position);
                }
                Node::Symlink { target, .. } => {
                    omitted[position] = staging.make_symlink(name, target, job.metadata())?;
                }
                Node::Special { .. } => unreachable!("no item has a special file"),
            }
        }
        while let Some(last) = entered.pop() {
            omitted[last] = staging.leave(jobs[last].metadata())?;
        }
        Ok(omitted)
    }
}
