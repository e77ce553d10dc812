//! An ignored file does not leave its machine until a user has removed the rule.

use std::time::Duration;

use super::{LONG, SHORT, files};
use crate::folder::FileSystem;
use crate::merge::RelPath;
use crate::sim::net::{Net, id, path};

/// Enough time for a removed rule to end on all peers, and for lost versions to be dropped.
const AGES: Duration = Duration::from_secs(60);

/// Returns true if the peer has the text in any file, also in `.sync`.
fn has_text(net: &Net, peer: usize, text: &str) -> bool {
    let disk = net.peers[peer].disk.editor();
    let mut open = vec![(RelPath::root(), None)];
    open.push((RelPath::private("chunks"), Some("chunks".to_owned())));
    while let Some((at, private)) = open.pop() {
        if disk.contents(&at) == text.as_bytes() {
            return true;
        }
        for (name, _) in disk.list(&at).unwrap_or_default() {
            let below = private.as_ref().map(|above| format!("{above}/{}", String::from_utf8_lossy(&name)));
            open.extend(below.as_deref().map(RelPath::private).or_else(|| at.join(&name).ok()).map(|at| (at, below)));
        }
    }
    false
}

fn net_with(pairs: &[(&str, &str)]) -> Net {
    Net::with_files(2, pairs, LONG)
}

#[test]
fn concurrent_rules_are_merged() {
    let mut net = net_with(&[(".syncignore", "*.o\n")]);
    net.cut(0, 1);
    net.save(0, ".syncignore", "*.o\n.env\n");
    net.save(0, ".env", "secret");
    net.save(1, ".syncignore", "*.o\nbuild/");
    net.run(SHORT);
    net.connect(0, 1);
    net.run(AGES);
    assert_eq!(net.tree(1), files(&[(".syncignore", "*.o\nbuild/\n.env\n")]));
    assert!(net.engine(0).is_in_step(id(1)));
}

#[test]
fn conflict_copy_with_negation_stays_in_force() {
    let mut net = net_with(&[(".syncignore", "*.o\n")]);
    net.cut(0, 1);
    net.save(0, ".syncignore", "*.o\n.env\n!a.o\n");
    net.save(0, ".env", "secret");
    net.save(1, ".syncignore", "*.o\nbuild/\n");
    net.run(SHORT);
    net.connect(0, 1);
    net.run(AGES);
    assert_eq!(net.tree(1).len(), 2, "{:?}", net.tree(1));
    assert!(!has_text(&net, 1, "secret"));
}

#[test]
fn rules_that_are_missing_for_a_moment_apply_on_both_peers_and_across_restart() {
    for is_restarted in [false, true] {
        let mut net = net_with(&[(".syncignore", ".env\n"), (".env", "secret")]);
        net.save(1, ".env", "other secret");
        if is_restarted {
            net.stop(0, false);
        }
        net.remove(0, ".syncignore");
        net.start_and_sync(0, Duration::from_secs(9));
        net.cut(0, 1);
        net.save(0, ".syncignore", ".env\n");
        net.run(AGES);
        net.connect(0, 1);
        net.run(AGES);
        let is_rule =
            |event: crate::merge::Event| event.change.entry.is_some() && event.change.path == path(".syncignore");
        assert!(net.engine(1).history().events().all(is_rule), "restarted: {is_restarted}");
    }
}

#[test]
fn removed_rule_ends_and_peers_are_not_in_step_before() {
    let mut net = net_with(&[(".syncignore", "a\nb\n"), ("a", "1"), ("b", "2")]);
    net.save(0, ".syncignore", "b\nc\n");
    net.run(Duration::from_secs(9));
    assert!(!net.engine(0).is_in_step(id(1)) && !net.engine(1).is_in_step(id(0)));
    net.run(SHORT);
    assert_eq!(net.tree(1), files(&[(".syncignore", "b\nc\n"), ("a", "1")]));
}

#[test]
fn file_that_was_published_before_the_rule_arrived_is_not_sent() {
    for (file, size) in [(".syncignore", 1), ("d/.syncignore", 100_000)] {
        let mut net = Net::new(2);
        net.stop(0, true);
        net.save(1, "d/.env", &"secret".repeat(size));
        net.run(SHORT);
        net.save(0, file, ".env");
        net.start_and_sync(0, AGES);
        assert_eq!(net.bytes, ".env".len(), "{file}");
        assert!(net.engine(0).is_in_step(id(1)));
    }
}

#[test]
fn new_peer_publishes_no_name_before_it_has_the_rules() {
    let mut net = net_with(&[]);
    net.stop(1, true);
    net.save(1, ".env", "secret");
    net.save(1, "a", "1");
    net.start(1);
    net.engine_mut(1).expect_peer();
    net.save(0, ".syncignore", ".env");
    net.run(Duration::from_secs(1));
    net.connect(0, 1);
    net.run(SHORT);
    assert_eq!(net.engine(0).history().paths(), [path(".syncignore"), path("a")].into());
}

#[test]
fn conflict_copy_of_ignored_file_is_not_sent() {
    let mut net = Net::diverged([(".env", "secret"), (".env", "other secret")]);
    net.save(0, ".syncignore", ".env");
    net.connect(0, 1);
    net.run(AGES);
    assert_eq!(net.tree(1), files(&[(".env", "other secret"), (".syncignore", ".env")]));
    assert!(net.bytes == ".env".len() && net.engine(0).is_in_step(id(1)));
}

#[test]
fn rules_of_directory_that_a_peer_renames_stay_with_the_ignored_files() {
    let mut net = net_with(&[("p/.syncignore", ".env\n"), ("p/a", "1")]);
    net.save(1, "p/.env", "secret");
    net.rename(0, "p", "q");
    net.run(AGES);
    net.stop(1, true);
    net.start_and_sync(1, AGES);
    assert_eq!(net.tree(0), files(&[("q", "/"), ("q/.syncignore", ".env\n"), ("q/a", "1")]));
    net.save(1, "p/.syncignore", "");
    net.run(AGES);
    assert_eq!(net.agreed()["p/.env"], "secret", "the user has removed the rule");
}

#[test]
fn unreadable_rules_pause_their_directory_on_all_peers() {
    let mut net = net_with(&[("d/.syncignore", "\0.env\0\0"), ("d/.env", "secret"), ("d/a", "1"), ("b", "2")]);
    net.save(1, "d/c", "3");
    net.run(AGES);
    assert_eq!(net.tree(1).into_keys().collect::<Vec<_>>(), ["b", "d", "d/.syncignore", "d/c"]);
    assert!(!net.tree(0).contains_key("d/c") && net.engine(0).is_lacking(id(1)));
    assert_eq!(net.troubles().iter().filter(|(why, at)| at == "d/.syncignore" && why.contains("not text")).count(), 2);
    net.save(1, "d/.syncignore", ".env");
    net.run(SHORT);
    assert_eq!(net.tree(1).into_keys().collect::<Vec<_>>(), ["b", "d", "d/.syncignore", "d/a", "d/c"]);
    assert!(net.engine(0).is_in_step(id(1)));
}

#[test]
#[ignore = "slow"]
fn peers_converge_after_any_changes_to_a_file_while_it_was_ignored() {
    let changes = [Some("1"), Some("new"), None];
    for (ours, theirs, expected) in changes
        .iter()
        .flat_map(|a| changes.map(|b| (*a, b)))
        .zip([&["1"][..], &["new 1"], &["1"], &["new 0"], &["new 0", "new 1"], &["new 0"], &["1"], &["new 1"], &[]])
        .map(|((a, b), expected)| (a, b, expected))
    {
        let mut net = net_with(&[("a", "1")]);
        net.save(0, ".syncignore", "a");
        net.run(SHORT);
        for (peer, change) in [ours, theirs].into_iter().enumerate() {
            net.stop(peer, true);
            match change {
                Some("1") => {}
                Some(text) => net.save(peer, "a", &format!("{text} {peer}")),
                None => net.remove(peer, "a"),
            }
            net.start(peer);
        }
        net.connect(0, 1);
        net.remove(0, ".syncignore");
        net.run(AGES);
        let mut texts: Vec<_> = net.agreed().into_values().collect();
        texts.sort();
        assert_eq!(texts, expected, "{ours:?} and {theirs:?}");
        assert!(net.engine(0).is_in_step(id(1)), "{ours:?} and {theirs:?}: {:?}", net.state());
    }
}

#[test]
fn forget_of_ignored_file_erases_it_on_peers_and_keeps_it_here() {
    let mut net = net_with(&[("keys/a", "old secret")]);
    net.save(0, "keys/a", "secret");
    net.run(SHORT);
    net.save(0, ".syncignore", "keys/");
    net.run(SHORT);
    net.stop(1, true);
    net.engine_mut(0).forget(&path("keys")).unwrap().unwrap();
    net.start_and_sync(1, SHORT);
    assert_eq!(net.tree(1), files(&[(".syncignore", "keys/")]));
    assert!(!has_text(&net, 1, "secret") && !has_text(&net, 1, "old secret"));
    assert_eq!(net.tree(0)["keys/a"], "secret");
    net.save(1, "keys/a", "secret");
    net.save(0, "b", "1");
    net.run(AGES);
    assert_eq!(net.tree(1)["keys/a"], "secret", "a file that the user has put there later stays");
}

#[test]
fn ignored_directory_in_place_of_a_file_deletes_the_file() {
    let mut net = net_with(&[(".syncignore", "build/"), ("build", "script")]);
    net.remove(0, "build");
    net.save(0, "build/a", "1");
    net.run(LONG);
    assert_eq!(net.tree(1), files(&[(".syncignore", "build/")]));
    net.save(1, "build", "again");
    net.run(LONG);
    assert!(net.troubles().iter().any(|(why, _)| why.contains("in its place")), "{:?}", net.troubles());
    net.remove(0, "build");
    net.run(AGES);
    assert_eq!(net.agreed()["build"], "again");
}

#[test]
fn only_copy_that_was_deleted_with_its_directory_is_not_awaited_after_a_kill() {
    let mut net = Net::new(2);
    net.cut(0, 1);
    net.save(0, "d/a", "only here");
    net.run(LONG);
    net.peers[0].disk.peer().set_error(RelPath::private("index"), Some(rustix::io::Errno::IO));
    net.save(0, ".syncignore", "a\n");
    net.run(LONG);
    net.remove_all(0, &path("d")).unwrap();
    net.run(LONG);
    net.stop(0, false);
    net.peers[0].disk.heal();
    net.start_and_sync(0, LONG);
    net.remove(0, ".syncignore");
    net.run(3 * LONG);
    assert_eq!((net.waiting(), net.agreed().contains_key("d/a")), (Vec::new(), false));
}

#[test]
fn deleted_negation_protects_its_file_on_both_peers() {
    for has_conflict in [false, true] {
        let mut net = net_with(&[(".syncignore", "*.env\n!prod.env\n")]);
        net.stop(1, true);
        net.save(1, ".syncignore", "*.env\n");
        for peer in 0..2 {
            net.save(peer, "prod.env", &format!("secret {peer}"));
        }
        if has_conflict {
            net.save(0, ".syncignore", "*.env\n!prod.env\n*.o\n");
        }
        net.run(SHORT);
        net.start_and_sync(1, AGES);
        assert!(!has_text(&net, 1, "secret 0") && !has_text(&net, 0, "secret 1"), "conflict: {has_conflict}");
    }
}

#[test]
fn rules_are_held_with_a_mass_deletion_and_come_back_with_it() {
    for pause in [SHORT, AGES] {
        let mut net = net_with(&[(".syncignore", ".env"), (".env", "secret")]);
        for number in 0..20 {
            net.save(0, &format!("d/{number}"), &format!("text {number}"));
        }
        net.run(SHORT);
        for at in ["d", ".syncignore"] {
            net.remove(1, at);
        }
        net.run(pause);
        let engine = net.engine_mut(1);
        for (at, entry) in engine.held_back(&RelPath::root()) {
            engine.restore(at, entry).unwrap();
        }
        net.run(AGES);
        assert_eq!((net.tree(1).len(), has_text(&net, 1, "secret")), (22, false), "{pause:?}");
    }
}

#[test]
fn included_gitignore_applies_on_both_peers_until_the_line_is_removed() {
    let mut net = net_with(&[("d/.gitignore", "key\n")]);
    net.save(0, ".syncignore", "#include .gitignore\n");
    net.save(0, "d/key", "secret");
    net.run(SHORT);
    net.save(1, "e/.gitignore", "*\n");
    net.save(1, "e/a", "other secret");
    net.save(1, "d/f/key", "other secret");
    net.run(AGES);
    net.stop(0, false);
    net.remove(0, "d/.gitignore");
    net.start_and_sync(0, Duration::from_secs(9));
    net.save(0, "d/.gitignore", "key\n");
    net.save(0, ".syncignore", "");
    net.run(Duration::from_secs(9));
    net.save(0, ".syncignore", "#include .gitignore\n");
    net.run(AGES);
    assert!(!has_text(&net, 1, "secret") && !has_text(&net, 0, "other secret"));
    assert!(net.tree(0).contains_key("e/.gitignore") && net.engine(0).is_in_step(id(1)));
    net.save(0, ".syncignore", "");
    net.run(AGES);
    assert_eq!(net.agreed()["d/key"], "secret");
}

#[test]
fn new_peer_sends_nothing_that_an_included_gitignore_of_the_folder_ignores() {
    let mut net = Net::new(2);
    net.stop(1, true);
    net.save(1, "d/key", "secret");
    net.save(0, "d/.gitignore", "key\n");
    net.run(SHORT);
    net.save(0, ".syncignore", "#include .gitignore\n");
    net.run(SHORT);
    net.start_and_sync(1, AGES);
    assert!(!has_text(&net, 0, "secret") && net.engine(0).is_in_step(id(1)));
}
