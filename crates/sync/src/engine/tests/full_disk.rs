//! A full disk recovers, and loses no old version in vain.

use super::{LONG, SHORT};
use crate::folder::testing::{manifest, random};
use crate::folder::{FileSystem, reserve};
use crate::sim::net::{Net, id, path};

/// Peer 1 has the old version "monday", and the given free space.
fn backup(space: u64) -> Net {
    let mut net = Net::with_files(2, &[("diary", "monday")], LONG);
    net.save(0, "diary", "tuesday");
    net.run(LONG);
    net.peers[1].disk.set_space(space);
    net
}

fn has_monday(net: &Net) -> bool {
    net.engine(1).shared.is_local(manifest(b"monday").content(), 6).unwrap()
}

fn save_many(net: &mut Net, count: usize, size: usize) {
    for name in (0..count).map(|number| format!("many/{number}")) {
        net.save_bytes(0, &path(&name), &random(&name, size)).unwrap();
    }
    net.run(LONG);
}

#[test]
fn excess_costs_no_old_version_and_its_removal_arrives() {
    for size in [30_000, 70_000] {
        let mut net = backup(reserve::BYTES + 150_000);
        reserve::fill(&net.peers[1].disk.editor());
        save_many(&mut net, 8, size);
        net.run(10 * LONG);
        assert!(net.engine(0).is_lacking(id(1)) && has_monday(&net), "{size}");
        net.peers[1].disk.set_space(0);
        net.remove(0, "many");
        net.save(0, "diary", "wednesday");
        net.run(SHORT);
        assert!(net.engine(0).is_in_step(id(1)) && has_monday(&net), "{size}");
        net.peers[1].disk.heal();
        net.run(SHORT);
        assert_eq!(reserve::spent(&net.peers[1].disk.editor()), 0);
    }
}

#[test]
fn old_versions_stay_if_the_batch_would_not_fit() {
    let mut net = backup(0);
    for number in 0..30 {
        net.save(0, &number.to_string(), "text");
    }
    net.run(LONG);
    assert!(has_monday(&net));
}

#[test]
fn small_old_version_stays_if_a_large_one_makes_room() {
    let mut net = backup(1 << 30);
    save_many(&mut net, 1, 1_300_000);
    net.remove(0, "many");
    net.run(LONG);
    net.peers[1].disk.set_space(20_000);
    net.save_bytes(0, &path("new"), &random("new", 100_000)).unwrap();
    net.run(SHORT);
    assert!(net.engine(0).is_in_step(id(1)) && has_monday(&net));
}

#[test]
fn many_new_files_leave_room_for_their_deletion() {
    let mut net = backup(1_000_000);
    save_many(&mut net, 600, 4096);
    assert!(net.tree(1).len() > 50 && net.peers[1].disk.editor().space().unwrap() > 150_000);
}
