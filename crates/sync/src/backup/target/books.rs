//! The catalog of a backup as its writer has it, and what a run has to tell its source.

use std::io;

use netbelt_base::helpers::counted;

use super::layout::with_reserve;
use crate::backup::catalog::{Ending, Head, Line, Packs, Record, Records, Report, Trees};
use crate::backup::destination::Refusal;
use crate::backup::expiry::Stock;
use crate::folder::BackupDisk;
use crate::merge::RelPath;

const MAX_PATH_WARNINGS: usize = 20;

/// Its writes take space from the reserve if the disk is full.
pub(super) struct Books {
    pub(super) head: Head,
    pub(super) packs: Packs,
    pub(super) records: Records,
}

impl Books {
    pub(super) fn read(disk: &impl BackupDisk) -> io::Result<Self> {
        let records = Records::read(disk)?;
        let head = Head::read(disk)?.ok_or_else(|| io::Error::other("its catalog has no head"))?;
        Ok(Self { head, packs: Packs::open(disk)?, records })
    }

    pub(super) const fn trees<'a, D>(&'a self, disk: &'a D) -> Trees<'a, D> {
        Trees { disk, packs: &self.packs }
    }

    pub(super) const fn stock<'a, D>(&'a mut self, disk: &'a D) -> Stock<'a, D> {
        Stock { disk, packs: &mut self.packs, records: &mut self.records, head: &self.head }
    }

    pub(super) fn write_head(&mut self, disk: &impl BackupDisk) -> io::Result<()> {
        with_reserve(disk, || self.head.write(disk))
    }

    pub(super) fn write_packs(&mut self, disk: &impl BackupDisk) -> io::Result<()> {
        with_reserve(disk, || self.packs.write(disk))
    }

    /// Records the head as a run.
    pub(super) fn record(&mut self, disk: &impl BackupDisk, mut report: Report, ending: Ending) -> io::Result<()> {
        let previous = self.records.runs().rev().find_map(|(_, run)| run.report.omissions.as_ref());
        if report.omissions.as_ref() == previous {
            report.omissions = None;
        }
        let root = self.head.root;
        let files = self.trees(disk).top(root)?.files();
        let line = Line::Run(Record { report, root, files, ending, recorded: disk.now() });
        with_reserve(disk, || self.records.append(disk, line.clone()))?;
        Ok(())
    }

    /// Returns true if the backup began with files that no source had sent. A converted backup has the log of its earlier runs.
    pub(super) fn is_adopted(&self, disk: &impl BackupDisk) -> bool {
        self.records.runs().next().is_some_and(|(_, first)| first.ending == Ending::Found)
            && !disk.status(&RelPath::private("events.jsonl")).is_ok_and(|log| log.size > 0)
    }
}

#[derive(Default)]
pub(super) struct Notes {
    pub(super) refusals: Vec<Refusal>,
    pub(super) warnings: Vec<String>,
    warned_paths: usize,
}

impl Notes {
    pub(super) fn refuse(&mut self, path: &RelPath, why: &impl ToString) {
        self.refusals.push(Refusal { path: path.clone(), why: why.to_string(), needs_whole_file: false });
    }

    pub(super) fn warn(&mut self, path: &RelPath, text: &str) {
        self.warned_paths += 1;
        if self.warned_paths <= MAX_PATH_WARNINGS {
            self.warnings.push(format!("{path}: {text}"));
        }
    }

    /// Includes the refusals that no commit has returned.
    pub(super) fn into_warnings(mut self) -> Vec<String> {
        for Refusal { path, why, .. } in std::mem::take(&mut self.refusals) {
            self.warn(&path, &why);
        }
        if self.warned_paths > MAX_PATH_WARNINGS {
            let more = counted((self.warned_paths - MAX_PATH_WARNINGS) as u64, "more path");
            self.warnings.push(format!("{more} of the backup had such warnings"));
        }
        self.warnings
    }
}
