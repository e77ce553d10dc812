//! Runs the page of the queue.

use std::process::Command;

use super::Until::Printed;
use super::{Page, runs_as_written};

#[test]
#[ignore = "slow"]
fn queue_manual_matches_real_output() {
    if Command::new("nats-server").arg("--version").output().is_err() {
        return crate::common::skip("nats-server");
    }
    let varies = &[r"^worker-pool: job [0-9]+ \([a-z.]+\) on ([A-Za-z0-9._-]+):"];
    let waits = &[("queue-data &", Printed("Server is ready"))];
    runs_as_written(&Page { path: "docs/queue.md", varies, waits });
}
