//! Runs the guide for operators.

use super::{Page, runs_as_written};

/// Replaces the waiting node with a cluster in which n1 knows the versions of all members.
const START_CLUSTER: &str = r#"
anew; cluster=./scripts/raft-cluster.sh; quietly $cluster up 3
until curl 127.0.0.1:7001/status | jq -e '[.members[].netbelt | strings] | length == 3' >/dev/null; do sleep .1; done
"#;

const FAKE_NEWER_FORMAT: &str = r#"
$cluster down; cp -r .raft-cluster/n1 n1.raft; sed -i 's/"format": *[234]/"format":5/' n1.raft/netbelt.json
"#;

const LOSE_TWO_DIRECTORIES: &str = "
rm -r n1.raft; $cluster wipe n1; $cluster wipe n2; $cluster restart n3; $cluster restart n2; $cluster restart n1
until says 'refused by n3' curl 127.0.0.1:7001/health; do sleep .1; done
";

/// Kills n2 and n3 of a new cluster and deletes their data, while n1 appends entries that no other node has.
const LOSE_MAJORITY: &str = r#"
$cluster down
for id in 1 2 3; do
    peers=$(for peer in 1 2 3; do [ $peer = $id ] || echo "--peer n$peer=127.0.0.1:700$peer"; done)
    raft-node --id n$id --listen 127.0.0.1:700$id $peers --quiet >/dev/null 2>&1 &
    eval "n$id=$!"
done
until quietly raft-ctl leader; do sleep .1; done
quietly raft-ctl transfer n1
quietly raft-ctl bench --clients 8 --reads 0 --duration 1m &
until curl 127.0.0.1:7001/status | jq -e '.commitIndex > 20' >/dev/null; do sleep .1; done
kill -9 $n2 $n3
until curl 127.0.0.1:7001/status | jq -e '.lastIndex - .commitIndex > 1' >/dev/null; do sleep .1; done
kill $!
wait $! $n2 $n3 2>/dev/null
rm -r n2.raft n3.raft
"#;

#[test]
#[ignore = "slow"]
fn operator_guide_matches_real_output() {
    let after = &[
        (
            "n3=127.0.0.1:7003 --quiet &",
            "until says 'n2 (does not.*n3 (does not' curl 127.0.0.1:7001/health; do sleep .1; done",
        ),
        ("7001/health", START_CLUSTER),
        ("[.members[].netbelt]'", FAKE_NEWER_FORMAT),
        ("raft-node --id n1", LOSE_TWO_DIRECTORIES),
        ("n3 did not", LOSE_MAJORITY),
        ("lastTerm, lastIndex}'", "kill -9 $n1; wait $n1 2>/dev/null"),
        (
            "127.0.0.1:7003 --join 127.0.0.1:7001 --quiet &",
            "until says 'voter.*voter.*voter' raft-ctl members; do sleep .1; done",
        ),
    ];
    // These numbers depend on how many writes n1 accepted before the test killed n2 and n3.
    let varies = &[
        "([0-9]+) keys, version ([0-9]+)",
        "([0-9]+) bytes, all",
        "(?:n1|cluster [0-9a-f]+) up to ([0-9]+)",
        "entry ([0-9]+)",
        "entries ([0-9]+) to ([0-9]+)",
        r#""lastTerm":([0-9]+),"lastIndex":([0-9]+)"#,
    ];
    runs_as_written(&Page { path: "docs/operation.md", varies, after, ..Page::default() });
}
