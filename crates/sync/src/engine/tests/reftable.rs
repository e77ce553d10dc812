//! A conflict of git's `tables.list` leaves each peer its own references.

use super::{LONG, SHORT};
use crate::folder::FileSystem;
use crate::sim::net::{Net, path};

const DIRECTORY: &str = "app/.git/reftable";
const LIST: &str = "app/.git/reftable/tables.list";

/// Returns connected peers whose list names the tables `base` and `old`.
fn connected(peers: usize) -> Net {
    let mut net = Net::with_files(peers, &[("other", "text")], SHORT);
    write_tables(&mut net, 0, &["base", "old"]);
    net.run(LONG);
    net
}

fn listed(net: &Net, peer: usize) -> Vec<String> {
    let list = String::from_utf8(net.peers[peer].disk.contents(&path(LIST))).unwrap();
    list.lines().map(str::to_owned).collect()
}

fn has(net: &Net, peer: usize, name: &str) -> bool {
    net.peers[peer].disk.editor().stat(&path(&format!("{DIRECTORY}/{name}"))).is_ok()
}

/// Works in git's order: writes the new tables, replaces the list, and deletes the tables that it has dropped.
fn write_tables(net: &mut Net, peer: usize, tables: &[&str]) {
    let before = if has(net, peer, "tables.list") { listed(net, peer) } else { Vec::new() };
    for table in tables {
        if !before.iter().any(|name| name == table) {
            net.save_bytes(peer, &path(&format!("{DIRECTORY}/{table}")), table.as_bytes()).unwrap();
        }
    }
    net.save_bytes(peer, &path(LIST), (tables.join("\n") + "\n").as_bytes()).unwrap();
    for table in before.iter().filter(|name| !tables.contains(&name.as_str())) {
        net.remove(peer, &format!("{DIRECTORY}/{table}"));
    }
}

#[track_caller]
fn assert_reads(net: &Net, peer: usize, tables: &[&str]) {
    assert_eq!(listed(net, peer), tables, "peer {peer}");
    assert!(tables.iter().all(|table| has(net, peer, table)), "peer {peer}: {:?}", net.tree(peer));
}

/// Peer 0 writes `first`, and peer 1 later writes `second`, while they are apart.
fn diverge(first: &[&str], second: &[&str]) -> Net {
    let mut net = connected(2);
    net.cut(0, 1);
    for (peer, tables) in [(0, first), (1, second)] {
        write_tables(&mut net, peer, tables);
        net.run(LONG);
    }
    net.connect(0, 1);
    net.run(LONG);
    net
}

fn copy_of_list(net: &Net) -> String {
    let (copy, _) = net.peers[0].engine.as_ref().unwrap().history().tree().conflicts().next().unwrap();
    copy.to_string()
}

#[test]
fn each_peer_keeps_its_list_and_its_tables_until_the_copy_is_deleted() {
    let commits: [&[&str]; 3] = [&["base", "old", "commit"], &["base", "commit"], &["commit"]];
    let fetches: [&[&str]; 3] = [&["base", "old", "fetch"], &["base", "fetch"], &["fetch"]];
    for (number, commit) in commits.into_iter().enumerate() {
        for fetch in fetches {
            let mut net = diverge(commit, fetch);
            for (peer, tables) in [(0, commit), (1, fetch)] {
                assert_reads(&net, peer, tables);
                let engine = net.engine_mut(peer);
                assert!(engine.is_settled() && engine.repository_conflicts().count() == 1, "{}", engine.state());
            }
            net.remove(number % 2, &copy_of_list(&net));
            net.run(LONG);
            net.agreed();
            assert_reads(&net, 0, fetch);
        }
    }
}

#[test]
fn lists_stay_apart_through_restarts_and_further_changes() {
    let mut net = diverge(&["base", "commit"], &["base", "old", "fetch"]);
    let mut tables: [&[&str]; 2] = [&["base", "commit"], &["base", "old", "fetch"]];
    for (peer, next) in [(1, &["all"][..]), (0, &["base", "commit", "2"]), (0, &["3"]), (1, &["all", "4"])] {
        net.stop(1 - peer, peer == 0);
        write_tables(&mut net, peer, next);
        tables[peer] = next;
        net.start(1 - peer);
        net.connect(0, 1);
        net.run(LONG);
        assert_reads(&net, 0, tables[0]);
        assert_reads(&net, 1, tables[1]);
    }
}

#[test]
fn third_peer_keeps_a_list_that_precedes_the_losing_one() {
    let mut net = connected(3);
    net.cut(0, 1);
    net.cut(1, 2);
    write_tables(&mut net, 0, &["base", "commit"]);
    net.run(LONG);
    net.cut(0, 2);
    for (peer, tables) in [(2, &["base", "commit", "fetch"][..]), (1, &["later"])] {
        write_tables(&mut net, peer, tables);
        net.run(LONG);
    }
    for (a, b) in [(1, 2), (0, 1)] {
        net.connect(a, b);
        net.run(LONG);
    }
    assert_reads(&net, 0, &["base", "commit"]);
}

#[test]
fn object_outlasts_the_conflict_unless_each_peer_has_deleted_it() {
    let [needed, packed] = ["app/.git/objects/1", "app/.git/objects/2"];
    let mut net = connected(2);
    for object in [needed, packed] {
        net.save_bytes(0, &path(object), object.as_bytes()).unwrap();
    }
    net.run(LONG);
    net.cut(0, 1);
    for (peer, tables) in [(1, ["fetch"]), (0, ["commit"])] {
        write_tables(&mut net, peer, &tables);
        net.run(LONG);
    }
    net.connect(0, 1);
    for (peer, object) in [(1, needed), (1, packed), (0, packed)] {
        net.remove(peer, object);
        net.run(LONG);
    }
    net.remove(0, &copy_of_list(&net));
    net.run(LONG);
    let files = net.agreed();
    assert!(files.contains_key(needed) && !files.contains_key(packed), "{files:?}");
    assert_eq!(net.troubles().len(), 0);
}

#[test]
fn changes_in_turn_leave_no_conflict_and_no_table() {
    let mut net = connected(3);
    // The second change of a list waits for its interval, which the deletion of a table must not overtake.
    for (peer, rounds) in [(0, ["a", "b", "c", "d"]), (1, ["e", "f", "g", "h"])] {
        for table in rounds {
            write_tables(&mut net, peer, &["base", table]);
            net.run(std::time::Duration::from_millis(900));
        }
        net.run(LONG);
    }
    let names: Vec<_> =
        net.agreed().into_keys().filter_map(|at| Some(at.split_once("reftable/")?.1.to_owned())).collect();
    assert_eq!(names, ["base", "h", "tables.list"]);
}

#[test]
fn deleted_repository_returns_whole_only_after_a_concurrent_change() {
    for is_changed in [false, true] {
        let mut net = connected(2);
        net.cut(0, 1);
        net.remove(0, "app");
        if is_changed {
            write_tables(&mut net, 1, &["base", "commit"]);
        }
        net.run(LONG);
        net.connect(0, 1);
        net.run(LONG);
        assert_eq!(net.agreed().contains_key("app"), is_changed);
        if is_changed {
            assert_reads(&net, 0, &["base", "commit"]);
        }
    }
}

#[test]
fn list_is_not_replaced_while_git_has_locked_it() {
    let mut net = connected(2);
    let lock = format!("{LIST}.lock");
    net.save_bytes(1, &path(&lock), b"").unwrap();
    write_tables(&mut net, 0, &["commit"]);
    net.run(LONG);
    assert_reads(&net, 1, &["base", "old"]);
    assert!(net.engine_mut(1).is_settled());
    net.remove(1, &lock);
    net.run(std::time::Duration::from_secs(70));
    assert_reads(&net, 1, &["commit"]);
    assert!(!has(&net, 1, "old"));
}
