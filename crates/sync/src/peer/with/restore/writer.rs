//! Does the jobs of a restore, and reports them in their order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

use super::node::Node;
use super::placing::{Directory, FIRST_WORKER, Temporary, temporary_name};
use super::plan::{Job, Method};
use super::supply::Supply;
use super::terms::Outcome;
use super::workers::{Batch, Load, Worker};
use crate::engine::Flush;
use crate::folder::attributes::Omitted;
use crate::folder::{BackupDisk, Disk, FileSystem, Kind, is_absent};
use crate::merge::{ContentId, RelPath, WallTime};
use crate::peer::status::{Amount, Progress};

enum Done {
    Placed {
        /// The new name of a replaced version.
        kept: Option<RelPath>,
        omitted: BTreeSet<Omitted>,
        /// That of the directory.
        device: u64,
    },
    /// The system or the disk has no such special files.
    Rejected,
}

pub(super) struct Writer<'a, O: FnMut(&RelPath, Outcome)> {
    disk: &'a Disk,
    jobs: &'a Arc<[Job]>,
    /// The local contents that the other directory has.
    kept: BTreeSet<(ContentId, u64)>,
    /// The oldest comes first.
    workers: VecDeque<Worker>,
    max_workers: usize,
    /// By the number of the job. They are reported in that order, although several threads write.
    results: BTreeMap<usize, io::Result<Done>>,
    /// The inodes of the entries that get further names, by the number of their job. `None` for a rejected special file.
    inodes: BTreeMap<usize, Option<u64>>,
    /// The directories that get their time after the last job.
    times: Vec<(RelPath, WallTime)>,
    reported: usize,
    restored: Vec<(&'a RelPath, u64)>,
    left: Amount,
    progress: Option<Progress>,
    output: O,
}

impl<'a, O: FnMut(&RelPath, Outcome)> Writer<'a, O> {
    pub(super) fn new(
        disk: &'a Disk,
        jobs: &'a Arc<[Job]>,
        times: Vec<(RelPath, WallTime)>,
        kept: BTreeSet<(ContentId, u64)>,
        progress: Option<Progress>,
        output: O,
    ) -> Self {
        let mut left = Amount::default();
        for job in jobs.iter().filter(|job| job.needs_content()) {
            left.add_file(job.node.size());
        }
        Self {
            disk,
            jobs,
            kept,
            workers: VecDeque::new(),
            // The further one keeps the cores busy while this thread waits for the oldest.
            max_workers: disk.threads() + 1,
            results: BTreeMap::new(),
            inodes: BTreeMap::new(),
            times,
            reported: 0,
            restored: Vec::new(),
            left,
            progress,
            output,
        }
    }

    pub(super) async fn run(&mut self, mut supply: Supply<'_>) -> io::Result<()> {
        let jobs = self.jobs;
        self.advance(0, 0);
        // The directories without leftovers.
        let mut clean = BTreeSet::new();
        let mut number = 0;
        while let Some(first) = jobs.get(number) {
            let parent = first.path.parent().unwrap_or_default();
            let directory = Directory::around(self.disk, &first.path);
            if let Ok(directory) = &directory
                && clean.insert(parent.clone())
            {
                directory.clean();
            }
            while let Some(job) = jobs.get(number).filter(|job| job.path.is_in(&parent)) {
                while self.workers.front().is_some_and(Worker::is_finished) {
                    self.collect_oldest().await?;
                }
                self.report();
                if let Ok(directory) = &directory
                    && directory.is_writable
                    && let Some(batch) = Batch::starting_at(jobs, number, &parent, !directory.may_lose_setgid)
                {
                    number = batch.numbers.end;
                    self.hand_over(&mut supply, directory, batch).await?;
                } else {
                    if job.found.is_none() && job.node.is_directory() {
                        clean.insert(job.path.clone());
                    }
                    self.place(&directory, number, true, async |take| supply.read(job, take).await).await?;
                    number += 1;
                }
            }
        }
        while !self.workers.is_empty() {
            self.collect_oldest().await?;
        }
        self.report();
        Ok(())
    }

    fn advance(&mut self, files: u64, bytes: u64) {
        self.left = Amount { files: self.left.files - files, bytes: self.left.bytes.saturating_sub(bytes) };
        if let Some(progress) = &self.progress {
            progress(self.left);
        }
    }

    /// Gets the contents of `batch`, and starts a worker for it.
    async fn hand_over(&mut self, supply: &mut Supply<'_>, directory: &Directory<'_>, batch: Batch) -> io::Result<()> {
        let jobs = self.jobs;
        let of_batch = &jobs[batch.numbers.clone()];
        let share = supply.share(of_batch).await?;
        for job in of_batch.iter().filter(|job| job.needs_content()) {
            self.advance(1, job.node.size());
        }
        if self.workers.len() >= self.max_workers {
            self.collect_oldest().await?;
        }
        let temp = temporary_name(FIRST_WORKER + batch.numbers.start);
        self.workers.push_back(Worker::start(directory, temp, jobs, Load { batch, share }));
        Ok(())
    }

    /// `read` is like [`Supply::read`]. `is_arriving` is false for a content that was counted before.
    async fn place(
        &mut self,
        directory: &io::Result<Directory<'_>>,
        number: usize,
        is_arriving: bool,
        read: impl AsyncFnOnce(&mut dyn FnMut(&[u8])) -> io::Result<io::Result<()>>,
    ) -> io::Result<()> {
        let job = &self.jobs[number];
        let mut temp = directory.as_ref().map(Temporary::new).map_err(|error| io::Error::other(error.to_string()));
        if job.needs_content() {
            let weight = u64::from(is_arriving);
            temp = fill(temp, job, read, |bytes| self.advance(0, weight * bytes)).await?;
            self.advance(weight, 0);
        }
        let done = temp.and_then(|temp| self.finish_job(temp, number));
        self.results.insert(number, done);
        Ok(())
    }

    /// `temp` has the content, if the job needs one.
    fn finish_job(&mut self, mut temp: Temporary<'_>, number: usize) -> io::Result<Done> {
        let job = &self.jobs[number];
        if let Method::Link(first) = job.method {
            let path = &self.jobs[first].path;
            match self.inodes.get(&first) {
                Some(Some(inode)) => temp.link(job, path, *inode)?,
                Some(None) => return Ok(Done::Rejected),
                None => return Err(io::Error::other(format!("its other name {path} was not restored"))),
            }
        } else if matches!(job.node, Node::Symlink { .. } | Node::Special { .. }) && !temp.make_unopenable(job)? {
            self.inodes.insert(number, None);
            return Ok(Done::Rejected);
        }
        let inode = (job.method == Method::FirstName).then(|| temp.inode()).transpose()?;
        let is_dispensable = job.replaced().is_some_and(|replaced| self.kept.contains(&replaced));
        let kept = temp.place(job, is_dispensable)?;
        if inode.is_some() {
            self.inodes.insert(number, inode);
        }
        if let Node::Directory { mtime: Some(mtime), .. } = job.node {
            self.times.push((job.path.clone(), mtime));
        }
        Ok(Done::Placed { kept, omitted: std::mem::take(&mut temp.omitted), device: temp.directory.device })
    }

    /// Waits for `worker`, and takes its results. Returns the numbers of the jobs that it has left.
    fn take_results(&mut self, worker: &mut Worker) -> Vec<usize> {
        let mut left = Vec::new();
        for (number, written) in worker.finish() {
            if let Some(written) = written {
                let done = written.map(|omitted| Done::Placed { kept: None, omitted, device: worker.device });
                self.results.insert(number, done);
            } else {
                left.push(number);
            }
        }
        left
    }

    /// Waits for the oldest worker, and does the jobs that it has left.
    async fn collect_oldest(&mut self) -> io::Result<()> {
        let Some(mut worker) = self.workers.pop_front() else { return Ok(()) };
        let jobs = self.jobs;
        let left = self.take_results(&mut worker);
        let are_siblings = |a: &usize, b: &usize| jobs[*b].path.is_in(&jobs[*a].path.parent().unwrap_or_default());
        for siblings in left.chunk_by(are_siblings) {
            let directory = Directory::around(self.disk, &jobs[siblings[0]].path);
            // Another process may have made the directory read-only meanwhile.
            if let Ok(directory) = &directory {
                directory.remove(&worker.temp);
            }
            for &number in siblings {
                let read = async |take: &mut dyn FnMut(&[u8])| {
                    Ok(worker.load.content(number, &jobs[number]).map(|bytes| take(&bytes)))
                };
                self.place(&directory, number, false, read).await?;
            }
        }
        Ok(())
    }

    fn report(&mut self) {
        let jobs = self.jobs;
        while let Some(done) = self.results.remove(&self.reported) {
            let path = &jobs[self.reported].path;
            let outcome = match done {
                Ok(Done::Placed { kept, omitted, device }) => {
                    self.restored.push((path, device));
                    Outcome::Restored { kept, omitted }
                }
                Ok(Done::Rejected) => Outcome::LeftOut(Omitted::SpecialFile),
                Err(error) => Outcome::Failed(error.to_string()),
            };
            (self.output)(path, outcome);
            self.reported += 1;
        }
    }

    /// Gives the directories their times, and makes all changes durable.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        let mut timed = Vec::new();
        for (path, mtime) in &self.times {
            let Ok(stat) = self.disk.stat(path) else { continue };
            if stat.kind != Kind::Directory || stat.mtime == *mtime {
                continue;
            }
            match self.disk.set_mtime(path, *mtime) {
                Ok(()) => timed.push((path, stat.device)),
                Err(_) => (self.output)(path, Outcome::Omitted([Omitted::Time].into())),
            }
        }
        // The flush of a whole file system can come at any of these calls, so all changes must be made before them.
        let mut flush = Flush::new(self.disk);
        for (path, device) in &self.restored {
            flush.add_entry(*device, path)?;
            flush.add_name(*device, path)?;
        }
        for (path, device) in timed {
            flush.add_entry(device, path)?;
        }
        let is_fatal = |error: &io::Error| !is_absent(error) && error.kind() != io::ErrorKind::PermissionDenied;
        flush.finish()?.into_values().find(is_fatal).map_or(Ok(()), Err)
    }
}

/// After a signal or a lost connection, the user must still learn of each file that was written.
impl<O: FnMut(&RelPath, Outcome)> Drop for Writer<'_, O> {
    fn drop(&mut self) {
        while let Some(mut worker) = self.workers.pop_front() {
            self.take_results(&mut worker);
        }
        while let Some(number) = self.results.keys().next() {
            self.reported = *number;
            self.report();
        }
    }
}

/// Reads one content to its end, even if it cannot be written. The outer error is that of `read`.
async fn fill<'a>(
    temp: io::Result<Temporary<'a>>,
    job: &Job,
    read: impl AsyncFnOnce(&mut dyn FnMut(&[u8])) -> io::Result<io::Result<()>>,
    mut on_bytes: impl FnMut(u64),
) -> io::Result<io::Result<Temporary<'a>>> {
    let mut open = temp.and_then(|mut temp| Ok((temp.create()?, temp)));
    let mut offset = 0;
    let mut ends_in_hole = false;
    let mut write = |piece: &[u8]| {
        ends_in_hole = piece.iter().all(|byte| *byte == 0);
        if !ends_in_hole
            && let Ok((file, temp)) = &open
            && let Err(error) = temp.directory.disk.write_at(file, piece, offset)
        {
            open = Err(error);
        }
        offset += piece.len() as u64;
        on_bytes(piece.len() as u64);
    };
    let content = read(&mut write).await?;
    Ok(open.and_then(|(file, mut temp)| {
        content?;
        if ends_in_hole {
            temp.directory.disk.set_len(&file, job.node.size())?;
        }
        temp.finish(&file, job).map(|()| temp)
    }))
}
