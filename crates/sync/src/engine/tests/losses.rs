//! The guard holds only deletions that lose something, and no attribute or old version is lost without need.

use std::time::Duration;

use super::{KEEP_NOTHING, LONG, SHORT};
use crate::engine::Keep;
use crate::folder::FileSystem;
use crate::folder::testing::random;
use crate::merge::WallTime;
use crate::sim::net::{Net, path};

fn net_with_files(directory: &str, others: &[&str]) -> Net {
    let mut net = Net::new(2);
    for number in 0..300 {
        net.save(0, &format!("{directory}/{number}"), &format!("text {number}"));
    }
    for at in others {
        net.save(0, at, at);
    }
    net.run(LONG);
    net
}

#[test]
#[ignore = "slow"]
fn deleted_build_directory_needs_no_confirmation() {
    let mut net = net_with_files("target", &["Makefile"]);
    net.remove(0, "target");
    net.run(SHORT);
    assert_eq!(net.agreed().len(), 1);
}

#[test]
#[ignore = "slow"]
fn moved_content_needs_no_confirmation_even_without_old_versions() {
    let mut net = net_with_files("src", &[]);
    net.engine_mut(1).keep_old_versions(KEEP_NOTHING);
    for number in 0..300 {
        net.save(0, &format!("lib/{number}"), &format!("text {number}"));
    }
    net.run(SHORT);
    net.remove(0, "src");
    net.run(SHORT);
    assert_eq!(net.agreed().len(), 301);
}

#[test]
#[ignore = "slow"]
fn directory_with_only_hidden_files_left_is_held_unless_guard_is_off() {
    for is_off in [false, true] {
        let mut net = net_with_files("d", &[".git/HEAD", "d/.keep"]);
        if is_off {
            net.engine_mut(0).turn_guard_off();
        }
        for number in 0..300 {
            net.remove(0, &format!("d/{number}"));
        }
        net.run(SHORT);
        assert_eq!(net.tree(1).len(), if is_off { 4 } else { 304 });
    }
}

#[test]
#[ignore = "slow"]
fn rename_of_large_file_that_was_saved_here_is_one_change() {
    for (from, to, new) in [("d/big", "d/film", "d/film"), ("d", "e", "e/big")] {
        let mut net = Net::with_files(2, &[("d/big", &"0123456789".repeat(600_000))], LONG);
        net.rename(0, from, to);
        net.run(LONG);
        let history = net.engine(1).history();
        assert_eq!(history.events_of(&path(new)).next().unwrap().change.moved_from, Some(path("d/big")));
    }
}

#[test]
#[ignore = "slow"]
fn old_versions_make_room_for_large_file_only_if_it_then_fits() {
    for (size, fits) in [(2_000_000, true), (6_000_000, false)] {
        let mut net = Net::new(2);
        for name in ["a", "b", "c", "d"] {
            net.save_bytes(0, &path(name), &random(name, 1_000_000)).unwrap();
            net.run(SHORT);
            net.remove(0, name);
            net.run(SHORT);
        }
        net.peers[1].disk.set_space(1_200_000);
        net.save_bytes(0, &path("new"), &random("new", size)).unwrap();
        net.run(SHORT);
        assert_eq!(net.tree(1).contains_key("new"), fits);
        net.run(3 * LONG);
        let free = net.peers[1].disk.editor().space().unwrap();
        assert!((1_000_000..1_300_000).contains(&free), "{size}: {free} bytes are free");
    }
}

#[test]
fn equal_trees_keep_original_dates_and_modes_at_first_meeting() {
    const THEN: WallTime = WallTime(1_000_000_000_000_000_000);
    for has_published in [false, true] {
        let mut net = Net::new(3);
        for peer in 0..3 {
            net.stop(peer, true);
        }
        for peer in 0..3 {
            net.save(peer, "d/a", "text");
        }
        let original = net.peers[2].disk.editor();
        original.set_mtime(&path("d/a"), THEN).unwrap();
        original.set_mode(&path("d/a"), 0o600).unwrap();
        original.set_mode(&path("d"), 0o700).unwrap();
        net.peers[1].disk.editor().set_mtime(&path("d/a"), WallTime(THEN.0 * 3 / 2)).unwrap();
        for peer in [2, 1, 0] {
            net.start(peer);
            if peer == 2 && !has_published {
                net.peers[2].sleeps_until = net.now + 4 * SHORT;
            }
            net.run(SHORT);
        }
        net.connect_all();
        net.run(LONG);
        let attributes = |net: &Net, peer: usize| {
            let [directory, file] = ["d", "d/a"].map(|at| net.peers[peer].disk.editor().stat(&path(at)).unwrap());
            (directory.mode & 0o777, file.mode & 0o777, file.mtime)
        };
        assert_eq!([0, 1, 2].map(|peer| attributes(&net, peer)), [(0o700, 0o600, THEN); 3], "{has_published}");
        // A user's own change of the attributes is not undone.
        net.peers[0].disk.editor().set_mtime(&path("d/a"), WallTime(THEN.0 + 1_000_000_000_000)).unwrap();
        net.set_mode(0, &path("d/a"), 0o644).unwrap();
        net.run(LONG);
        assert_eq!(attributes(&net, 2), (0o700, 0o644, WallTime(THEN.0 + 1_000_000_000_000)));
    }
}

#[test]
#[ignore = "slow"]
fn repeated_builds_are_not_held_by_peer_that_can_keep_each_of_them() {
    let mut net = net_with_files("target", &["Makefile"]);
    net.engine_mut(1).keep_old_versions(Keep { age: Duration::MAX, bytes: 4000 });
    for build in 0..3 {
        net.remove(0, "target");
        net.run(SHORT);
        assert_eq!(net.agreed().len(), 1, "{build}");
        for number in 0..300 {
            net.save(0, &format!("target/{number}"), &format!("{build} {number}"));
        }
        net.run(4 * LONG);
    }
}

#[test]
fn entry_that_is_removed_directly_after_its_arrival_stays_removed() {
    for kind in ["file", "link", "directory"] {
        let mut net = Net::with_files(2, &[("other", "text")], SHORT);
        net.peers[1].disk.remove_on_arrival(path("a"));
        match kind {
            "file" => net.save(0, "a", "new"),
            "link" => net.link(0, &path("a"), "elsewhere").unwrap(),
            _ => {
                net.peers[0].disk.editor().make_directory(&path("a"), 0o755).unwrap();
                net.engine_mut(0).scan_all();
            }
        }
        net.run(LONG);
        assert_eq!(net.agreed(), super::files(&[("other", "text")]), "{kind}");
    }
}
