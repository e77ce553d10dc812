//! Tests of the recovery after a kill or a power failure.

use std::time::Duration;

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::{LONG, SHORT, files};
use crate::engine::Message;
use crate::folder::FileSystem;
use crate::merge::RelPath;
use crate::sim::net::{Net, id, path};

/// Creates a conflict that peer 0 loses. Returns after peer 0 has written the winning version, but before it saves its index.
fn lost_a_conflict() -> Net {
    let mut net = Net::with_files(2, &[("a", "old")], SHORT);
    net.cut(0, 1);
    net.save(0, "a", "zero");
    net.save(1, "a", "one");
    net.run(SHORT);
    net.connect(0, 1);
    assert!(net.run_until(LONG, |net| net.tree(0)["a"] == "one"));
    net
}

/// Regression: a peer wrote received events to its log although the preceding events were missing. If the peer was then killed, it could
/// not restart.
#[test]
fn crashed_peer_can_restart_even_if_it_missed_events() {
    for calls in 0..20 {
        let mut net = Net::new(2);
        net.run(SHORT);
        net.peers[1].disk.set_space(0);
        net.save(0, "a", "text");
        net.run(Duration::from_millis(10));
        net.peers[1].disk.set_space(1 << 30);
        net.save(0, "b", "text");
        net.peers[1].disk.stop_after(calls);
        net.run(SHORT);
        net.stop(1, false);
        net.start_and_sync(1, SHORT);
        assert_eq!(net.agreed(), files(&[("a", "text"), ("b", "text")]), "{calls}");
    }
}

#[test]
fn file_is_downloaded_again_if_power_failure_empties_it() {
    let mut net = Net::with_files(2, &[("a", "text")], Duration::from_secs(5));
    net.stop(1, false);
    let disk = net.peers[1].disk.editor();
    disk.set_len(&disk.open(&path("a")).unwrap(), 0).unwrap();
    disk.settle();
    net.cut_power(1, &mut ChaCha8Rng::seed_from_u64(0));
    net.start_and_sync(1, SHORT);
    assert_eq!(net.agreed(), files(&[("a", "text")]));
}

#[test]
fn stale_file_does_not_replace_directory_after_power_failure() {
    let mut undone = 0;
    for seed in 0..20 {
        let mut net = Net::with_files(2, &[("d", "old")], Duration::from_secs(10));
        net.cut(0, 1);
        net.remove(0, "d");
        net.save(0, "d/x", "1");
        net.run(SHORT);
        net.connect(0, 1);
        assert!(net.run_until(SHORT, |net| net.tree(1).contains_key("d/x")));
        net.stop(1, false);
        net.peers[1].disk.cut_power(&mut ChaCha8Rng::seed_from_u64(seed));
        net.peers[1].lost_power = true;
        if net.tree(1).get("d").is_some_and(|text| text != "/") {
            undone += 1;
            net.save(1, "d", "new");
            net.start_and_sync(1, Duration::from_secs(10));
            let all = net.agreed();
            assert!(all["d/x"] == "1" && all.values().any(|text| text == "new"), "seed {seed}: {all:?}");
        }
    }
    assert!(undone > 2, "{undone}");
}

/// Regression: if a peer was killed after replacing a file but before saving its index, the next edit was based on the wrong version.
#[test]
fn conflict_copy_survives_if_file_is_edited_after_crash() {
    let mut net = lost_a_conflict();
    net.stop(0, false);
    net.save(0, "a", "two");
    net.start_and_sync(0, LONG);
    let all = net.agreed();
    assert!(["zero", "two"].iter().all(|text| all.values().any(|other| other == text)), "{all:?}");
}

/// Regression: the engine moved a conflict copy to the file's original path and back again. It was killed before it recorded these moves in
/// its index. After the restart, it wrongly published the conflict copy as deleted.
#[test]
#[ignore = "slow"]
fn renamed_conflict_copy_survives_crash() {
    for connect_after in (0..30).map(|number| 20 * number) {
        let mut net = Net::new(3);
        for other in 1..3 {
            net.cut(0, other);
        }
        net.save(0, "a", "zero");
        net.save(1, "a", "one");
        assert!(net.run_until(LONG, |net| net.tree(2).contains_key("a") && net.has_published(0)));
        net.cut(1, 2);
        net.remove(1, "a"); // peer 1 never received the version of peer 0
        net.connect(0, 2);
        assert!(net.run_until(LONG, |net| net.tree(0).len() == 2));
        net.run(Duration::from_millis(300));
        net.save(0, "a", "two"); // rate limiting delays this change
        net.peers[0].told.clear();
        for moment in (0..2000).step_by(20) {
            if moment == connect_after {
                net.connect(0, 1);
            }
            net.save(2, &format!("{moment}"), "text"); // ensures that peer 0 always has unsaved index changes
            if net.run_until(Duration::from_millis(20), |net| net.has_published(0)) {
                break;
            }
        }
        net.stop(0, false);
        net.start(0);
        net.connect_all();
        net.run(LONG);
        let all = net.agreed();
        assert!(["zero", "two"].iter().all(|text| all.values().any(|other| other == text)), "{connect_after}: {all:?}");
    }
}

/// Makes a peer save its index now. The peer's next save is then at least `SAVE_INTERVAL` away.
fn force_index_save(net: &mut Net, peer: usize) {
    net.save(peer, "other", "text");
    net.peers[peer].told.clear();
    assert!(net.run_until(LONG, |net| net.has_published(peer)));
    net.run(Duration::from_millis(1));
}

/// Regression: a file received just before a crash was mistaken for a local change, which undid another peer's deletion of the file.
#[test]
#[ignore = "slow"]
fn crash_does_not_undo_deletion_by_another_peer() {
    for (calls, is_large, kills) in (0..40).flat_map(|calls| [(calls, false, 1), (calls, false, 2), (calls, true, 1)]) {
        let numbers = (0..60_000).map(|number: u32| number.to_string()).collect::<String>();
        let text = |what: &str| if is_large { format!("{numbers}{what}") } else { what.to_owned() };
        let mut net = Net::with_files(3, &[("a", &text("old"))], LONG);
        for other in 1..3 {
            net.cut(0, other);
        }
        net.save(1, "a", &text("new"));
        net.run(SHORT);
        net.cut(1, 2);
        net.remove(2, "a");
        net.run(SHORT);
        force_index_save(&mut net, 0);
        let old = net.tree(0);
        net.connect(0, 1);
        assert!(net.run_until(LONG, |net| net.tree(0) != old));
        net.connect(0, 2);
        net.peers[0].disk.stop_after(calls);
        net.run(SHORT);
        for _ in 0..kills {
            net.stop(0, false);
            net.start(0);
        }
        net.connect_all();
        net.run(LONG);
        assert_eq!(net.agreed(), files(&[("other", "text")]), "{calls} calls, large: {is_large}, {kills} kills");
    }
}

/// Regression: the engine was killed, and the user then deleted a directory. After the restart, the engine mistook this deletion for its
/// own work. It therefore did not publish the deletion of the directory's files.
#[test]
fn peer_detects_directory_deletion_after_crash() {
    let mut net = Net::with_files(2, &[("d/a", "text")], LONG);
    net.set_mode(1, &path("d"), 0o700).unwrap();
    let is_private = |net: &Net| net.peers[0].disk.editor().stat(&path("d")).unwrap().mode & 0o777 == 0o700;
    assert!(net.run_until(LONG, is_private));
    net.stop(0, false);
    net.remove(0, "d/a");
    net.remove(0, "d");
    net.start_and_sync(0, LONG);
    // The directory itself may survive, because the deletion can conflict with the permission change.
    assert!(!net.agreed().contains_key("d/a"));
}

/// Regression: the user reverted a file while the engine was stopped. After the restart, the engine mistook that file for its own write.
#[test]
fn user_can_revert_file_while_peer_is_stopped() {
    let mut net = Net::new(2);
    for text in ["old", "text"] {
        net.save(0, "a", text);
        net.run(LONG);
    }
    net.save(1, "a", "new");
    assert!(net.run_until(LONG, |net| net.tree(0)["a"] == "new"));
    net.stop(0, false);
    net.save(0, "a", "old");
    net.start_and_sync(0, LONG);
    let all = net.agreed();
    assert!(all.values().any(|text| text == "old"), "{all:?}");
}

/// Regression: a peer crashed twice, and the user edited a file in between. The peer mistook the older version for the latest one. It
/// therefore never published the deletion of the latest version, and all peers kept waiting for that version's content.
#[test]
fn peer_publishes_deletion_after_repeated_crashes() {
    for number in 0..8 {
        let mut net = lost_a_conflict();
        for text in [format!("two {number}"), format!("three {number}")] {
            net.stop(0, false);
            net.save(0, "a", &text);
            net.start(0);
            net.peers[0].told.clear();
            assert!(net.run_until(LONG, |net| net.has_published(0)));
        }
        net.stop(0, false);
        net.remove(0, "a");
        net.start_and_sync(0, LONG);
        net.agreed();
        assert_eq!(net.waiting(), Vec::<String>::new(), "{number}");
    }
}

/// Regression: when a large file lost a conflict, the store of old versions saved only the chunks that differed from the winner. After a
/// crash, the engine overlooked these chunks, and wrongly concluded that the user had overwritten the losing version.
#[test]
fn conflict_copy_of_large_file_survives_crash() {
    let mut net = Net::new(2);
    let numbers = (0..60_000).map(|number: u32| number.to_string()).collect::<String>();
    let text = |what: &str| format!("{numbers}{what}");
    let disk = net.peers[0].disk.editor();
    disk.write_at(&disk.create(&RelPath::private("ignore")).unwrap(), b"*.sync-conflict-*\n", 0).unwrap();
    net.stop(0, true);
    net.start(0);
    net.save(0, "a", &text("zero"));
    net.save(1, "a", &text("one"));
    net.run(SHORT);
    net.connect(0, 1);
    assert!(net.run_until(LONG, |net| net.tree(0)["a"] == net.tree(1)["a"]));
    net.stop(0, false);
    net.start_and_sync(0, LONG);
    assert_eq!(net.tree(1).len(), 2);
}

/// Regression: two peers wrote different versions of a large file. One peer crashed, and its user deleted the file. After the restart, the
/// peer missed the deletion, so the deleted version became a conflict copy that no peer could download.
#[test]
fn peer_detects_deletion_of_large_file_after_crash() {
    let mut net = Net::diverged([("a", &"zero".repeat(50_000)), ("a", &"one".repeat(50_000))]);
    net.stop(0, false);
    net.remove(0, "a");
    net.start_and_sync(0, LONG);
    assert_eq!(net.waiting(), Vec::<String>::new());
    assert_eq!(net.agreed().into_keys().collect::<Vec<_>>(), ["a"]);
}

/// Another peer creates a directory at the path of a local file, so the file becomes a conflict copy. The engine is killed before it saves
/// its index. The user then saves the conflict copy again.
#[test]
fn user_can_save_conflict_copy_again_after_crash() {
    let mut net = Net::diverged([("a", "mine"), ("a/b", "yours")]);
    net.connect(0, 1);
    assert!(net.run_until(LONG, |net| net.tree(0)["a"] == "/"));
    net.stop(0, false);
    let copy = net.tree(0).into_iter().find(|(_, text)| text == "mine").expect("it has made room").0;
    net.save(0, &copy, "mine");
    net.run(SHORT);
    net.start(0);
    net.connect(0, 1);
    assert!(net.run_until(LONG, |net| net.tree(0).contains_key("a/b")));
    assert_eq!(net.tree(0)[&copy], "mine");
    net.run(LONG);
    assert_eq!(net.agreed(), files(&[("a", "/"), ("a/b", "yours"), (&copy, "mine")]));
}

/// A peer that is killed between receiving a delete event and deleting the file must not publish the file again.
#[test]
#[ignore = "slow"]
fn deleted_file_stays_deleted_after_crash() {
    for (calls, forgets) in (0..40).flat_map(|calls| [(calls, false), (calls, true)]) {
        let mut net = Net::new(2);
        net.save(1, "a", "text");
        assert!(net.run_until(LONG, |net| net.tree(0).contains_key("a")));
        net.peers[0].sleeps_until = net.now + SHORT;
        if forgets {
            net.engine_mut(1).forget(&path("a")).unwrap().unwrap();
        } else {
            net.remove(1, "a");
        }
        net.run(SHORT / 2);
        net.peers[0].disk.stop_after(calls);
        net.run(SHORT);
        net.stop(0, false);
        net.start_and_sync(0, LONG);
        assert_eq!(net.agreed(), files(&[]), "{calls} {forgets}");
    }
}

/// Regression: a user restored an old version of a file. The peer published this change, but was killed before it wrote the file. After the
/// restart, it wrongly published the file as deleted.
#[test]
#[ignore = "slow"]
fn file_restore_completes_after_crash() {
    for (calls, is_there) in (0..40).flat_map(|calls| [(calls, false), (calls, true)]) {
        let mut net = Net::with_files(2, &[("a", "text")], LONG);
        if is_there {
            net.save(0, "a", "other");
        } else {
            net.remove(0, "a");
        }
        net.run(LONG);
        net.restore_previous(0, "a");
        net.peers[0].disk.stop_after(calls);
        net.run(SHORT);
        let is_published = net.engine(1).history().events().count() == 3;
        net.stop(0, false);
        net.start_and_sync(0, LONG);
        if is_published {
            assert_eq!(net.agreed(), files(&[("a", "text")]), "{calls} {is_there}");
        }
        assert_eq!(net.waiting(), Vec::<String>::new(), "{calls} {is_there}");
    }
}

/// Regression: a file that the user recreated while the peer was stopped was mistaken for an obsolete version and deleted again.
#[test]
fn user_can_recreate_deleted_file_while_peer_is_stopped() {
    for is_noted in [true, false] {
        let mut net = Net::with_files(2, &[("a", "text")], SHORT);
        net.peers[0].told.clear();
        net.remove(0, "a");
        assert!(net.run_until(LONG, |net| net.has_published(0)));
        if is_noted {
            net.run(SHORT);
        }
        net.stop(0, false);
        net.save(0, "a", "text");
        net.start_and_sync(0, LONG);
        assert_eq!(net.agreed(), files(&[("a", "text")]), "{is_noted}");
    }
}

#[test]
fn published_change_survives_power_failure() {
    for seed in 0..20 {
        let mut net = Net::new(2);
        net.run(SHORT);
        net.save(0, "a", "1");
        assert!(net.run_until(LONG, |net| net.has_published(0)));
        net.stop(0, false);
        net.peers[0].disk.cut_power(&mut ChaCha8Rng::seed_from_u64(seed));
        net.peers[0].lost_power = true;
        net.start(0);
        let history = net.engine(0).history();
        assert!(history.tree().at(&path("a")).is_some(), "seed {seed}");
    }
}

#[test]
fn file_that_was_set_aside_is_rescued_unless_a_power_failure_has_emptied_it() {
    for (lost_power, rescued) in [(true, &["edit"][..]), (false, &["", "\0\0", "edit"])] {
        let mut net = Net::with_files(2, &[("a", "text")], SHORT);
        net.stop(0, false);
        net.peers[0].lost_power = lost_power;
        let disk = net.peers[0].disk.editor();
        for (name, text) in [("tmp/x1", ""), ("tmp/x2", "\0\0"), ("tmp/x3", "edit")] {
            disk.write_at(&disk.create(&RelPath::private(name)).unwrap(), text.as_bytes(), 0).unwrap();
        }
        net.start_and_sync(0, LONG);
        let mut texts: Vec<_> = net.agreed().into_values().filter(|text| text != "text").collect();
        texts.sort();
        assert_eq!(texts, rescued);
    }
}

fn lose_chunk_lists(net: &Net) {
    let disk = net.peers[0].disk.editor();
    for part in (0..16).map(|part| format!("manifests/{part:x}")) {
        for (name, _) in disk.list(&RelPath::private(&part)).unwrap_or_default() {
            disk.remove_file(&RelPath::private(&format!("{part}/{}", name.escape_ascii()))).unwrap();
        }
    }
}

/// Regression: peer 0 had lost the list of a file's chunks. When peer 1 requested the list, peer 0 hashed the file again and then reported
/// that it was idle. That report made peer 1 repeat the request, in an endless loop.
#[test]
fn peers_do_not_loop_if_chunk_list_is_lost() {
    let mut net = Net::new(2);
    net.cut(0, 1);
    net.save(0, "a", &"text".repeat(50_000));
    net.run(SHORT);
    lose_chunk_lists(&net);
    net.peers[0].disk.set_space(0);
    net.connect(0, 1);
    net.run(LONG);
    assert!(!net.tree(1).contains_key("a"));
    net.peers[0].disk.set_space(1 << 30);
    net.run(LONG);
    assert_eq!(net.agreed().len(), 1);
}

fn set_mode_of_d(net: &mut Net, mode: u32) {
    net.peers[0].disk.editor().set_mode(&path("d"), mode).unwrap();
    net.engine_mut(0).scan_all();
}

#[test]
fn peers_do_not_loop_if_chunk_list_is_lost_in_skipped_directory() {
    let unreadable = |net: &mut Net, is_on| set_mode_of_d(net, if is_on { 0o300 } else { 0o755 });
    let paused = |net: &mut Net, is_on| net.save(0, "d/.syncignore", if is_on { "\0.env\0\0" } else { ".env" });
    for skip in [unreadable, paused] {
        let mut net = Net::new(2);
        net.cut(0, 1);
        let alone = "text".repeat(20_000);
        let twin = "twin".repeat(20_000);
        for (name, text) in [("d/alone", &alone), ("d/twin", &twin), ("twin", &twin)] {
            net.save(0, name, text);
        }
        net.run(LONG);
        lose_chunk_lists(&net);
        skip(&mut net, true);
        net.run(LONG);
        net.connect(0, 1);
        net.run(LONG);
        assert!(net.tree(1).contains_key("twin"), "the file outside must supply the list");
        skip(&mut net, false);
        net.run(LONG);
        assert!(net.agreed().contains_key("d/alone"));
    }
}

#[test]
fn peers_do_not_loop_if_chunk_list_of_a_held_deletion_is_lost() {
    let mut net = Net::new(2);
    net.cut(0, 1);
    net.save(0, "0", &"text".repeat(20_000));
    for number in 1..12 {
        net.save(0, &number.to_string(), &format!("text {number}"));
    }
    net.run(LONG);
    for number in 0..12 {
        net.remove(0, &number.to_string());
    }
    net.run(LONG);
    assert_eq!(net.engine(0).doubtful_deletes(), Some(12));
    lose_chunk_lists(&net);
    net.connect(0, 1);
    let before = net.steps;
    net.run(LONG);
    assert!(net.steps - before < 100, "{} steps", net.steps - before);
}

/// Many such checks would make the engine report that it is busy, and the peer would repeat its requests at once.
#[test]
fn request_for_missing_file_in_unreadable_directory_schedules_no_check() {
    let mut net = Net::with_files(2, &[("d/a", "1")], LONG);
    net.engine_mut(0).set_unwatched([RelPath::root()].into());
    set_mode_of_d(&mut net, 0o300);
    net.run(SHORT);
    net.peers[0].disk.editor().remove_file(&path("d/a")).unwrap();
    let engine = net.engine_mut(0);
    let content = engine.shared.index.get(&path("d/a")).unwrap().content().unwrap();
    engine.receive(id(1), Message::GetContent(content)).unwrap().unwrap();
    assert_eq!(engine.next_packet(id(1)).unwrap(), Some(crate::engine::Packet::Plain(Message::Lacking(content))));
    assert!(!engine.shared.todo.has_check(&path("d/a")));
}

/// Regression: a peer lost files in a power failure, and was restarted again before it had recovered them. It then wrongly treated these
/// files as deleted by the user.
#[test]
fn power_failure_recovery_resumes_after_restart() {
    let mut net = Net::new(2);
    net.save(0, "a", "text");
    assert!(net.run_until(SHORT, |net| net.tree(1).contains_key("a"))); // the file is not flushed yet
    net.stop(1, false);
    net.peers[1].disk.editor().remove_file(&path("a")).unwrap();
    net.peers[1].lost_power = true;
    net.start(1);
    net.stop(1, false);
    net.start_and_sync(1, SHORT);
    assert_eq!(net.agreed(), files(&[("a", "text")]));
    assert!(!net.peers[1].lost_power);
}

/// Regression: the user deleted a file, the engine crashed, and the user created a directory at the same path. The restarted engine assumed
/// that the directory came from another peer. It never published the file's deletion, so all peers kept waiting for the file's content.
#[test]
fn user_can_replace_file_with_directory_after_crash() {
    let mut net = Net::diverged([("a", "text"), ("a/b", "yours")]);
    net.remove(0, "a");
    net.connect(0, 1);
    let has_received = |net: &Net| net.engine(0).history().tree().at(&path("a/b")).is_some();
    assert!(net.run_until(LONG, has_received));
    net.stop(0, false);
    net.save(0, "a/c", "mine");
    net.start_and_sync(0, LONG);
    assert_eq!(net.agreed(), files(&[("a", "/"), ("a/b", "yours"), ("a/c", "mine")]));
    assert_eq!(net.waiting(), Vec::<String>::new());
}

/// A user replaces a directory with a file while the engine is down. After the restart, the engine must publish the deletion of the
/// directory's files. Otherwise the other peer waits forever for the contents of these files.
#[test]
fn user_can_replace_directory_with_file_after_crash() {
    let mut net = Net::diverged([("a/b", "text"), ("a/b", "yours")]);
    net.stop(0, false);
    net.remove(0, "a");
    net.save(0, "a", "mine");
    net.start_and_sync(0, LONG);
    let all = net.agreed();
    assert!(["mine", "yours"].iter().all(|text| all.values().any(|other| other == text)), "{all:?}");
    assert_eq!(net.waiting(), Vec::<String>::new());
}
