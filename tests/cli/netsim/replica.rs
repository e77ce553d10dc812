//! Tests `netsim replica`: random simulations, scripted simulations, and the report of lost writes.

use serde_json::json;

use super::{json_lines, sim};
use crate::common::{ProcessResult, netsim, run_with};

fn script(text: &str) -> ProcessResult {
    let mut command = netsim();
    command.args(["replica", "--script", "-"]);
    run_with(command, text)
}

#[test]
#[ignore = "slow"]
fn simulation_summary_counts_lost_writes() {
    let arguments = ["replica", "--seeds", "0..20", "--until", "10s", "--rule", "lowest", "--replication", "async"];
    let result = sim(&[&arguments[..], &["--json", "--check-determinism"]].concat()).expect(0);
    let all = json_lines(&result);
    let summary = all.last().unwrap();
    assert_eq!((&summary["seeds"], &summary["failed"]), (&json!(20), &json!(0)));
    for figure in ["acknowledged", "lost", "seen_and_gone", "rejected", "reads", "leaders", "whole_copies"] {
        assert!(summary[figure].as_u64().unwrap() > 5, "{figure} in {summary}");
    }
    for kind in ["loss", "dup", "delay", "partition", "crash", "pause", "disk", "operator"] {
        assert!(summary["faults"][kind].as_u64().unwrap() > 0, "{kind} in {summary}");
    }
    assert!(all[0]["draws"].as_str().unwrap().starts_with("rule lowest, async, "), "{}", all[0]);
    let words = sim(&arguments.map(|word| if word == "0..20" { "0..2" } else { word })).expect(0).stdout;
    let meter = words.lines().find(|line| line.contains(" writes acknowledged, ")).expect("the meter");
    assert!(meter.contains(" of them lost (") && meter.contains(" writes lost after a read; "), "{meter}");
}

#[test]
fn semi_sync_with_votes_loses_writes_only_without_majority() {
    let summary = |more: &[&str]| {
        let line = "replica --seeds 0..3 --until 3s --faults partition --rule vote --replication semi-sync --json";
        json_lines(&sim(&[&line.split(' ').collect::<Vec<_>>(), more].concat()).expect(0)).pop().unwrap()
    };
    let two_copies = summary(&["--min-replicas", "1"]);
    assert!(two_copies["lost"].as_u64().unwrap() > 0, "{two_copies}");
    let safe = summary(&[]);
    assert_eq!(safe["settings"]["min_replicas"], json!(["2"]));
    assert_eq!((&safe["lost"], &safe["seen_and_gone"]), (&json!(0), &json!(0)));
    assert!(safe["acknowledged"].as_u64().unwrap() > 100, "{safe}");
}

#[test]
fn summary_names_given_drawn_and_adjusted_settings() {
    let sweep = |options: &str| {
        sim(&format!("replica --seeds 0..9 --until 1ms --faults none --nodes 2 {options}")
            .split(' ')
            .collect::<Vec<_>>())
    };
    let drawn = sweep("--rule vote --min-replicas 0").expect(0);
    let settings = "settings: rule vote, replication async or sync, min-replicas 0, lag-timeout set or unset";
    assert_eq!((drawn.stdout.lines().last(), &*drawn.stderr), (Some(settings), ""));
    sweep("--min-replicas 2").expect(0).expect_stderr(&["lowers it to 1"]);
    sweep("--replication semi-sync --min-replicas 0").expect(2).expect_stderr(&["raise --min-replicas"]);
}

#[test]
fn options_override_randomly_chosen_settings() {
    let options = ["--rule", "vote", "--replication", "async", "--min-replicas", "1", "--lag-timeout", "200ms"];
    let first =
        sim(&[&["replica", "--seed", "5", "--until", "2s", "--nodes", "3"][..], &options].concat()).expect(0).stdout;
    let decided = "seed 5, 3 nodes: rule vote, async, min-replicas 1, lag timeout 200ms, ";
    assert!(first.starts_with(decided), "{first}");
    sim(&["replica", "--seed", "1", "--rule", "best"]).expect(2).expect_stderr(&["'best'", "lowest, highest, vote"]);
    sim(&["replica", "--seed", "1", "--replication", "half"]).expect(2).expect_stderr(&["'half'", "semi-sync"]);
    sim(&["replica", "--script", "-", "--rule", "vote"]).expect(2).expect_stderr(&["cannot be used with"]);
    sim(&["replica"]).expect(2).expect_stderr(&["netsim replica --help"]);
}

#[test]
fn script_prints_result_when_request_completes() {
    let text = "nodes 3 rule=vote replication=semi-sync\nrun 2000\nput 2 a x\nput 1 a x\nrun 100\nget 3 a 2\ndelete 1 a 7\nverify 1\n\
                run 500\nsnapshot 1\nrun 500\nstep-down 1 3\nrun 1000\nexpect 3 state=leader store=a=x\npromote 2\nrun 1000\n\
                expect 2 state=leader lacks=none\n";
    let all = json_lines(&script(text).expect(0));
    let results_of = |name: &str| {
        let of: Vec<_> =
            all.iter().filter(|response| response.get(name).is_some() && response.get("id").is_some()).collect();
        of.into_iter().map(|response| (response["ok"].clone(), response["line"].clone())).collect::<Vec<_>>()
    };
    assert_eq!(
        results_of("put"),
        [(json!(false), json!(3)), (json!(true), json!(5))],
        "2 does not lead, 1 waits for a copy"
    );
    assert_eq!(results_of("get"), [(json!(true), json!(6))]);
    assert_eq!(results_of("delete"), [(json!(false), json!(7))], "term 7 is not its own");
    assert_eq!(results_of("verify"), [(json!(true), json!(9))]);
    assert_eq!(results_of("snapshot"), [(json!(true), json!(11))]);
    assert_eq!(results_of("step-down"), [(json!(true), json!(13))]);
    assert_eq!(results_of("promote"), [(json!(true), json!(16))]);
    let verified = all.iter().find(|response| response.get("compared").is_some()).unwrap();
    assert_eq!((&verified["compared"], &verified["differ"]), (&json!(2), &json!([])));
}

#[test]
fn node_saves_conflicting_writes_before_rolling_them_back() {
    let text = "nodes 3 saves=by-hand\nrun 2000\nput 1 a before\nrun 100\nisolate 1\nput 1 a lost\nrun 16000\nput 2 b kept\n\
                run 100\nheal\nrun 8000\nexpect 1 is=diverged store=a=lost rejected=none\nsave 1\nrun 3000\n\
                expect 1 is=none store=a=before,b=kept rejected=a=lost lacks=a=lost\nsave 1\n";
    let all = json_lines(&script(text).expect(0));
    assert_eq!(all.last().unwrap()["error"], "node 1 has no rejected writes to save");
}

/// A script in which an isolated leader acknowledges a write and later follows another leader.
const LOSES_A_WRITE: &str =
    "nodes 3\nrun 2000\nput 1 a one\nrun 100\nisolate 1\nput 1 b two\nrun 16000\nput 2 c three\nheal\nrun 8000\n";

#[test]
fn lost_write_is_reported_at_end_of_script() {
    let result = script(LOSES_A_WRITE).expect(0);
    assert!(json_lines(&result).iter().all(|response| response.get("lost").is_none()), "{}", result.stdout);
    assert_eq!(
        result.stderr,
        "lost: n1 acknowledged b=two (offset 3, term 1), and no running node has it; it is in the rejected writes of n1\n"
    );
    let kept = script("nodes 3\nrun 2000\nput 1 a one\nrun 100\n").expect(0);
    assert_eq!(kept.stderr, "");
}

#[test]
fn json_output_reports_lost_write_in_last_line() {
    let mut command = netsim();
    command.args(["replica", "--script", "-", "--json"]);
    let result = run_with(command, LOSES_A_WRITE).expect(0);
    assert_eq!(result.stderr, "");
    let lost = &json_lines(&result).pop().unwrap()["lost"];
    assert_eq!(
        (lost.as_array().map(Vec::len), &lost[0]["write"], &lost[0]["id"]),
        (Some(1), &json!("b=two"), &json!(1))
    );
    assert_eq!((&lost[0]["offset"], &lost[0]["term"]), (&json!(3), &json!(1)));
    assert_eq!((&lost[0]["rejected"], &lost[0]["stopped"]), (&json!([1]), &json!([])));
}

#[test]
fn write_counts_as_lost_if_only_stopped_nodes_have_it() {
    let text = "nodes 3\nrun 2000\nisolate 1\nput 1 a one\ncrash 1\nrun 16000\n";
    script(text).expect(0).expect_stderr(&["lost: n1 acknowledged a=one", "and only stopped nodes have it: n1"]);
    let all_stopped = script(&format!("{text}crash 2\ncrash 3\n")).expect(0);
    assert_eq!(all_stopped.stderr, "", "a write is not lost while no node runs");
}

#[test]
fn script_exit_code_shows_kind_of_failure() {
    script("nodes 3\nrun 2000\nexpect 1 state=follower\n").expect(1).expect_stderr(&["line 3", "state=leader"]);
    script("nodes 3 rule=best\n").expect(2).expect_stderr(&["rule=lowest|highest|vote"]);
    script("nodes 3\nput 1 a\n").expect(2).expect_stderr(&["put N KEY VALUE"]);
    script("nodes 3\nfire 1 snapshot\n").expect(2).expect_stderr(&["election|heartbeat|resend|note"]);
    script("nodes 3\nrun 99999999\n").expect(2).expect_stderr(&["up to an hour"]);
    script("nodes 3\npromote 1 gently\n").expect(2).expect_stderr(&["gently", "promote N [force]"]);
}

/// A script in which node 3 is cut off from the network and becomes a second leader. Meanwhile, the other nodes accept two writes.
const ISOLATED_LEADER: &str =
    "nodes 3 replication=async rule=lowest\nrun 8000\nisolate 3\nput 1 a one\nput 1 b two\nrun 8000\n";

#[test]
fn no_write_is_lost_when_isolated_leader_reconnects() {
    script(&format!(
        "{ISOLATED_LEADER}snapshot 1\nsnapshot 2\nrun 100\nheal\nrun 8000\nexpect 3 lacks=none store=a=one,b=two\n"
    ))
    .expect(0);
    script(&format!("{ISOLATED_LEADER}heal\nrun 8000\nexpect 1 lacks=none store=a=one,b=two\n")).expect(0);
}

#[test]
fn wiped_leader_recovers_data_from_its_peers() {
    let alone =
        "nodes 3 replication=async rule=lowest\nrun 8000\nput 1 a one\nrun 1000\nisolate 1\nwipe 1\nrun 20000\n";
    script(&format!("{alone}heal\nrun 9000\nexpect 1 lacks=none store=a=one\nexpect 2 store=a=one\n")).expect(0);
}
