use std::collections::BTreeMap;

use proptest::prelude::*;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tempfile::TempDir;

use super::*;
use crate::folder::testing::skips_portable;
use crate::folder::{FileSystem, Kind, Stat};
use crate::sim::conformance::{Call, call, run_call};
use crate::sim::net::path;

/// A model of the directory, which is built by one full scan and then updated only at the reported paths.
type Model = BTreeMap<RelPath, (Kind, u32, u64, Option<(u64, i64)>)>;

fn record(known: &mut Model, path: &RelPath, stat: &Stat) {
    let content = (stat.kind != Kind::Directory).then_some((stat.size, stat.mtime.0));
    known.insert(path.clone(), (stat.kind, stat.mode, stat.inode, content));
}

fn rescan(disk: &Disk, change: &Change, known: &mut Model) {
    let (Change::Path(path) | Change::Closed(path) | Change::Tree(path)) = change else { return };
    let stat = disk.find(path).unwrap();
    let is_directory = stat.is_some_and(|stat| stat.kind == Kind::Directory);
    if matches!(change, Change::Tree(_)) || !is_directory {
        known.retain(|at, _| at != path && !at.is_below(path));
    }
    if let Some(stat) = stat {
        record(known, path, &stat);
    }
    if is_directory && matches!(change, Change::Tree(_)) {
        for (name, _) in disk.list(path).unwrap() {
            rescan(disk, &Change::Tree(path.join(&name).unwrap()), known);
        }
    }
}

fn has_more(watcher: &Watcher) -> bool {
    let mut files = [PollFd::new(watcher, PollFlags::IN)];
    poll(&mut files, Some(&Timespec::default())).unwrap() > 0
}

/// Returns the changes up to the closing of `file`. That can be late, because a child of another test may have inherited the file.
fn changes_until_closed(
    watcher: &mut Watcher,
    disk: &Disk,
    is_ignored: fn(&RelPath) -> bool,
    file: &str,
) -> BTreeSet<Change> {
    let mut changes = BTreeSet::new();
    while !changes.contains(&Change::Closed(path(file))) {
        let patience = Timespec { tv_sec: 60, tv_nsec: 0 };
        assert!(poll(&mut [PollFd::new(watcher, PollFlags::IN)], Some(&patience)).unwrap() > 0, "{changes:?}");
        changes.extend(watcher.changes(disk, is_ignored).unwrap());
    }
    changes.remove(&Change::Path(path(file)));
    changes
}

#[test]
#[ignore = "slow"]
fn watcher_reports_every_changed_path() {
    if skips_portable("inotify") {
        return;
    }
    let place = TempDir::new().unwrap();
    let calls = proptest::collection::vec((call(), prop::bool::weighted(0.1)), 1..60);
    proptest!(ProptestConfig::with_cases(200), |(calls in calls)| {
        let directory = TempDir::new_in(place.path()).unwrap();
        let disk = Disk::open(directory.path()).unwrap();
        let mut watcher = Watcher::new(&disk, |_| false).unwrap();
        let mut known = Model::new();
        rescan(&disk, &Change::Tree(RelPath::root()), &mut known);
        for (call, is_read) in calls {
            let _ = run_call(&disk, &match call {
                Call::SetMode(path, mode) => Call::SetMode(path, mode | 0o700),
                Call::MakeDirectory(path, mode) => Call::MakeDirectory(path, mode | 0o700),
                call => call,
            });
            if is_read {
                for change in &watcher.changes(&disk, |_| false).unwrap() {
                    rescan(&disk, change, &mut known);
                }
            }
        }
        while has_more(&watcher) {
            for change in &watcher.changes(&disk, |_| false).unwrap() {
                rescan(&disk, change, &mut known);
            }
        }
        let mut all = Model::new();
        rescan(&disk, &Change::Tree(RelPath::root()), &mut all);
        prop_assert_eq!(known, all);
    });
}

#[test]
fn directory_stays_watched_after_it_is_moved() {
    if skips_portable("inotify") {
        return;
    }
    let place = TempDir::new().unwrap();
    std::fs::create_dir_all(place.path().join("a/moved")).unwrap();
    let disk = Disk::open(place.path()).unwrap();
    for earlier_events in 0..20 {
        let mut watcher = Watcher::new(&disk, |_| false).unwrap();
        for number in 0..earlier_events {
            disk.set_mode(&path(["a", "a/moved"][number % 2]), 0o755).unwrap();
        }
        disk.make_directory(&path("b"), 0o755).unwrap();
        disk.rename_new(&path("a/moved"), &path("b/moved")).unwrap();
        while has_more(&watcher) {
            watcher.changes(&disk, |_| false).unwrap();
        }
        disk.make_symlink(&path("b/moved/new"), b"x").unwrap();
        let reported = watcher.changes(&disk, |_| false).unwrap();
        assert_eq!(reported, BTreeSet::from([Change::Path(path("b/moved/new"))]), "{earlier_events}");
        disk.remove_file(&path("b/moved/new")).unwrap();
        disk.rename_new(&path("b/moved"), &path("a/moved")).unwrap();
        disk.remove_directory(&path("b")).unwrap();
    }
}

#[test]
fn watcher_skips_ignored_and_internal_paths() {
    if skips_portable("inotify") {
        return;
    }
    let place = TempDir::new().unwrap();
    for name in [".sync/tmp", "a/.sync", "a/ignored/b", "a/b"] {
        std::fs::create_dir_all(place.path().join(name)).unwrap();
    }
    let disk = Disk::open(place.path()).unwrap();
    let is_ignored = |path: &RelPath| path.name() == b"ignored";
    let mut watcher = Watcher::new(&disk, is_ignored).unwrap();
    for name in [".sync/tmp/1", ".sync/2", "a/.sync/3", "a/ignored/4", "a/ignored/b/5"] {
        std::fs::write(place.path().join(name), "").unwrap();
    }
    assert_eq!(watcher.changes(&disk, is_ignored).unwrap(), BTreeSet::new());
    std::fs::write(place.path().join("a/b/6"), "").unwrap();
    let changes = changes_until_closed(&mut watcher, &disk, is_ignored, "a/b/6");
    assert_eq!(changes, BTreeSet::from([Change::Closed(path("a/b/6"))]));
    assert!(watcher.is_complete());
}

#[test]
fn watcher_requests_full_scan_after_queue_overflow() {
    if skips_portable("inotify") {
        return;
    }
    let place = TempDir::new().unwrap();
    let disk = Disk::open(place.path()).unwrap();
    let mut watcher = Watcher::new(&disk, |_| false).unwrap();
    let queue = std::fs::read_to_string("/proc/sys/fs/inotify/max_queued_events").unwrap();
    let one = path("one");
    let two = path("two");
    drop(disk.create(&one).unwrap());
    for _ in 0..=queue.trim().parse::<u32>().unwrap() / 2 {
        disk.rename_new(&one, &two).unwrap();
        disk.rename_new(&two, &one).unwrap();
    }
    disk.make_directory(&path("new"), 0o755).unwrap();
    let mut reported = BTreeSet::new();
    while let changes = watcher.changes(&disk, |_| false).unwrap()
        && !changes.is_empty()
    {
        reported.extend(changes);
    }
    assert!(reported.contains(&Change::Tree(RelPath::root())));
    drop(disk.create(&path("new/file")).unwrap());
    changes_until_closed(&mut watcher, &disk, |_| false, "new/file");
}

#[test]
fn portable_watcher_follows_moves_and_skips_ignored_internal_and_linked_paths() {
    let place = TempDir::new().unwrap();
    let at = |name: &str| place.path().join("root").join(name);
    for name in [".sync/tmp", "a/.sync", "a/ignored/b", "a/b", "../outside"] {
        std::fs::create_dir_all(at(name)).unwrap();
    }
    std::os::unix::fs::symlink("../outside", at("link")).unwrap();
    let disk = Disk::open(&at("")).unwrap();
    let mut watcher = Watcher { source: Source::WholeTree(whole_tree::watch(&disk).unwrap()), has_warned: false };
    let mut changes = BTreeSet::new();
    let mut expect = |change: Change| {
        while !changes.contains(&change) {
            let patience = Timespec { tv_sec: 60, tv_nsec: 0 };
            assert!(poll(&mut [PollFd::new(&watcher, PollFlags::IN)], Some(&patience)).unwrap() > 0, "{changes:?}");
            changes.extend(watcher.changes(&disk, |path| path.name() == b"ignored").unwrap());
        }
    };
    for name in [".sync/tmp/hidden", "a/.sync/hidden", "a/ignored/b/hidden", "link/hidden", "a/b/1", ".sync/ignore"] {
        std::fs::write(at(name), "").unwrap();
    }
    expect(Change::Path(path("a/b/1")));
    expect(Change::Rules);
    std::fs::rename(at("a"), at("c")).unwrap();
    expect(Change::Tree(path("a")));
    expect(Change::Tree(path("c")));
    std::fs::write(at("c/b/2"), "").unwrap();
    expect(Change::Path(path("c/b/2")));
    assert!(
        !changes.iter().any(|change| matches!(change, Change::Path(path) if path.name() == b"hidden")),
        "{changes:?}"
    );
}
