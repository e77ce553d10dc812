//! Tests of directories that are renamed in one step.

use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::{LONG, SHORT, files};
use crate::engine::todo::DEBOUNCE;
use crate::folder::FileSystem;
use crate::sim::net::{Net, path};

fn with_directory() -> Net {
    Net::with_files(2, &[("d/a", "1"), ("d/b", "2"), ("d/sub/c", "3")], LONG)
}

#[test]
fn renamed_directory_keeps_its_inode() {
    let mut net = with_directory();
    let inode = |net: &Net, name| net.peers[1].disk.editor().stat(&path(name)).unwrap().inode;
    let before = inode(&net, "d");
    net.rename(0, "d", "e");
    net.run(DEBOUNCE / 2);
    assert_eq!((net.agreed().len(), inode(&net, "e")), (5, before));
    assert!(!net.has_published(1));
}

#[test]
fn ignored_file_does_not_move_with_its_directory() {
    let mut net = with_directory();
    net.save(0, ".syncignore", "/d/sub/secret");
    net.run(LONG);
    net.save(1, "d/sub/secret", "private");
    net.run(LONG);
    net.rename(0, "d", "e");
    net.run(LONG);
    assert_eq!(net.tree(1)["d/sub/secret"], "private");
    assert!(net.tree(0).values().all(|text| text != "private"));
}

#[test]
fn directory_under_a_rule_for_its_path_moves_file_by_file() {
    for (rule, is_one_step) in [("secret", true), ("/d/sub/secret", false)] {
        let mut net = with_directory();
        net.save(0, ".syncignore", rule);
        net.run(LONG);
        let inode = |net: &Net, name| net.peers[1].disk.editor().stat(&path(name)).unwrap().inode;
        let before = inode(&net, "d");
        net.rename(0, "d", "e");
        net.run(LONG);
        assert_eq!(inode(&net, "e") == before, is_one_step, "{rule}");
    }
}

#[test]
#[ignore = "slow"]
fn edits_after_kill_during_rename_cause_no_conflict() {
    for calls in 0..40 {
        let mut net = with_directory();
        net.peers[1].disk.stop_after(calls);
        net.rename(0, "d", "e");
        net.run(SHORT);
        net.stop(1, false);
        if !net.tree(1).contains_key("e") {
            assert!(calls < 39, "the loop ends before the rename");
            net.start_and_sync(1, LONG);
        }
        net.save(1, "e/a", "edit");
        net.remove(1, "e/b");
        net.start_and_sync(1, LONG);
        assert_eq!(net.agreed(), files(&[("e", "/"), ("e/a", "edit"), ("e/sub", "/"), ("e/sub/c", "3")]), "{calls}");
    }
}

#[test]
#[ignore = "slow"]
fn power_failure_during_rename_loses_nothing() {
    for seed in 0..120 {
        let mut net = with_directory();
        net.peers[1].disk.stop_after(seed % 40);
        net.rename(0, "d", "e");
        let expected = net.tree(0);
        net.run(SHORT);
        net.stop(1, false);
        net.peers[1].disk.cut_power(&mut ChaCha8Rng::seed_from_u64(seed));
        net.peers[1].lost_power = true;
        net.start_and_sync(1, LONG);
        assert_eq!(net.agreed(), expected, "{seed}");
    }
}

#[test]
#[ignore = "slow"]
fn save_during_rename_is_kept() {
    let mut saves = 0;
    for (calls, name, is_in_place) in
        (0..30).flat_map(|calls| [(calls, "d/a", true), (calls, "d/a", false), (calls, "d/sub/c", false)])
    {
        let mut net = with_directory();
        net.peers[1].disk.save_after(calls, path(name), b"saved".to_vec(), is_in_place);
        net.rename(0, "d", "e");
        net.run(SHORT);
        let is_saved = net.peers[1].disk.saved_over().is_some();
        net.engine_mut(1).scan_all();
        net.run(LONG);
        assert!(net.agreed().values().any(|text| text == "saved") || !is_saved, "{calls} {name}");
        saves += usize::from(is_saved);
    }
    assert!(saves > 20, "only {saves} saves came before the rename");
}

#[test]
#[ignore = "slow"]
fn rename_over_several_batches_is_one_step_without_debounce() {
    let mut net = Net::new(2);
    for number in 0..1200 {
        net.save(0, &format!("d/{}/{number}", number / 100), "");
    }
    net.run(LONG);
    net.engine_mut(0).scan_all(); // so that no file must be read again
    net.run(LONG);
    let inode = |net: &Net, name| net.peers[1].disk.editor().stat(&path(name)).unwrap().inode;
    let before = inode(&net, "d");
    net.rename(0, "d", "e");
    net.run(DEBOUNCE / 2);
    assert_eq!((net.agreed().len(), inode(&net, "e")), (1213, before));
}

#[test]
fn endless_moves_do_not_block_other_files() {
    let mut net = Net::new(2);
    for number in 0..20 {
        net.save(0, &format!("d/{number}"), &number.to_string());
    }
    net.run(LONG);
    for number in 0..14 {
        net.save(0, &format!("to{number}/other"), "text");
        net.rename(0, &format!("d/{number}"), &format!("to{number}/{number}"));
        net.run(DEBOUNCE + DEBOUNCE / 10);
    }
    assert!(net.tree(1).contains_key("to3/other"));
}

#[test]
#[ignore = "slow"]
fn wait_for_renamed_directory_grows_with_its_files() {
    let mut net = Net::new(2);
    for number in 0..2400 {
        net.save(0, &format!("d/{}/{number}", number / 300), "");
    }
    net.run(LONG);
    let inode = |net: &Net, name| net.peers[1].disk.editor().stat(&path(name)).unwrap().inode;
    let before = inode(&net, "d");
    net.rename(0, "d", "e");
    assert!(net.run_until(SHORT, |net| net.engine(1).shared.todo.moves().files >= 1000));
    net.peers[0].sleeps_until = net.now + Duration::from_millis(510);
    net.run(LONG);
    assert_eq!((net.agreed().len(), inode(&net, "e")), (2409, before));
}

#[test]
fn renamed_file_is_read_but_not_sent_again_and_files_below_a_renamed_directory_are_not_read() {
    let mut net = Net::with_files(2, &[("d/edited", "1"), ("d/same", "2"), ("edited", "3"), ("same", "4")], LONG);
    net.engine_mut(0).scan_all(); // so that no file must be read again
    net.run(LONG);
    let disk = net.peers[0].disk.editor();
    let sent = net.bytes;
    for name in ["d/edited", "edited"] {
        let date = disk.stat(&path(name)).unwrap().mtime;
        disk.write_at(&disk.open(&path(name)).unwrap(), &name.as_bytes()[..1], 0).unwrap();
        disk.set_mtime(&path(name), date).unwrap();
    }
    disk.damage(&path("d/same")); // only a read would find this
    for (from, to) in &[("d", "e"), ("edited", "title"), ("same", "moved")] {
        net.rename(0, from, to);
    }
    net.run(LONG);
    let expected = [("e", "/"), ("e/edited", "d"), ("e/same", "2"), ("moved", "4"), ("title", "e")];
    assert_eq!((net.tree(1), net.bytes - sent), (files(&expected), 2));
}
