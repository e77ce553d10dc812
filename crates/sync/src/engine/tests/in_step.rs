//! Peers are in step only if their directories are equal.

use std::time::Duration;

use rustix::io::Errno;

use super::{LONG, SHORT};
use crate::folder::FileSystem;
use crate::folder::testing::random;
use crate::merge::{RelPath, WallTime};
use crate::sim::net::{Net, id, path};

fn in_step(net: &Net) -> [bool; 2] {
    [0, 1].map(|peer| net.engine(peer).is_in_step(id(1 - peer)))
}

fn net_with(text: &str) -> Net {
    let net = Net::with_files(2, &[("d/a", text)], LONG);
    assert_eq!(in_step(&net), [true; 2]);
    net
}

/// Changes `d/a` on peer 0 without a report from the watcher.
fn write_unreported(net: &Net, text: &str) {
    let disk = net.peers[0].disk.editor();
    disk.write_at(&disk.open(&path("d/a")).unwrap(), text.as_bytes(), 0).unwrap();
}

#[test]
fn write_to_open_file_ends_the_agreement_on_both_sides_until_it_arrives() {
    let mut net = net_with("0");
    for second in 0..12 {
        net.append_unclosed(0, &path("d/a"), b"1").unwrap();
        net.run(Duration::from_millis(900));
        assert!(second == 11 || in_step(&net) == [false; 2], "{second}");
    }
    assert_eq!(net.tree(1)["d/a"].len(), 13, "the longest wait is 10 s");
}

#[test]
#[ignore = "slow"]
fn log_that_grows_during_every_step_arrives() {
    for size in [100, 6_000_000] {
        let mut net = net_with(&"x".repeat(size));
        let length = |net: &Net| net.peers[1].disk.contents(&path("d/a")).len();
        for _ in 0..150 {
            net.append_unclosed(0, &path("d/a"), b"line\n").unwrap();
            net.advance_time(Duration::from_millis(100));
            net.step();
        }
        assert!(length(&net) > size + 400, "{size}: {}", length(&net));
        assert!(net.peers[0].disk.contents(&path("d/a")).starts_with(&net.peers[1].disk.contents(&path("d/a"))));
    }
}

#[test]
fn peer_that_is_asked_finds_unreported_change() {
    let mut net = net_with("old");
    write_unreported(&net, "new");
    net.engine_mut(1).ask_to_scan(id(0));
    assert!(net.run_until(LONG, |net| in_step(net)[1]));
    assert_eq!(net.agreed()["d/a"], "new");
}

#[test]
fn unwatched_directory_is_polled_and_is_scanned_for_a_status() {
    let mut net = net_with("old");
    net.engine_mut(0).set_unwatched([RelPath::root()].into());
    net.run(SHORT);
    write_unreported(&net, "new");
    net.run(Duration::from_secs(10));
    assert_eq!(net.agreed()["d/a"], "new");
    write_unreported(&net, "now");
    net.engine_mut(1).verify_steps();
    assert!(net.run_until(LONG, |net| in_step(net)[1]));
    assert_eq!(net.agreed()["d/a"], "now");
}

#[test]
fn directory_that_moves_during_an_unwatched_scan_is_not_deleted() {
    for steps in 0..8 {
        let mut net = Net::with_files(2, &[("a/stays", "1"), ("m/d/moves", "2")], LONG);
        net.engine_mut(0).set_unwatched([RelPath::root()].into());
        net.run(SHORT);
        net.engine_mut(0).scan_all();
        for _ in 0..steps {
            net.step();
        }
        net.peers[0].disk.editor().rename_new(&path("m/d"), &path("a/d")).unwrap();
        net.run(SHORT);
        assert!(net.tree(1).values().any(|text| text == "2"), "after {steps} steps");
    }
}

/// Returns an unwatched peer that has searched for a deleted file.
fn net_after_a_search() -> Net {
    let files = [("a/stays", "1"), ("m/d/moves", "2"), ("m/0", ""), ("m/1", "")];
    let mut net = Net::with_files(2, &files, LONG);
    net.engine_mut(0).set_unwatched([RelPath::root()].into());
    net.run(SHORT);
    assert!(publishes_deletion(&mut net, "m/0"));
    net
}

fn publishes_deletion(net: &mut Net, name: &str) -> bool {
    net.peers[0].disk.editor().remove_file(&path(name)).unwrap();
    net.engine_mut(0).scan(RelPath::root());
    net.run(SHORT);
    !net.tree(1).contains_key(name)
}

#[test]
fn directory_that_moves_after_a_search_stays_on_the_peer() {
    for steps in 0..8 {
        let mut net = net_after_a_search();
        net.engine_mut(0).scan(RelPath::root());
        for _ in 0..steps {
            net.step();
        }
        net.peers[0].disk.editor().rename_new(&path("m/d"), &path("a/d")).unwrap();
        net.run(SHORT);
        assert!(net.tree(1).values().any(|text| text == "2"), "after {steps} steps");
        net.run(LONG);
        assert_eq!(net.agreed()["a/d/moves"], "2");
    }
}

#[test]
fn postponed_deletion_arrives_with_a_poll_a_wait_a_status_or_a_watcher() {
    let causes: [fn(&mut Net); 4] = [
        |net| net.run(Duration::from_secs(10)),
        |net| net.engine_mut(1).ask_to_scan(id(0)),
        |net| net.engine_mut(1).verify_steps(),
        |net| net.engine_mut(0).set_unwatched([].into()),
    ];
    for (number, cause) in causes.into_iter().enumerate() {
        let mut net = net_after_a_search();
        assert!(!publishes_deletion(&mut net, "m/1"));
        cause(&mut net);
        net.run(SHORT);
        assert!(!net.agreed().contains_key("m/1"), "{number}");
    }
}

#[test]
fn no_deletion_from_before_a_wait_or_a_status_is_postponed() {
    let calls: [fn(&mut Net); 3] = [
        |net| net.engine_mut(0).verify_steps(),
        |net| net.engine_mut(1).ask_to_scan(id(0)),
        |net| net.engine_mut(1).verify_steps(),
    ];
    for call in calls {
        let mut net = net_after_a_search();
        // More than the engine checks between its searches.
        let names: Vec<_> = (0..800).map(|number| format!("m/many{number}")).collect();
        for name in &names {
            net.save(0, name, "");
        }
        net.run(LONG);
        for name in &names {
            net.peers[0].disk.editor().remove_file(&path(name)).unwrap();
        }
        call(&mut net);
        net.run(SHORT);
        assert!(net.tree(1).keys().all(|name| !name.contains("many")));
    }
}

#[test]
fn file_that_moves_before_it_is_sent_gets_the_remaining_searches() {
    let mut net = net_after_a_search();
    for (from, to, is_found) in [("m/d", "a/d", true), ("a/d", "a/e", true), ("a/e", "m/f", false)] {
        net.cut(0, 1);
        net.save(0, &format!("{from}/{}", &to[2..]), to);
        net.run(SHORT);
        net.peers[0].disk.editor().rename_new(&path(from), &path(to)).unwrap();
        net.connect(0, 1);
        net.run(SHORT);
        assert_eq!((net.tree(1).values().any(|text| text == to), in_step(&net)), (is_found, [true; 2]));
    }
    net.run(LONG);
    assert_eq!(net.agreed()["m/f/f"], "m/f");
}

/// Disconnects the peers, and moves an old file until the first peer reports it. Returns its last path.
fn move_until_reported(net: &mut Net, bytes: &[u8]) -> RelPath {
    let disk = net.peers[0].disk.editor();
    let mut at = path("m/old");
    net.cut(0, 1);
    net.save_bytes(0, &at, bytes).and_then(|()| disk.set_mtime(&at, WallTime(0))).unwrap();
    net.run(SHORT);
    let mut moves = 0;
    while net.engine(0).troubles().next().is_none() {
        moves += 1;
        let to = path(&format!("a/{moves}"));
        disk.rename_new(&at, &to).unwrap();
        net.engine_mut(0).touch(std::mem::replace(&mut at, to), true); // as the request of a peer does
        net.run(SHORT);
        assert!(moves < 10);
    }
    assert!(moves > 3, "only {moves} moves were followed");
    at
}

#[test]
fn old_file_that_keeps_moving_is_reported_until_the_next_poll() {
    for scans_once in [false, true] {
        let mut net = net_after_a_search();
        if scans_once {
            net.engine_mut(0).scan_once();
        }
        let at = move_until_reported(&mut net, b"old");
        net.connect(0, 1);
        net.run(LONG);
        assert_eq!((net.engine(0).troubles().count(), &*net.agreed()[&at.to_string()]), (0, "old"));
    }
}

#[test]
fn wait_that_outlasts_the_report_of_a_moving_file_includes_that_file() {
    let mut net = net_after_a_search();
    let at = move_until_reported(&mut net, &random("old", 100_000));
    net.bytes_per_second = Some(5000);
    net.connect(0, 1);
    net.engine_mut(0).ask_to_scan(id(1));
    net.step();
    net.save_bytes(0, &path("slow"), &random("slow", 100_000)).unwrap();
    assert!(net.run_until(10 * LONG, |net| net.engine(0).has_passed_barrier(id(1))));
    assert_eq!((net.engine(0).troubles().count(), net.tree(1).contains_key(&at.to_string())), (0, true));
}

/// Restarts the first peer without a watcher, as `once` runs it.
fn begin_unwatched(net: &mut Net) {
    net.stop(0, true);
    net.start(0);
    net.connect(0, 1);
    net.engine_mut(0).set_unwatched([RelPath::root()].into());
}

#[test]
fn short_lived_files_are_not_reported_after_an_old_file_was_deleted() {
    let mut net = Net::with_files(2, &[("d/0", "old")], LONG);
    net.is_watched = false;
    net.bytes_per_second = Some(50_000);
    net.save_bytes(0, &path("big"), &random("big", 500_000)).unwrap();
    begin_unwatched(&mut net);
    net.engine_mut(0).ask_to_scan(id(1));
    net.write_bytes(0, &path("d/0"), b"more", 0).unwrap();
    let has_ended = (1..100).any(|number| {
        let name = format!("d/{number}");
        net.save_bytes(0, &path(&name), &random(&name, 100_000)).unwrap();
        if number >= 4 {
            net.remove(0, &format!("d/{}", number - 4));
        }
        net.run_until(Duration::from_millis(500), |net| net.engine(0).has_passed_barrier(id(1)))
    });
    assert_eq!((has_ended, net.troubles()), (true, [].into()));
}

#[test]
fn stored_file_that_escapes_three_scans_is_found_however_slow_they_are() {
    for step in [31, 131].map(Duration::from_millis) {
        let mut net = Net::with_files(2, &[("a/1", "1"), ("m/2", "2"), ("z/3", "3"), ("z/f", "moves")], LONG);
        begin_unwatched(&mut net);
        let disk = net.peers[0].disk.editor();
        let mut at = path("z/f");
        for (number, to) in ["a", "z", "a", "z", "a"].into_iter().enumerate() {
            // The file leaves its directory just before that is listed.
            let has_begun = net.now;
            while net.engine(0).shared.todo.listings().first() != at.parent().as_ref() {
                assert!(net.now < has_begun + 10 * step, "no scan follows move {number}");
                net.advance_time(step);
                net.step();
            }
            let to = path(&format!("{to}/f{number}"));
            disk.rename_new(&std::mem::replace(&mut at, to.clone()), &to).unwrap();
        }
        for _ in 0..20 {
            net.advance_time(step);
            net.step();
        }
        net.run(SHORT);
        assert_eq!(net.agreed().get("a/f4").map(String::as_str), Some("moves"), "{step:?}");
    }
}

#[test]
fn repeated_searches_pass_no_more_of_a_running_deletion_to_the_peer() {
    let mut net = Net::with_files(2, &[("a/1", "1"), ("z/3", "3")], LONG);
    let names = Vec::from_iter((0..40).map(|number| format!("m/{number}")));
    for name in &names {
        net.save(0, name, name);
    }
    net.run(LONG);
    begin_unwatched(&mut net);
    for name in &names {
        net.advance_time(Duration::from_millis(51));
        net.peers[0].disk.editor().remove_file(&path(name)).unwrap();
        net.step();
    }
    net.run(SHORT);
    let kept = net.tree(1);
    assert_eq!(names.iter().filter(|name| !kept.contains_key(*name)).count(), 3, "those before the first listing");
}

#[test]
fn deletions_of_unsent_old_files_use_up_no_search() {
    let mut net = net_after_a_search();
    let disk = net.peers[0].disk.editor();
    let files = Vec::from_iter((0..12).map(|at| path(&format!("m/old{at}"))));
    net.cut(0, 1);
    for file in &files {
        net.save_bytes(0, file, file.as_bytes()).and_then(|()| disk.set_mtime(file, WallTime(0))).unwrap();
    }
    net.engine_mut(0).scan_all();
    net.run(SHORT);
    for file in files {
        disk.remove_file(&file).unwrap();
        net.save(0, "a/stays", &file.to_string());
        net.engine_mut(0).touch(file, true); // as the request of a peer does
        net.run(SHORT);
        assert_eq!(net.engine(0).troubles().count(), 0);
    }
}

#[test]
fn path_that_returns_and_vanishes_again_needs_two_new_checks() {
    let mut net = Net::with_files(2, &[("d/a", "1"), ("other", "2")], LONG);
    let disk = net.peers[0].disk.editor();
    let moment = Duration::from_millis(200);
    disk.rename_new(&path("d"), &path("e")).unwrap();
    net.engine_mut(0).touch(path("d"), true);
    net.run(moment);
    net.remove(0, "other"); // the deletion of `d` waits for this one
    net.run(moment);
    disk.rename_new(&path("e"), &path("d")).unwrap();
    net.engine_mut(0).touch(path("d"), true);
    net.run(Duration::from_millis(10));
    disk.rename_new(&path("d"), &path("e")).unwrap();
    net.run(moment);
    assert!(net.tree(1).keys().eq(["d", "d/a"]), "{:?}", net.tree(1));
}

#[test]
fn deletion_that_a_peer_waits_for_is_not_postponed() {
    for steps in 0..12 {
        let mut net = net_after_a_search();
        net.cut(0, 1);
        net.save(0, "unsent", "3");
        net.run(SHORT);
        net.peers[0].disk.editor().remove_file(&path("unsent")).unwrap();
        net.connect(0, 1);
        for _ in 0..steps {
            net.step();
        }
        net.engine_mut(0).scan(RelPath::root());
        net.run(SHORT);
        assert_eq!(in_step(&net), [true; 2], "after {steps} steps");
    }
}

#[test]
fn recognised_rename_needs_no_search() {
    let mut net = net_after_a_search();
    net.peers[0].disk.editor().rename_new(&path("m/d"), &path("a/d")).unwrap();
    net.engine_mut(0).scan(RelPath::root());
    net.run(SHORT);
    assert!(net.peers[1].disk.find(&path("m/d")).unwrap().is_none());
    assert_eq!(net.agreed()["a/d/moves"], "2");
}

#[test]
fn barrier_waits_for_file_that_moves_while_it_is_sent() {
    let mut net = net_with("old");
    net.bytes_per_second = Some(100_000);
    net.save_bytes(0, &path("large"), &random("large", 4_000_000)).unwrap();
    net.engine_mut(0).ask_to_scan(id(1));
    net.run(SHORT);
    net.save(0, "later", "starts the barrier");
    assert!(net.run_until(LONG, |net| net.engine(1).shared.peers[&id(0)].barriers.has_round()));
    net.rename(0, "large", "moved");
    assert!(net.run_until(10 * LONG, |net| net.engine(0).has_passed_barrier(id(1))));
    assert!(net.tree(1).contains_key("moved"));
}

#[test]
fn barrier_waits_for_file_that_moves_while_it_is_read() {
    let mut net = net_with("old");
    net.engine_mut(0).set_unwatched([RelPath::root()].into());
    net.run(SHORT);
    write_unreported(&net, &"large".repeat(1 << 18));
    let call = net.engine(0).next_call();
    net.engine_mut(0).scan_all();
    net.engine_mut(0).ask_to_scan(id(1));
    net.run(Duration::from_millis(50));
    net.save(0, "later", "starts the barrier");
    assert!(net.run_until(LONG, |net| !net.engine(0).scanner.hashing.is_empty()));
    write_unreported(&net, "the new path waits for this writer");
    net.peers[0].disk.editor().rename_new(&path("d"), &path("e")).unwrap();
    assert!(net.run_until(LONG, |net| net.engine(0).has_caught_up(id(1), call)));
    assert!(net.tree(1).contains_key("e/a"));
}

#[test]
fn unreadable_file_ends_the_agreement_on_both_sides() {
    let mut net = net_with("old");
    net.peers[0].disk.set_error(path("d/a"), Some(Errno::IO));
    net.save(0, "d/a", "new");
    net.run(LONG);
    assert_eq!(in_step(&net), [false; 2]);
    assert!(net.engine(1).is_lacking(id(0)));
    net.peers[0].disk.heal();
    net.run(3 * LONG);
    assert_eq!((in_step(&net), &*net.agreed()["d/a"]), ([true; 2], "new"));
}

#[test]
fn scan_does_not_delay_closed_file() {
    for steps in 0..5 {
        let mut net = Net::with_files(2, &[("a", "old")], LONG);
        net.save(0, "a", "new");
        for _ in 0..steps {
            net.step();
        }
        net.engine_mut(0).scan_all();
        net.engine_mut(0).hurry();
        net.run(SHORT / 10);
        assert!(net.agreed()["a"] == "new" && net.engine(0).is_in_step(id(1)), "{steps}");
    }
}

#[test]
fn file_that_the_user_supplies_ends_the_wait_for_its_download() {
    let mut net = net_with("old");
    net.cut(0, 1);
    net.save(0, "b", "same");
    net.run(SHORT);
    net.peers[0].disk.set_error(path("b"), Some(Errno::IO));
    net.connect(0, 1);
    net.run(SHORT);
    assert_eq!(net.waiting(), ["b"]);
    net.save(1, "b", "same");
    net.run(SHORT);
    assert_eq!(net.engine(1).waiting().count(), 0);
}

#[test]
fn file_that_arrives_with_the_end_of_its_rule_is_awaited() {
    let mut net = Net::with_files(2, &[(".syncignore", "*.o"), ("a", "1"), ("a.o", "2")], LONG);
    net.cut(0, 1);
    net.remove(0, ".syncignore");
    net.run(LONG);
    net.connect(0, 1);
    assert!(net.run_until(LONG, |net| in_step(net)[0]));
    assert_eq!(net.agreed()["a.o"], "2");
}
