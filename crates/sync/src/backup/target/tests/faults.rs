//! Tests on the simulated disk.

use std::io;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
use rustix::io::Errno;

use super::site::{Site, TIME, directory, file, patch, symlink, upload};
use crate::backup::catalog::{DIRECTORIES, Entry, Head, Line, Packs, Records};
use crate::backup::destination::{Destination, Lane, Move};
use crate::backup::reader::Reader;
use crate::backup::target::{Target, recover};
use crate::folder::store::{MANIFESTS, item_path};
use crate::folder::testing::{manifest, random};
use crate::folder::{FileSystem, Store, reserve};
use crate::merge::{RelPath, WallTime};
use crate::sim::disk::{Quirks, SimDisk};
use crate::sim::net::path;

const HOUR: i64 = 3_600_000_000_000;

/// Stops a run with each kind of change at every disk call, by a kill or a power failure.
fn stop_everywhere(quirks: Quirks, can_flush_all: bool) {
    let old = random("old", 300 << 10);
    let new = [&old[..], b"more"].concat();
    let second_run = |lane: &mut dyn Lane, target: &Target<SimDisk>| -> io::Result<()> {
        target.move_directories(&[Move { from: path("from"), to: path("to") }])?;
        patch(lane, "large", &new)?;
        upload(lane, "a", b"new a")?;
        upload(lane, "tree", b"was a directory")?;
        upload(lane, "b/new", b"was a file")?;
        lane.adopt(&path("moved"), &file(b"b"), &path("b"))?;
        lane.adopt(&path("c"), &Entry { mode: 0o600, ..file(b"c") }, &path("c"))?;
        lane.put(&path("d"), &symlink("a"))
    };
    let site = Site::simulated(quirks);
    if !can_flush_all {
        site.disk.break_sync_all();
    }
    site.run(|lane, _| {
        upload(lane, "large", &old)?;
        ["a", "b", "c", "d", "tree/x", "from/x"].iter().try_for_each(|name| upload(lane, name, name.as_bytes()))
    });
    // The reserve would take most of the time.
    site.disk.set_error(RelPath::private("reserve"), Some(Errno::ACCESS));
    crate::backup::target::layout::empty(&site.disk.editor(), &RelPath::private("reserve")).unwrap();
    let before = site.disk.backup();
    for calls in 0.. {
        site.disk.restore(&before);
        site.disk.stop_after(calls);
        let has_ended = site.try_run(second_run).is_ok() && !site.disk.has_stopped();
        site.disk.restart();
        if calls % 3 != 0 {
            site.disk.cut_power(&mut ChaCha8Rng::seed_from_u64(calls));
        }
        site.assert_readable();
        let night = site.run(|_, _| Ok(()));
        assert!(night.survey.lost.is_empty() && night.warnings.is_empty(), "after {calls} calls: {:?}", night.warnings);
        assert_eq!(site.plain(), site.head(), "after {calls} calls");
        let content = manifest(&new).content();
        let is_stored = site.disk.stat(&item_path(MANIFESTS, content)).is_ok();
        assert_eq!(Store::default().manifest(&site.disk, content).unwrap().is_some(), is_stored, "after {calls} calls");
        if has_ended {
            return assert_eq!(site.head(), "a b b/new c d large moved to to/x tree");
        }
    }
}

#[test]
#[ignore = "slow"]
fn run_can_stop_at_each_call() {
    stop_everywhere(Quirks::default(), true);
}

#[test]
#[ignore = "slow"]
fn run_can_stop_at_each_call_without_hard_links_and_syncfs() {
    stop_everywhere(Quirks { lacks_hard_links: true, folds_case: true, ..Quirks::default() }, false);
}

#[test]
fn name_that_the_disk_cannot_hold_is_refused() {
    let site = Site::simulated(Quirks { folds_case: true, normalises: true, ..Quirks::default() });
    site.run(|lane, _| upload(lane, "readme", b"1").and_then(|()| upload(lane, "docs/a", b"2")));
    let night = site.try_run(|lane, _| {
        let names = ["README", "DOCS/b", "new/a", "new/A", "NEW/b", "ä", "dir/ä/a"];
        names.iter().try_for_each(|name| upload(lane, name, b"3"))
    });
    assert_eq!(night.unwrap().refused(), ["README", "DOCS/b", "new/A", "NEW/b", "ä", "dir/ä/a"]);
    assert_eq!(site.head(), "dir docs docs/a new new/a readme");
    assert_eq!(site.plain(), site.head());
    site.assert_readable();
}

#[test]
fn mount_in_the_backup_is_left_alone() {
    let site = Site::simulated(Quirks::default());
    site.run(|lane, _| lane.put(&path("top/disk"), &directory(0o755)));
    site.disk.set_mounted(&path("top/disk"), true).unwrap();
    drop(site.disk.create(&path("top/disk/own")).unwrap());
    assert_eq!(site.try_run(|lane, _| upload(lane, "top/disk/file", b"1")).unwrap().refused(), ["top/disk/file"]);
    assert_eq!(site.try_run(|lane, _| lane.delete(&path("top"))).unwrap().refused(), ["top"]);
    assert_eq!(site.plain(), "top top/disk top/disk/own");
}

#[test]
fn full_disk_refuses_files_but_takes_deletions_and_the_record() {
    let site = Site::simulated(Quirks::default());
    site.run(|lane, _| upload(lane, "old", b"old"));
    site.disk.set_space(0);
    let night = site.try_run(|lane, _| {
        upload(lane, "large", &random("large", 2 * reserve::BYTES as usize))?;
        lane.delete(&path("old"))
    });
    assert_eq!(night.unwrap().refused(), ["large"]);
    assert_eq!([site.head(), site.plain()], ["", ""]);
    site.assert_readable();
}

#[test]
fn full_disk_leaves_no_torn_manifest() {
    let site = Site::simulated(Quirks::default());
    let bytes = random("large", 100_000);
    site.run(|_, _| Ok(()));
    let night = site.try_run(|lane, _| {
        site.disk.set_space(10);
        upload(lane, "large", &bytes)
    });
    assert_eq!(night.unwrap().refused(), ["large"]);
    assert!(site.disk.stat(&item_path(MANIFESTS, manifest(&bytes).content())).is_err());
}

#[test]
fn old_runs_make_room_for_a_file() {
    let site = Site::simulated(Quirks::default());
    for night in 0..5 {
        site.disk.set_now(WallTime(TIME.0 + night * 24 * HOUR));
        if night == 4 {
            site.disk.set_space(100_000);
        }
        site.run(|lane, _| upload(lane, "dump", &random(&night.to_string(), 500_000)));
    }
}

#[test]
fn batch_ends_by_itself_after_its_time() {
    let site = Site::simulated(Quirks::default());
    site.run(|lane, _| {
        upload(lane, "a", b"1")?;
        assert_eq!(site.head(), "");
        site.disk.set_now(WallTime(TIME.0 + HOUR / 100));
        upload(lane, "b", b"2")?;
        assert_eq!(site.head(), "a b");
        Ok(())
    });
}

#[test]
fn edit_that_keeps_size_and_time_is_found_by_its_ctime() {
    let site = Site::simulated(Quirks::default());
    site.run(|lane, _| upload(lane, "edited", b"1").and_then(|()| upload(lane, "unread", b"2")));
    site.disk.set_now(WallTime(TIME.0 + HOUR));
    site.disk.damage(&path("edited"));
    site.disk.damage(&path("unread"));
    site.disk.set_mtime(&path("edited"), TIME).unwrap();
    assert_eq!(Vec::from_iter(site.open().unwrap().survey().unwrap().lost), [path("edited")]);
}

#[test]
fn recovery_flushes_the_decision_of_a_killed_expiry() {
    let site = Site::simulated(Quirks::default());
    site.run(|lane, _| upload(lane, "a", b"first"));
    site.run(|lane, _| upload(lane, "a", b"second"));
    let records = || Records::read(&site.disk).unwrap();
    let (first_run, _) = records().runs().next().unwrap();
    site.disk.settle();
    let before = site.disk.backup();
    let mut seen = 0;
    for (calls, seed) in (0..12).flat_map(|calls| (0..8).map(move |seed| (calls, seed))) {
        site.disk.restore(&before);
        let mut killed = records();
        site.disk.stop_after(calls);
        let is_killed = killed.append(&site.disk, Line::Expired(vec![first_run])).is_err();
        site.disk.heal();
        if is_killed && !recover(&site.disk).unwrap().2.is_kept(first_run) {
            seen += 1;
            site.disk.cut_power(&mut ChaCha8Rng::seed_from_u64(seed));
            assert!(!records().is_kept(first_run), "the run is back after {calls} calls");
        }
    }
    assert!(seen > 0);
}

#[test]
fn lack_of_descriptors_is_not_taken_for_damage() {
    let site = Site::simulated(Quirks::default());
    site.run(|lane, _| upload(lane, "from/file", b"text"));
    site.run(|_, target| target.move_directories(&[Move { from: path("from"), to: path("to") }]));
    let reader = Reader::open(site.disk.peer()).unwrap();
    // Only the listings of the head tell where the file is now.
    let read = || reader.read(&path("from/file"), manifest(b"text").content(), 4, &mut |_| Ok(()));
    let fail_catalog = |error| {
        for name in DIRECTORIES {
            site.disk.set_error(RelPath::private(name), error);
        }
    };

    fail_catalog(Some(Errno::MFILE));
    assert_eq!(Errno::from_io_error(&reader.trees().top(reader.head.root).unwrap_err()), Some(Errno::MFILE));
    assert_eq!(Errno::from_io_error(&read().unwrap_err()), Some(Errno::MFILE));
    fail_catalog(None);
    assert!(read().unwrap());

    // An intact copy must not hide the cause either.
    let disk = site.disk.peer();
    disk.set_error(RelPath::private(DIRECTORIES[1]), Some(Errno::NOMEM));
    let errors =
        [Head::read(&disk).err(), Head::faults(&disk).err(), Records::read(&disk).err(), Packs::faults(&disk).err()];
    assert_eq!(errors.map(|error| Errno::from_io_error(&error?)), [Some(Errno::NOMEM); 4]);
}
