//! Tests `netsim sync`, which simulates `sync-peer` with many random file changes and faults.

use serde_json::json;

use super::{json_lines, sim};

#[test]
#[ignore = "slow"]
fn simulation_passes_with_every_kind_of_fault() {
    let result = sim(&["sync", "--peers", "3", "--seeds", "0..20", "--json", "--check-determinism"]).expect(0);
    let summary = json_lines(&result).pop().unwrap();
    assert_eq!((&summary["seeds"], &summary["failed"]), (&json!(20), &json!(0)));
    for figure in ["saved", "between", "told", "installed", "copies"] {
        assert!(summary[figure].as_u64().unwrap() > 5, "{figure} in {summary}");
    }
    for kind in ["partition", "crash", "pause", "power", "full", "error", "mount", "clock", "restore"] {
        assert!(summary["faults"][kind].as_u64().unwrap() > 0, "{kind} in {summary}");
    }
}

#[test]
fn same_seed_gives_same_trace() {
    let trace = |steps| sim(&["sync", "--seed", "7", "--steps", steps, "--trace", "-"]).expect(0).stdout;
    let whole = trace("30");
    assert_eq!(whole, trace("30"));
    for event in ["\"save\"", "\"fault\"", "\"send\"", "\"notice\""] {
        assert!(whole.contains(event), "no {event}");
    }
    assert!(trace("3").len() < whole.len());
}

#[test]
fn simulation_prints_its_settings() {
    let result = sim(&["sync", "--seed", "5", "--peers", "2", "--faults", "crash,power"]).expect(0);
    assert!(
        result.stdout.starts_with("seed 5, 2 peers: of ") && result.stdout.contains("seed 5: every property held"),
        "{}",
        result.stdout
    );
    sim(&["sync"]).expect(2).expect_stderr(&["--seeds 0..100"]);
    sim(&["sync", "--seed", "1", "--faults", "rain"])
        .expect(2)
        .expect_stderr(&["'rain' is not a kind of fault", "power"]);
}
