//! Tests of the basic synchronisation rules.

use std::time::Duration;

use super::{KEEP_NOTHING, LONG, SHORT, files};
use crate::engine::Keep;
use crate::folder::FileSystem;
use crate::merge::RelPath;
use crate::sim::net::{Net, path};

#[test]
fn changes_propagate_to_all_peers() {
    let mut net = Net::new(3);
    net.run(SHORT);
    net.save(0, "a", "one");
    net.save(1, "b/c", "two");
    net.run(SHORT);
    assert_eq!(net.agreed(), files(&[("a", "one"), ("b", "/"), ("b/c", "two")]));
    net.save(2, "a", "three");
    net.remove(0, "b/c");
    net.run(SHORT);
    assert_eq!(net.agreed(), files(&[("a", "three"), ("b", "/")]));
}

#[test]
fn concurrent_edits_keep_both_versions() {
    let mut net = Net::with_files(2, &[("a.txt", "old")], SHORT);
    net.cut(0, 1);
    net.save(0, "a.txt", "zero");
    net.save(1, "a.txt", "one");
    net.run(SHORT);
    net.connect(0, 1);
    net.run(SHORT);
    let all = net.agreed();
    assert_eq!(all["a.txt"], "one", "the newer one");
    assert_eq!(all.len(), 2, "{all:?}");
    let copy = all.iter().find(|(_, text)| *text == "zero").unwrap().0.clone();
    assert!(copy.starts_with("a.sync-conflict-") && copy.ends_with(".txt"), "{copy}");
    net.remove(0, &copy);
    net.run(SHORT);
    assert_eq!(net.agreed(), files(&[("a.txt", "one")]), "a copy that is deleted stays so");
}

#[test]
fn no_edit_is_lost_if_clocks_differ() {
    for ahead in [-86400, 86400] {
        let mut net = Net::new(2);
        net.peers[1].is_ahead = ahead * 1_000_000_000;
        net.save(0, "a", "0");
        net.run(SHORT);
        // An edit always replaces the version that it was based on, whatever the clocks show.
        for (peer, text) in [(1, "1"), (0, "2"), (1, "3"), (0, "4")] {
            net.save(peer, "a", text);
            net.run(Duration::from_secs(15));
            assert_eq!(net.agreed(), files(&[("a", text)]), "{ahead} s");
        }
        net.cut(0, 1);
        net.save(0, "a", "5");
        net.save(1, "a", "6");
        net.run(Duration::from_secs(15));
        net.connect(0, 1);
        net.run(SHORT);
        let all = net.agreed();
        assert_eq!((all.len(), &*all["a"]), (2, if ahead > 0 { "6" } else { "5" }), "{all:?}");
        assert!(["5", "6"].iter().all(|text| all.values().any(|is| is == text)), "{all:?}");
    }
}

#[test]
fn edit_of_large_file_transfers_only_changed_chunks() {
    let mut net = Net::new(2);
    net.cut(0, 1);
    let large: String = (0..60_000).map(|number| format!("{number},")).collect();
    net.save(0, "large", &large);
    for number in 0..50 {
        net.save(0, &format!("d/{number}"), &format!("text {number}"));
    }
    net.run(SHORT);
    net.connect(0, 1);
    net.run(SHORT);
    assert_eq!(net.agreed().len(), 52);
    let before = net.bytes;
    assert!(before >= large.len());
    net.save(0, "large", &(large.clone() + "and more"));
    net.run(SHORT);
    net.agreed();
    assert!(net.bytes - before < large.len() / 2, "{} bytes for a few more", net.bytes - before);
}

#[test]
fn directory_rename_transfers_no_content() {
    let mut net = Net::new(2);
    for number in 0..50 {
        net.save(0, &format!("d/{number}"), &format!("text {number}"));
    }
    net.run(SHORT);
    net.agreed();
    let before = net.bytes;
    net.rename(0, "d", "e");
    net.run(SHORT);
    let all = net.agreed();
    assert!(all.contains_key("e/7") && !all.contains_key("d") && all.len() == 51, "{all:?}");
    assert_eq!(net.bytes, before);
}

#[test]
fn peer_syncs_offline_changes_after_restart() {
    for in_order in [true, false] {
        let mut net = Net::with_files(2, &[("a", "1"), ("b", "1"), ("c", "1")], SHORT);
        net.stop(1, in_order);
        net.save(0, "a", "2");
        net.remove(0, "c");
        net.save(1, "b", "3"); // edit a file on peer 1 while that peer is stopped
        net.run(SHORT);
        net.start_and_sync(1, SHORT);
        assert_eq!(net.agreed(), files(&[("a", "2"), ("b", "3")]), "in order: {in_order}");
    }
}

#[test]
fn peers_stay_in_sync_when_two_files_swap_names() {
    let mut net = Net::with_files(2, &[("a", "1"), ("b", "2"), ("d/x", "3")], SHORT);
    net.rename(0, "a", "t");
    net.rename(0, "b", "a");
    net.rename(0, "t", "b");
    net.run(SHORT);
    assert_eq!(net.agreed(), files(&[("a", "2"), ("b", "1"), ("d", "/"), ("d/x", "3")]));
    net.rename(0, "d", "t");
    net.rename(0, "a", "d");
    net.rename(0, "t", "a");
    net.run(SHORT);
    assert_eq!(net.agreed(), files(&[("a", "/"), ("a/x", "3"), ("b", "1"), ("d", "2")]));
}

#[test]
fn sync_resumes_without_loss_after_a_full_disk() {
    let mut net = Net::with_files(2, &[("a", "1")], SHORT);
    net.peers[1].disk.set_space(0);
    net.save(0, "a", "2");
    net.save(0, "b", "3");
    net.run(SHORT);
    assert_eq!(net.tree(1)["a"], "1", "the old one stays");
    net.peers[1].disk.set_space(1 << 30);
    net.run(Duration::from_secs(90));
    assert_eq!(net.agreed(), files(&[("a", "2"), ("b", "3")]));
}

/// Regression: each failed write to the event log doubled the backoff, so one second of failures blocked the peer for a minute.
#[test]
fn sync_resumes_quickly_after_disk_space_is_freed() {
    let mut net = Net::new(2);
    net.run(SHORT);
    net.peers[1].disk.set_space(0);
    for number in 0..50 {
        net.save(0, &format!("{number}"), "text");
        net.run(Duration::from_millis(20));
    }
    assert!(net.tree(1).is_empty());
    net.peers[1].disk.set_space(1 << 30);
    net.run(SHORT);
    assert_eq!(net.agreed().len(), 50);
}

/// Regression: a peer with a full disk could not publish a deletion. If another peer deleted the same path meanwhile, the unpublished
/// deletion was dropped. This left a conflict copy that no peer could download.
#[test]
fn deletion_on_full_disk_leaves_no_conflict_copy() {
    let mut net = Net::new(2);
    net.cut(0, 1);
    net.save(0, "a", "mine");
    net.run(SHORT);
    net.peers[0].disk.set_space(0);
    net.remove(0, "a");
    net.save(1, "a", "yours");
    net.run(SHORT);
    net.connect(0, 1);
    net.run(SHORT);
    net.remove(1, "a");
    net.run(SHORT);
    net.peers[0].disk.set_space(1 << 30);
    net.connect(0, 1); // peer 0 receives peer 1's deletion before it can publish its own deletion
    net.run(LONG);
    assert_eq!(net.agreed(), files(&[]));
    assert_eq!(net.waiting(), Vec::<String>::new());
}

/// Regression: the timestamp of a just-saved file is unreliable, so renaming such a file caused a deletion and a new download.
#[test]
fn peer_detects_rename_of_recently_saved_file() {
    let mut net = Net::with_files(2, &[("a", "text")], SHORT);
    net.rename(0, "a", "b");
    net.run(SHORT);
    assert_eq!(net.agreed(), files(&[("b", "text")]));
    let history = net.engine(1).history();
    assert!(history.events().any(|event| event.change.moved_from == Some(path("a"))));
}

/// Regression: files that the user deleted between the power failure and the restart reappeared.
#[test]
fn peer_detects_offline_deletion_after_power_failure() {
    let mut net = Net::new(2);
    for name in &["a", "b", "c"] {
        net.save(0, name, name);
    }
    net.run(Duration::from_secs(10));
    for peer in 0..2 {
        net.stop(peer, false);
        net.peers[peer].lost_power = true;
        net.peers[peer].disk.editor().remove_file(&path(["a", "b"][peer])).unwrap();
        net.start_and_sync(peer, SHORT);
    }
    assert_eq!(net.agreed(), files(&[("c", "c")]));
}

/// Regression: a file that was renamed between a power failure and the restart ended up under both its old and its new name.
#[test]
fn peer_detects_offline_rename_after_power_failure() {
    let mut net = Net::with_files(2, &[("a", "text"), ("d/b", "other")], Duration::from_secs(10));
    net.save(0, "d/b", "newer");
    net.run(Duration::from_secs(1));
    net.stop(0, false);
    net.peers[0].lost_power = true;
    net.rename(0, "a", "c");
    net.rename(0, "d", "e");
    net.start_and_sync(0, SHORT);
    assert_eq!(net.agreed(), files(&[("c", "text"), ("e", "/"), ("e/b", "newer")]));
}

#[test]
fn deletion_of_ignored_files_does_not_propagate() {
    let mut net = Net::with_files(2, &[("films/a", "1"), ("b", "2")], SHORT);
    net.stop(1, true);
    let disk = net.peers[1].disk.editor();
    let ignore = RelPath::private("ignore");
    disk.write_at(&disk.create(&ignore).unwrap(), b"films/\n", 0).unwrap();
    disk.remove_file(&path("films/a")).unwrap();
    disk.remove_directory(&path("films")).unwrap();
    net.start_and_sync(1, SHORT);
    assert_eq!(net.tree(0), files(&[("films", "/"), ("films/a", "1"), ("b", "2")]));
    assert_eq!(net.tree(1), files(&[("b", "2")]));
}

/// Regression: a file that matched a new ignore rule was published before the rule was loaded.
#[test]
fn new_ignore_rule_applies_immediately() {
    let mut net = Net::new(2);
    net.run(SHORT);
    net.save(0, ".syncignore", "*.log");
    net.save(0, "a.log", "text");
    net.run(SHORT);
    assert_eq!(net.tree(1), files(&[(".syncignore", "*.log")]));
}

#[test]
fn unmounted_disk_causes_no_deletions() {
    let mut net = Net::new(2);
    net.save(0, "photos/x", "0");
    net.remove(0, "photos/x");
    net.peers[0].disk.set_mounted(&path("photos"), true).unwrap();
    net.save(0, "photos/a", "1");
    net.save(0, "b", "2");
    net.run(SHORT);
    assert_eq!(net.agreed(), files(&[("photos", "/"), ("photos/a", "1"), ("b", "2")]));
    net.peers[0].disk.set_mounted(&path("photos"), false).unwrap();
    net.engine_mut(0).scan_all();
    net.run(SHORT);
    assert_eq!(net.tree(1), files(&[("photos", "/"), ("photos/a", "1"), ("b", "2")]));
    // A permission change of the mount point must not cause deletions either.
    net.peers[1].disk.editor().set_mode(&path("photos"), 0o700).unwrap();
    net.engine_mut(1).touch(path("photos"), false);
    net.run(Duration::from_secs(70));
    assert_eq!(net.tree(1), files(&[("photos", "/"), ("photos/a", "1"), ("b", "2")]));
    net.peers[0].disk.set_mounted(&path("photos"), true).unwrap();
    net.engine_mut(0).scan_all();
    net.run(SHORT);
    net.agreed();
}

#[test]
fn concurrent_edits_of_large_file_keep_both_versions() {
    let large = |first: u32| (first..first + 40_000).map(|number| format!("{number},")).collect::<String>();
    let mut net = Net::with_files(2, &[("same 1", &large(0)), ("same 2", &large(0)), ("changed", &large(7))], SHORT);
    assert_eq!(net.agreed().len(), 3);
    net.cut(0, 1);
    net.save(0, "changed", &(large(7) + "0"));
    net.save(1, "changed", &(large(7) + "1"));
    net.run(SHORT);
    net.connect(0, 1);
    net.run(LONG);
    assert_eq!(net.agreed().len(), 4);
}

#[test]
fn mass_deletion_waits_for_user_confirmation() {
    let mut net = Net::new(2);
    for number in 0..12 {
        net.save(0, &format!("{number}"), &format!("text {number}"));
    }
    net.run(SHORT);
    for number in 0..11 {
        net.remove(0, &format!("{number}"));
    }
    net.run(SHORT);
    assert_eq!((net.tree(0).len(), net.tree(1).len()), (1, 12), "nothing is deleted elsewhere");
    let doubtful = net.engine(0).doubtful_deletes();
    assert_eq!(doubtful, Some(11));
    net.stop(0, true);
    net.start(0);
    net.engine_mut(0).allow_deletes(11);
    net.connect(0, 1);
    net.run(SHORT);
    assert_eq!(net.agreed(), files(&[("11", "text 11")]));
}

/// If a peer keeps no old versions, it cannot undo a mass deletion that it receives. The user of that peer must then confirm it too.
#[test]
fn receiver_must_confirm_mass_deletion_if_it_cannot_undo_it() {
    let mut net = net_with_held_deletion();
    net.engine_mut(1).keep_old_versions(Keep { age: Duration::ZERO, bytes: u64::MAX });
    net.engine_mut(0).allow_held(12);
    net.run(SHORT);
    assert_eq!((net.tree(0).len(), net.tree(1).len()), (0, 14));
    net.engine_mut(1).allow_held(usize::MAX);
    net.run(SHORT);
    assert_eq!(net.agreed(), files(&[]));
}

/// Regression: the engine kept trying to write a peer's new file into a directory whose deletion was waiting for confirmation.
#[test]
fn deleted_directory_is_recreated_if_peer_adds_a_file() {
    let mut net = net_with_held_deletion();
    net.save(1, "0/new", "new");
    net.run(SHORT);
    assert_eq!(net.tree(0), files(&[("0", "/"), ("0/new", "new")]));
    assert_eq!(net.tree(1).len(), 15, "the other deletions are still held");
}

/// Regression: half of the files were already deleted on the peers before the engine asked for confirmation.
#[test]
fn slow_mass_deletion_also_needs_confirmation() {
    let mut net = Net::new(2);
    for number in 0..100 {
        net.save(0, &format!("{number}"), &format!("text {number}"));
    }
    net.run(SHORT);
    for number in 0..99 {
        net.remove(0, &format!("{number}"));
        net.run(Duration::from_millis(200));
    }
    net.run(SHORT);
    assert_eq!((net.tree(0).len(), net.tree(1).len()), (1, 100));
}

/// Creates two peers. Peer 0 has deleted all 12 files by mistake, and the deletion is waiting for confirmation.
pub(super) fn net_with_held_deletion() -> Net {
    let mut net = Net::new(2);
    for number in 0..12 {
        net.save(0, &format!("{}/{number}", number % 2), &format!("text {number}"));
    }
    net.run(SHORT);
    for number in 0..2 {
        net.remove(0, &format!("{number}"));
    }
    net.run(SHORT);
    assert_eq!((net.tree(0).len(), net.tree(1).len()), (0, 14));
    net
}

/// Regression: two deleted directories needed confirmation together, but each alone was below the threshold for a mass deletion. Restoring
/// the first directory therefore deleted the second on all peers.
#[test]
fn mass_deletion_still_needs_confirmation_after_partial_restore() {
    let mut net = net_with_held_deletion();
    let engine = net.engine_mut(0);
    let held = engine.held_back(&path("0"));
    assert_eq!(held.len(), 7);
    for (path, entry) in held {
        engine.restore(path, entry).unwrap();
    }
    net.run(LONG);
    assert_eq!((net.tree(0).len(), net.tree(1).len()), (7, 14));
    let engine = net.engine_mut(0);
    assert_eq!(engine.doubtful_deletes(), Some(6));
    assert_eq!(engine.history().events().count(), 14, "nothing has changed");
    let held = engine.held_back(&RelPath::root());
    for (path, entry) in held {
        engine.restore(path, entry).unwrap();
    }
    net.run(LONG);
    assert_eq!(net.agreed().len(), 14);
}

/// Regression: if a peer edited a file that was part of an unconfirmed mass deletion, that file was deleted without confirmation.
#[test]
fn mass_deletion_still_needs_confirmation_after_remote_edits() {
    let mut net = net_with_held_deletion();
    for number in 0..12 {
        net.save(1, &format!("{}/{number}", number % 2), &format!("newer {number}"));
        net.run(SHORT);
        assert_eq!(net.tree(1).len(), 14, "{number}");
    }
}

/// Regression: no chunk list was stored for a large file with only one chunk, so peers could not request the file.
#[test]
fn large_file_with_a_single_chunk_is_transferred() {
    let net = Net::with_files(2, &[("a", &"a".repeat(100_000))], SHORT);
    assert_eq!(net.agreed().len(), 1);
}

/// Regression: each new version of a file restarted its download from the beginning.
#[test]
#[ignore = "slow"]
fn download_reuses_chunks_if_file_changes_midway() {
    let text = (0..3_000_000).map(|number| format!("{number},")).collect::<String>();
    let mut net = Net::new(2);
    net.save(0, "a", &text);
    assert!(net.run_until(LONG, |net| net.peers[0].sent > text.len() / 2));
    assert!(net.tree(1).is_empty());
    net.save(0, "a", &(text.clone() + "and more"));
    net.run(LONG);
    assert_eq!(net.agreed().len(), 1);
    assert!(net.peers[0].sent < text.len() * 5 / 4, "{} of {} bytes", net.peers[0].sent, text.len());
}

/// Regression: the peer did not apply new permissions to a directory that it could not list.
#[test]
fn peer_applies_chmod_to_unreadable_directory() {
    let mut net = Net::with_files(2, &[("d/a", "1")], SHORT);
    let set_mode = |net: &mut Net, mode| {
        net.peers[0].disk.editor().set_mode(&path("d"), mode).unwrap();
        net.engine_mut(0).touch(path("d"), false);
    };
    set_mode(&mut net, 0);
    net.run(SHORT);
    net.stop(1, true);
    net.start_and_sync(1, SHORT);
    set_mode(&mut net, 0o755);
    net.run(Duration::from_secs(70));
    assert_eq!(net.peers[1].disk.stat(&path("d")).unwrap().mode & 0o777, 0o755);
    net.save(0, "d/b", "2");
    net.run(SHORT);
    assert_eq!(net.agreed(), files(&[("d", "/"), ("d/a", "1"), ("d/b", "2")]));
}

#[test]
fn directory_syncs_after_it_becomes_readable() {
    let mut net = Net::with_files(2, &[("d/a", "1")], SHORT);
    net.peers[0].disk.set_error(path("e"), Some(rustix::io::Errno::ACCESS));
    net.rename(0, "d", "e");
    net.run(SHORT);
    net.peers[0].disk.set_error(path("e"), None);
    net.run(Duration::from_secs(10));
    assert_eq!(net.agreed(), files(&[("e", "/"), ("e/a", "1")]));
}

#[test]
fn constantly_changing_file_does_not_block_other_files() {
    let mut net = Net::with_files(2, &[("a", "1")], SHORT);
    net.cut(0, 1);
    net.remove(0, "a");
    net.save(0, "a/x", "2");
    net.save(0, "b", "3");
    net.connect(0, 1);
    let mut last = String::new();
    for text in (0..40).map(|number| format!("text {number}")) {
        // Saving fails once `a` has become a directory.
        if net.save_bytes(1, &path("a"), text.as_bytes()).is_ok() {
            last = text;
        }
        net.run(Duration::from_millis(50));
    }
    assert_eq!(net.tree(1)["b"], "3");
    net.run(LONG);
    let all = net.agreed();
    assert!(all["a/x"] == "2" && all.values().any(|text| *text == last), "{last}: {all:?}");
}

#[test]
#[ignore = "slow"]
fn new_peer_receives_thousands_of_small_files() {
    let mut net = Net::new(2);
    net.cut(0, 1);
    for number in 0..6000 {
        net.save(0, &format!("d{}/{number}", number % 50), &format!("text {number}"));
    }
    net.run(SHORT);
    net.connect(0, 1);
    net.run(SHORT);
    assert_eq!(net.tree(1).len(), 6050, "{:?}", net.state());
}

/// Regression: a file that the user had replaced with a directory came back as a conflict copy, which no peer could fetch.
#[test]
fn replacing_a_file_with_a_directory_deletes_the_file() {
    for steps in 0..8 {
        let mut net = Net::diverged([("d", "file"), ("d/a", "1")]);
        net.connect(0, 1);
        for _ in 0..steps {
            net.step();
        }
        net.remove(0, "d");
        net.save(0, "d/b", "2");
        net.run(Duration::from_secs(10));
        let all = net.agreed();
        assert_eq!(all["d/b"], "2", "{steps} steps: {all:?}");
        let waiting_count = |peer: usize| net.engine(peer).waiting().count();
        assert_eq!((waiting_count(0), waiting_count(1)), (0, 0), "{steps} steps");
    }
}

/// Regression: two dependent renames blocked each other, and the second rename was never retried.
#[test]
fn dependent_renames_succeed_after_temporary_access_error() {
    let mut net = Net::with_files(2, &[("a", "1"), ("b", "2")], SHORT);
    net.cut(0, 1);
    net.rename(0, "b", "c");
    net.rename(0, "a", "b");
    net.run(SHORT);
    net.peers[1].disk.set_error(path("b"), Some(rustix::io::Errno::ACCESS));
    net.connect(0, 1);
    net.run(SHORT);
    net.peers[1].disk.set_error(path("b"), None);
    net.run(Duration::from_secs(100));
    assert_eq!(net.agreed(), files(&[("b", "1"), ("c", "2")]));
}

/// Regression: a file was deleted before its creation had been published, but the engine still published the creation.
#[test]
fn quickly_deleted_file_leaves_no_copy_on_peers() {
    for steps in 0..8 {
        let mut net = Net::new(2);
        net.run(SHORT);
        net.save(0, "a/b", "text");
        for _ in 0..steps {
            net.step();
        }
        net.remove(0, "a");
        net.run(SHORT);
        assert_eq!(net.agreed(), files(&[]), "{steps} steps");
    }
}

/// Regression: editors create and delete swap files. After ten such files, every deletion needed confirmation.
#[test]
fn deleting_many_temporary_files_needs_no_confirmation() {
    let mut net = Net::new(2);
    net.save(0, "text", "1");
    for number in 0..25 {
        let name = format!("{number}.swap");
        net.save(0, &name, "1");
        net.run(Duration::from_secs(1));
        net.remove(0, &name);
        net.run(Duration::from_secs(1));
    }
    assert_eq!(net.agreed(), files(&[("text", "1")]));
}

/// Regression: if a large directory was renamed twice within a minute, the second rename was mistaken for a mass deletion.
#[test]
#[ignore = "slow"]
fn large_directory_can_be_renamed_repeatedly() {
    let mut net = Net::new(2);
    for number in 0..1500 {
        net.save(0, &format!("d/{number}"), &format!("text {number}"));
    }
    net.run(Duration::from_secs(10));
    for (from, to) in [("d", "e"), ("e", "c"), ("c", "d")] {
        let before = net.bytes;
        net.rename(0, from, to);
        net.run(SHORT);
        assert_eq!(net.agreed().len(), 1501, "{from} to {to}");
        assert_eq!(net.tree(1)[to], "/");
        assert_eq!(net.bytes, before, "no content travels");
    }
}

/// Regression: a directory's deletion was never detected, because each failed attempt to write a file into it postponed the check.
#[test]
fn peer_receives_new_files_after_deleting_their_directory() {
    let mut net = Net::with_files(2, &[("d/old", "old")], SHORT);
    net.remove(1, "d/old");
    net.remove(1, "d");
    for number in 0..30 {
        net.save(0, &format!("d/{number}"), "new");
        net.run(Duration::from_millis(100));
    }
    assert!(net.tree(1).len() > 20, "{:?}", net.tree(1));
}

/// Regression: adding many files made an unconfirmed mass deletion look small, so it was published without confirmation.
#[test]
fn mass_deletion_still_needs_confirmation_after_adding_files() {
    for is_restarted in [false, true] {
        let mut net = net_with_held_deletion();
        if is_restarted {
            net.stop(0, true);
            net.start(0);
            net.connect(0, 1);
        }
        for number in 0..100 {
            net.save(0, &format!("new/{number}"), "new");
        }
        net.run(SHORT);
        assert_eq!((net.tree(0).len(), net.tree(1).len()), (101, 115), "restarted: {is_restarted}");
        net.engine_mut(0).allow_held(12);
        net.run(SHORT);
        net.engine_mut(1).allow_held(12);
        net.run(SHORT);
        assert_eq!(net.agreed().len(), 101);
    }
}

/// Regression: `git gc` was mistaken for a mass deletion, so unrelated deletions also had to wait for confirmation.
#[test]
fn git_gc_does_not_count_as_mass_deletion() {
    let mut net = Net::new(2);
    net.engine_mut(1).keep_old_versions(KEEP_NOTHING);
    for number in 0..50 {
        net.save(0, &format!("p/.git/objects/{:02x}/{number}", number % 9), &format!("object {number}"));
    }
    for number in 0..5 {
        net.save(0, &format!("{number}"), "text");
    }
    net.save(0, "p/.git/HEAD", "main");
    net.save(0, "p/.git/gc.pid", "1");
    net.run(SHORT);
    net.save(0, "p/.git/objects/pack/1", "all objects");
    for number in 0..9 {
        net.remove(0, &format!("p/.git/objects/{number:02x}"));
    }
    net.remove(0, "p/.git/gc.pid");
    net.run(SHORT);
    net.remove(0, "1");
    net.run(SHORT);
    assert_eq!(net.agreed().len(), 10);
    // If the whole repository is deleted, its objects count towards a mass deletion.
    for number in 0..50 {
        net.save(0, &format!("p/.git/objects/00/{number}"), &format!("object {number}"));
    }
    net.run(Duration::from_secs(70));
    net.remove(0, "p");
    net.run(SHORT);
    assert_eq!((net.tree(0).len(), net.tree(1).len()), (4, 61));
}

/// Regression: `sync-peer wait` was slow for files that had changed often, because their publication was rate-limited.
#[test]
fn rate_limited_change_is_published_at_once_on_request() {
    let mut net = Net::new(2);
    // More saves than the budget of prompt changes has.
    for number in 0..70 {
        net.save(0, "a", &format!("{number}"));
        net.run(Duration::from_millis(1100));
    }
    assert_ne!(net.tree(1)["a"], "69", "it has its pace");
    net.engine_mut(0).hurry();
    net.run(Duration::from_millis(10));
    assert_eq!(net.agreed()["a"], "69");
}

/// Regression: the user confirmed a mass deletion and recreated the files. Deleting them again then needed no confirmation.
#[test]
fn each_mass_deletion_needs_a_new_confirmation() {
    let mut net = net_with_held_deletion();
    for peer in 0..2 {
        net.engine_mut(peer).allow_held(12);
        net.run(SHORT);
    }
    assert_eq!(net.agreed(), files(&[]));
    for number in 0..12 {
        net.save(0, &format!("{}/{number}", number % 2), "again");
    }
    net.run(Duration::from_secs(70));
    for number in 0..2 {
        net.remove(0, &format!("{number}"));
    }
    net.run(SHORT);
    assert_eq!((net.tree(0).len(), net.tree(1).len()), (0, 14));
}
