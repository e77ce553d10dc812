//! Clean-ups of a backup whose runs are written directly, with exactly the items that a case needs.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use super::timeline::DAY;
use super::{Cleaned, Periods, Retention, Stock};
use crate::backup::catalog::{
    Body, DIRECTORIES, Ending, Entry, Head, Line, Next, Packs, Record, Records, Report, Root, Trees, make_directories,
};
use crate::backup::reader::Reader;
use crate::engine::Keep;
use crate::folder::store::{CHUNKS, FILES, MANIFESTS, item_path};
use crate::folder::testing::{manifest, random};
use crate::folder::{BackupDisk, Disk, Store, WHOLE, content_of};
use crate::merge::{ContentId, RelPath, WallTime};
use crate::sim::net::path;

struct Backup {
    dir: tempfile::TempDir,
    disk: Disk,
    packs: Packs,
    records: Records,
    head: Head,
    files: BTreeMap<String, Vec<u8>>,
}

const fn limits(days: u64, bytes: u64) -> Retention {
    let keep = Keep { age: Duration::from_hours(24 * days), bytes };
    Retention { keep, periods: Periods { weeks: 0, months: 0, years: 0 } }
}

const TEN_DAYS: Retention = limits(10, u64::MAX);

fn id(bytes: &[u8]) -> ContentId {
    manifest(bytes).content()
}

/// Returns a large file, and one that differs only at its end.
fn versions(seed: &str) -> [Vec<u8>; 2] {
    let first = random(seed, 600_000);
    let second = [&first[..], b"more"].concat();
    [first, second]
}

fn file_entry(name: &str, bytes: &[u8]) -> Entry {
    let body = Body::File { size: bytes.len() as u64, content: id(bytes) };
    Entry { name: name.as_bytes().into(), mode: 0o644, mtime: WallTime(0), attributes: None, link: None, body }
}

impl Backup {
    fn new() -> Self {
        // These tests flush often, and need no real disk.
        let dir = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        fs::create_dir(dir.path().join(".sync")).unwrap();
        let disk = Disk::open(dir.path()).unwrap();
        make_directories(&disk).unwrap();
        Store::make(&disk).unwrap();
        let head = Head::new(Root::empty(), WallTime(0));
        Self { dir, disk, packs: Packs::default(), records: Records::default(), head, files: BTreeMap::new() }
    }

    fn at(&self, path: &RelPath) -> PathBuf {
        self.dir.path().join(path.to_string())
    }

    /// Moves a version into the store. If it resembles the `newer` one, only the chunks that differ.
    fn store(&self, old: &[u8], newer: &[u8]) {
        let newer = manifest(newer).chunks;
        let ranges: Vec<_> = manifest(old).ranges().collect();
        let own: Vec<_> = ranges.iter().filter(|(chunk, _)| newer.iter().all(|(other, _)| other != chunk)).collect();
        if own.len() == ranges.len() && old.len() as u64 > WHOLE {
            fs::write(self.at(&item_path(FILES, id(old))), old).unwrap();
            return;
        }
        for (chunk, range) in own {
            let bytes = &old[range.start as usize..range.end as usize];
            fs::write(self.at(&item_path(CHUNKS, content_of(*chunk))), bytes).unwrap();
        }
    }

    /// Records a run with these changes, some days ago. An empty content deletes the file.
    fn run(&mut self, days_ago: i64, changes: &[(&str, &[u8])]) {
        for (name, bytes) in changes {
            if let Some(old) = self.files.remove(*name) {
                self.store(&old, bytes);
                fs::remove_file(self.at(&path(name))).unwrap();
            }
            if !bytes.is_empty() {
                fs::write(self.at(&path(name)), bytes).unwrap();
                Store::default().put_manifest(&self.disk, &manifest(bytes)).unwrap();
                self.files.insert((*name).to_owned(), bytes.to_vec());
            }
        }
        let entries: Vec<_> = self.files.iter().map(|(name, bytes)| file_entry(name, bytes)).collect();
        let top = Entry::bare_directory(b"", self.packs.add(&self.disk, &entries));
        self.head.root = Root::add(&mut self.packs, &self.disk, top);
        self.packs.write(&self.disk).unwrap();
        self.head.write(&self.disk).unwrap();
        let recorded = WallTime(self.disk.now().0 - days_ago * DAY);
        let report = Report { is_complete: true, ..Report::begun(recorded, String::new(), false) };
        let record = Record { report, root: self.head.root, files: 0, ending: Ending::Ended, recorded };
        self.records.append(&self.disk, Line::Run(record)).unwrap();
    }

    const fn stock(&mut self) -> Stock<'_, Disk> {
        Stock { disk: &self.disk, packs: &mut self.packs, records: &mut self.records, head: &self.head }
    }

    fn clean(&mut self, retention: Retention) -> Cleaned {
        self.stock().clean_after_run(retention).unwrap()
    }

    fn has(&self, kind: &str, bytes: &[u8]) -> bool {
        self.at(&item_path(kind, id(bytes))).exists()
    }

    /// Returns the names of the readable files of each kept run.
    fn readable(&self) -> Vec<String> {
        let reader = Reader::open(self.disk.for_thread()).unwrap();
        let trees = reader.trees();
        let mut runs = Vec::new();
        for (_, run) in reader.records.kept() {
            let mut names = Vec::new();
            for entry in trees.listing(trees.top(run.root).unwrap().listing().unwrap()).unwrap() {
                let name = String::from_utf8(entry.name.to_vec()).unwrap();
                if reader.read(&path(&name), entry.content().unwrap(), entry.size().unwrap(), &mut |_| Ok(())).unwrap()
                {
                    names.push(name);
                }
            }
            runs.push(names.join(" "));
        }
        runs
    }

    fn pack_files(&self, copy: usize) -> Vec<PathBuf> {
        let files = fs::read_dir(self.at(&RelPath::private(DIRECTORIES[copy]))).unwrap().map(|it| it.unwrap().path());
        files.filter(|file| file.extension().is_some_and(|extension| extension == "pack")).collect()
    }

    fn revert(&self, name: &str, bytes: &[u8], days_ago: i64) {
        self.store(bytes, b"");
        let time = WallTime(self.disk.now().0 - days_ago * DAY);
        let line = serde_json::json!({ "time": time, "path": name, "kept": "", "content": id(bytes) });
        let list = self.at(&RelPath::private("reverted.jsonl"));
        fs::write(&list, format!("{}{line}\n", fs::read_to_string(&list).unwrap_or_default())).unwrap();
    }
}

fn flip_byte(file: &PathBuf, offset: usize) {
    let mut bytes = fs::read(file).unwrap();
    bytes[offset] ^= 1;
    fs::write(file, bytes).unwrap();
}

#[test]
fn version_stays_while_any_kept_run_has_it() {
    let mut backup = Backup::new();
    backup.run(50, &[("a", b"only old"), ("b", b"twice")]);
    backup.run(40, &[("a", b"new"), ("b", b"")]);
    backup.run(2, &[("c", b"twice")]);
    backup.run(1, &[("c", b"")]);
    assert_eq!(backup.clean(TEN_DAYS).contents, 1);
    assert_eq!(backup.readable(), ["a", "a c", "a"]);
    assert!(!backup.has(CHUNKS, b"only old"));
}

/// The run that had the whole file expires before the run that needs its chunks.
fn backup_with_expired_holder() -> (Backup, Vec<u8>) {
    let [first, second] = versions("a");
    let mut backup = Backup::new();
    backup.run(3, &[("a", &first)]);
    backup.run(2, &[("a", &second)]);
    backup.run(1, &[("a", b"")]);
    backup.records.append(&backup.disk, Line::Expired(vec![2])).unwrap();
    (backup, second)
}

#[test]
fn file_stays_while_it_holds_a_needed_chunk() {
    let (mut backup, holder) = backup_with_expired_holder();
    assert_eq!(backup.stock().clean_thoroughly(TEN_DAYS).unwrap().contents, 0);
    assert_eq!(backup.readable(), ["a", ""]);
    assert!(backup.has(FILES, &holder));
    assert_eq!(backup.stock().clean_thoroughly(limits(0, u64::MAX)).unwrap().left, 0);
    assert!(!backup.has(MANIFESTS, &holder));
}

#[test]
fn holder_without_a_manifest_leaves_its_chunks() {
    let (mut backup, holder) = backup_with_expired_holder();
    fs::remove_file(backup.at(&item_path(MANIFESTS, id(&holder)))).unwrap();
    backup.clean(TEN_DAYS);
    assert_eq!(backup.readable(), ["a", ""]);
}

#[test]
fn damaged_chunk_is_replaced_before_its_last_holder_goes() {
    let (mut backup, holder) = backup_with_expired_holder();
    for (chunk, range) in manifest(&holder).ranges() {
        let damaged = vec![0; (range.end - range.start) as usize];
        fs::write(backup.at(&item_path(CHUNKS, content_of(chunk))), damaged).unwrap();
    }
    backup.clean(TEN_DAYS);
    assert!(!backup.has(FILES, &holder));
    assert_eq!(backup.readable(), ["a", ""]);
}

#[test]
fn nothing_is_collected_during_a_batch_or_without_a_listing() {
    let mut backup = Backup::new();
    backup.run(50, &[("a", b"1")]);
    let older = backup.pack_files(0);
    backup.run(40, &[("a", b"2")]);
    let lost = backup.pack_files(0).into_iter().find(|pack| !older.contains(pack)).unwrap();
    backup.run(2, &[("a", b"3")]);
    backup.run(1, &[]);

    backup.head.next = Some(Next { root: Root::empty(), moves: Vec::new() });
    assert!(backup.stock().clean_after_run(TEN_DAYS).is_err());
    backup.head.next = None;
    for copy in DIRECTORIES {
        flip_byte(&backup.at(&RelPath::private(copy)).join(lost.file_name().unwrap()), 5);
    }
    assert!(backup.stock().clean_after_run(TEN_DAYS).is_err());
    assert!(backup.stock().clean_thoroughly(TEN_DAYS).is_err());
    assert!(backup.has(CHUNKS, b"1") && backup.has(CHUNKS, b"2"));

    assert_eq!(backup.stock().clean_thoroughly(limits(0, u64::MAX)).unwrap().contents, 2);
    assert_eq!(Packs::faults(&backup.disk).unwrap(), []);
}

#[test]
fn night_reads_no_listing_of_the_runs_in_between() {
    let mut backup = Backup::new();
    let padding: Vec<_> = (0..100).map(|number| format!("{number:0100}")).collect();
    backup.run(50, &Vec::from_iter(padding.iter().map(|name| (&name[..], &b"same"[..]))));
    for days_ago in [40, 8, 7, 6, 5] {
        backup.run(days_ago, &[("a", days_ago.to_string().as_bytes())]);
    }
    backup.clean(TEN_DAYS);
    let packs = [backup.pack_files(0), backup.pack_files(1)].concat();
    for pack in &packs {
        // Both pages of each pack.
        let len = fs::read(pack).unwrap().len();
        flip_byte(pack, 3);
        flip_byte(pack, len - 100);
    }
    assert_eq!(backup.clean(limits(1, u64::MAX)).contents, 2);
}

#[test]
fn interrupted_collection_is_finished_by_the_next_run() {
    let mut backup = Backup::new();
    backup.run(2, &[("a", b"1")]);
    backup.run(1, &[("a", b"2")]);
    backup.clean(TEN_DAYS);
    backup.store(b"garbage", b"");
    assert_eq!(backup.clean(TEN_DAYS).contents, 0, "nothing has expired");
    backup.records.append(&backup.disk, Line::Expired(vec![1])).unwrap();
    assert_eq!(backup.clean(TEN_DAYS).contents, 2);
}

#[test]
fn version_above_the_size_goes_first_and_alone() {
    let [first, second] = versions("large");
    let mut backup = Backup::new();
    backup.run(6, &[("small", b"1")]);
    backup.run(5, &[("small", b"2"), ("large", &first)]);
    backup.run(4, &[("small", b"3"), ("large", &second)]);
    backup.run(3, &[("small", b"4")]);
    backup.run(2, &[("large", b"")]);
    assert!(backup.clean(limits(10, 500_000)).warnings[0].contains("exceed --max-size"));
    assert_eq!(backup.readable(), ["small", "large small", "large small", "large small", "small"]);

    backup.run(1, &[]);
    let preview = backup.stock().preview(limits(10, 500_000), Default::default()).unwrap();
    let cleaned = backup.clean(limits(10, 500_000));
    assert_eq!((cleaned.left, cleaned.bytes), (3, preview.bytes));
    assert!(cleaned.warnings[0].contains("raise --max-size"));
    assert_eq!(backup.readable(), ["small"; 6]);
    assert!(backup.records.lines().any(|(_, line)| matches!(line, Line::Dropped { runs, .. } if *runs == [2, 3, 4])));
    assert_eq!(backup.clean(limits(10, 500_000)).warnings, [""; 0]);
}

#[test]
fn further_link_of_a_moved_file_has_no_size() {
    let mut backup = Backup::new();
    backup.run(3, &[("a", b"moves")]);
    backup.run(2, &[("a", b""), ("b", b"moves")]);
    backup.run(1, &[]);
    let stored = backup.at(&item_path(CHUNKS, id(b"moves")));
    fs::remove_file(&stored).unwrap();
    fs::hard_link(backup.at(&path("b")), stored).unwrap();
    assert_eq!(backup.clean(limits(10, 1)).warnings, [""; 0]);
    assert_eq!(backup.readable(), ["a", "b", "b"]);
}

#[test]
fn reverted_versions_expire_by_age_and_after_a_day_by_size() {
    let mut backup = Backup::new();
    backup.run(1, &[("a", b"1")]);
    backup.run(0, &[]);
    let versions: [(&[u8], i64); 3] = [(b"old", 20), (b"middle", 5), (b"new", 0)];
    for (bytes, days_ago) in versions {
        backup.revert("foreign", bytes, days_ago);
    }
    for (retention, expected) in [
        (TEN_DAYS, [false, true, true]),
        (limits(10, 1), [false, false, true]),
        (limits(0, u64::MAX), [false, false, false]),
    ] {
        backup.clean(retention);
        assert_eq!(versions.map(|(bytes, _)| backup.has(CHUNKS, bytes)), expected);
        let list = fs::read_to_string(backup.at(&RelPath::private("reverted.jsonl"))).unwrap();
        assert_eq!(versions.map(|(bytes, _)| list.contains(&id(bytes).to_string())), expected);
    }
}

#[test]
fn forget_erases_a_path_but_no_chunk_or_content_that_others_need() {
    let [public, secret] = versions("a");
    let mut backup = Backup::new();
    backup.run(5, &[("public", &public), ("key", b"first key"), ("copy", b"shared")]);
    // The public version needs chunks of the secret, which only an expired run has at that path.
    backup.run(4, &[("public", &secret), ("key", b"shared")]);
    backup.run(3, &[("public", b""), ("key", &secret)]);
    backup.run(2, &[("key", b"")]);
    backup.records.append(&backup.disk, Line::Expired(vec![2])).unwrap();
    backup.revert("key", b"foreign key", 0);
    backup.revert("keyboard", b"other", 0);
    let partial = backup.at(&RelPath::private("partial/d"));
    fs::create_dir_all(&partial).unwrap();
    fs::write(partial.join("key"), "start").unwrap();

    backup.stock().forget(&path("key")).unwrap();
    assert_eq!(backup.readable()[0], "copy public");
    assert!(!backup.has(FILES, &secret) && !backup.has(MANIFESTS, &secret) && !partial.exists());
    assert!(!backup.has(CHUNKS, b"first key") && !backup.has(CHUNKS, b"foreign key") && backup.has(CHUNKS, b"other"));

    backup.run(1, &[("key", b"first key")]);
    backup.run(0, &[("key", b"")]);
    backup.stock().clean_thoroughly(TEN_DAYS).unwrap();
    assert!(backup.has(CHUNKS, b"first key"), "a later run has it again");
}

#[test]
fn small_packs_are_merged_under_a_reader() {
    let mut backup = Backup::new();
    backup.run(1, &[("a", b"first")]);
    let early = Packs::open(&backup.disk).unwrap();
    let first = backup.head.root;
    for number in 0..20 {
        backup.run(0, &[("a", number.to_string().as_bytes())]);
        backup.clean(TEN_DAYS);
    }
    assert_eq!([backup.pack_files(0).len(), backup.pack_files(1).len()], [6, 6]);
    assert_eq!(backup.readable(), ["a"; 21]);
    assert!(Trees { disk: &backup.disk, packs: &early }.find(first, &path("a")).unwrap().is_some());
}

#[test]
fn dead_listings_go_once_the_packs_have_doubled() {
    let mut backup = Backup::new();
    for number in 0..30 {
        backup.run(0, &[("a", format!("{number:02}").as_bytes())]);
        backup.clean(limits(0, u64::MAX));
        assert!(backup.pack_files(0).len() <= 2);
    }
}

#[test]
fn run_repairs_a_lost_copy_of_a_pack_and_gc_a_damaged_page() {
    let mut backup = Backup::new();
    backup.run(1, &[("a", b"1")]);
    for copy in [0, 1] {
        let pack = backup.pack_files(copy).remove(0);
        fs::rename(&pack, pack.with_added_extension("tmp")).unwrap();
        assert_eq!(Packs::faults(&backup.disk).unwrap().len(), 1);
        backup.clean(TEN_DAYS);
        assert!(pack.exists() && !pack.with_added_extension("tmp").exists());

        flip_byte(&pack, 5);
        assert_eq!(Packs::faults(&backup.disk).unwrap().len(), 1);
        backup.stock().clean_thoroughly(TEN_DAYS).unwrap();
        assert_eq!(Packs::faults(&backup.disk).unwrap(), []);
    }
}

#[test]
fn pack_whose_second_copy_was_never_written_is_no_fault() {
    let mut backup = Backup::new();
    backup.run(1, &[("a", b"1")]);
    let before = backup.pack_files(1);
    backup.packs.add(&backup.disk, &[file_entry("b", b"2")]);
    backup.packs.write(&backup.disk).unwrap();
    fs::remove_file(backup.pack_files(1).into_iter().find(|pack| !before.contains(pack)).unwrap()).unwrap();
    assert_eq!(Packs::faults(&backup.disk).unwrap(), []);
}

#[test]
fn comparison_of_split_listings_finds_each_leaving_file() {
    let mut backup = Backup::new();
    let old: Vec<_> = (0..3000).map(|number| file_entry(&format!("{number:04}"), b"old")).collect();
    let mut new = old.clone();
    new[7] = file_entry("0007", b"new");
    new.drain(1000..2000);
    let [old, new] = [old, new].map(|entries| {
        let top = Entry::bare_directory(b"", backup.packs.add(&backup.disk, &entries));
        Root::add(&mut backup.packs, &backup.disk, top)
    });
    let mut left: Vec<usize> = Vec::new();
    let trees = Trees { disk: &backup.disk, packs: &backup.packs };
    trees
        .visit_leaving(&RelPath::root(), old, new, &mut |path, _, _| left.push(path.to_string().parse().unwrap()))
        .unwrap();
    assert_eq!(left, Vec::from_iter([7].into_iter().chain(1000..2000)));
}

#[test]
fn records_drop_most_expired_continuous_runs_and_survive_a_kill_between_the_copies() {
    let mut backup = Backup::new();
    backup.run(0, &[("a", b"1")]);
    let mut run = backup.records.runs().next().unwrap().1.clone();
    run.report.is_continuous = true;
    for _ in 0..1200 {
        backup.records.append(&backup.disk, Line::Run(run.clone())).unwrap();
    }
    backup.records.append(&backup.disk, Line::Expired((2..1201).collect())).unwrap();
    let copy = backup.at(&RelPath::private("catalog-copy/runs.jsonl"));
    let long = fs::read(&copy).unwrap();
    backup.clean(TEN_DAYS);

    let runs = |records: &Records| Vec::from_iter(records.runs().map(|(number, _)| (number, records.is_kept(number))));
    assert_eq!(runs(&Records::read(&backup.disk).unwrap()), [(1, true), (2, false), (1200, false), (1201, true)]);
    fs::write(&copy, long).unwrap();
    let records = Records::read(&backup.disk).unwrap();
    assert_eq!((records.faults(), records.kept().count()), (Vec::new(), 2));
}
