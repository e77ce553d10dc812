//! Restores all that a backup keeps, and compares each run with its first restore.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::snapshot::{Data, Digest, Item, Snapshot};
use crate::backup::catalog::{Body, Ending, Line, Record, Records, Root};
use crate::backup::reader::Reader;
use crate::folder::WHOLE;
use crate::merge::{ContentId, RelPath};
use crate::sim::disk::SimDisk;

/// The runs that the simulation has seen in the backup.
#[derive(Default)]
pub(super) struct Archive {
    runs: BTreeMap<u64, Run>,
    /// What the head may lack.
    harm: Harm,
    /// The last run whose record a run or a recovery has flushed. A reader can see one more, which a power failure may take.
    flushed: Option<u64>,
}

struct Run {
    record: Record,
    files: Snapshot,
    harm: Harm,
}

/// The contents that foreign edits may have destroyed.
#[derive(Clone, Default)]
struct Harm {
    /// The sizes of the small ones.
    sizes: BTreeSet<u64>,
    /// Old versions of large files share their chunks with the plain copy.
    has_large: bool,
}

impl Harm {
    fn add(&mut self, size: u64) {
        self.sizes.insert(size);
        self.has_large |= size > WHOLE;
    }

    fn covers(&self, size: u64) -> bool {
        self.sizes.contains(&size) || (self.has_large && size > WHOLE)
    }
}

/// Which runs the limits may remove.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expirable {
    None,
    /// All but the last success, the last run, and the run before the present one.
    Old,
    All,
}

impl Archive {
    /// Notes that a user has overwritten or removed a file of the plain copy.
    pub(super) fn allow_loss(&mut self, digest: Digest) {
        self.harm.add(digest.size as u64);
        for run in self.runs.values_mut() {
            run.harm.add(digest.size as u64);
        }
    }

    /// Notes that a run or a recovery has succeeded.
    pub(super) fn on_flushed(&mut self, records: &Records) {
        self.flushed = records.runs().next_back().map(|(number, _)| number);
    }

    pub(super) fn is_harmed(&self) -> bool {
        !self.harm.sizes.is_empty()
    }

    /// Returns the number and the files of the last run that has ended.
    pub(super) fn last(&self) -> Option<(u64, &Snapshot)> {
        self.runs.iter().rfind(|(_, run)| run.record.ending == Ending::Ended).map(|(number, run)| (*number, &run.files))
    }

    /// Checks that no run is gone that must stay. `previous` is the last run that had ended before the present one.
    pub(super) fn check_expiry(
        &self,
        reader: &Reader<SimDisk>,
        expirable: Expirable,
        previous: Option<u64>,
    ) -> Result<(), String> {
        let recorded = BTreeMap::from_iter(reader.records.runs());
        let success = recorded.iter().rfind(|(_, record)| record.report.is_complete).map(|(number, _)| *number);
        let last = self.last().map(|(number, _)| number);
        for (number, run) in &self.runs {
            if recorded.get(number).is_none_or(|record| record.root != run.record.root) {
                return Err(format!("durability: the record of run {number} is lost"));
            }
            let must_stay = match expirable {
                Expirable::None => true,
                Expirable::Old => [success, last, previous].contains(&Some(*number)),
                Expirable::All => last == Some(*number),
            };
            if must_stay && !reader.records.is_kept(*number) {
                return Err(format!("expiry: run {number} has expired"));
            }
            let has_dropped =
                |(_, line): (u64, &Line)| matches!(line, Line::Dropped { runs, .. } if runs.contains(number));
            if must_stay && reader.records.lines().any(has_dropped) {
                return Err(format!("expiry: run {number} has lost a large file"));
            }
        }
        Ok(())
    }

    /// Restores each kept run. Returns the files of the head.
    pub(super) fn check(&mut self, reader: &Reader<SimDisk>) -> Result<Snapshot, String> {
        if let Some(last) = self.runs.last_entry()
            && Some(*last.key()) > self.flushed
            && !reader.records.runs().any(|(number, record)| number == *last.key() && *record == last.get().record)
        {
            last.remove();
        }
        let mut restorer = Restorer::new(reader);
        for (number, record) in reader.records.kept() {
            let is_new = !self.runs.contains_key(&number);
            if is_new && record.ending == Ending::Ended && record.report.is_complete {
                self.harm = Harm::default();
            }
            let harm = self.runs.get(&number).map_or(&self.harm, |run| &run.harm).clone();
            let files = restorer
                .restore(record.root, Some(number), &harm)
                .map_err(|error| format!("runs: run {number}: {error}"))?;
            let run =
                self.runs.entry(number).or_insert_with(|| Run { record: record.clone(), files: files.clone(), harm });
            if let Some(path) = difference(&run.files, &files) {
                return Err(format!("runs: {path} has changed in run {number}"));
            }
        }
        restorer.restore(reader.head.root, None, &self.harm).map_err(|error| format!("runs: the head: {error}"))
    }

    /// Restores `number` with a reader that is older than the last run.
    pub(super) fn check_stale(&self, reader: &Reader<SimDisk>, number: u64) -> Result<(), String> {
        let Some(run) = self.runs.get(&number) else { return Ok(()) };
        let restored = Restorer::new(reader).restore(run.record.root, Some(number), &run.harm);
        match restored.map(|files| difference(&run.files, &files)) {
            Ok(None) => Ok(()),
            Ok(Some(path)) => Err(format!("runs: {path} has changed in run {number}, for an earlier reader")),
            Err(error) => Err(format!("runs: run {number}, for an earlier reader: {error}")),
        }
    }
}

/// Returns a path that differs, apart from contents whose loss was allowed.
fn difference(first: &Snapshot, later: &Snapshot) -> Option<RelPath> {
    let differs = |path: &&RelPath| match (first.get(path), later.get(path)) {
        (Some(a), Some(b)) => a != b && a.data != Data::Unreadable && b.data != Data::Unreadable,
        _ => true,
    };
    first.keys().chain(later.keys()).find(differs).cloned()
}

struct Restorer<'a> {
    reader: &'a Reader<SimDisk>,
    /// Runs share most of their files, and each is read once.
    read: BTreeMap<(RelPath, ContentId), Data>,
}

impl<'a> Restorer<'a> {
    const fn new(reader: &'a Reader<SimDisk>) -> Self {
        Self { reader, read: BTreeMap::new() }
    }

    fn restore(&mut self, root: Root, run: Option<u64>, harm: &Harm) -> io::Result<Snapshot> {
        let trees = self.reader.trees();
        let mut files = Snapshot::new();
        trees.walk(&RelPath::root(), &trees.top(root)?, &mut |path, entry| {
            let mut data = Data::Unreadable;
            if let Body::File { size, content } = entry.body {
                data = self.read(path, content, size)?;
                if data == Data::Unreadable && !harm.covers(size) && !self.is_dropped(content, run) {
                    return Err(io::Error::other(format!("the {size} bytes of {path} are lost ({content:?})")));
                }
            }
            files.insert(path.clone(), Item::of_entry(entry, data));
            Ok(())
        })?;
        Ok(files)
    }

    fn read(&mut self, path: &RelPath, content: ContentId, size: u64) -> io::Result<Data> {
        if let Some(data) = self.read.get(&(path.clone(), content)) {
            return Ok(*data);
        }
        let mut bytes = Vec::new();
        let is_whole = self.reader.read(path, content, size, &mut |piece| {
            bytes.extend_from_slice(piece);
            Ok(())
        })?;
        let data = if is_whole { Data::File(Digest::of(&bytes)) } else { Data::Unreadable };
        self.read.insert((path.clone(), content), data);
        Ok(data)
    }

    /// Returns true if the records say that `run` lacks a content because of its size.
    fn is_dropped(&self, content: ContentId, run: Option<u64>) -> bool {
        self.reader.records.lines().any(|(_, line)| {
            matches!(line, Line::Dropped { contents, runs } if contents.contains(&content) && run.is_some_and(|run| runs.contains(&run)))
        })
    }
}
