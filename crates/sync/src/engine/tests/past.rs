//! Tests of old file versions, the event log, and peers that were offline for a long time.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use super::{KEEP_NOTHING, LONG, SHORT, files};
use crate::engine::Notice;
use crate::folder::{FileSystem, Kind};
use crate::merge::{Entry, PRIVATE, RelPath};
use crate::sim::net::{Net, path};

#[test]
fn old_file_version_can_be_restored_from_a_peer() {
    let large = (0..60_000).map(|number| format!("{number},")).collect::<String>();
    let mut net = Net::with_files(2, &[("a", "old"), ("d/large", &large)], SHORT);
    net.save(0, "a", "new");
    net.remove(0, "d/large");
    net.run(SHORT);
    assert_eq!(net.agreed(), files(&[("a", "new"), ("d", "/")]));
    for name in ["a", "d/large"] {
        net.restore_previous(0, name);
    }
    net.run(SHORT);
    let all = net.agreed();
    assert_eq!((all["a"].as_str(), all.len()), ("old", 3), "{all:?}");
    assert_eq!(net.peers[0].told.iter().filter(|notice| matches!(notice, Notice::Restored { .. })).count(), 2);
}

#[test]
fn peer_downloads_files_that_its_restored_backup_lacks() {
    let mut net = Net::new(2);
    for number in 0..20 {
        net.save(0, &format!("{number}"), &format!("text {number}"));
    }
    net.run(SHORT);
    net.stop(1, true);
    let disk = &net.peers[1].disk;
    let backup = net.peers[1].disk.backup();
    disk.restore(&backup);
    for number in 0..6 {
        disk.editor().remove_file(&path(&format!("{number}"))).unwrap();
    }
    net.start(1);
    net.stop(1, true); // stop before the first scan completes
    net.start_and_sync(1, SHORT);
    assert_eq!(net.agreed().len(), 20);
}

/// Regression: restoring a corrupt file did nothing, because the index listed the file as intact.
#[test]
fn corrupt_file_is_restored_from_a_peer() {
    let large = (0..60_000).map(|number| format!("{number},")).collect::<String>();
    for text in ["text", &large] {
        let mut net = Net::with_files(2, &[("a", text)], SHORT);
        let whole = net.agreed();
        net.peers[0].disk.damage(&path("a"));
        net.cut(0, 1);
        let restore = |net: &mut Net| {
            let engine = net.engine_mut(0);
            let entry = engine.find_damage(&path("a")).unwrap();
            entry.is_some_and(|entry| engine.restore(path("a"), entry).is_ok())
        };
        assert!(restore(&mut net));
        net.run(SHORT);
        assert_matches!(net.peers[0].told.last(), Some(Notice::NotRestored { .. }), "{:?}", net.peers[0].told);
        assert!(net.tree(0) != whole && net.tree(0).len() == 1, "it stays as long as nobody has another");
        net.connect(0, 1);
        net.run(SHORT);
        assert_eq!(net.agreed(), whole);
        assert!(!restore(&mut net), "nothing is damaged any more");
        assert_eq!(net.engine(0).history().events().count(), 1);
    }
}

/// Regression: a listing of the files at an earlier time omitted the files that other peers had written.
#[test]
fn historical_listing_shows_files_from_all_peers() {
    let mut net = Net::with_files(2, &[("report", "draft")], SHORT);
    net.save(1, "report", "final");
    net.save(1, "other", "of the second");
    net.run(SHORT);
    net.save(0, "note", "text");
    net.run(SHORT);
    net.save(1, "later", "text");
    net.run(SHORT);
    let history = net.engine(0).history();
    let note = history.tree().heads(&path("note"))[0];
    let past = history.past(crate::merge::Moment::After(note)).unwrap();
    let names: Vec<_> = past.iter().map(|(path, _)| path.to_string()).collect();
    assert_eq!(names, ["note", "other", "report"]);
    assert_eq!(past.at(&path("report")), history.tree().at(&path("report")));
}

/// Regression: after two failures to store an old version, the engine stopped retrying and lost that version.
#[test]
fn storing_old_version_is_retried_after_disk_error() {
    let mut net = Net::with_files(2, &[("a", "old")], SHORT);
    net.peers[1].disk.set_error(RelPath::private("chunks"), Some(rustix::io::Errno::IO));
    net.save(0, "a", "new");
    net.run(Duration::from_secs(10));
    assert_eq!(net.tree(1)["a"], "new");
    net.peers[1].disk.set_error(RelPath::private("chunks"), None);
    net.run(Duration::from_secs(60));
    let kept = files_with(&net, 1, "old");
    assert!(kept.len() == 1 && kept[0].contains("chunks"), "{kept:?}");
}

#[test]
fn restore_fails_if_no_peer_has_the_version() {
    let mut net = Net::with_files(2, &[("a", "old")], SHORT);
    net.remove(0, "a");
    net.run(SHORT);
    for peer in 0..2 {
        net.engine_mut(peer).clean(KEEP_NOTHING, false);
    }
    net.run(SHORT);
    let cleaned = |notice: &Notice| matches!(notice, Notice::Cleaned { contents: 1, bytes: 3, left: 0, .. });
    assert!(net.peers[1].told.iter().any(cleaned), "{:?}", net.peers[1].told);
    net.restore_previous(0, "a");
    net.run(SHORT);
    assert!(net.peers[0].told.iter().any(|notice| matches!(notice, Notice::NotRestored { .. })));
    assert_eq!(net.agreed(), files(&[]));
}

#[test]
fn cleanup_keeps_chunk_lists_of_current_files() {
    let large = |first: u32| (first..first + 60_000).map(|number| format!("{number},")).collect::<String>();
    let mut net = Net::with_files(2, &[("large", &large(0))], SHORT);
    net.save(0, "large", &(large(0) + "more"));
    net.save(0, "a", "1");
    net.run(SHORT);
    for peer in 0..2 {
        net.engine_mut(peer).clean(KEEP_NOTHING, false);
    }
    net.run(SHORT);
    net.agreed();
    // A later edit must still transfer only the changed chunks.
    let before = net.bytes;
    net.save(1, "large", &(large(0) + "other"));
    net.run(SHORT);
    net.agreed();
    assert!(net.bytes - before < large(0).len() / 2, "the manifests are still there");
}

#[test]
fn forget_command_erases_file_on_all_peers() {
    let mut net = Net::new(3);
    let long = "another secret ".repeat(20_000);
    net.save(0, "d/a", "the first secret");
    net.save(0, "d/large", &long);
    net.save(0, "b", "harmless");
    net.run(SHORT);
    net.save(1, "d/a", "the second secret");
    net.run(Duration::from_secs(12));
    net.stop(2, true);
    net.remove(1, "d/large");
    net.run(SHORT);
    assert!(!files_with(&net, 0, "first secret").is_empty(), "it is in the history");
    let paths = net.engine_mut(0).forget(&path("d")).unwrap().unwrap();
    assert_eq!(paths.len(), 3, "{paths:?}");
    net.run(SHORT);
    net.start(2);
    net.connect_all();
    net.run(SHORT);
    assert_eq!(net.agreed(), files(&[("b", "harmless")]));
    for peer in 0..3 {
        assert_eq!(files_with(&net, peer, "secret"), Vec::<String>::new(), "peer {peer}");
        assert_eq!(files_with(&net, peer, "harmless"), ["b"], "peer {peer}");
    }
    // `forget` does not affect later files at the same path, so their old versions are kept.
    net.save(1, "d/a", "no such thing");
    net.run(Duration::from_secs(12));
    net.remove(1, "d/a");
    net.run(SHORT);
    assert_eq!(files_with(&net, 0, "no such thing").len(), 1);
}

/// Regression: a program had a file open while a peer's change replaced it. The program's next write went to the stored old version of the
/// file. The write corrupted that version, and was never synchronised.
#[test]
#[ignore = "slow"]
fn write_is_not_lost_if_open_file_was_replaced() {
    let long = |text: &str| text.repeat(20_000);
    for (old, new, late) in
        [("old", Some("new"), "late"), ("old", None, "late"), (&long("old"), Some("new"), &long("late"))]
    {
        let mut net = Net::with_files(2, &[("a", old)], SHORT);
        let disk = net.peers[0].disk.editor();
        let open = disk.open(&path("a")).unwrap();
        let Entry::File { content, .. } = net.engine(0).history().tree().at(&path("a")).unwrap().entry else {
            unreachable!()
        };
        match new {
            Some(new) => net.save(1, "a", new),
            None => net.remove(1, "a"),
        }
        net.run(SHORT);
        disk.write_at(&open, late.as_bytes(), 0).unwrap();
        // A write to the replaced file must not be lost, even if the disk is full for a while.
        net.peers[0].disk.set_space(0);
        net.engine_mut(0).touch_old(content);
        net.run(SHORT);
        net.peers[0].disk.set_space(1 << 30);
        net.run(SHORT);
        let texts = BTreeSet::from_iter(net.agreed().into_values());
        assert_eq!(texts.len(), if new.is_some() { 2 } else { 1 }, "{texts:?}");
        assert!(new.is_none_or(|new| texts.contains(new)), "{texts:?}");
        assert!(late.len() > 4 || texts.contains(late), "{texts:?}");
    }
}

/// Regression: two open files with the same content were replaced. The store of old versions gave both the same name, so one overwrote the
/// other. A later write to the overwritten file was lost.
#[test]
fn no_write_is_lost_if_identical_open_files_are_replaced() {
    for is_replaced in [false, true] {
        let mut net = Net::new(2);
        for name in &["a", "b", "c"] {
            net.save(0, name, "template");
        }
        net.run(SHORT);
        let disk = net.peers[1].disk.peer();
        let open = ["a", "b"].map(|name| disk.open_to_edit(&path(name)).unwrap());
        for name in ["a", "b", "c"] {
            if is_replaced { net.save(0, name, "new") } else { net.remove(0, name) }
        }
        net.run(Duration::from_secs(70));
        for (file, text) in open.iter().zip(["template, late a", "template, late b"]) {
            disk.editor().write_at(file, text.as_bytes(), 0).unwrap();
            disk.close_edited(file);
        }
        report_late_write(&mut net, "template");
        let texts = BTreeSet::from_iter(net.agreed().into_values());
        assert!(["template, late a", "template, late b"].iter().all(|late| texts.contains(*late)), "{texts:?}");
    }
}

/// Regression: a write to a deleted but still open file overwrote another file that once had the same content.
#[test]
fn write_to_deleted_file_changes_no_other_file() {
    let mut net = Net::new(2);
    for name in &["one", "two"] {
        net.save(0, name, "template");
    }
    net.run(SHORT);
    net.save(0, "two", "my own text");
    net.run(SHORT);
    let disk = net.peers[1].disk.peer();
    let open = disk.open_to_edit(&path("one")).unwrap();
    net.remove(0, "one");
    net.run(SHORT);
    disk.editor().write_at(&open, b"template, late", 0).unwrap();
    disk.close_edited(&open);
    report_late_write(&mut net, "template");
    assert_eq!(net.agreed(), files(&[("one", "template, late"), ("two", "my own text")]));
}

#[test]
fn peer_detects_write_to_replaced_file_after_restart() {
    let mut net = Net::with_files(2, &[("a", "old")], SHORT);
    let disk = net.peers[1].disk.peer();
    let open = disk.open_to_edit(&path("a")).unwrap();
    net.save(0, "a", "new");
    net.run(SHORT);
    net.stop(1, true);
    net.run(SHORT);
    disk.editor().write_at(&open, b"late", 0).unwrap();
    disk.close_edited(&open);
    net.start(1);
    net.connect_all();
    net.run(SHORT);
    let texts = BTreeSet::from_iter(net.agreed().into_values());
    assert_eq!(texts, ["late", "new"].map(str::to_owned).into());
}

/// Regression: a write to a deleted but still open conflict copy overwrote the original file.
#[test]
fn write_to_deleted_conflict_copy_does_not_change_original() {
    let mut net = Net::diverged([("a", "one"), ("a", "two")]);
    net.connect(0, 1);
    net.run(SHORT);
    let copy = net.agreed().into_keys().find(|name| name != "a").unwrap();
    let disk = net.peers[1].disk.peer();
    let open = disk.open_to_edit(&path(&copy)).unwrap();
    net.remove(0, &copy);
    net.run(SHORT);
    disk.editor().write_at(&open, b"late", 0).unwrap();
    disk.close_edited(&open);
    report_late_write(&mut net, "one");
    assert_eq!(net.agreed(), files(&[("a", "two"), (&copy, "late")]));
}

/// Creates two peers with three files of identical content: `one`, `two` and a conflict copy of `a`.
fn three_files_with_one_text() -> (Net, [String; 3]) {
    let mut net = Net::new(2);
    net.cut(0, 1);
    for name in &["a", "one", "two"] {
        net.save(0, name, "template");
    }
    net.run(SHORT);
    net.save(1, "a", "winner");
    // Make peer 1 create and delete `one`. This deletion conflicts with the file of peer 0, and the file wins.
    net.save(1, "one", "brief");
    net.run(SHORT);
    net.remove(1, "one");
    net.run(SHORT);
    net.connect(0, 1);
    net.run(SHORT);
    let copy = net.agreed().into_keys().find(|name| name.contains("conflict")).unwrap();
    (net, [copy, "one".to_owned(), "two".to_owned()])
}

/// Regression: after a restart, a write to a deleted but still open file was applied to another file with the same content.
#[test]
fn write_to_deleted_file_is_recovered_after_restart() {
    for (written, in_order) in (0..3).flat_map(|written| [(written, true), (written, false)]) {
        let (mut net, names) = three_files_with_one_text();
        let disk = net.peers[1].disk.peer();
        let open = disk.open_to_edit(&path(&names[written])).unwrap();
        for name in &names {
            net.remove(0, name);
        }
        assert!(net.run_until(LONG, |net| net.tree(1).len() == 1));
        net.stop(1, in_order);
        net.run(SHORT);
        disk.editor().write_at(&open, b"template, late", 0).unwrap();
        disk.close_edited(&open);
        net.start(1);
        net.connect_all();
        net.run(LONG);
        let expected = files(&[("a", "winner"), (&names[written], "template, late")]);
        assert_eq!(net.agreed(), expected, "orderly stop: {in_order}");
    }
}

/// Reports to peer 1 a write to the old version of the first published file that has the same length as `text`, and lets it sync.
fn report_late_write(net: &mut Net, text: &str) {
    let size = text.len() as u64;
    let entries = net.engine(0).history().events().filter_map(|event| event.change.entry);
    let content = |entry| match entry {
        Entry::File { content, size: other, .. } if other == size => Some(content),
        _ => None,
    };
    let content = entries.filter_map(content).next().unwrap();
    net.engine_mut(1).touch_old(content);
    net.run(SHORT);
}

/// Regression: old versions of deleted files kept the disk full, so the peer could not receive any change.
#[test]
fn old_versions_are_removed_when_the_disk_is_full() {
    let text = |number: usize| format!("{number} ").repeat(5_000);
    let mut net = Net::new(2);
    for number in 0..20 {
        net.save(0, &format!("{number}"), &text(number));
    }
    net.run(SHORT);
    for number in 0..4 {
        net.remove(0, &format!("{number}"));
    }
    net.run(SHORT);
    net.peers[1].disk.set_space(0);
    for number in 4..9 {
        net.remove(0, &format!("{number}"));
    }
    for number in 20..25 {
        net.save(0, &format!("{number}"), &text(number));
    }
    net.run(Duration::from_secs(300));
    assert_eq!(net.agreed().len(), 16);
}

#[test]
fn old_version_can_be_downloaded_without_restoring_it() {
    let mut net = Net::new(2);
    let long = "old and long ".repeat(20_000);
    for (name, text) in [("a", "old"), ("b", &*long)] {
        net.save(0, name, text);
        net.run(SHORT);
        let tree = net.engine(0).history().tree();
        let Entry::File { content, size, .. } = tree.at(&path(name)).unwrap().entry else { unreachable!() };
        net.save(0, name, "new");
        net.run(SHORT);
        net.peers[0].told.clear();
        net.engine_mut(0).bring(content, size).unwrap();
        net.run(SHORT);
        assert!(net.peers[0].told.contains(&Notice::Brought { content, is_here: true }), "{:?}", net.peers[0].told);
        assert_eq!(files_with(&net, 0, "old").len(), 1, "{name}");
        net.remove(0, name);
        net.run(SHORT);
        net.engine_mut(0).forget(&path(name)).unwrap().unwrap();
        net.run(SHORT);
        assert_eq!(files_with(&net, 0, "old").len(), 0, "{name}");
    }
}

#[test]
fn forget_command_erases_all_old_versions_of_a_file() {
    let mut net = Net::new(2);
    let later = Duration::from_secs(12);
    net.save(0, "old", "secret one");
    net.save(0, "backup", "secret one");
    net.save(0, "twin", "harmless");
    net.run(SHORT);
    net.remove(0, "backup"); // like an editor's temporary backup file
    net.save(1, "old", "secret two");
    net.run(later);
    net.rename(0, "old", "new");
    net.run(later);
    net.cut(0, 1);
    net.save(0, "new", "secret left");
    net.save(1, "new", "secret right");
    net.run(later);
    net.connect(0, 1);
    net.run(SHORT);
    let copy = net.agreed().into_keys().find(|path| path.contains("conflict")).unwrap();
    net.remove(0, &copy);
    net.save(1, "new", "harmless"); // same content as `twin`, which must not be erased
    net.run(later);
    let engine = net.engine_mut(1);
    let forgotten = engine.forget(&path("new")).unwrap().unwrap();
    assert_eq!(engine.history().paths_with_forgotten_content(&forgotten), [path("twin")]);
    net.run(SHORT);
    net.remove(0, "twin");
    net.run(SHORT);
    for peer in 0..2 {
        for text in ["secret one", "secret two", "secret left", "secret right"] {
            assert_eq!(files_with(&net, peer, text), Vec::<String>::new(), "{text} at peer {peer}");
        }
    }
    assert!(!files_with(&net, 1, "harmless").is_empty(), "twin can be restored");
    assert_eq!(net.agreed(), files(&[]));
}

#[test]
#[ignore = "slow"]
fn peers_can_read_compressed_event_log() {
    let mut net = Net::new(3);
    net.isolate(2);
    for number in 0..100 {
        net.save(number % 2, &format!("{number}"), "text");
        net.run(Duration::from_millis(500));
    }
    for peer in 0..2 {
        let disk = net.peers[peer].disk.peer();
        let packed = disk.stat(&RelPath::private("events-000002.jsonl.zst")).unwrap();
        assert!(packed.size < 4000, "{packed:?}");
        assert_eq!(crate::engine::read_log(&disk, true).unwrap().events().count(), 100);
        net.stop(peer, false);
        net.start(peer);
    }
    net.connect_all();
    net.run(SHORT);
    assert_eq!(net.agreed().len(), 100);
    assert_eq!(crate::engine::read_log(&net.peers[2].disk.peer(), true).unwrap().events().count(), 100);
}

#[test]
fn peer_catches_up_after_a_year_offline() {
    const YEAR: Duration = Duration::from_hours(366 * 24);
    let mut net = Net::new(3);
    for name in ["deleted", "changed here", "changed there", "changed by both", "same"] {
        net.save(0, name, "old");
    }
    net.run(SHORT);
    net.stop(2, true);
    net.remove(0, "deleted");
    net.save(0, "changed here", "here");
    net.save(0, "changed by both", "here");
    net.run(YEAR);
    for peer in 0..2 {
        // Remove all old versions.
        net.engine_mut(peer).clean(KEEP_NOTHING, false);
    }
    net.run(SHORT);
    net.peers[2].is_ahead = -(YEAR.as_nanos() as i64); // its clock is also a year behind
    net.save(2, "changed there", "there");
    net.save(2, "changed by both", "there");
    net.save(2, "new", "there");
    net.start(2);
    net.connect_all();
    net.run(Duration::from_secs(20));
    let mut all = net.agreed();
    let copy = all.extract_if(.., |path, _| path.contains("conflict")).collect::<Vec<_>>();
    assert_eq!(copy.len(), 1, "{copy:?}");
    let both = all.remove("changed by both").unwrap();
    assert_eq!(BTreeSet::from([&*both, &*copy[0].1]), BTreeSet::from(["here", "there"]));
    let rest = [("changed here", "here"), ("changed there", "there"), ("new", "there"), ("same", "old")];
    assert_eq!(all, files(&rest));
}
/// Returns all files on a peer's disk that contain `text`, including files in `.sync`.
fn files_with(net: &Net, peer: usize, text: &str) -> Vec<String> {
    let disk = &net.peers[peer].disk;
    let mut open = vec![RelPath::root()];
    let mut found = Vec::new();
    while let Some(directory) = open.pop() {
        for (name, stat) in disk.editor().list(&directory).unwrap() {
            let name_of = |bytes| std::str::from_utf8(bytes).unwrap();
            let path = match directory.as_bytes().strip_prefix(PRIVATE) {
                _ if *name == *PRIVATE => RelPath::private("x").parent().unwrap(),
                Some(rest) => RelPath::private(format!("{}/{}", name_of(rest), name_of(&name)).trim_start_matches('/')),
                None => directory.join(&name).unwrap(),
            };
            let bytes = disk.contents(&path);
            if bytes.windows(text.len()).any(|window| window == text.as_bytes()) {
                found.push(path.to_string());
            }
            open.extend((stat.kind == Kind::Directory).then_some(path));
        }
    }
    found
}
