//! Runs the pages of the cluster tools and of sync-peer.

use super::Until::{Printed, Reports};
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
fn backup_manual_matches_real_output() {
    runs_as_written(&Page { path: "docs/backup.md", ..Page::default() });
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
    let waits = &[("up 3", Reports("belt-view --once 127.0.0.1:7001", "1 more may fail.*(ms.*){5}"))];
    runs_as_written(&Page { path: "docs/belt-view.md", varies, waits });
}

#[test]
#[ignore = "slow"]
fn first_minute_with_a_key_matches_real_output() {
    runs_as_written(&Page { path: "docs/keys.md", varies: &["key ([0-9a-f]{8})"], ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn users_manual_matches_real_output() {
    runs_as_written(&Page { path: "docs/users.md", ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn bully_elect_manual_matches_real_output() {
    let waits = &[
        ("--leader 3", Reports("bully-elect status 127.0.0.1:7103", "leader.*1,2 ")),
        ("--leader 3", Reports("bully-elect status 127.0.0.1:7101", "follower.*2,3 ")),
    ];
    // The first term comes from the clock.
    let varies =
        &["(?:follower|leader) ([0-9]+) [0-9] ", r#""leaderId":2,"term":([0-9]+)"#, "(?:term|token) ([0-9]{8,})"];
    runs_as_written(&Page { path: "docs/bully-elect.md", varies, waits });
}

#[test]
#[ignore = "slow"]
fn replica_node_manual_matches_real_output() {
    // The cut waits until all nodes have the leader's first entry. Otherwise the second leader would use the same term and offsets.
    let waits = &[
        ("& done", Reports("curl 127.0.0.1:4001/status", r#""alive":true.*"alive":true"#)),
        ("& done", Reports("curl 127.0.0.1:4001/status", r#""offset":[1-9]"#)),
        ("& done", Reports("curl 127.0.0.1:4002/status", r#""offset":[1-9]"#)),
        ("& done", Reports("curl 127.0.0.1:4003/status", r#""offset":[1-9]"#)),
        ("' 127.0.0.1:4001/key/colour", Reports("curl 127.0.0.1:4002/status", r#""leaderId":"node-2""#)),
        ("[]}' 127.0.0.1:4001/cut", Reports("ls node-1.replica/rejected", "1-2.jsonl ")),
        ("[]}' 127.0.0.1:4001/cut", Reports("curl 127.0.0.1:4001/key/colour", "blue")),
    ];
    runs_as_written(&Page { path: "docs/replica-node.md", waits, ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn raft_ctl_manual_matches_real_output() {
    let waits = &[
        ("keep-alive $lease &", Printed("renewed")),
        ("stop n3", Reports("raft-ctl status", "( n[12] [ 0-9]* ok .*){2}n1, n2 warn")),
    ];
    // The log and the history grow with the ticks of the leases' clock.
    let varies = &[TABLE, "([0-9]+) bytes, all entries up to ([0-9]+)"];
    runs_as_written(&Page { path: "docs/raft-ctl.md", varies, waits });
}

#[test]
#[ignore = "slow"]
fn raft_node_manual_matches_real_output() {
    let waits = &[
        ("prefix=user/' &", Printed("id: ")),
        (r#""ada"}' 127.0.0.1:7001/kv"#, Printed("data: ")),
        ("--join 127.0.0.1:7001 --quiet &", Reports("raft-ctl members", "n4 *[^ ]* *voter")),
    ];
    runs_as_written(&Page { path: "docs/raft-node.md", waits, ..Page::default() });
}
