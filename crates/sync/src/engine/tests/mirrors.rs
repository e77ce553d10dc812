//! A directory that only receives.

use std::time::Duration;

use super::{LONG, SHORT, files};
use crate::engine::{Keep, Notice};
use crate::folder::FileSystem;
use crate::merge::RelPath;
use crate::sim::net::{Net, id, path};

/// Returns the texts at the places that peer 1 has reported for its reverted files.
fn reverted(net: &Net) -> Vec<String> {
    let text = |notice: &Notice| {
        let Notice::Skipped { why, .. } = notice else { return None };
        let place = RelPath::private(why.split_once("moved to .sync/")?.1);
        String::from_utf8(net.peers[1].disk.contents(&place)).ok()
    };
    let mut texts: Vec<_> = net.peers[1].told.iter().filter_map(text).collect();
    texts.sort();
    texts
}

#[test]
fn local_changes_of_mirror_go_to_old_versions_and_never_travel() {
    let first = [("edited", "1"), ("deleted", "2"), ("moved", "3"), ("mode", "4"), ("d/a", "5"), ("file", "6")];
    let mut net = Net::with_files(2, &first, SHORT);
    let expected = net.agreed();
    let events = net.engine(0).history().count();
    net.engine_mut(1).receive_only();
    net.save(1, "edited", "edit");
    net.save(1, "new/a", "new");
    net.remove(1, "deleted");
    net.rename(1, "moved", "elsewhere");
    net.set_mode(1, &path("mode"), 0o600).unwrap();
    net.remove(1, "d");
    net.save(1, "d", "file for directory");
    net.remove(1, "file");
    net.save(1, "file/a", "directory for file");
    net.run(LONG);
    assert_eq!((net.agreed(), net.engine(1).history().count()), (expected, events));
    assert_eq!(net.peers[1].disk.editor().stat(&path("mode")).unwrap().mode, 0o644);
    assert_eq!(reverted(&net), ["directory for file", "edit", "file for directory", "new"]);
    assert!(net.engine(0).is_in_step(id(1)));
    assert!(net.engine_mut(1).forget(&path("edited")).unwrap().is_err());
}

#[test]
fn mirror_keeps_its_files_until_it_has_met_a_peer() {
    let mut net = Net::new(2);
    net.cut(0, 1);
    net.engine_mut(1).receive_only();
    for (peer, at, text) in
        [(0, "same", "1"), (0, "other", "theirs"), (1, "same", "1"), (1, "other", "ours"), (1, "extra", "x")]
    {
        net.save(peer, at, text);
    }
    net.run(LONG);
    assert_eq!(net.tree(1).len(), 3);
    net.connect(0, 1);
    net.run(LONG);
    assert_eq!(net.agreed(), files(&[("same", "1"), ("other", "theirs")]));
    assert_eq!(reverted(&net), ["ours", "x"]);
    assert!(!net.has_published(1));
}

#[test]
fn emptied_mirror_is_filled_again_without_confirmation() {
    let mut net = Net::new(2);
    net.engine_mut(1).receive_only();
    for number in 0..12 {
        net.save(0, &format!("d/{number}"), &format!("text {number}"));
    }
    net.run(SHORT);
    net.remove(1, "d");
    net.run(LONG);
    assert_eq!(net.agreed().len(), 13);
}

#[test]
fn mirror_follows_peer_that_is_never_idle() {
    let mut net = Net::with_files(2, &[("a", "1"), ("log", ""), ("gone", "2"), ("d/gone", "3")], SHORT);
    net.cut(0, 1);
    net.engine_mut(1).receive_only();
    net.save(1, "a", "edit");
    net.save(1, "extra", "x");
    net.save(1, "gone", "edit");
    net.save(1, "d/extra", "y");
    for at in ["gone", "d"] {
        net.remove(0, at);
    }
    net.save(0, "b", "2");
    for tick in 0..50 {
        net.append_unclosed(0, &path("log"), b".").unwrap();
        if tick == 20 {
            net.connect(0, 1);
        }
        net.run(SHORT / 20);
    }
    assert_eq!(["a", "b"].map(|at| net.tree(1)[at].clone()), ["1", "2"]);
    assert_eq!(Vec::from_iter(net.tree(1).into_keys()), ["a", "b", "extra", "log"]);
    let call = net.engine(1).next_call();
    net.engine_mut(1).ask_to_scan(id(0));
    let has_ended = (0..50).any(|_| {
        net.append_unclosed(0, &path("log"), b".").unwrap();
        net.run(SHORT / 20);
        net.engine(1).has_caught_up(id(0), call)
    });
    assert!(has_ended && !net.tree(1).contains_key("extra"));
    net.run(LONG);
    assert_eq!(net.agreed().len(), 3);
}

#[test]
fn mirror_needs_confirmation_to_remove_most_of_its_own_files() {
    let mut net = Net::new(2);
    net.engine_mut(1).receive_only();
    for number in 0..12 {
        net.save(1, &number.to_string(), &format!("text {number}"));
    }
    net.run(LONG);
    assert_eq!((net.tree(1).len(), net.engine(1).doubtful_deletes()), (12, Some(12)));
    net.engine_mut(1).allow_held(12);
    net.run(LONG);
    assert_eq!((net.agreed().len(), reverted(&net).len()), (0, 12));
}

#[test]
fn mirror_keeps_its_own_rules_and_what_they_ignore() {
    let mut net = Net::with_files(2, &[("a", "1")], SHORT);
    net.engine_mut(1).receive_only();
    let own = [(".syncignore", ".env\n"), (".env", "secret")];
    for (at, text) in own {
        net.save(1, at, text);
    }
    net.run(3 * LONG);
    assert_eq!([0, 1].map(|peer| net.tree(peer)), [files(&[("a", "1")]), files(&[own[0], own[1], ("a", "1")])]);
    assert!(net.engine(1).is_in_step(id(0)));
}

#[test]
fn clean_up_drops_repeated_and_removed_versions_from_reverted_list() {
    let mut net = Net::with_files(2, &[("a", "1")], SHORT);
    net.engine_mut(1).receive_only();
    for text in ["x", "y", "x"] {
        net.save(1, "a", text);
        net.run(LONG);
    }
    let lines = [None, Some(100 * LONG), Some(SHORT)].map(|age| {
        if let Some(age) = age {
            net.engine_mut(1).clean(Keep { age, bytes: u64::MAX }, false);
        }
        net.run(SHORT);
        net.peers[1].disk.contents(&RelPath::private("reverted.jsonl")).split_inclusive(|byte| *byte == b'\n').count()
    });
    assert_eq!(lines, [3, 2, 0]);
}

#[test]
fn size_limit_spares_reverted_version_for_a_day() {
    let mut net = Net::with_files(2, &[("a", "1")], SHORT);
    let keep = Keep { age: Duration::MAX, bytes: 5 };
    net.engine_mut(1).receive_only();
    net.engine_mut(1).keep_old_versions(keep);
    net.save(0, "a", "2");
    net.run(LONG);
    net.save(1, "a", "only copy");
    let lines = [LONG, Duration::from_hours(24)].map(|time| {
        net.run(time);
        net.engine_mut(1).clean_now().unwrap();
        String::from_utf8(net.peers[1].disk.contents(&RelPath::private("reverted.jsonl"))).unwrap().lines().count()
    });
    assert_eq!(lines, [1, 0]);
    let removed = |notice: &Notice| if let Notice::Cleaned { bytes, .. } = notice { *bytes } else { 0 };
    net.run(SHORT);
    assert_eq!(net.peers[1].told.iter().map(removed).sum::<u64>(), 9, "the other old version stays");
}
