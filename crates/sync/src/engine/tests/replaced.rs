//! These tests kill a peer at every point while it applies a remote change to a file. The peer's user then overwrites that file. The
//! overwritten version must not come back as a conflict copy. Any version that the user has not seen must be kept.

use std::collections::BTreeSet;

use netbelt_sim::trace::Keep;

use super::{LONG, SHORT};
use crate::sim::disk::Quirks;
use crate::sim::net::{Net, path};

/// The change that peer 0 makes. Peer 1 is killed while installing this change.
#[derive(Clone, Copy, Debug)]
enum Edit {
    Create,
    Replace,
    ReplaceLarge,
    Rename,
    RenameOver,
    SetMode,
    Link,
    /// Both peers save the same text.
    SaveTheSame,
    /// Both peers save different texts. Peer 1 is killed before or after it makes the conflict copy, and then its user overwrites the file.
    Conflict,
}

pub(super) fn large(suffix: &str) -> String {
    (0..20_000).map(|number: u32| number.to_string()).collect::<String>() + suffix
}

/// Creates two disconnected peers, and makes the change on peer 0. Peer 1 receives the change when they reconnect.
fn edit_while_disconnected(edit: Edit, quirks: Quirks) -> Net {
    let mut net = Net::with_disks(vec![quirks; 2], Keep::Nothing);
    let before: &[(&str, &str)] = match edit {
        Edit::Create | Edit::SaveTheSame | Edit::Link | Edit::Conflict => &[],
        Edit::Replace => &[("a", "old")],
        Edit::ReplaceLarge => &[("a", &large("old"))],
        Edit::Rename => &[("b", "new")],
        Edit::RenameOver => &[("a", "old"), ("b", "new")],
        Edit::SetMode => &[("a", "new")],
    };
    for (at, text) in before {
        net.save(0, at, text);
        net.run(SHORT);
    }
    net.cut(0, 1);
    match edit {
        Edit::Create | Edit::Replace => net.save(0, "a", "new"),
        Edit::ReplaceLarge => net.save(0, "a", &large("new")),
        Edit::Rename | Edit::RenameOver => net.rename(0, "b", "a"),
        Edit::SetMode => net.set_mode(0, &path("a"), 0o600).unwrap(),
        Edit::SaveTheSame => {
            for peer in 0..2 {
                net.save(peer, "a", "new");
            }
        }
        Edit::Link => net.link(0, &path("a"), "new").unwrap(),
        Edit::Conflict => {
            net.save(1, "a", "yours");
            net.run(SHORT);
            net.save(0, "a", "new");
        }
    }
    net.run(SHORT);
    net
}

struct Outcome {
    /// Description of the final state, if that state is wrong.
    failure: Option<String>,
    /// True if peer 1 finished its work before the kill.
    has_finished: bool,
    /// True if the user of peer 1 overwrote the version from peer 0.
    has_replaced: bool,
}

/// Kills peer 1 after `calls` disk operations. The user of peer 1 then overwrites the file. If `again` is `Some(n)`, peer 1 restarts and is
/// killed again after `n` disk operations, and the user overwrites the file a second time.
fn replace_after_kill(edit: Edit, quirks: Quirks, calls: u64, again: Option<u64>) -> Outcome {
    let mut net = edit_while_disconnected(edit, quirks);
    let new = net.tree(0)["a"].clone();
    let mut texts = BTreeSet::from([new.clone()]);
    if matches!(edit, Edit::Conflict) {
        texts.insert(net.tree(1)["a"].clone());
    }
    net.peers[1].disk.stop_after(calls);
    net.connect(0, 1);
    net.run(SHORT);
    let mut has_finished = net.peers[1].engine.is_some();
    net.stop(1, false);
    let seen = net.tree(1).remove("a");
    texts.retain(|text| Some(text) != seen.as_ref());
    net.save(1, "a", "mine");
    if let Some(calls) = again {
        net.start_and_kill_after(1, calls);
        net.run(SHORT);
        has_finished = net.peers[1].engine.is_some();
        net.stop(1, false);
        net.save(1, "a", "mine again");
    }
    texts.insert(net.tree(1)["a"].clone());
    net.start_and_sync(1, LONG);
    let all = net.agreed();
    let waiting = net.waiting();
    let has_all = texts.iter().all(|text| all.values().any(|other| other == text));
    let may_have_copy = matches!(edit, Edit::Conflict) && seen.as_ref() != Some(&new);
    let is_right = has_all && (may_have_copy || all.len() == texts.len()) && waiting.is_empty();
    let wrong = || {
        format!(
            "{edit:?}, {quirks:?}, killed after {calls}, {again:?}: {seen:?} was replaced, and there is {all:?}, {waiting:?}"
        )
    };
    Outcome { failure: (!is_right).then(wrong), has_finished, has_replaced: seen == Some(new) }
}

/// Runs each edit many times, and kills peer 1 after 0, 1, 2, ... disk operations. The series ends with the first run in which peer 1
/// installs the whole edit before the kill.
#[track_caller]
fn kill_at_every_moment(edits: &[Edit], quirks: Quirks) {
    let mut wrong = Vec::new();
    for edit in edits {
        for calls in 0.. {
            let outcome = replace_after_kill(*edit, quirks, calls, None);
            wrong.extend(outcome.failure);
            if outcome.has_finished {
                break;
            }
        }
    }
    assert!(wrong.is_empty(), "{}: {wrong:#?}", wrong.len());
}

#[test]
#[ignore = "slow"]
fn edit_after_crash_creates_no_conflict_copy() {
    kill_at_every_moment(&[Edit::Create, Edit::Replace, Edit::ReplaceLarge, Edit::Link], Quirks::default());
}

#[test]
#[ignore = "slow"]
fn interrupted_rename_causes_no_false_conflict() {
    kill_at_every_moment(&[Edit::Rename, Edit::RenameOver], Quirks::default());
}

#[test]
fn interrupted_chmod_causes_no_false_conflict() {
    kill_at_every_moment(&[Edit::SetMode, Edit::SaveTheSame], Quirks::default());
}

#[test]
#[ignore = "slow"]
fn crash_during_conflict_resolution_loses_no_data() {
    kill_at_every_moment(&[Edit::Conflict], Quirks::default());
}

#[test]
#[ignore = "slow"]
fn crash_causes_no_false_conflict_if_atomic_swap_is_unsupported() {
    let quirks = Quirks { lacks_exchange: true, ..Quirks::default() };
    kill_at_every_moment(&[Edit::Replace, Edit::RenameOver, Edit::Conflict], quirks);
}

#[test]
#[ignore = "slow"]
fn edit_between_two_crashes_creates_no_conflict_copy() {
    let mut wrong = Vec::new();
    for edit in [Edit::Create, Edit::Replace, Edit::RenameOver, Edit::Conflict] {
        let run = |calls, again| replace_after_kill(edit, Quirks::default(), calls, again);
        let first = (0..).find(|calls| run(*calls, None).has_replaced).expect("it gets the text");
        let mut is_over = false;
        for run in (0..)
            .map(|again| run(first, Some(again)))
            .take_while(|run| !std::mem::replace(&mut is_over, run.has_finished))
        {
            wrong.extend(run.failure);
        }
    }
    assert!(wrong.is_empty(), "{}: {wrong:#?}", wrong.len());
}
