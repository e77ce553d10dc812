//! An index that git has only refreshed loses against every real change.

use super::{LONG, SHORT};
use crate::engine::Notice;
use crate::engine::publish::git_index::tests::index;
use crate::folder::FileSystem;
use crate::merge::RelPath;
use crate::sim::net::{Net, path};

const INDEX: &str = "app/.git/index";

/// Returns two disconnected peers that have the index of "base".
fn apart() -> Net {
    let mut net = Net::with_files(2, &[("other", "text")], SHORT);
    save(&mut net, 0, "base", "first");
    net.cut(0, 1);
    net
}

fn save(net: &mut Net, peer: usize, staged: &str, disk: &str) {
    net.save_bytes(peer, &path(INDEX), &index(2, 20, staged, disk)).unwrap();
    net.run(LONG);
}

/// Connects the peers, and returns their paths.
fn meet(net: &mut Net) -> Vec<String> {
    net.connect(0, 1);
    net.run(LONG);
    net.agreed().into_keys().filter(|at| at.starts_with("app/.git/")).collect()
}

fn has_staged(net: &Net, staged: &str) -> bool {
    let entry_of = |bytes: Vec<u8>| bytes[52..72].to_vec();
    entry_of(net.peers[0].disk.contents(&path(INDEX))) == entry_of(index(2, 20, staged, ""))
}

#[test]
fn refresh_causes_no_conflict_in_any_order() {
    for (saves, expected) in [
        (&[(0, "new"), (1, "base")][..], "new"),
        (&[(1, "new"), (0, "base"), (0, "base")], "new"),
        (&[(0, "new"), (0, "new"), (1, "base")], "new"),
        (&[(0, "base"), (1, "base")], "base"),
    ] {
        let mut net = apart();
        for (number, (peer, staged)) in saves.iter().enumerate() {
            save(&mut net, *peer, staged, &number.to_string());
        }
        assert_eq!(meet(&mut net), [INDEX], "{saves:?}");
        let mut notices = net.peers.iter().flat_map(|peer| &peer.told);
        assert!(has_staged(&net, expected) && !notices.any(|it| matches!(it, Notice::Conflict { .. })), "{saves:?}");
    }
}

#[test]
fn refreshed_real_change_still_conflicts() {
    let mut net = apart();
    for (peer, staged, disk) in [(1, "theirs", "1"), (0, "ours", "2"), (1, "theirs", "3")] {
        save(&mut net, peer, staged, disk);
    }
    assert!(meet(&mut net).len() == 2 && has_staged(&net, "ours"));
}

#[test]
fn only_a_real_change_outlasts_the_deletion_of_the_repository() {
    for (staged, left) in [("base", 0), ("new", 1)] {
        let mut net = apart();
        net.remove(0, "app");
        save(&mut net, 1, staged, "there");
        assert_eq!(meet(&mut net).len(), left, "{staged}");
    }
}

#[test]
fn review_adds_missing_notes_and_removes_outdated_ones() {
    let mut net = apart();
    let disk = net.peers[1].disk.editor();
    let notes = RelPath::private("git");
    let name = String::from_utf8(disk.names(&notes).unwrap()[0].to_vec()).unwrap();
    disk.remove_file(&RelPath::private(&format!("git/{name}"))).unwrap();
    net.engine_mut(1).review_git_indexes();
    save(&mut net, 0, "new", "here");
    save(&mut net, 1, "base", "there");
    assert!(meet(&mut net) == [INDEX] && has_staged(&net, "new"));
    net.engine_mut(1).review_git_indexes();
    assert_eq!(disk.names(&notes).unwrap().len(), 1);
}
