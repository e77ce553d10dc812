//! Runs the guides for operators.

use super::Until::Reports;
use super::{Page, runs_as_written};

#[test]
#[ignore = "slow"]
fn operator_guide_matches_real_output() {
    let waits = &[
        ("n3=127.0.0.1:7003 --quiet &", Reports("curl 127.0.0.1:7001/health", "n2 .does not.*n3 .does not")),
        ("up --quiet", Reports("curl 127.0.0.1:7001/status", r#""members":.([^]]*"netbelt":"){3}"#)),
    ];
    runs_as_written(&Page { path: "docs/operation.md", varies: &[], waits });
}

#[test]
#[ignore = "slow"]
fn recovery_guide_matches_real_output() {
    let waits = &[
        ("restart n2 n3", Reports("curl 127.0.0.1:7002/health", "refused by n1")),
        ("7003 --join 127.0.0.1:7001 --quiet &", Reports("raft-ctl members", "voter.*voter.*voter")),
    ];
    // Each election adds a term and an entry.
    let varies = &["([0-9]+) bytes, all entries of n1 up to ([0-9]+)", r#""lastTerm":([0-9]+),"lastIndex":([0-9]+)"#];
    runs_as_written(&Page { path: "docs/recovery.md", varies, waits });
}
