//! Each test builds one state of a backup by hand.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use tempfile::TempDir;

use super::check::{Done, Findings, check};
use super::index::stored_path;
use super::*;
use crate::backup::catalog::{Body, DIRECTORIES, Entry, Line, Next, Record, make_directories};
use crate::folder::store::{CHUNKS, MANIFESTS, item_path};
use crate::folder::testing::{manifest, random};
use crate::folder::{Disk, Store, content_of};

type Files<'a> = &'a [(&'a str, &'a [u8])];

struct Backup {
    place: TempDir,
    disk: Disk,
    packs: Packs,
    head: Head,
}

fn path(text: &str) -> RelPath {
    RelPath::new(text.to_owned()).unwrap()
}

fn stored(bytes: &[u8]) -> RelPath {
    stored_path(manifest(bytes).content(), bytes.len() as u64)
}

fn read(reader: &Reader<Disk>, at: &str, bytes: &[u8]) -> bool {
    let mut found = Vec::new();
    let mut take = |piece: &[u8]| {
        found.extend_from_slice(piece);
        Ok(())
    };
    let is_read = reader.read(&path(at), manifest(bytes).content(), bytes.len() as u64, &mut take).unwrap();
    assert!(if is_read { found == bytes } else { bytes.starts_with(&found) }, "{at} has other bytes");
    is_read
}

impl Backup {
    /// Has one run with these files.
    fn new(files: Files<'_>) -> Self {
        let place = TempDir::new().unwrap();
        fs::create_dir(place.path().join(".sync")).unwrap();
        let disk = Disk::open(place.path()).unwrap();
        make_directories(&disk).unwrap();
        Store::make(&disk).unwrap();
        let head = Head::new(Root::empty(), WallTime(0));
        let mut backup = Self { place, disk, packs: Packs::default(), head };
        backup.run(files);
        backup
    }

    fn real(&self, path: &RelPath) -> PathBuf {
        self.place.path().join(OsStr::from_bytes(path.as_bytes()))
    }

    fn write(&self, path: &RelPath, bytes: &[u8]) {
        fs::create_dir_all(self.real(path).parent().unwrap()).unwrap();
        fs::write(self.real(path), bytes).unwrap();
    }

    fn remove(&self, path: &RelPath) {
        fs::remove_file(self.real(path)).unwrap();
    }

    fn damage(&self, path: &RelPath) {
        let mut bytes = fs::read(self.real(path)).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        self.write(path, &bytes);
    }

    fn directory(&mut self, name: &str, files: Files<'_>) -> Entry {
        let mut entries = Vec::new();
        let mut inner = BTreeMap::<_, Vec<_>>::new();
        for &(path, bytes) in files {
            if let Some((directory, rest)) = path.split_once('/') {
                inner.entry(directory).or_default().push((rest, bytes));
                continue;
            }
            Store::default().put_manifest(&self.disk, &manifest(bytes)).unwrap();
            let body = Body::File { size: bytes.len() as u64, content: manifest(bytes).content() };
            let name = path.as_bytes().into();
            entries.push(Entry { name, mode: 0o600, mtime: WallTime(0), attributes: None, link: None, body });
        }
        for (directory, files) in inner {
            entries.push(self.directory(directory, &files));
        }
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Entry::bare_directory(name.as_bytes(), self.packs.add(&self.disk, &entries))
    }

    fn tree(&mut self, files: Files<'_>) -> Root {
        let top = self.directory("top", files);
        let root = Root::add(&mut self.packs, &self.disk, top);
        self.packs.write(&self.disk).unwrap();
        root
    }

    /// Writes the files, and records them as a run. Leaves the store and the earlier files alone.
    fn run(&mut self, files: Files<'_>) -> Root {
        for (at, bytes) in files {
            self.write(&path(at), bytes);
        }
        let root = self.tree(files);
        self.head.root = root;
        self.head.write(&self.disk).unwrap();
        let report = Report::begun(WallTime(self.head.serial.cast_signed()), String::new(), false);
        self.append(Line::Run(Record { report, root, files: 0, ending: Ending::Ended, recorded: WallTime(0) }));
        root
    }

    fn append(&self, line: Line) {
        Records::read(&self.disk).unwrap().append(&self.disk, line).unwrap();
    }

    /// Stores the chunks of `old` that `new` lacks.
    fn reduce(&self, old: &[u8], new: &[u8]) {
        let new = manifest(new);
        for (chunk, range) in manifest(old).ranges() {
            if new.chunks.iter().all(|(other, _)| *other != chunk) {
                self.write(&item_path(CHUNKS, content_of(chunk)), &old[range.start as usize..range.end as usize]);
            }
        }
    }

    fn reader(&self) -> Reader<Disk> {
        Reader::open(self.disk.for_thread()).unwrap()
    }

    fn faults(&self) -> Vec<String> {
        describe(&check(&self.reader(), &Done::default()).unwrap())
    }
}

fn describe(findings: &Findings) -> Vec<String> {
    let differences = findings.differences.iter().map(|(path, difference)| format!("{path} {difference:?}"));
    let versions = findings.versions.iter().map(|lost| format!("old {} {:?}", lost.path, lost.loss));
    let runs = findings.runs.iter().map(|(time, _)| format!("run {}", time.0));
    let files = findings.items.iter().chain(&findings.copies).map(RelPath::to_string);
    differences.chain(versions).chain(runs).chain(files).collect()
}

/// Returns a large content, and one in which all chunks have moved.
fn two_versions() -> [Vec<u8>; 2] {
    let old = random("large", 500_000);
    [old.clone(), [b"a new start", &old[..]].concat()]
}

#[test]
fn files_at_their_paths_need_no_listing() {
    let large = random("large", 200_000);
    let files = [("d/small", &b"1"[..]), ("empty", b""), ("large", &large), ("zeros", &vec![0; 600_000])];
    let backup = Backup::new(&files);
    let reader = backup.reader();
    for directory in DIRECTORIES {
        fs::remove_dir_all(backup.real(&RelPath::private(directory))).unwrap();
    }
    assert!(files.iter().all(|(at, bytes)| read(&reader, at, bytes)));
}

#[test]
fn content_is_found_in_each_place_and_only_if_intact() {
    for bytes in [random("small", 100), random("large", 70_000)] {
        let places =
            [path("a"), RelPath::private("new/a"), path("d/twin"), stored(&bytes), stored(&bytes).with_suffix(b".7")];
        let backup = Backup::new(&[("a", &bytes), ("d/twin", &bytes)]);
        for place in &places {
            backup.write(place, &bytes);
            backup.damage(place);
        }
        assert!(!read(&backup.reader(), "a", &bytes));
        assert!(backup.reader().is_present(manifest(&bytes).content(), bytes.len() as u64).unwrap());
        for place in &places {
            backup.write(place, &bytes);
            assert!(read(&backup.reader(), "a", &bytes), "{place}");
            backup.damage(place);
        }
        for place in &places {
            backup.remove(place);
        }
        assert!(!backup.reader().is_present(manifest(&bytes).content(), bytes.len() as u64).unwrap());
    }
}

#[test]
fn whole_file_replaces_a_damaged_manifest() {
    let large = random("large", 200_000);
    let backup = Backup::new(&[("a", &large)]);
    let list = item_path(MANIFESTS, manifest(&large).content());
    backup.damage(&list);
    assert!(read(&backup.reader(), "a", &large) && read(&backup.reader(), "former", &large));
    assert_eq!(backup.faults(), [list.to_string()]);
}

#[test]
fn reduced_version_takes_its_chunks_from_any_successor() {
    let [old, new] = two_versions();
    let mut backup = Backup::new(&[("a", &old)]);
    backup.reduce(&old, &new);
    backup.run(&[("a", &new)]);
    assert!(read(&backup.reader(), "a", &old));

    backup.remove(&path("a"));
    backup.run(&[("d/renamed", &new)]);
    assert!(read(&backup.reader(), "a", &old));

    fs::remove_dir_all(backup.real(&path("d"))).unwrap();
    backup.write(&stored(&new), &new);
    backup.run(&[]);
    backup.remove(&item_path(MANIFESTS, manifest(&new).content()));
    assert!(read(&backup.reader(), "a", &old));
    assert!(backup.reader().is_present(manifest(&old).content(), old.len() as u64).unwrap());
    assert_eq!(backup.faults(), [""; 0]);

    Store::default().put_manifest(&backup.disk, &manifest(&new)).unwrap();
    backup.damage(&stored(&new));
    assert_eq!(backup.faults(), ["old a Damaged", "old d/renamed Damaged"]);
}

#[test]
fn reader_follows_a_run_that_moves_a_directory() {
    let mut backup = Backup::new(&[("d/a", b"1")]);
    let reader = backup.reader();
    assert!(read(&reader, "elsewhere", b"1"));
    fs::remove_dir_all(backup.real(&path("d"))).unwrap();
    backup.run(&[("e/a", b"1")]);
    assert!(read(&reader, "d/a", b"1"));
    assert_eq!(describe(&check(&reader, &Done::default()).unwrap()), [""; 0]);
}

#[test]
fn interrupted_batch_is_readable_and_no_fault() {
    let before = [("edited", &b"1"[..]), ("gone", b"2"), ("d/moved", b"3"), ("same", b"4")];
    let after = [("edited", &b"5"[..]), ("e/moved", b"3"), ("late/new", b"6"), ("same", b"4")];
    let mut backup = Backup::new(&before);
    backup.head.next = Some(Next { root: backup.tree(&after), moves: Vec::new() });
    backup.head.write(&backup.disk).unwrap();
    backup.write(&stored(b"1"), b"1");
    backup.write(&path("edited"), b"5");
    backup.write(&RelPath::private("new/late/new"), b"6");
    fs::rename(backup.real(&path("d")), backup.real(&path("e"))).unwrap();
    let reader = backup.reader();
    assert!(before.iter().chain(&after).all(|(at, bytes)| read(&reader, at, bytes) && read(&reader, "other", bytes)));
    assert_eq!(backup.faults(), [""; 0]);

    for lost in [path("same"), path("e/moved"), RelPath::private("new/late/new")] {
        backup.remove(&lost);
    }
    assert_eq!(backup.faults(), ["same Missing", "old e/moved Missing", "old late/new Missing"]);
}

#[test]
fn check_names_each_difference_of_the_plain_copy() {
    let backup = Backup::new(&[("d/a", b"1"), ("edited", b"2"), ("longer", b"3"), ("type", b"4"), ("was/a", b"5")]);
    for directory in ["d", "was"] {
        fs::remove_dir_all(backup.real(&path(directory))).unwrap();
    }
    backup.remove(&path("type"));
    for (at, bytes) in [("edited", "x"), ("longer", "33"), ("type/inner", ""), ("foreign", ""), ("was", "")] {
        backup.write(&path(at), bytes.as_bytes());
    }
    let expected = "d Missing, d/a Missing, edited OtherContent, foreign Foreign, longer OtherSize, type OtherType, \
                    was OtherType, was/a Missing";
    assert_eq!(backup.faults().join(", "), expected);
}

#[test]
fn erased_and_expired_versions_are_no_fault() {
    let content = manifest(b"1").content();
    let lines = [
        Line::Expired(vec![1]),
        Line::Dropped { contents: vec![content], runs: vec![1] },
        Line::Forgotten { path: "61".to_owned(), contents: vec![content] },
    ];
    for line in lines {
        let mut backup = Backup::new(&[("a", b"1")]);
        backup.run(&[("a", b"2")]);
        assert_eq!(backup.faults(), ["old a Missing"]);
        backup.append(line);
        assert_eq!(backup.faults(), [""; 0]);
    }
}

#[test]
fn forgetting_an_empty_file_spares_the_others() {
    let backup = Backup::new(&[("a", b""), ("b", b"")]);
    backup.append(Line::Forgotten { path: "61".to_owned(), contents: vec![manifest(b"").content()] });
    let reader = backup.reader();
    let entry = reader.trees().find(reader.head.root, &path("a")).unwrap().unwrap();
    assert_eq!(["a", "b"].map(|at| reader.erased(1).is_forgotten(&path(at), &entry)), [true, false]);
    assert!(!reader.erased(3).is_forgotten(&path("a"), &entry));
}

#[test]
fn last_run_stands_in_for_a_lost_head() {
    let mut backup = Backup::new(&[("a", b"1")]);
    backup.run(&[("b", b"1")]);
    backup.remove(&path("a"));
    for directory in DIRECTORIES {
        backup.damage(&RelPath::private(&format!("{directory}/head")));
    }
    assert!(read(&backup.reader(), "a", b"1"));
    assert_eq!(backup.faults(), [".sync/catalog/head", ".sync/catalog-copy/head"]);
}

#[test]
fn former_path_is_found_only_if_one_fits() {
    let mut backup = Backup::new(&[]);
    let before = backup.tree(&[("d/edited", b"1"), ("d/same", b"2"), ("one", b"3"), ("twin1", b"4"), ("twin2", b"4")]);
    let after = backup.tree(&[("e/edited", b"9"), ("e/same", b"2"), ("e/new", b"8"), ("f/two", b"3"), ("twin", b"4")]);
    let reader = backup.reader();
    let former = |at| former_path(&reader.trees(), before, after, &path(at)).unwrap();
    assert_eq!(["e", "e/edited", "f/two"].map(former), ["d", "d/edited", "one"].map(|at| Some(path(at))));
    assert_eq!(["e/new", "twin"].map(former), [None, None]);
}
