//! Tests of the choice of the node that runs the command: `bully-elect move`, returning nodes and tie-breakers.

use std::fs;
use std::time::Duration;

use crate::common::electors::{Electors, TIMES};
use crate::common::{ProcessResult, bully_elect, eventually, run, throughout};

const SERVICE: [&str; 2] = ["sleep", "1000"];

fn move_to(electors: &Electors, words: &[&str]) -> ProcessResult {
    let mut command = bully_elect();
    command.arg("move").args(words).args(["--node", &electors.addr(1).to_string()]);
    run(command)
}

#[test]
fn move_hands_over_to_the_named_or_the_best_follower() {
    for flags in [&[][..], &["--no-quorum"]] {
        let electors = Electors::of(3, &[&TIMES, flags].concat()).with_command(&SERVICE).started();
        electors.wait_for(3);
        for (words, leader) in [(&["1"][..], 1), (&["1"], 1), (&[], 3), (&[], 2)] {
            assert_eq!(move_to(&electors, words).expect(0).stdout, format!("{leader}\n"));
            assert!(electors.status(leader).unwrap()["command"].is_object());
            electors.wait_for(leader);
        }
        assert_eq!(move_to(&electors, &["3", "--json"]).expect(0).json()["leaderId"], 3);
        move_to(&electors, &["4"]).expect(1).expect_stderr(&["node 4 is no running node"]);
    }
}

#[test]
fn move_is_refused_if_a_takeover_would_undo_it() {
    let electors = Electors::of(3, &TIMES).with_flag("--take-over").with_command(&SERVICE).started();
    let term = electors.wait_for(3);
    move_to(&electors, &["1"]).expect(1).expect_stderr(&["would take over from node 1"]);
    assert_eq!(electors.wait_for(3), term);
}

#[test]
fn move_fails_if_the_successor_does_not_serve_in_time() {
    let flags = [&TIMES[..], &["--check", "[ $NETBELT_ID = 3 ]"]].concat();
    let electors = Electors::of(3, &flags).with_command(&SERVICE).started();
    electors.wait_for(3);
    move_to(&electors, &["2", "--timeout", "3s"]).expect(124).expect_stderr(&["did not finish within 3s"]);
}

/// Node 3 is the tie-breaker. It has the highest ID, no `--sticky` and the shortest timeout.
#[test]
fn tie_breaker_with_other_settings_leaves_the_command_alone() {
    let mut electors = Electors::of(3, &["--heartbeat", "100ms", "--timeout", "1s"]);
    electors.start(3);
    electors.set_flags(&["--heartbeat", "100ms", "--timeout", "3s"]);
    let mut electors = electors.with_command(&SERVICE);
    electors.start(2);
    electors.start(1);
    electors.wait_for(2);
    let stored = fs::read_to_string(electors.dir().join("3.bully/timeout.json")).unwrap();
    assert_eq!(stored, "{\"format\":1,\"longest_ms\":3000}\n");
    move_to(&electors, &["3"]).expect(1).expect_stderr(&["neither a command nor an address"]);

    assert_eq!(electors.stop(2), Some(0));
    let term = electors.wait_for(1);
    electors.start(2);
    assert_eq!(electors.wait_for(1), term);
    throughout(Duration::from_secs(4), || assert_eq!(electors.status(1).unwrap()["command"]["term"], term));
}

#[test]
fn stored_timeout_drops_after_the_last_node_has_lowered_it() {
    let mut electors = Electors::of(3, &TIMES).started();
    let file = electors.dir().join("1.bully/timeout.json");
    let stored = || fs::read_to_string(&file).unwrap();
    electors.set_flags(&["--heartbeat", "100ms", "--timeout", "1s"]);
    for id in [1, 2, 3] {
        assert!(stored().contains(":2000}"), "{}", stored());
        electors.kill(id);
        electors.start(id);
    }
    eventually("the shorter timeout", || if stored().contains(":1000}") { Ok(()) } else { Err(stored()) });
}

#[test]
fn defaults_depend_on_what_the_node_runs() {
    for (flags, command, times) in [
        (&[][..], &[][..], (1500, 500, false)),
        (&[], &SERVICE, (8000, 3400, true)),
        (&["--take-over", "--grace", "500ms"], &SERVICE, (1500, 500, false)),
        (&["--no-quorum"], &SERVICE, (1500, 500, true)),
    ] {
        let mut electors = Electors::of(3, flags).with_command(command);
        electors.start(1);
        let status = electors.status(1).unwrap();
        let found = (&status["timeoutMs"], &status["graceMs"], &status["sticky"]);
        assert_eq!(found, (&times.0.into(), &times.1.into(), &times.2.into()), "{flags:?} {command:?}");
    }
}

#[test]
fn move_fails_at_once_if_the_service_comes_back() {
    let service = ["sh", "-c", "[ $NETBELT_ID != 1 ] && exec sleep 1000"];
    // The check keeps a run that fails at once from counting as serving.
    let flags = [&TIMES[..], &["--restart", "--check", "true"]].concat();
    let electors = Electors::of(3, &flags).with_command(&service).started();
    electors.wait_for(3);
    move_to(&electors, &["1"]).expect(1).expect_stderr(&["leads instead of node 1"]);
    move_to(&electors, &["1"]).expect(1).expect_stderr(&["the command has failed on node 1"]);
}
