//! Tests of `raft-ctl bench`.

use serde_json::{Value, json};

use super::ctl::{Fixture, wait_until};
use crate::common::{Process, http};

#[test]
fn benchmark_prints_exactly_one_summary() {
    let fixture = Fixture::new();
    let load = ["bench", "--clients", "4", "--duration", "1s", "--warm-up", "100ms", "--value", "64", "--keys", "50"];
    let summary = fixture.ctl(&[&["--json"], &load[..]].concat()).expect(0).json();
    assert_eq!((&summary["event"], &summary["interrupted"]), (&json!("summary"), &json!(false)));
    assert_eq!((&summary["errors"], &summary["clients"], &summary["value_bytes"]), (&json!(0), &json!(4), &json!(64)));
    let count = |field: &str| summary[field].as_u64().unwrap_or_else(|| panic!("no {field} in {summary}"));
    assert!(count("writes") > 0 && count("reads") > 0 && count("ops") == count("writes") + count("reads"), "{summary}");
    for kind in ["write", "read"] {
        let quantiles = ["p50", "p90", "p99", "p999", "max"].map(|name| summary[format!("{kind}_{name}_us")].as_f64());
        assert!(quantiles.is_sorted() && quantiles[0] > Some(0.0), "{summary}");
        // `pause` is the longest gap between responses. It must be at least the average gap, and at most the duration of the run.
        let pause = count(&format!("{kind}_pause_us"));
        let responses = count(&format!("{kind}s"));
        let time = (summary["seconds"].as_f64().unwrap() * 1e6) as u64;
        assert!((time / (responses + 1)..time + 10_000).contains(&pause), "{summary}");
    }
    let text = fixture.prints(&load);
    assert!(text.contains("writes") && text.contains("p99") && text.contains("pause"), "{text}");
    assert!(http::listing(fixture.node.addr, "").unwrap().keys().all(|key| key.starts_with("bench/")));
}

#[test]
fn interrupted_benchmark_still_prints_summary() {
    let fixture = Fixture::new();
    let command = fixture.command(&["--json", "bench", "--clients", "2", "--duration", "60s", "--warm-up", "0s"]);
    let mut process = Process::start(command);
    wait_until(|| !http::listing(fixture.node.addr, "&prefix=bench").unwrap().is_empty());
    process.signal("INT");
    assert_eq!(process.wait_for_exit().code(), Some(130));
    let out = process.out.text();
    let events: Vec<Value> = out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let summaries: Vec<_> = events.iter().filter(|event| event["event"] == "summary").collect();
    assert_eq!(summaries.len(), 1, "{out}");
    assert_eq!(summaries[0]["interrupted"], true);
}

#[test]
fn benchmark_prints_progress_on_sigusr1() {
    let fixture = Fixture::new();
    let mut process =
        Process::start(fixture.command(&["--json", "bench", "--clients", "2", "--duration", "60s", "--warm-up", "0s"]));
    wait_until(|| !http::listing(fixture.node.addr, "&prefix=bench").unwrap().is_empty());
    process.signal("USR1");
    process.out.line_with(r#""event":"interval""#);
    process.signal("TERM");
    assert_eq!(process.wait_for_exit().code(), Some(143));
}
