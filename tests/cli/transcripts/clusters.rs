//! Runs the pages of the cluster tools and of sync-peer.

use super::{Page, runs_as_written};

/// Matches the columns of `raft-ctl status` that can differ between test runs. An extra election changes the leader, term and log index.
const TABLE: &str = r"^n([0-9]) 127\.0\.0\.1:700([0-9]) (?:follower|leader) ([0-9]+) n([0-9]) ([0-9]+) ([0-9]+) ";

#[test]
#[ignore = "slow"]
fn sync_peer_manual_matches_real_output() {
    // Event IDs vary, and a file system that shares blocks keeps more copies.
    let varies = &[r"\b([0-9a-f]{8})\b", r"^removed ([0-9]+ history files?, [0-9]+) bytes; ([0-9]+) bytes"];
    runs_as_written(&Page { path: "docs/sync-peer.md", varies, ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn belt_view_manual_matches_real_output() {
    // The leader, its term and the reason for its election depend on the timing of the first election.
    let varies = &[
        "^n([0-9]) leads term ([0-9]+);",
        r"^n([0-9]) has led for ([0-9]+) s\. It was elected because ([a-z ]+)",
        r"^n([0-9]) 127\.0\.0\.1:700([0-9]) (?:follower|leader) ([0-9]+) n([0-9]) ([0-9]+) ([0-9]+) ([0-9.]+) ms (-|[0-9.]+ ms)",
    ];
    let after =
        &[("up 3", r"until says '1 more may fail.*\(ms.*\)\{5\}' belt-view --once 127.0.0.1:7001; do sleep .1; done")];
    runs_as_written(&Page { path: "docs/belt-view.md", varies, after, ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn first_minute_with_a_key_matches_real_output() {
    let before = "mkdir -p /run/netns && mount -t tmpfs tmpfs /run/netns\n";
    runs_as_written(&Page { path: "docs/keys.md", varies: &["key ([0-9a-f]{8})"], before, ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn bully_elect_manual_matches_real_output() {
    let after = &[
        (
            "--listen 127.0.0.1:7103 &",
            "until says '3 *127[^ ]* *leader.*1,2 ' bully-elect status 127.0.0.1:7103; do sleep .1; done",
        ),
        ("kill -9 $!", "wait $! 2>/dev/null"),
    ];
    // Election terms vary, because a busy machine causes extra elections.
    let varies = &["(?:follower|leader) ([0-9]+) [0-9] ", r#""leaderId":2,"term":([0-9]+)"#];
    runs_as_written(&Page { path: "docs/bully-elect.md", varies, after, ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn replica_node_manual_matches_real_output() {
    // The cut waits until all nodes have the leader's first entry. Otherwise the second leader would use the same term and offsets.
    let after = &[
        (
            "--cut --quiet & done",
            "until says '\"alive\":true.*\"alive\":true' curl 127.0.0.1:4001/status; do sleep .1; done
            for n in 1 2 3; do until says '\"offset\":[1-9]' curl 127.0.0.1:400$n/status; do sleep .1; done; done",
        ),
        ("127.0.0.1:4001/key/colour", "until quietly curl -f 127.0.0.1:4002/leader; do sleep .1; done"),
        (
            "'{\"peers\":[]}' 127.0.0.1:4001/cut",
            "until [ -f node-1.replica/rejected/1-2.jsonl ]; do sleep .1; done
            until says blue curl 127.0.0.1:4001/key/colour; do sleep .1; done",
        ),
    ];
    runs_as_written(&Page { path: "docs/replica-node.md", after, ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn raft_ctl_manual_matches_real_output() {
    let after = &[
        ("netbelt cluster up 3", "quietly raft-ctl transfer n2"),
        ("raft-node --id n3')\"", "until says 'n1, n2 warn' raft-ctl status; do sleep .1; done"),
        ("keep-alive $lease &", "until grep -q renewed \"$OUT\"; do sleep .1; done"),
    ];
    // The log and the history grow with the ticks of the leases' clock.
    let varies = &[TABLE, "([0-9]+) bytes, all entries up to ([0-9]+)"];
    runs_as_written(&Page { path: "docs/raft-ctl.md", varies, after, ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn raft_node_manual_matches_real_output() {
    let after = &[
        ("netbelt cluster kill n2", "until says 'n[13]' raft-ctl --nodes 127.0.0.1:7001 leader; do sleep .1; done"),
        ("n3=127.0.0.1:7003 &", "anew; quietly netbelt cluster up 3"),
        ("prefix=user/' &", "until grep -q '^id: ' \"$OUT\"; do sleep .1; done"),
        (
            "-d '{\"key\":\"user/7\",\"value\":\"ada\"}' 127.0.0.1:7001/kv",
            "until grep -q '^data: ' \"$OUT\"; do sleep .1; done",
        ),
        ("--join 127.0.0.1:7001 --quiet &", "until says 'n4 *[^ ]* *voter' raft-ctl members; do sleep .1; done"),
        ("transfer n4", "anew; netbelt cluster down"),
    ];
    runs_as_written(&Page { path: "docs/raft-node.md", after, ..Page::default() });
}
