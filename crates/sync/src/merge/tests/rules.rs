//! Tests of the conflict rules. The name of a conflict copy shows the content and the device of the losing version. For content 2 from
//! device 1, the name ends in `sync-conflict-02020202-0101010`.

use std::assert_matches;

use super::super::*;
use super::peer::{Peer, converge};
use super::{DIRECTORY, author, file, path};

/// Returns `count` peers that all have the file `name` with content 1.
fn peers(count: u8, name: &str) -> Vec<Peer> {
    let mut peers: Vec<_> = (1..=count).map(|device| Peer::new(author(device))).collect();
    peers[0].publish(1, vec![(path(name), Some(file(1, 1)))]);
    converge(&mut peers);
    peers
}

/// Returns two peers that have merged concurrent edits of `name`, in which content 3 wins over content 2.
fn in_conflict(name: &str) -> Vec<Peer> {
    let mut peers = peers(2, name);
    edit(&mut peers[0], name, 2, 10);
    edit(&mut peers[1], name, 3, 11);
    converge(&mut peers);
    peers
}

fn edit(peer: &mut Peer, name: &str, content: u8, time: i64) {
    peer.publish(time, vec![(path(name), Some(file(content, time)))]);
}

fn delete(peer: &mut Peer, name: &str, time: i64) {
    peer.publish(time, vec![(path(name), None)]);
}

/// Synchronises the peers, and asserts that each peer has exactly `files`. Each item is a path and a content; content 0 means a directory.
#[track_caller]
fn all_have(peers: &mut [Peer], files: &[(&str, u8)]) {
    converge(peers);
    let files: Vec<_> = files
        .iter()
        .map(|(name, content)| ((*name).to_owned(), Some(*content).filter(|content| *content > 0)))
        .collect();
    for peer in peers.iter() {
        assert_eq!((&peer.first_error, peer.files()), (&None, files.clone()));
    }
}

#[test]
fn older_edit_becomes_conflict_copy() {
    let mut peers = peers(2, "a.txt");
    edit(&mut peers[0], "a.txt", 2, 10);
    edit(&mut peers[1], "a.txt", 3, 11);
    all_have(&mut peers, &[("a.sync-conflict-02020202-0101010.txt", 2), ("a.txt", 3)]);
    let tree = peers[0].history.tree();
    let copy = path("a.sync-conflict-02020202-0101010.txt");
    assert_eq!(tree.conflicts().collect::<Vec<_>>(), [(&copy, &path("a.txt"))]);
    let events = tree.heads(&copy);
    assert_eq!(tree.why(&copy), Why::Copy { of: path("a.txt"), events: events.clone() });
    assert_matches!(tree.why(&path("a.txt")), Why::Won { rule: Rule::Newer, others, .. } if others == events);
}

#[test]
fn file_cannot_win_conflict_with_mtime_in_future() {
    let mut peers = peers(3, "a");
    peers[0].publish(20, vec![(path("a"), Some(file(2, 5)))]); // a late event for a file with an old mtime
    peers[1].publish(10, vec![(path("a"), Some(file(3, 1000)))]);
    peers[2].publish(11, vec![(path("a"), Some(file(4, 11)))]);
    all_have(&mut peers, &[("a", 4), ("a.sync-conflict-02020202-0101010", 2), ("a.sync-conflict-03030303-0202020", 3)]);
}

#[test]
fn edit_wins_over_concurrent_delete() {
    let mut peers = peers(2, "a");
    edit(&mut peers[0], "a", 2, 10);
    delete(&mut peers[1], "a", 11);
    all_have(&mut peers, &[("a", 2)]);
    assert_matches!(peers[0].history.tree().why(&path("a")), Why::Won { rule: Rule::ExistsOverDelete, .. });
    delete(&mut peers[1], "a", 12);
    all_have(&mut peers, &[]);
}

#[test]
fn conflict_copy_is_kept_if_original_changes() {
    let mut peers = in_conflict("a");
    edit(&mut peers[0], "a", 4, 5); // the clock of peer 0 is behind
    let copy = "a.sync-conflict-02020202-0101010";
    all_have(&mut peers, &[("a", 4), (copy, 2)]);
    delete(&mut peers[1], "a", 13);
    all_have(&mut peers, &[(copy, 2)]);
    delete(&mut peers[1], copy, 14);
    all_have(&mut peers, &[]);
    edit(&mut peers[0], "a", 5, 15);
    all_have(&mut peers, &[("a", 5)]);
}

#[test]
fn conflict_copy_is_created_again_if_conflict_repeats() {
    let mut peers = peers(2, "a");
    let copy = "a.sync-conflict-02020202-0101010";
    for time in [10, 20] {
        edit(&mut peers[0], "a", 2, time);
        edit(&mut peers[1], "a", 3 + time as u8, time + 1);
        all_have(&mut peers, &[("a", 3 + time as u8), (copy, 2)]);
        delete(&mut peers[1], copy, time + 2);
        all_have(&mut peers, &[("a", 3 + time as u8)]);
    }
}

#[test]
fn file_name_never_gets_two_conflict_suffixes() {
    let mut peers = in_conflict("a.txt");
    let copy = "a.sync-conflict-02020202-0101010.txt";
    edit(&mut peers[0], copy, 4, 12);
    edit(&mut peers[1], copy, 5, 13);
    all_have(&mut peers, &[(copy, 5), ("a.sync-conflict-04040404-0101010.txt", 4), ("a.txt", 3)]);
}

#[test]
fn conflict_copy_does_not_overwrite_existing_file() {
    let mut peers = peers(3, "a");
    let copy = "a.sync-conflict-02020202-0101010";
    let longer = "a.sync-conflict-0202020202020202-0101010";
    edit(&mut peers[0], "a", 2, 10);
    edit(&mut peers[1], "a", 3, 11);
    edit(&mut peers[2], copy, 9, 1);
    all_have(&mut peers, &[("a", 3), (copy, 9), (longer, 2)]);
    delete(&mut peers[0], copy, 12);
    all_have(&mut peers, &[("a", 3), (copy, 2)]);
    // A user creates a file with the same name and content as a conflict copy. The two merge into one file.
    delete(&mut peers[0], copy, 13);
    edit(&mut peers[1], "a", 2, 14);
    converge(&mut peers);
    edit(&mut peers[0], "a", 2, 15);
    edit(&mut peers[1], "a", 3, 16);
    edit(&mut peers[2], copy, 2, 17);
    all_have(&mut peers, &[("a", 3), (copy, 2)]);
    delete(&mut peers[1], copy, 18);
    all_have(&mut peers, &[("a", 3)]);
}

#[test]
fn identical_edits_share_one_conflict_copy() {
    let mut peers = peers(4, "a");
    for (peer, content) in [2, 2, 3, 3].into_iter().enumerate() {
        edit(&mut peers[peer], "a", content, 10 + peer as i64);
    }
    all_have(&mut peers, &[("a", 3), ("a.sync-conflict-02020202-0101010", 2)]);
    delete(&mut peers[3], "a.sync-conflict-02020202-0101010", 20);
    all_have(&mut peers, &[("a", 3)]);

    // A peer that was offline sends an edit that is identical to the losing edit. The deleted conflict copy must not reappear.
    let mut away = self::peers(1, "a").remove(0);
    away.author = author(5);
    away.publish(12, vec![(path("a"), Some(file(2, 12)))]);
    peers.push(away);
    all_have(&mut peers, &[("a", 3)]);
    let private = Entry::File { content: ContentId([3; 32]), size: 3, mode: 0o600, mtime: WallTime(13) };
    peers[0].publish(21, vec![(path("a"), Some(private.clone()))]);
    peers[1].publish(22, vec![(path("a"), Some(file(3, 12)))]);
    all_have(&mut peers, &[("a", 3)]);
    assert_eq!(peers[1].disk[&path("a")].entry, private);
}

#[test]
fn file_becomes_conflict_copy_if_directory_has_its_name() {
    let copy = "a.sync-conflict-02020202-0101010";
    for is_deleted in [false, true] {
        let mut peers = peers(2, "a/b");
        peers[0].publish(10, vec![(path("a/b"), None), (path("a"), Some(file(2, 10)))]);
        peers[1].publish(11, vec![(path("a/b"), Some(file(3, 11)))]);
        // No event describes `a` as a directory. It is a directory only because `a/b` exists.
        all_have(&mut peers, &[("a", 0), ("a/b", 3), (copy, 2)]);
        assert_eq!(peers[0].disk[&path("a")].entry, DIRECTORY);
        assert_matches!(peers[0].history.tree().why(&path("a")), Why::HoldsSomething(events) if events.len() == 1);
        if is_deleted {
            delete(&mut peers[1], copy, 12);
            all_have(&mut peers, &[("a", 0), ("a/b", 3)]);
        }
        peers[1].publish(13, vec![(path("a/b"), None), (path("a"), None)]);
        all_have(&mut peers, if is_deleted { &[] } else { &[("a", 2)] });
        let why = peers[0].history.tree().why(&path("a"));
        assert!(if is_deleted {
            matches!(why, Why::Agreed(_))
        } else {
            matches!(why, Why::Won { rule: Rule::ExistsOverDelete, .. })
        });
    }
}

#[test]
fn empty_directory_wins_conflict_with_file() {
    let mut peers = peers(2, "b");
    peers[0].publish(10, vec![(path("a"), Some(DIRECTORY))]);
    peers[1].publish(11, vec![(path("a"), Some(file(2, 11)))]);
    let copy = "a.sync-conflict-02020202-0202020";
    all_have(&mut peers, &[("a", 0), (copy, 2), ("b", 1)]);
    assert_matches!(peers[0].history.tree().why(&path("a")), Why::Won { rule: Rule::DirectoryFirst, .. });
    delete(&mut peers[0], "a", 12);
    all_have(&mut peers, &[(copy, 2), ("b", 1)]);
}

#[test]
fn conflict_copy_keeps_file_extension() {
    let long = "ä".repeat(125);
    let short = format!("{}.sync-conflict-02020202-0101010", "ä".repeat(110));
    for (name, copy) in [
        ("a.tar.gz", "a.tar.sync-conflict-02020202-0101010.gz".into()),
        (".profile", ".profile.sync-conflict-02020202-0101010".into()),
        (
            "a. And this is no extension, but a sentence",
            "a. And this is no extension, but a sentence.sync-conflict-02020202-0101010".into(),
        ),
        (&format!("{long}.txt"), format!("{short}.txt")),
        // Another tool uses this format for its conflict copies.
        (
            "a.sync-conflict-20240101-123456-ABCDEFG.txt",
            "a.sync-conflict-20240101-123456-ABCDEFG.sync-conflict-02020202-0101010.txt".into(),
        ),
    ] {
        let peers = in_conflict(name);
        let copies: Vec<_> = peers[0].history.tree().conflicts().map(|(copy, _)| copy.to_string()).collect();
        assert_eq!(copies, [copy]);
    }
}

#[test]
fn event_with_missing_dependency_is_rejected() {
    let mut a = Peer::new(author(1));
    let mut b = Peer::new(author(2));
    let first = a.publish(1, vec![(path("a"), Some(file(1, 1)))]);
    let second = a.publish(2, vec![(path("b"), Some(file(1, 1)))]);
    b.receive_from(&a, 1);
    b.install(1);
    let third = b.publish(3, vec![(path("a"), Some(file(2, 3)))]);

    let mut c = History::new();
    let gap =
        |batch: &Batch, missing: &Batch| NotAdded::Gap { event: batch.events[0].id, missing: missing.events[0].id };
    assert_eq!(c.add(second.clone()), Err(gap(&second, &first)));
    assert_eq!(c.add(third.clone()), Err(gap(&third, &first)));
    assert!(c.known() == Known::default() && c.take_changed().is_empty());
    for batch in [&first, &second, &third] {
        assert_eq!(c.add(batch.clone()), Ok(Added { new: 1, forked: false }));
        assert_eq!(c.add(batch.clone()), Ok(Added { new: 0, forked: false }));
        assert_eq!(c.get(&batch.events[0].id).as_ref(), batch.events.first());
    }
    let stolen = Batch::unsealed(author(3), c.tip(author(1)), WallTime(4), vec![Change::new(path("c"), None, vec![])]);
    assert_eq!(c.add(stolen.clone()), Err(NotAdded::NotNext { event: stolen.events[0].id }));
}

#[test]
fn no_edit_is_lost_after_peer_is_restored_from_backup() {
    let mut a = Peer::new(author(1));
    for time in 0..20 {
        a.publish(time, vec![(path("a"), Some(file(time as u8 + 1, time)))]);
    }
    let mut restored = a.clone();
    let mut b = Peer::new(author(2));
    a.publish(30, vec![(path("a"), Some(file(30, 30)))]);
    b.receive_from(&a, usize::MAX);
    assert!(restored.history.lacks(&b.history.known(), restored.author));
    assert!(!b.history.lacks(&restored.history.known(), restored.author));

    // `restored` is a peer that was restored from a backup. It lacks some of its own events, but keeps writing under the same author id.
    let fork = restored.publish(31, vec![(path("a"), Some(file(31, 31)))]);
    let more = restored.publish(32, vec![(path("b"), Some(file(32, 32)))]);
    assert_eq!(b.receive(fork), Ok(Added { new: 1, forked: true }));
    assert_eq!(b.receive(more), Ok(Added { new: 1, forked: false }));
    assert_eq!(b.history.tip(author(1)).map(|(seq, _)| seq), Some(22));
    assert_eq!(b.history.missing(&a.history.known()), [21, 22]);
    assert_eq!(b.history.missing(&restored.history.known()), [20]);
    assert_eq!(a.history.missing(&Known::default()).len(), 21);
    all_have(&mut [a, b, restored], &[("a", 31), ("a.sync-conflict-1e1e1e1e-0101010", 30), ("b", 32)]);
}
