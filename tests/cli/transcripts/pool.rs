//! Runs the page of worker-pool.

use super::{Page, runs_as_written};

#[test]
#[ignore = "slow"]
fn worker_pool_manual_matches_real_output() {
    runs_as_written(&Page { path: "docs/worker-pool.md", ..Page::default() });
}
