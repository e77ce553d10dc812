//! Data directories of `bully-elect`.

use super::{json_lines, sample_text, unpack};
use crate::common::electors::{Electors, TIMES};

#[test]
fn bully_elect_continues_above_stored_term() {
    assert_electors_open("bully-elect");
    assert_electors_open("0.2.0/bully");
    assert_electors_open("0.3.0/bully");
}

fn assert_electors_open(sample: &str) {
    let before = json_lines(&sample_text(sample, "status.json"))[0]["term"].as_u64().unwrap();
    let electors = Electors::of(3, &["--moved"]);
    unpack(sample, electors.dir());
    let term = electors.started().wait_for(3);
    assert!(before > 1000 && term > before, "term {term} after {before}");
}

#[test]
fn bully_elect_stays_standby_after_stored_failures() {
    let mut electors =
        Electors::of(2, &TIMES).with_flag("--no-quorum").with_flag("--take-over").with_command(&["sleep", "600"]);
    unpack("0.4.0/failing", electors.dir());
    electors.start(1);
    electors.wait_for(1);
    electors.start(2);
    electors.wait_for(1);
    assert_eq!(electors.status(2).unwrap()["failedRuns"], 2);
}

#[test]
fn bully_elect_keeps_stored_failures_only_for_same_command() {
    for (command, failed_runs) in [("false", 2), ("true", 0)] {
        // Without its peer, the node has no quorum, and runs nothing.
        let mut electors = Electors::of(2, &["--quorum"]).with_command(&[command]);
        unpack("0.5.0/failing", electors.dir());
        electors.start(2);
        assert_eq!(electors.status(2).unwrap()["failedRuns"], failed_runs, "{command}");
    }
}
