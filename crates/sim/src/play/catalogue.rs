//! The scenes that the page offers. The tutorials' scripts are linked into `lessons`, so that the crate can be packed with them.

use serde::Serialize;
use serde_json::{Value, json};

use super::course;

#[derive(Serialize)]
struct Scene {
    /// Starts with the name of the protocol.
    name: &'static str,
    title: &'static str,
    script: &'static str,
    introduction: &'static str,
    /// What a lesson has shown at its end. `None` for free play.
    conclusion: Option<&'static str>,
    /// The known bug with which the script violates a property.
    bug: Option<&'static str>,
}

const fn free(name: &'static str, title: &'static str, script: &'static str, introduction: &'static str) -> Scene {
    Scene { name, title, script, introduction, conclusion: None, bug: None }
}

macro_rules! lesson {
    ($name:literal, $title:literal, $introduction:literal, $conclusion:literal) => {
        Scene {
            conclusion: Some($conclusion),
            ..free($name, $title, include_str!(concat!("lessons/", $name, ".netsim")), $introduction)
        }
    };
}

impl Scene {
    const fn broken_by(self, bug: &'static str) -> Self {
        Self { bug: Some(bug), ..self }
    }
}

const SCENES: &[Scene] = &[
    free(
        "raft",
        "Raft",
        "nodes 5\npass 130",
        "The first node whose timer runs out asks for pre-votes, and then for votes. Write to the leader, then crash it or cut it off, and try to lose a committed entry.",
    ),
    free(
        "raft-paper",
        "Raft as in the paper",
        "nodes 5 prevote=off checkquorum=off\npass 130",
        "Without pre-vote and check-quorum, a leader that is cut off keeps its role, and a follower that is cut off raises its term again and again.",
    ),
    free(
        "bully",
        "Bully election",
        "nodes 5\npass 400",
        "The running node with the highest number leads. Cause a split brain: cut off the leader, and wait for the timers of the others.",
    ),
    free(
        "bully-quorum",
        "Bully election with a quorum",
        "nodes 5 quorum=on\npass 400",
        "A leader needs a majority, and the arc around it is its lease. Cut it off: it steps down before the others elect a new one.",
    ),
    free(
        "replica",
        "replica-node --rule lowest",
        "nodes 3 replication=async rule=lowest\npass 9000",
        "Lose a write: cut off the leader, and write to it. Wait for a second leader, write to that one too, and heal the network.",
    ),
    free(
        "replica-quorum",
        "replica-node",
        "nodes 3 replication=semi-sync rule=vote\npass 9000",
        "Leaders and writes need a majority. Cut off the leader, and write to it: it acknowledges nothing that it could lose.",
    ),
    free(
        "dht",
        "The DHT",
        "nodes 16\nwipe 4\nwipe 4\nrun 12000\n# The picture begins here",
        "Choose a node, and write a value through it. Crash nodes that have the value, and read it through another. Here each node knows all others, so one hop is enough.",
    ),
    lesson!(
        "raft-election",
        "An election",
        "Three nodes have no leader. The election timer of n1 expires first.",
        "Each node has one vote per term, so only one candidate can get a majority."
    ),
    lesson!(
        "raft-replication",
        "A write",
        "n1 leads, and a client asks it to write x.",
        "x was committed as soon as two of three nodes had stored it."
    ),
    lesson!(
        "raft-lost-leader",
        "A lost leader",
        "n1 has committed x, and is about to crash.",
        "Every winner needs a vote from the majority that has x, so x survives."
    ),
    lesson!(
        "raft-partition",
        "A partition",
        "The network cuts off the leader, and clients write on both sides.",
        "Only the majority could commit. x is gone, but no client was told that it was written."
    ),
    lesson!(
        "raft-split-vote",
        "A tie",
        "Two of four nodes become candidates at the same time.",
        "Two votes of four are no majority. Random timeouts let the next term decide."
    ),
    lesson!(
        "raft-repair",
        "Repairing a log",
        "A leader crashes with entries that no other node has, and returns later.",
        "The new leader went back to the last matching entry, and replaced the rest."
    ),
    lesson!(
        "bully-election",
        "An election",
        "The leader n5 has crashed. The timer of n2 expires first.",
        "The highest running node leads, without a disk or a majority."
    ),
    lesson!(
        "bully-flapping",
        "A flapping leader",
        "The highest node crashes and returns, twice.",
        "Two crashes have interrupted the work four times."
    ),
    lesson!(
        "bully-flapping-sticky",
        "A sticky leader",
        "The highest node crashes twice, but a leader stays until it fails.",
        "Two crashes have interrupted the work once."
    ),
    lesson!(
        "bully-shortest",
        "Lost messages",
        "All nodes run, but the network loses a few messages.",
        "No node can distinguish a dead peer from lost messages."
    ),
    lesson!(
        "bully-split-brain",
        "Split brain",
        "The network separates n4 and the leader n5 from the other three.",
        "Both sides had a leader. n5 wins, but lacks everything that clients sent to n3."
    ),
    lesson!(
        "bully-split-brain-quorum",
        "A quorum prevents split brain",
        "The network separates n4 and n5 from the others, but a leader needs a majority.",
        "The lease of n5 expired before the majority elected n3."
    ),
    lesson!(
        "bully-bridge",
        "A bridge",
        "Only the link between n2 and n3 is cut. Both still reach n1.",
        "Both leaders reach two of three nodes, so counting reachable nodes would not help."
    ),
    lesson!(
        "bully-bridge-quorum",
        "A bridge with votes",
        "n2 and n3 reach only n1, and both need its vote.",
        "n1 votes once per term, so only n3 leads."
    ),
    lesson!(
        "replica-sentinel",
        "A lost write",
        "The leader acknowledges writes by itself. It is cut off, but keeps its clients.",
        "Three acknowledged writes were rolled back. replica-node keeps them in a file."
    ),
    lesson!(
        "replica-sentinel-vote",
        "A quorum prevents the loss",
        "The leader is cut off, but leaders and writes need a majority.",
        "The client of n1 got errors, and no acknowledged write is lost."
    ),
    lesson!(
        "replica-bridge",
        "A bridge",
        "Only the link between the leader n1 and n2 is cut.",
        "A moment with two leaders was enough to lose a write."
    ),
    lesson!(
        "replica-bridge-vote",
        "A bridge with votes",
        "The link between n1 and n2 is cut, but leaders and writes need a majority.",
        "n3 gives no vote while it has a leader, so n1 stayed the only one."
    ),
    lesson!(
        "dht-lookup",
        "A lookup",
        "The eight nodes closest to the key have the value. n15 knows only n1, and n1 knows none of the eight.",
        "Each answer named nodes closer to the key, so no node needed a list of all nodes."
    ),
    lesson!(
        "raft-figure-8",
        "Commit an entry of an earlier term",
        "A leader may count copies only for entries of its own term. With the bug, n1 commits entry 2 of an earlier term and crashes, as in Figure 8 of the Raft paper.",
        "Entry 2 was on a majority, and was still replaced. No node had committed it."
    )
    .broken_by("commit_old_term"),
    lesson!(
        "raft-stale-candidate",
        "Vote for a candidate with an older log",
        "A node must reject a candidate whose log is older than its own. n3 misses a write, and then asks for votes.",
        "n2 has rejected n3, so the committed entry is safe."
    )
    .broken_by("vote_for_shorter_log"),
    lesson!(
        "raft-forgotten-vote",
        "Forget a vote in a crash",
        "A vote must be on the disk before it is sent. n2 votes, restarts, and is asked again.",
        "n2 has found its vote on the disk, and has rejected n3."
    )
    .broken_by("vote_not_persisted"),
    lesson!(
        "raft-stalled-disks",
        "Confirm an entry before it is on the disk",
        "A follower may confirm only synced entries. The disks of both followers stall.",
        "x was committed only when a second disk had it."
    )
    .broken_by("reply_before_persist"),
    lesson!(
        "bully-forgotten-vote",
        "Forget a vote in a crash",
        "A vote must be on the disk before it is sent. n1 votes for n3, restarts, and is asked by n2.",
        "n1 has found its vote on the disk, so term 1 has one leader."
    )
    .broken_by("bully_promise_not_persisted"),
    lesson!(
        "replica-stalled-disks",
        "Confirm a write before it is on the disk",
        "A follower may confirm only synced writes. The disks of both followers stall.",
        "The write was acknowledged only when a second disk had it."
    )
    .broken_by("replica_acknowledges_before_durable"),
];

pub(super) fn catalogue(has_bugs: bool) -> Value {
    json!({ "scenes": SCENES, "course": course::scenes(), "has_bugs": has_bugs })
}

pub(super) fn has_bug(name: &str) -> bool {
    SCENES.iter().any(|scene| scene.bug == Some(name))
}
