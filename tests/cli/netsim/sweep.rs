//! Tests the random simulations of `netsim raft`: order of results, determinism and traces.

use std::fs;

use serde_json::json;

use super::{json_lines, sim};

#[test]
fn summary_is_printed_after_all_seeds_have_run() {
    let result = sim(&["raft", "--seeds", "0..6", "--until", "3s", "--json", "--check-determinism"]).expect(0);
    let mut all = json_lines(&result);
    let summary = all.pop().unwrap();
    assert_eq!((&summary["event"], &summary["seeds"], &summary["failed"]), (&json!("summary"), &json!(6), &json!(0)));
    assert!(summary["times_real_time"].as_f64().unwrap() > 0.0 && summary["faults"]["loss"].as_u64().unwrap() > 0);
    let seeds: Vec<_> = all.iter().map(|line| line["seed"].as_u64().unwrap()).collect();
    assert_eq!(seeds, [0, 1, 2, 3, 4, 5], "in order, whoever was first");
}

#[test]
fn same_seed_gives_same_output() {
    let run = || sim(&["raft", "--seed", "17", "--nodes", "3", "--until", "2s"]).expect(0).stdout;
    let first = run();
    assert!(first.starts_with("seed 17, 3 nodes: pre-vote"), "{first}");
    assert!(first.contains("seed 17: every property held") && first.contains("trace "), "{first}");
    assert_eq!(first, run());
}

#[test]
fn only_requested_faults_are_injected() {
    let result = sim(&["raft", "--seeds", "0..8", "--until", "3s", "--faults", "crash,disk", "--json"]).expect(0);
    let faults = &json_lines(&result).pop().unwrap()["faults"];
    assert!(faults["crash"].as_u64().unwrap() > 0, "{faults}");
    for other in ["loss", "dup", "delay", "partition", "pause", "members"] {
        assert_eq!(faults[other], 0, "{faults}");
    }
}

#[test]
fn links_are_used_only_on_request() {
    let run = |more: &[&str]| {
        sim(&[&["raft", "--seed", "3", "--nodes", "3", "--until", "1s"], more].concat()).expect(0).stdout
    };
    let usual = run(&[]);
    let on_links = run(&["--links"]);
    assert!(
        !usual.contains("Mbit/s") && on_links.contains("links of 20 Mbit/s, round trip 200ms"),
        "{usual}{on_links}"
    );
    assert_ne!(usual.lines().last(), on_links.lines().last());
}

#[test]
fn member_catches_up_on_slow_links() {
    let result = sim(&["progress", "--seeds", "3..4", "--until", "1s", "--json"]).expect(0);
    let summary = json_lines(&result).pop().unwrap();
    assert!(summary["received_bytes"].as_u64().unwrap() > 5_000_000 && summary["faults"]["outage"] == 1, "{summary}");
}

#[test]
fn leader_with_a_wrong_mtu_is_replaced_in_both_stores() {
    for protocol in ["raft", "replica"] {
        let result =
            sim(&["degrade", "--seeds", "0..3", "--until", "1s", "--faults", "mtu", "--protocol", protocol, "--json"])
                .expect(0);
        let summary = json_lines(&result).pop().unwrap();
        assert!(summary["elections"].as_u64() > Some(0) && result.stderr.is_empty(), "{summary} {}", result.stderr);
    }
}

#[test]
fn trace_lines_are_sorted_by_time() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("run.jsonl");
    sim(&["raft", "--seed", "3", "--until", "2s", "--trace", path.to_str().unwrap()]).expect(0);
    let trace = fs::read_to_string(&path).unwrap();
    let lines: Vec<serde_json::Value> = trace.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines[0]["event"], "trace");
    let times: Vec<_> = lines[1..].iter().map(|line| line["time_us"].as_u64().unwrap()).collect();
    assert!(times.is_sorted());
    for event in ["start", "role", "send", "deliver", "persist", "commit"] {
        assert!(lines.iter().any(|line| line["event"] == event), "no {event}");
    }
}

#[test]
fn invalid_arguments_cause_exit_code_2() {
    for (arguments, expected) in [
        (vec!["raft"], "--seeds 0..100"),
        (vec!["raft", "--seeds", "5..5"], "not a range of seeds"),
        (vec!["raft", "--seeds", "many"], "0..1000"),
        (vec!["raft", "--seed", "1", "--nodes", "0"], "from 1 to 99"),
        (vec!["raft", "--seed", "1", "--faults", "rain"], "'rain' is not a kind of fault"),
        (vec!["raft", "--seed", "1", "--script", "-"], "cannot be used with"),
    ] {
        sim(&arguments).expect(2).expect_stderr(&[expected]);
    }
    sim(&["raft", "--seed", "1", "--until", "1s", "--trace", "/dev/null/x"]).expect(6).expect_stderr(&["/dev/null/x"]);
}
