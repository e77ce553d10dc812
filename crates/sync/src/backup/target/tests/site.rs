//! A backup whose lanes a test drives by hand.

use std::io;
use std::path::Path;
use std::time::Duration;

use crate::backup::catalog::{Body, Entry, Report, empty_listing};
use crate::backup::destination::{Destination, Lane, Refusal, Survey};
use crate::backup::expiry::{Periods, Retention};
use crate::backup::reader::Reader;
use crate::backup::target::{FirstTree, Known, Target, Terms, recover};
use crate::engine::Keep;
use crate::folder::attributes::Attributes;
use crate::folder::testing::manifest;
use crate::folder::{BackupDisk, Disk, Manifest};
use crate::merge::{RelPath, WallTime};
use crate::sim::disk::{Quirks, SimDisk};
use crate::sim::net::path;

pub(super) const TIME: WallTime = WallTime(1_700_000_000_123_456_789);

pub(super) struct Site<D> {
    pub(super) disk: D,
    verifies: bool,
    rules: Vec<String>,
    /// Keeps the directory of a real disk.
    place: Option<tempfile::TempDir>,
}

pub(super) struct Night {
    pub(super) survey: Survey,
    pub(super) refusals: Vec<Refusal>,
    pub(super) warnings: Vec<String>,
}

impl Night {
    pub(super) fn refused(&self) -> Vec<String> {
        self.refusals.iter().map(|refusal| refusal.path.to_string()).collect()
    }
}

impl Site<Disk> {
    pub(super) fn real() -> Self {
        Self::adopting(|_| {})
    }

    pub(super) fn adopting(fill: impl FnOnce(&Path)) -> Self {
        let place = tempfile::tempdir().unwrap();
        fill(place.path());
        Self::on(Disk::open(place.path()).unwrap(), Some(place))
    }

    pub(super) fn at(&self, name: &str) -> std::path::PathBuf {
        self.place.as_ref().unwrap().path().join(name)
    }
}

impl Site<SimDisk> {
    pub(super) fn simulated(quirks: Quirks) -> Self {
        let disk = SimDisk::new(quirks);
        disk.set_now(TIME);
        Self::on(disk, None)
    }
}

impl<D: BackupDisk> Site<D> {
    fn on(disk: D, place: Option<tempfile::TempDir>) -> Self {
        disk.make_directory(&RelPath::private("tmp").parent().unwrap(), 0o700).unwrap();
        FirstTree::read(&disk, &[], &|_, _| Known::Unknown).unwrap().establish(&disk).unwrap();
        Self { disk, verifies: false, rules: Vec::new(), place }
    }

    pub(super) fn verifying(self) -> Self {
        Self { verifies: true, ..self }
    }

    pub(super) fn ignoring(self, rule: &str) -> Self {
        Self { rules: vec![rule.to_owned()], ..self }
    }

    fn report(&self) -> Report {
        Report { is_complete: true, ..Report::begun(self.disk.now(), "here:/source".to_owned(), false) }
    }

    pub(super) fn open(&self) -> io::Result<Target<D>> {
        recover(&self.disk)?;
        let keep = Keep { age: Duration::from_hours(24 * 30), bytes: 1 << 40 };
        let retention = Retention { keep, periods: Periods::default() };
        let terms = Terms { retention, verifies: self.verifies, rules: self.rules.clone(), forget: Vec::new() };
        Target::open(self.disk.for_thread(), terms)
    }

    /// Makes a run, in which `send` may also commit.
    pub(super) fn try_run(&self, send: impl FnOnce(&mut dyn Lane, &Target<D>) -> io::Result<()>) -> io::Result<Night> {
        let target = self.open()?;
        let survey = target.survey()?;
        target.begin(&self.report())?;
        let mut lane = target.lanes()?.remove(0);
        send(&mut *lane, &target)?;
        lane.close()?;
        let refusals = target.commit()?;
        Ok(Night { survey, refusals, warnings: target.finish(&self.report())? })
    }

    /// Makes a run that must refuse nothing.
    pub(super) fn run(&self, send: impl FnOnce(&mut dyn Lane, &Target<D>) -> io::Result<()>) -> Night {
        let night = self.try_run(send).unwrap();
        assert_eq!(night.refusals, []);
        self.assert_readable();
        night
    }

    /// Asserts that all files of the kept runs and of the head can be read.
    pub(super) fn assert_readable(&self) {
        let reader = Reader::open(self.disk.for_thread()).unwrap();
        let trees = reader.trees();
        for root in reader.records.kept().map(|(_, run)| run.root).chain([reader.head.root]) {
            let mut check = |path: &RelPath, entry: &Entry| {
                if let Body::File { size, content } = entry.body {
                    assert!(reader.read(path, content, size, &mut |_| Ok(()))?, "{path} is unreadable");
                }
                Ok(())
            };
            trees.walk(&RelPath::root(), &trees.top(root).unwrap(), &mut check).unwrap();
        }
    }

    /// Returns the paths of the head, separated by spaces.
    pub(super) fn head(&self) -> String {
        let reader = Reader::open(self.disk.for_thread()).unwrap();
        let trees = reader.trees();
        let mut paths = Vec::new();
        let mut add = |path: &RelPath, _: &Entry| {
            paths.push(path.to_string());
            Ok(())
        };
        trees.walk(&RelPath::root(), &trees.top(reader.head.root).unwrap(), &mut add).unwrap();
        paths[1..].join(" ")
    }

    /// Like [`Self::head`], for the plain copy.
    pub(super) fn plain(&self) -> String {
        let mut paths = Vec::new();
        let mut waiting = vec![RelPath::root()];
        while let Some(directory) = waiting.pop() {
            for name in self.disk.names(&directory).unwrap_or_default() {
                waiting.extend(directory.join(&name));
            }
            paths.push(directory);
        }
        paths.sort();
        Vec::from_iter(paths[1..].iter().map(RelPath::to_string)).join(" ")
    }
}

pub(super) fn entry(mode: u32, body: Body) -> Entry {
    let attributes =
        Attributes { user: 1, group: 1, special: 0, lacking: 0, extended: std::collections::BTreeMap::new() };
    Entry { name: (*b"any").into(), mode, mtime: TIME, attributes: Some(attributes), link: None, body }
}

pub(super) fn file(bytes: &[u8]) -> Entry {
    entry(0o644, Body::File { size: bytes.len() as u64, content: manifest(bytes).content() })
}

pub(super) fn directory(mode: u32) -> Entry {
    entry(mode, Body::Directory { listing: empty_listing(), files: 0 })
}

pub(super) fn symlink(target: &str) -> Entry {
    entry(0o777, Body::Symlink { target: target.as_bytes().into() })
}

pub(super) fn upload(lane: &mut dyn Lane, name: &str, bytes: &[u8]) -> io::Result<()> {
    lane.begin_file(&path(name), bytes.len() as u64)?;
    lane.write(bytes)?;
    lane.end_file(&file(bytes), &manifest(bytes))
}

/// Sends only the chunks that the backup lacks. Returns their size.
pub(super) fn patch(lane: &mut dyn Lane, name: &str, bytes: &[u8]) -> io::Result<usize> {
    let known = lane.known_chunks(&path(name), bytes.len() as u64)?;
    lane.begin_file(&path(name), bytes.len() as u64)?;
    let mut sent = 0;
    for (chunk, range) in manifest(bytes).ranges() {
        let piece = &bytes[range.start as usize..range.end as usize];
        if known.contains(&chunk) {
            lane.reuse(chunk)?;
        } else {
            lane.write(piece)?;
            sent += piece.len();
        }
    }
    lane.end_file(&file(bytes), &Manifest::default())?;
    Ok(sent)
}
