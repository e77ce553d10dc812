//! Receives the contents of a restore, and reports its jobs in their order.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::timeout;

use super::placing::{Directory, Temporary, name, temporary_name};
use super::plan::{Job, Method};
use super::second_writer::{Batch, MIN_FILES, NewFile, THREAD, Writing};
use super::terms::Outcome;
use crate::folder::attributes::Omitted;
use crate::folder::{Disk, FileSystem, Hasher, MAX_CHUNK, is_absent};
use crate::merge::{ContentId, Entry, RelPath};
use crate::peer::past::size_of;
use crate::peer::status::{Amount, Progress};
use crate::peer::with::messages::{LONG_TIMEOUT, ZEROS};
use crate::sync::Flush;

const LACKING: &str =
    "this version has expired in the other directory, or never arrived, or is damaged: try another --at";

struct Placed {
    /// The new name of a replaced version.
    kept: Option<RelPath>,
    omitted: BTreeSet<Omitted>,
    /// That of the directory.
    device: u64,
}

pub(super) struct Writer<'a, O: FnMut(&RelPath, Outcome)> {
    disk: &'a Disk,
    jobs: &'a [Job],
    /// The local contents that the other directory has.
    kept: BTreeSet<(ContentId, u64)>,
    /// The batch of the second writer, with its directory's device.
    writing: Option<(Writing, u64)>,
    /// By the number of the job. They are reported in that order, although two threads write.
    results: BTreeMap<usize, io::Result<Placed>>,
    /// The inodes of the files that get further names, by the number of their job.
    inodes: BTreeMap<usize, u64>,
    reported: usize,
    restored: Vec<(&'a RelPath, u64)>,
    left: Amount,
    progress: Option<Progress>,
    output: O,
}

impl<'a, O: FnMut(&RelPath, Outcome)> Writer<'a, O> {
    pub(super) fn new(
        disk: &'a Disk,
        jobs: &'a [Job],
        kept: BTreeSet<(ContentId, u64)>,
        progress: Option<Progress>,
        output: O,
    ) -> Self {
        let mut left = Amount::default();
        jobs.iter().filter(|job| job.needs_content()).for_each(|job| left.add_file(size_of(&job.entry).unwrap_or(0)));
        let (results, inodes, restored) = Default::default();
        Self { disk, jobs, kept, writing: None, results, inodes, reported: 0, restored, left, progress, output }
    }

    pub(super) async fn run(&mut self, from: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
        let mut number = 0;
        self.advance(0, 0);
        // A new directory has no leftovers.
        let is_new = |job: &&Job| job.found.is_none() && job.entry.is_directory();
        let mut clean = BTreeSet::from_iter(self.jobs.iter().filter(is_new).map(|job| job.path.clone()));
        for jobs in self.jobs.chunk_by(|a, b| b.path.is_in(&a.path.parent().unwrap_or_default())) {
            let directory = Directory::around(self.disk, &jobs[0].path);
            directory.iter().filter(|directory| clean.insert(directory.path.clone())).for_each(Directory::clean);
            let end = number + jobs.len();
            while number < end {
                if self.writing.as_ref().is_some_and(|(writing, _)| writing.is_finished()) {
                    self.collect().await?;
                }
                self.report();
                let small = self.jobs[number..end].iter().take_while(|job| job.is_small_and_new());
                if let Ok(directory) = &directory
                    && directory.is_writable
                    && self.writing.is_none()
                    && small.take(MIN_FILES).count() == MIN_FILES
                {
                    let mut batch = Batch::default();
                    while let Some(job) =
                        self.jobs[number..end].first().filter(|job| job.is_small_and_new() && !batch.is_full())
                    {
                        let (name, entry, size) =
                            (name(job.path.name())?, job.entry.clone(), size_of(&job.entry).unwrap_or(0));
                        batch.push(NewFile {
                            number,
                            name,
                            entry,
                            wanted: job.wanted.clone(),
                            bytes: receive(from, size).await?,
                        });
                        self.advance(1, size);
                        number += 1;
                    }
                    self.writing =
                        Some((Writing::start(self.disk.open_below(&directory.path), batch), directory.device));
                } else {
                    self.place(from, &directory, number, true).await?;
                    number += 1;
                }
            }
        }
        self.collect().await?;
        self.report();
        Ok(())
    }

    fn advance(&mut self, files: u64, bytes: u64) {
        self.left = Amount { files: self.left.files - files, bytes: self.left.bytes.saturating_sub(bytes) };
        self.progress.iter().for_each(|progress| progress(self.left));
    }

    /// `is_arriving` is false for a content that was received before.
    async fn place(
        &mut self,
        from: &mut (impl AsyncRead + Unpin),
        directory: &io::Result<Directory<'_>>,
        number: usize,
        is_arriving: bool,
    ) -> io::Result<()> {
        let job = &self.jobs[number];
        let mut temp = directory.as_ref().map(Temporary::new).map_err(|error| io::Error::other(error.to_string()));
        if job.needs_content() {
            let share = u64::from(is_arriving);
            temp = download(from, temp, job, |bytes| self.advance(0, share * bytes)).await?;
            self.advance(share, 0);
        }
        let is_dispensable = job.replaced().is_some_and(|replaced| self.kept.contains(&replaced));
        let placed = temp.and_then(|mut temp| {
            if let Method::Link(first) = job.method {
                let path = &self.jobs[first].path;
                let inode = self
                    .inodes
                    .get(&first)
                    .ok_or_else(|| io::Error::other(format!("its other name {path} was not restored")))?;
                temp.link(job, path, *inode)?;
            }
            let inode = (job.method == Method::DownloadFirstName).then(|| temp.inode()).transpose()?;
            let kept = temp.place(job, is_dispensable)?;
            self.inodes.extend(inode.map(|inode| (number, inode)));
            Ok(Placed { kept, omitted: std::mem::take(&mut temp.omitted), device: temp.directory.device })
        });
        self.results.insert(number, placed);
        Ok(())
    }

    /// Waits for the second writer, and places the files that it has left.
    async fn collect(&mut self) -> io::Result<()> {
        let Some((mut writing, device)) = self.writing.take() else { return Ok(()) };
        let mut directory = None;
        for (NewFile { number, bytes, .. }, written) in writing.finish() {
            if let Some(omitted) = written {
                self.results.insert(*number, Ok(Placed { kept: None, omitted, device }));
            } else {
                let directory = directory.get_or_insert_with(|| Directory::around(self.disk, &self.jobs[*number].path));
                // Another process may have made the directory read-only meanwhile.
                if let Ok(directory) = directory {
                    directory.remove(&temporary_name(THREAD)?);
                }
                let pieces = [&(bytes.len() as u32).to_be_bytes()[..], bytes, &[0; 4]].concat();
                self.place(&mut &pieces[..], directory, *number, false).await?;
            }
        }
        Ok(())
    }

    fn report(&mut self) {
        while let Some(placed) = self.results.remove(&self.reported) {
            let path = &self.jobs[self.reported].path;
            match placed {
                Ok(Placed { kept, omitted, device }) => {
                    self.restored.push((path, device));
                    (self.output)(path, Outcome::Restored { kept, omitted });
                }
                Err(error) => (self.output)(path, Outcome::Failed(error.to_string())),
            }
            self.reported += 1;
        }
    }

    /// Makes the restored paths durable.
    pub(super) fn flush(&self) -> io::Result<()> {
        let mut flush = Flush::new(self.disk);
        for (path, device) in &self.restored {
            flush.add_entry(*device, path)?;
            flush.add_name(*device, path)?;
        }
        let is_fatal = |error: &io::Error| !is_absent(error) && error.kind() != io::ErrorKind::PermissionDenied;
        flush.finish()?.into_values().find(is_fatal).map_or(Ok(()), Err)
    }
}

/// After a signal or a lost connection, the user must still learn of each file that was written.
impl<O: FnMut(&RelPath, Outcome)> Drop for Writer<'_, O> {
    fn drop(&mut self) {
        if let Some((mut writing, device)) = self.writing.take() {
            let written = writing.finish().filter_map(|(file, omitted)| Some((file.number, omitted?)));
            self.results.extend(written.map(|(number, omitted)| (number, Ok(Placed { kept: None, omitted, device }))));
        }
        while let Some(number) = self.results.keys().next() {
            self.reported = *number;
            self.report();
        }
    }
}

/// Reads the next piece of a content of which `left` bytes remain. Returns false at its end.
async fn read_piece(from: &mut (impl AsyncRead + Unpin), left: u64, piece: &mut Vec<u8>) -> io::Result<bool> {
    let head @ 1.. = timeout(LONG_TIMEOUT, from.read_u32()).await?? else { return Ok(false) };
    let length = head & !ZEROS;
    if !(1..=MAX_CHUNK).contains(&length) || u64::from(length) > left {
        return Err(io::ErrorKind::InvalidData.into());
    }
    piece.resize(length as usize, 0);
    if head & ZEROS == 0 {
        timeout(LONG_TIMEOUT, from.read_exact(piece)).await??;
    } else {
        piece.fill(0);
    }
    Ok(true)
}

async fn receive(from: &mut (impl AsyncRead + Unpin), size: u64) -> io::Result<Vec<u8>> {
    let (mut bytes, mut piece) = (Vec::new(), Vec::new());
    while read_piece(from, size - bytes.len() as u64, &mut piece).await? {
        bytes.append(&mut piece);
    }
    Ok(bytes)
}

/// Reads one content to its end, even if it cannot be written. The outer error is that of the connection.
async fn download<'a>(
    from: &mut (impl AsyncRead + Unpin),
    temp: io::Result<Temporary<'a>>,
    job: &Job,
    mut on_bytes: impl FnMut(u64),
) -> io::Result<io::Result<Temporary<'a>>> {
    let Entry::File { content, size, .. } = job.entry else { return Ok(temp) };
    let mut open = temp.and_then(|mut temp| Ok((temp.create()?, temp)));
    let (mut hasher, mut piece, mut offset) = (Hasher::new(size), Vec::new(), 0);
    while read_piece(from, size - offset, &mut piece).await? {
        hasher.update(&piece);
        if piece.iter().any(|byte| *byte != 0) {
            open = open
                .and_then(|(file, temp)| temp.directory.disk.write_at(&file, &piece, offset).map(|()| (file, temp)));
        }
        offset += piece.len() as u64;
        on_bytes(piece.len() as u64);
    }
    Ok(open.and_then(|(file, mut temp)| {
        hasher.finish().filter(|manifest| manifest.content() == content).ok_or_else(|| io::Error::other(LACKING))?;
        if piece.iter().all(|byte| *byte == 0) {
            temp.directory.disk.set_len(&file, size)?;
        }
        temp.finish(&file, job).map(|()| temp)
    }))
}
