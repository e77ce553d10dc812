//! The start after a reboot or a restore undoes no work, and publishes nothing that the user has not done.

use std::collections::BTreeMap;
use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::{LONG, SHORT, files};
use crate::folder::FileSystem;
use crate::merge::WallTime;
use crate::sim::net::{Net, id, path};

fn cut_power(net: &mut Net, peer: usize, seed: u64) {
    net.cut_power(peer, &mut ChaCha8Rng::seed_from_u64(seed));
}

fn attributes(net: &Net, peer: usize, at: &str) -> (u32, WallTime) {
    let stat = net.peers[peer].disk.editor().stat(&path(at)).unwrap();
    (stat.mode, stat.mtime)
}

#[test]
fn work_between_reboot_and_start_reaches_all_peers() {
    for peer in 0..2 {
        let first = [("taxes/1", "x"), ("code", "v1"), ("script", "s"), ("log", "l"), ("gone", "g")];
        let mut net = Net::with_files(2, &first, SHORT);
        net.rename(0, "taxes", "archive");
        net.save(0, "code", "v2");
        net.run(LONG);
        cut_power(&mut net, peer, 0);
        net.rename(peer, "archive", "taxes");
        net.save(peer, "code", "v1");
        net.save(peer, "log", "");
        net.set_mode(peer, &path("script"), 0o755).unwrap();
        net.remove(peer, "gone");
        net.start_and_sync(peer, LONG);
        let expected = [("taxes", "/"), ("taxes/1", "x"), ("code", "v1"), ("script", "s"), ("log", "")];
        assert_eq!(net.agreed(), files(&expected), "{peer}");
        assert_eq!(attributes(&net, 1 - peer, "script").0, 0o755);
    }
}

#[test]
fn file_that_keeps_changing_does_not_leave_others_in_doubt() {
    let mut net = Net::with_files(2, &[("code", "v1"), ("log", "")], SHORT);
    net.save(0, "code", "v2");
    net.stop(1, false); // the recovery must end too
    net.append_unclosed(1, &path("log"), b".").unwrap();
    net.start_and_sync(1, Duration::ZERO);
    for _ in 0..200 {
        net.append_unclosed(1, &path("log"), b".").unwrap();
        net.run(SHORT / 20);
    }
    cut_power(&mut net, 1, 0);
    net.save(1, "code", "v1");
    net.start_and_sync(1, LONG);
    assert_eq!(net.agreed()["code"], "v1");
}

#[test]
fn files_are_durable_once_peer_is_in_sync() {
    for (seed, has_syncfs) in [(0, true), (1, false), (2, false), (3, false)] {
        let mut net = Net::with_files(2, &[("old", "text"), ("replaced", "1")], SHORT);
        if !has_syncfs {
            net.peers[1].disk.break_sync_all();
        }
        for number in 0..20 {
            net.save(0, &format!("d/{number}"), &format!("text {number}"));
        }
        net.save(0, "replaced", "2");
        net.remove(0, "old");
        let expected = net.tree(0);
        assert!(net.run_until(LONG, |net| net.tree(1) == expected && net.engine(0).is_in_step(id(1))));
        cut_power(&mut net, 1, seed);
        assert_eq!(net.tree(1), expected, "seed {seed}");
    }
}

#[test]
fn backup_without_dates_catches_up() {
    let mut net = Net::with_files(2, &[("letter", "old"), ("deleted", "old"), ("photo", "jpeg")], SHORT);
    net.set_mode(0, &path("photo"), 0o664).unwrap();
    net.run(SHORT);
    net.stop(1, true);
    net.save(1, "draft", "not yet in the index of the backup");
    let disk = net.peers[1].disk.editor();
    let photo = attributes(&net, 0, "photo");
    let backup = disk.backup();
    net.start_and_sync(1, SHORT);
    net.save(0, "letter", "newer");
    net.save(0, "draft", "final");
    net.remove(0, "deleted");
    net.run(LONG);
    net.stop(1, true);
    disk.restore(&backup);
    disk.renew_dates();
    net.set_mode(1, &path("photo"), 0o644).unwrap(); // the umask
    net.save(1, "new", "after the restore");
    net.peers[1].past.has_lost_dates = true;
    net.start(1);
    net.stop(1, true);
    net.start(1);
    net.engine_mut(1).expect_peer();
    net.start_and_sync(1, LONG);
    let expected = [("letter", "newer"), ("draft", "final"), ("photo", "jpeg"), ("new", "after the restore")];
    assert_eq!(net.agreed(), files(&expected));
    assert_eq!([0, 1].map(|peer| attributes(&net, peer, "photo")), [photo; 2]);
}

#[test]
fn disk_with_another_device_number_is_the_same_disk() {
    let mut net = Net::with_files(2, &[("d/only", "1"), ("e/a", "2"), ("other", "3")], LONG);
    net.stop(1, true);
    net.peers[1].disk.renumber(7);
    net.remove(1, "d/only");
    net.rename(1, "e/a", "e/b");
    net.start_and_sync(1, LONG);
    assert_eq!(net.agreed(), files(&[("d", "/"), ("e", "/"), ("e/b", "2"), ("other", "3")]));
    let moves: BTreeMap<_, _> =
        net.engine(0).history().events_of(&path("e/b")).map(|it| (it.change.path, it.change.moved_from)).collect();
    assert_eq!(moves[&path("e/b")], Some(path("e/a")));
    cut_power(&mut net, 1, 0);
    net.remove(1, "e/b");
    net.start_and_sync(1, LONG);
    assert!(!net.agreed().contains_key("e/b"));
}

#[test]
fn deletion_after_reboot_counts_although_a_peer_has_edited_the_file() {
    let mut net = Net::with_files(2, &[("a", "1")], SHORT);
    net.cut(0, 1);
    net.save(1, "a", "deleted later");
    net.run(LONG);
    net.save(0, "a", "theirs");
    net.run(LONG);
    cut_power(&mut net, 1, 0);
    net.remove(1, "a");
    net.start_and_sync(1, LONG);
    assert_eq!((net.agreed(), net.waiting()), (files(&[("a", "theirs")]), Vec::new()));
}

#[test]
fn conflict_copy_survives_if_its_file_is_ignored_after_a_power_failure() {
    for (peer, seed) in (0..2).flat_map(|peer| (0..8).map(move |seed| (peer, seed))) {
        let mut net = Net::new(2);
        net.cut(0, 1);
        net.save(0, "a", "first");
        net.save(1, "a", "second");
        net.run(LONG);
        net.connect(0, 1);
        let theirs = net.tree(1 - peer)["a"].clone();
        if !net.run_until(SHORT, |net| net.tree(peer).get("a") == Some(&theirs)) {
            continue; // this peer's version keeps the name
        }
        net.stop(peer, false);
        net.save(peer, ".syncignore", "/a\n");
        cut_power(&mut net, peer, seed);
        net.start_and_sync(peer, LONG);
        net.remove(peer, ".syncignore");
        net.run(3 * LONG);
        let mut texts = Vec::from_iter(net.agreed().into_values());
        texts.sort();
        texts.dedup();
        assert_eq!(texts, ["first", "second"], "peer {peer}, seed {seed}");
    }
}

#[test]
fn directory_without_its_files_on_renumbered_disk_is_not_unmounted() {
    for is_restored in [false, true] {
        let mut net = Net::with_files(2, &[("d/only", "1")], LONG);
        net.stop(1, true);
        let disk = net.peers[1].disk.editor();
        net.remove(1, "d/only");
        if is_restored {
            disk.restore(&disk.backup());
        }
        disk.renumber(7);
        net.start_and_sync(1, LONG);
        assert_eq!((net.agreed().contains_key("d/only"), net.troubles().len()), (is_restored, 0));
    }
}

#[test]
fn files_of_a_lost_directory_return_although_the_recovery_is_interrupted() {
    for (steps, in_order) in (0..12).flat_map(|steps| [(steps, false), (steps, true)]) {
        let mut net = Net::with_files(2, &[("d/e/a", "1"), ("other", "2")], LONG);
        net.stop(1, true);
        let disk = net.peers[1].disk.editor();
        net.remove_all(1, &path("d/e")).unwrap();
        disk.restore(&disk.backup());
        net.start(1);
        for _ in 0..steps {
            net.step();
        }
        net.stop(1, in_order);
        net.start_and_sync(1, LONG);
        assert!(net.agreed().contains_key("d/e/a"), "after {steps} steps");
    }
}

#[test]
fn directory_that_was_replaced_on_renumbered_disk_is_not_unmounted() {
    let mut net = Net::with_files(2, &[("d/old", "1")], LONG);
    net.stop(1, true);
    net.peers[1].disk.renumber(7);
    net.rename(1, "d", "e");
    net.save(1, "d/new", "2");
    net.start_and_sync(1, LONG);
    assert_eq!(net.troubles().len(), 0);
    assert_eq!(net.agreed(), files(&[("d", "/"), ("d/new", "2"), ("e", "/"), ("e/old", "1")]));
}

#[test]
fn copied_directory_writes_nothing_into_a_bare_mount_point() {
    let mut net = Net::new(2);
    net.save(0, "photos/x", "0");
    net.remove(0, "photos/x");
    net.peers[0].disk.set_mounted(&path("photos"), true).unwrap();
    net.save(0, "photos/a", "1");
    net.run(LONG);
    net.stop(0, true);
    net.peers[0].disk.set_mounted(&path("photos"), false).unwrap();
    net.peers[0].past.has_lost_dates = true;
    net.start_and_sync(0, LONG);
    let troubles: Vec<_> = net.engine(0).troubles().map(|(at, _)| at.to_string()).collect();
    assert_eq!((troubles, net.tree(1).contains_key("photos/a")), (vec!["photos".to_owned()], true));
}
