//! A scan finds a change that happens after the engine has read a path, but before it has published the path.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::LONG;
use crate::engine::Notice;
use crate::engine::todo::DEBOUNCE;
use crate::folder::FileSystem;
use crate::sim::net::{Net, id, path};

/// Applies `first`, and applies `second` as soon as peer 0 has queued a change of `queued`. Only a full scan follows `second`.
fn overtake(net: &mut Net, first: impl Fn(&mut Net), queued: &str, second: impl Fn(&Net)) {
    first(net);
    assert!(net.run_until(LONG, |net| net.engine(0).shared.todo.unpublished().contains_key(&path(queued))));
    second(net);
    net.engine_mut(0).scan_all();
    net.run(LONG);
}

fn rename_unreported(net: &Net, from: &str, to: &str) {
    net.peers[0].disk.editor().rename_new(&path(from), &path(to)).unwrap();
}

#[test]
fn new_path_that_disappears_is_not_left_on_peer() {
    for (new, gone) in [("d/new", "d/new"), ("d/new", "d"), ("e/new", "e"), ("d/e/new", "d/e"), ("d/a", "d/a")] {
        let mut net = Net::with_files(2, &[("d/a", "old"), ("b", "other")], LONG);
        overtake(&mut net, |net| net.save(0, new, "new"), new, |net| rename_unreported(net, gone, "moved"));
        assert_eq!(net.agreed()[&new.replacen(gone, "moved", 1)], "new");
    }
}

fn has_received_deletion(net: &Net, at: &str) -> bool {
    net.peers[1]
        .told
        .iter()
        .any(|notice| matches!(notice, Notice::Received { path: other, bytes: None, .. } if *other == path(at)))
}

#[test]
#[ignore = "slow"]
fn path_that_returns_is_never_deleted_on_peer() {
    for (moved, size) in [("d/a", 3), ("d", 3), ("d/a", 2 << 20), ("d", 2 << 20)] {
        for away in ["away", "ignored"] {
            let mut net =
                Net::with_files(2, &[(".syncignore", "ignored"), ("d/a", &"x".repeat(size)), ("b", "b")], LONG);
            let before = net.agreed();
            let queued = if size == 3 { moved } else { "d/a" };
            overtake(&mut net, |net| net.rename(0, moved, away), queued, |net| rename_unreported(net, away, moved));
            assert_eq!((net.agreed(), has_received_deletion(&net, "d/a")), (before, false), "{moved} {size} {away}");
        }
    }
}

#[test]
fn file_that_is_renamed_twice_is_renamed_on_peer() {
    let mut net = Net::with_files(2, &[("a", "old"), ("other", "other")], LONG);
    overtake(&mut net, |net| net.rename(0, "a", "b"), "b", |net| rename_unreported(net, "b", "c"));
    assert_eq!((&*net.agreed()["c"], has_received_deletion(&net, "a")), ("old", false));
}

#[test]
fn new_directory_that_becomes_a_link_leaves_no_files() {
    let mut net = Net::with_files(2, &[("b", "other")], LONG);
    let replace = |net: &Net| {
        rename_unreported(net, "e", "moved");
        net.peers[0].disk.editor().make_symlink(&path("e"), b"moved").unwrap();
    };
    overtake(&mut net, |net| net.save(0, "e/new", "new"), "e/new", replace);
    assert_eq!(Vec::from_iter(net.agreed().into_keys()), ["b", "e", "moved", "moved/new"]);
}

#[test]
fn first_file_of_disk_that_is_unmounted_arrives_after_next_mount() {
    let mut net = Net::new(2);
    let mount = |net: &Net, is_mounted| net.peers[0].disk.set_mounted(&path("m"), is_mounted).unwrap();
    net.peers[0].disk.editor().make_directory(&path("m"), 0o755).unwrap();
    mount(&net, true);
    net.run(LONG);
    overtake(&mut net, |net| net.save(0, "m/a", "new"), "m/a", |net| mount(net, false));
    assert_eq!(net.engine(0).is_in_step(id(1)), net.tree(0) == net.tree(1));
    mount(&net, true);
    net.engine_mut(0).scan_all();
    net.run(LONG);
    assert_eq!(net.agreed()["m/a"], "new");
}

/// If a directory were deleted without one of its descendants, the engine would create it again.
#[test]
#[ignore = "slow"]
fn tree_that_keeps_being_renamed_is_never_written_by_the_engine() {
    for seed in 0..500 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut net = Net::with_files(2, &[("a/d/d/d/f", "deep"), ("a/d/g", "g"), ("other", "other")], LONG);
        let before = net.agreed();
        let names =
            if seed % 2 == 0 { ["a", "b", "a", "b", "a", "b", "a"] } else { ["a", "b", "c", "a", "c", "b", "a"] };
        for pair in names.windows(2) {
            net.rename(0, pair[0], pair[1]);
            for _ in 0..rng.next_u32() % 24 {
                match rng.next_u32() % 12 {
                    0 => net.engine_mut(0).scan_all(),
                    1 | 2 => net.advance_time(DEBOUNCE),
                    _ => drop(net.step()),
                }
            }
            let is_write = |notice: &Notice| matches!(notice, Notice::Received { .. } | Notice::Skipped { .. });
            assert!(!net.peers[0].told.iter().any(is_write), "{seed}: {:?}", net.peers[0].told);
        }
        net.run(LONG);
        assert_eq!(net.agreed(), before, "{seed}");
    }
}
