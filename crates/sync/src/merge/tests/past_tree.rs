//! Tests of the reconstruction of earlier trees.

use super::super::*;
use super::peer::{Peer, converge};
use super::{author, file, path, view};

#[test]
fn history_reconstructs_tree_for_any_earlier_time() {
    let mut peers: Vec<_> = (1..=2).map(|device| Peer::new(author(device))).collect();
    let all = ["a", "b", "d", "d/a"].map(path);
    let mut seen: Vec<(WallTime, History)> = Vec::new();
    for (time, peer, name, content) in [
        (1, 0, "a", Some(1)),
        (2, 0, "d/a", Some(2)),
        (3, 1, "a", Some(3)),
        (4, 1, "d/a", None),
        (5, 0, "b", Some(1)),
        (6, 0, "a", None),
    ] {
        peers[peer].publish(time, vec![(path(name), content.map(|content| file(content, time)))]);
        converge(&mut peers);
        seen.push((WallTime(time), peers[0].history.clone()));
    }
    let now = &peers[0].history;
    for (time, then) in &seen {
        let past = now.past(Moment::At(*time)).unwrap();
        assert_eq!(view(&past, &all), view(then.tree(), &all), "{time:?}");
        let last = then.events().last().unwrap().id;
        assert_eq!(now.past(Moment::After(last)).unwrap().at(&then.get(&last).unwrap().change.path), {
            let event = then.get(&last).unwrap();
            then.tree().at(&event.change.path)
        });
    }
    assert_eq!(now.past(Moment::At(WallTime(0))).unwrap().iter().count(), 0);
    let before = now.past(now.before_last_change(&path("a")).unwrap()).unwrap();
    assert_eq!(before.at(&path("a")).unwrap().entry, file(3, 3));
    assert_eq!(now.before_last_change(&path("nothing")), None);
}

#[test]
fn earlier_tree_is_reconstructed_despite_clock_skew() {
    let mut peers: Vec<_> = (1..=2).map(|device| Peer::new(author(device))).collect();
    peers[0].publish(100, vec![(path("a"), Some(file(1, 1)))]); // the clock of peer 0 is far ahead
    converge(&mut peers);
    peers[1].publish(5, vec![(path("a"), Some(file(2, 2)))]);
    let past = peers[1].history.past(Moment::At(WallTime(5))).unwrap();
    assert_eq!(past.at(&path("a")).unwrap().entry, file(2, 2));
    assert_eq!(past.conflicts().count(), 0);
}

#[test]
fn consecutive_deletions_count_as_one_change() {
    let mut peer = Peer::new(author(1));
    let files = ["d/a", "d/b", "d/c"].map(path);
    peer.publish(1, files.iter().map(|path| (path.clone(), Some(file(1, 1)))).collect());
    for (time, path) in (2..).zip(&files) {
        peer.publish(time, vec![(path.clone(), None)]);
    }
    peer.publish(9, vec![(path("e"), Some(file(1, 1)))]);
    let past = peer.history.past(peer.history.before_last_change(&path("d")).unwrap()).unwrap();
    assert_eq!(past.below(&path("d")).count(), 3);
}

#[test]
fn old_versions_are_found_across_repeated_renames() {
    let mut peer = Peer::new(author(1));
    let mut versions = Vec::new();
    // Each version is written under another name, and then renamed to "text". The last two versions use the same temporary name.
    for (content, from) in (1..).zip(["draft", "tmp", "tmp"]) {
        let time = i64::from(content);
        let entry = Some(file(content, 0));
        versions.push(peer.publish(time, vec![(path(from), entry.clone())]).events[0].id);
        peer.publish(time, vec![(path(from), None)]);
        let replaces = peer.history.tree().heads(&path("text"));
        let rename = Change { path: path("text"), entry, replaces, moved_from: Some(path(from)), forgets: false };
        let batch = Batch::unsealed(author(1), peer.history.tip(author(1)), WallTime(time), vec![rename]);
        peer.receive(batch).unwrap();
    }
    let paths = [path("text")].into();
    let found = peer.history.past_of(&paths).into_values().next().unwrap();
    assert!(versions.iter().all(|version| found.contains(version)), "{versions:?} are not all in {found:?}");
}
