//! Black-box tests for well-known mistakes in Raft implementations, one test per mistake.
//!
//! Four other well-known mistakes need real processes or client sessions. `tests/cli/raft/failover.rs` tests stale reads, and retries
//! that are applied twice. `tests/cli/raft/identity.rs` tests wiped and cloned data directories. `scripts/checks/mutants.sh` injects most of
//! the mistakes to check that the tests detect them.

use netbelt_sim::raft::script::RaftScript;

use super::scripts::{SCENARIOS, play};

/// Runs the script `name` from the [`SCENARIOS`] directory.
fn scenario(name: &str) {
    let path = crate::in_repository(SCENARIOS).join(name);
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    script(&text);
}

fn script(text: &str) {
    let facts = play::<RaftScript>(text).unwrap_or_else(|what| panic!("{what}"));
    assert!(facts >= 3, "it says little: {facts} facts");
}

/// The commit index must not advance until an entry of the current term is on a majority (Raft §5.4.2, Figure 8).
#[test]
fn old_term_entry_is_not_committed_by_counting_replicas() {
    scenario("figure-8.netsim");
    scenario("figure-8-e.netsim");
}

/// A node that voted twice in one term could cause two leaders. The random simulations also check that no term has two leaders.
#[test]
fn candidate_remembers_its_vote_after_losing_election() {
    script(
        "nodes 5 prevote=off checkquorum=off
fire 1 election
fire 2 election
expect 1 state=candidate term=1 voted_for=1
expect 2 state=candidate term=1 voted_for=2
deliver 2 3
deliver 3 2
deliver 2 4
deliver 4 2
expect 2 state=leader term=1
deliver 2 1 2
expect 1 state=follower term=1 leader=2 voted_for=1
fire 1 election
expect 1 state=candidate term=2 voted_for=1",
    );
}

/// Acknowledged data must survive a crash that loses all unsynced records.
#[test]
fn node_syncs_its_disk_before_replying() {
    scenario("held-disk.netsim");
    script(
        "nodes 3 prevote=off checkquorum=off
hold-disk 2
fire 1 election
deliver all
expect 1 state=leader term=1 commit=1
crash 2
restart 2
expect 2 term=0 voted_for=none last=0
cut 3 1
cut 3 2
propose 1 a
deliver all
expect 1 commit=1 last=2
sync 2
fire 1 heartbeat
deliver all
fire 1 heartbeat
deliver all
expect 1 commit=2
crash 1
crash 2
restart 2
expect 2 last=2",
    );
}

/// If two appends arrive in reverse order, the older append must not shorten the log (Raft, Figure 2, AppendEntries RPC 3).
#[test]
fn delayed_append_does_not_truncate_matching_entries() {
    scenario("overtaken-append.netsim");
}

/// A node must recover the same state no matter when it crashes while writing a snapshot. Two other tests cover this more fully:
/// `raft::tests::snapshots` crashes the node after every record, and [`crate::model`] tries every order of events.
#[test]
fn crash_during_snapshot_loses_no_entries() {
    script(
        "nodes 3
fire 1 election
deliver all
propose 1 a
propose 1 b
deliver all
fire 1 heartbeat
deliver all
expect 2 data=a,b last=3 first=1
hold-disk 2
snapshot 2
crash 2
restart 2
expect 2 first=1 last=3
sync 2
fire 1 heartbeat
deliver all
expect 2 data=a,b commit=3
snapshot 2
expect 2 first=4 last=3
crash 2
restart 2
expect 2 data=a,b first=4 last=3 commit=3",
    );
}

/// A follower that crashes while it installs a snapshot must catch up within ten election timeouts after its restart.
#[test]
fn follower_recovers_from_crash_while_installing_snapshot() {
    scenario("snapshot-to-a-straggler.netsim");
}

/// A leader accepts membership changes only one at a time, and only after it has committed an entry of its own term (Raft thesis §4.1).
#[test]
fn leader_rejects_membership_change_before_first_commit() {
    scenario("change-after-election.netsim");
}

/// A follower that was partitioned for a minute rejoins without changing the leader or the term (Raft thesis §9.6).
#[test]
fn rejoining_node_does_not_disrupt_leader() {
    scenario("returning-node.netsim");
}

/// If the link between the leader and one follower fails, the leader changes at most once and the cluster stays available.
#[test]
fn cluster_stays_available_if_one_link_fails() {
    scenario("one-cut-link.netsim");
}

#[test]
fn single_node_acknowledges_write_only_after_fsync() {
    scenario("alone.netsim");
}

/// A new member becomes a voter only after it has caught up (Raft thesis §4.2.1).
#[test]
fn quorum_does_not_grow_if_new_member_is_down() {
    script(
        "nodes 3
fire 1 election
deliver all
add 4
crash 4
deliver all
fire 1 heartbeat
deliver all
expect 1 members=1,2,3,4 learners=4
crash 3
propose 1 a
deliver 1 2
deliver 2 1
expect 1 data=a learners=4",
    );
}
