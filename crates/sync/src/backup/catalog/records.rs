//! The file `runs.jsonl` of the catalog, which has a line for each run, and for each decision about runs.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::{Deserialize, Serialize};

use super::copies;
use super::mount_points::MountPoints;
use super::tree::Root;
use crate::backup::omissions::{Omissions, Vanished};
use crate::folder::attributes::Id;
use crate::folder::{FileSystem, is_absent, is_full, shortage};
use crate::merge::{ContentId, RelPath, WallTime};

const FILE: &str = "runs.jsonl";

/// What a source says about its run.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The start, by the clock of the source.
    pub(crate) time: WallTime,
    /// `MACHINE:PATH`.
    pub(crate) source: String,
    /// True for a run of `sync-peer run`.
    pub(crate) is_continuous: bool,
    pub(crate) is_complete: bool,
    /// The first paths that were skipped, each with the reason.
    pub(crate) skipped: Vec<String>,
    pub(crate) vanished: Vanished,
    /// In the file, `None` stands for those of the previous run.
    pub(crate) omissions: Option<Omissions>,
    /// The names that the owners have on the source's machine.
    pub(crate) names: Vec<(Id, String)>,
    /// Only the last ones matter, so the backup keeps them in its head, and not in the record.
    #[serde(default, skip_serializing_if = "MountPoints::is_empty")]
    pub(crate) mount_points: MountPoints,
}

impl Report {
    /// Describes a run of which only the start is known.
    pub(crate) fn begun(time: WallTime, source: String, is_continuous: bool) -> Self {
        Self {
            time,
            source,
            is_continuous,
            is_complete: false,
            skipped: Vec::new(),
            vanished: Vanished::default(),
            omissions: None,
            names: Vec::new(),
            mount_points: MountPoints::default(),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) report: Report,
    pub(crate) root: Root,
    pub(crate) files: u64,
    pub(crate) ending: Ending,
    /// By the clock of the backup.
    pub(crate) recorded: WallTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Ending {
    Ended,
    /// The next start has recorded what had arrived. `runs` does not list it.
    Interrupted,
    /// No run, but the files that the directory had when it was adopted or converted.
    Found,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Line {
    Run(Record),
    /// The runs with these numbers are no longer kept.
    Expired(Vec<u64>),
    /// These contents were above `--max-size`, and are removed. The `runs` that had them keep their other files.
    Dropped {
        contents: Vec<ContentId>,
        runs: Vec<u64>,
    },
    /// `forget` has erased these contents from all earlier runs. The path is in hexadecimal.
    Forgotten {
        path: String,
        contents: Vec<ContentId>,
    },
}

/// The lines that are intact in at least one copy, by their numbers.
#[derive(Default)]
pub(crate) struct Records {
    lines: BTreeMap<u64, Line>,
    expired: BTreeSet<u64>,
    /// What each copy lacks.
    gaps: [Gap; 2],
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Gap {
    #[default]
    None,
    /// A kill or a power failure has interrupted the last write.
    Tail,
    Damage,
}

impl Records {
    /// Fails only if no copy can be read, or if the system lacks resources.
    pub(crate) fn read(disk: &impl FileSystem) -> io::Result<Self> {
        let [first, second] = copies::paths(FILE).map(|path| match copies::read_whole(disk, &path) {
            Err(error) if is_absent(&error) => Ok(Vec::new()),
            text => text,
        });
        let texts = match (first, second) {
            (Err(error), _) | (_, Err(error)) if shortage(&error).is_some() => return Err(error),
            (Err(error), Err(_)) => return Err(error),
            (first, second) => [first.unwrap_or_default(), second.unwrap_or_default()],
        };
        let mut records = Self::default();
        let first = records.take_lines(&texts[0]);
        let second = if texts[1] == texts[0] { first.clone() } else { records.take_lines(&texts[1]) };
        for (copy, numbers) in [first, second].iter().enumerate() {
            records.gaps[copy] = records.gap(numbers, texts[copy].last().is_none_or(|last| *last == b'\n'));
        }
        Ok(records)
    }

    /// Returns the number of each line, or `None` for a damaged one.
    fn take_lines(&mut self, text: &[u8]) -> Vec<Option<u64>> {
        let mut numbers = Vec::new();
        for line in text.split_inclusive(|byte| *byte == b'\n') {
            let line: Option<(u64, Line)> = copies::unseal(line);
            numbers.push(line.as_ref().map(|(number, _)| *number));
            if let Some((number, line)) = line {
                self.insert(number, line);
            }
        }
        numbers
    }

    fn gap(&self, numbers: &[Option<u64>], ends_with_newline: bool) -> Gap {
        let intact = numbers.iter().zip(self.lines.keys()).take_while(|(own, all)| **own == Some(**all)).count();
        let bad = numbers.len() - intact;
        let lacking = self.lines.len() - intact;
        // A kill can come between the two copies of `remove`.
        let is_shortened = numbers.iter().all(Option::is_some)
            && numbers.is_sorted()
            && numbers.last() == Some(&self.lines.keys().next_back().copied());
        match (bad, lacking, ends_with_newline) {
            (0, 0, true) => Gap::None,
            (0, 0 | 1, _) | (1, 0 | 1, false) => Gap::Tail,
            _ if is_shortened => Gap::Tail,
            _ => Gap::Damage,
        }
    }

    fn insert(&mut self, number: u64, line: Line) {
        if let Line::Expired(runs) = &line {
            self.expired.extend(runs);
        }
        self.lines.insert(number, line);
    }

    pub(crate) fn lines(&self) -> impl DoubleEndedIterator<Item = (u64, &Line)> {
        self.lines.iter().map(|(number, line)| (*number, line))
    }

    /// Returns all runs with their numbers, in the order of their recording.
    pub(crate) fn runs(&self) -> impl DoubleEndedIterator<Item = (u64, &Record)> {
        self.lines().filter_map(|(number, line)| if let Line::Run(run) = line { Some((number, run)) } else { None })
    }

    pub(crate) fn kept(&self) -> impl DoubleEndedIterator<Item = (u64, &Record)> {
        self.runs().filter(|(number, _)| self.is_kept(*number))
    }

    pub(crate) fn is_kept(&self, run: u64) -> bool {
        !self.expired.contains(&run)
    }

    /// Returns the copies that are damaged.
    pub(crate) fn faults(&self) -> Vec<RelPath> {
        copies::paths(FILE)
            .into_iter()
            .zip(self.gaps)
            .filter(|(_, gap)| *gap == Gap::Damage)
            .map(|(path, _)| path)
            .collect()
    }

    /// Makes the last line durable, if a kill has come before its second copy. Otherwise a power failure could undo a decision to expire
    /// a run after its files were removed.
    pub(crate) fn flush(&self, disk: &impl FileSystem) -> io::Result<()> {
        if !self.lines.is_empty() && self.gaps[0] == Gap::None && self.gaps[1] != Gap::None {
            let [first, _] = copies::paths(FILE);
            disk.sync(&disk.open_to_write(&first)?)?;
        }
        Ok(())
    }

    /// Rewrites each copy that lacks a line.
    pub(crate) fn repair(&mut self, disk: &impl FileSystem) -> io::Result<()> {
        for (copy, path) in copies::paths(FILE).iter().enumerate() {
            if self.gaps[copy] != Gap::None {
                let text: Vec<u8> = self.lines().flat_map(|line| copies::seal(&line)).collect();
                copies::replace(disk, path, &text)?;
                self.gaps[copy] = Gap::None;
            }
        }
        Ok(())
    }

    /// Removes lines that no longer say anything. The last line must stay, because the next number follows from it.
    pub(crate) fn remove(&mut self, disk: &impl FileSystem, numbers: &BTreeSet<u64>) -> io::Result<()> {
        if numbers.is_empty() {
            return Ok(());
        }
        let kept = self.lines().filter(|(number, _)| !numbers.contains(number));
        let text: Vec<u8> = kept.flat_map(|line| copies::seal(&line)).collect();
        for (copy, path) in copies::paths(FILE).iter().enumerate() {
            // Both forms of a copy say the same, so a failure leaves nothing that the next line would have to repair.
            copies::replace(disk, path, &text)?;
            self.gaps[copy] = Gap::None;
        }
        self.lines.retain(|number, _| !numbers.contains(number));
        Ok(())
    }

    /// Adds a line to both copies durably, and repairs a copy that lacks others. Returns its number.
    pub(crate) fn append(&mut self, disk: &impl FileSystem, line: Line) -> io::Result<u64> {
        self.repair(disk)?;
        let number = self.lines.keys().next_back().map_or(1, |last| last + 1);
        let sealed = copies::seal(&(number, &line));
        // After a failure, either copy may have a part of the line.
        self.gaps = [Gap::Tail; 2];
        if self.lines.is_empty() {
            for path in &copies::paths(FILE) {
                copies::replace(disk, path, &sealed)?;
            }
        } else {
            self.extend_copies(disk, &sealed)?;
        }
        self.gaps = [Gap::None; 2];
        self.insert(number, line);
        Ok(number)
    }

    fn extend_copies(&mut self, disk: &impl FileSystem, sealed: &[u8]) -> io::Result<()> {
        let mut ends = Vec::new();
        for path in copies::paths(FILE) {
            let file = disk.open_to_write(&path)?;
            ends.push((disk.stat_file(&file)?.size, file));
        }
        let written = ends.iter().try_for_each(|(end, file)| {
            disk.write_at(file, sealed, *end)?;
            disk.sync(file)
        });
        if written.as_ref().is_err_and(is_full) {
            // A full disk has no room to rewrite the copies, so the next attempt must be able to append again.
            for (gap, (end, file)) in self.gaps.iter_mut().zip(&ends).rev() {
                if disk.set_len(file, *end).and_then(|()| disk.sync(file)).is_ok() {
                    *gap = Gap::None;
                }
            }
        }
        written
    }
}
