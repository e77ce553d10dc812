//! Peer 1 has APFS: its disk ignores the Unicode form and usually the case, has no `syncfs`, and reports no writes to open files.

use std::collections::BTreeSet;

use netbelt_sim::trace::Keep;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::{KEEP_NOTHING, LONG, SHORT, files};
use crate::folder::FileSystem;
use crate::sim::disk::Quirks;
use crate::sim::net::{Net, id, path};

const COMPOSED: &str = "\u{e4}";
const DECOMPOSED: &str = "a\u{308}";

fn with_apfs(folds_case: bool, first: &[(&str, &str)]) -> Net {
    let mut net = Net::with_disks(vec![Quirks::default(), Quirks { folds_case, ..Quirks::default() }], Keep::Nothing);
    net.stop(1, true);
    net.peers[1].disk.imitate_apfs();
    for (at, text) in first {
        net.save(0, at, text);
    }
    net.start_and_sync(1, LONG);
    net
}

#[track_caller]
fn assert_at_rest(net: &mut Net) {
    let state = |net: &Net| (net.engine(0).history().count(), net.tree(0), net.tree(1));
    let before = state(net);
    net.stop(1, false);
    net.start_and_sync(1, 3 * LONG);
    assert_eq!(state(net), before);
}

fn texts(net: &Net) -> Vec<String> {
    BTreeSet::from_iter(net.agreed().into_values()).into_iter().collect()
}

#[test]
fn name_keeps_its_form_until_user_changes_it() {
    for (peer, folds_case) in [(0, true), (1, true), (0, false), (1, false)] {
        let [old, new] =
            [COMPOSED, DECOMPOSED].map(|name| [format!("{name}.txt"), name.to_owned(), format!("{name}/1")]);
        let tree = |names: &[String; 3]| files(&[(&names[0], "text"), (&names[1], "/"), (&names[2], "one")]);
        let mut net = with_apfs(folds_case, &[(&old[0], "text"), (&old[2], "one")]);
        assert_eq!(net.agreed(), tree(&old));
        for (from, to) in old.iter().zip(&new).take(2) {
            net.respell(peer, &path(from), &path(to)).unwrap();
            net.run(LONG);
        }
        assert_eq!(net.agreed(), tree(&new), "renamed at peer {peer}");
        assert_at_rest(&mut net);
    }
}

#[test]
fn colliding_names_of_two_peers_are_reported_and_both_kept() {
    for (theirs, ours) in [(COMPOSED, DECOMPOSED), (DECOMPOSED, COMPOSED), (COMPOSED, "A\u{308}")] {
        let mut net = with_apfs(true, &[]);
        net.cut(0, 1);
        net.save(0, theirs, "theirs");
        net.save(1, ours, "ours");
        net.connect(0, 1);
        net.run(LONG);
        assert_eq!(net.tree(0), files(&[(theirs, "theirs"), (ours, "ours")]));
        assert_eq!(net.tree(1), files(&[(ours, "ours")]));
        let troubles = net.troubles();
        let reason = format!("distinguish its name from {}", path(ours));
        assert!(troubles.iter().any(|(why, _)| why.contains(&reason)), "{troubles:?}");
        assert_at_rest(&mut net);
        net.rename(0, theirs, "other");
        net.run(LONG);
        assert_eq!(net.agreed(), files(&[("other", "theirs"), (ours, "ours")]));
    }
}

#[test]
fn unreported_write_arrives() {
    let mut net = with_apfs(true, &[("log", "1")]);
    let disk = net.peers[1].disk.editor();
    disk.write_at(&disk.open(&path("log")).unwrap(), b"2", 1).unwrap();
    net.run(LONG);
    assert_eq!(net.agreed(), files(&[("log", "12")]));
}

#[test]
fn each_late_write_replaces_the_one_before_despite_restart_and_clean_up() {
    for new in [Some("new"), None] {
        let mut net = with_apfs(true, &[("a", "old")]);
        let disk = net.peers[1].disk.editor();
        let open = disk.open(&path("a")).unwrap();
        match new {
            Some(new) => net.save(0, "a", new),
            None => net.remove(0, "a"),
        }
        net.run(SHORT);
        for late in ["late 1", "late 2", "late 3", "late 4"] {
            disk.write_at(&open, late.as_bytes(), 0).unwrap();
            if late == "late 2" {
                net.engine_mut(1).clean(KEEP_NOTHING, false);
            } else if late == "late 3" {
                net.stop(1, false);
                net.start_and_sync(1, SHORT);
            }
            net.run(2 * LONG);
            assert_eq!(texts(&net), [late].into_iter().chain(new).collect::<Vec<_>>());
        }
        assert_at_rest(&mut net);
    }
}

#[test]
fn files_are_durable_without_full_flush_of_each() {
    for seed in 0..4 {
        let mut net = with_apfs(true, &[]);
        for number in 0..20 {
            net.save(0, &format!("d/{}/{number}", number % 7), &format!("text {number}"));
        }
        let expected = net.tree(0);
        assert!(net.run_until(LONG, |net| net.tree(1) == expected && net.engine(0).is_in_step(id(1))));
        net.cut_power(1, &mut ChaCha8Rng::seed_from_u64(seed));
        assert_eq!(net.tree(1), expected, "seed {seed}");
    }
}
