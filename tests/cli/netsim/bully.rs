//! Tests the random simulations, scripts and pictures of `netsim bully`.

use serde_json::json;

use super::{json_lines, sim};
use crate::common::{ProcessResult, netsim, run_with};

fn script(text: &str) -> ProcessResult {
    let mut command = netsim();
    command.args(["bully", "--script", "-"]);
    run_with(command, text)
}

#[test]
#[ignore = "slow"]
fn simulation_injects_every_kind_of_fault() {
    let result = sim(&[
        "bully",
        "--seeds",
        "0..20",
        "--until",
        "10s",
        "--quorum",
        "--rule",
        "lowest",
        "--json",
        "--check-determinism",
    ])
    .expect(0);
    let all = json_lines(&result);
    let summary = all.last().unwrap();
    assert_eq!((&summary["seeds"], &summary["failed"]), (&json!(20), &json!(0)));
    for figure in ["elections", "leaders", "commands"] {
        assert!(summary[figure].as_u64().unwrap() > 20, "{figure} in {summary}");
    }
    for kind in ["loss", "dup", "delay", "partition", "crash", "pause", "disk", "resign"] {
        assert!(summary["faults"][kind].as_u64().unwrap() > 0, "{kind} in {summary}");
    }
    assert!(all[0]["draws"].as_str().unwrap().starts_with("rule lowest, quorum on, sticky o"), "{}", all[0]);
}

#[test]
fn split_brain_is_allowed_if_quorum_is_disabled() {
    let result =
        sim(&["bully", "--seeds", "0..10", "--until", "10s", "--quorum=off", "--faults", "partition", "--json"])
            .expect(0);
    assert!(json_lines(&result).pop().unwrap()["double_leader_ms"].as_u64().unwrap() > 100);
}

#[test]
fn explicit_options_override_random_settings() {
    let first = sim(&["bully", "--seed", "5", "--until", "2s", "--sticky=off", "--nodes", "3"]).expect(0).stdout;
    assert!(first.starts_with("seed 5, 3 nodes: rule ") && first.contains("sticky off"), "{first}");
    sim(&["bully", "--seed", "1", "--rule", "best"]).expect(2).expect_stderr(&["'best'", "highest and lowest"]);
    sim(&["bully", "--seed", "1", "--quorum=maybe"]).expect(2).expect_stderr(&["maybe"]);
    sim(&["bully", "--script", "-", "--sticky"]).expect(2).expect_stderr(&["cannot be used with"]);
    sim(&["bully"]).expect(2).expect_stderr(&["netsim bully --help"]);
}

#[test]
fn script_can_print_full_state_of_node() {
    let all = json_lines(&script("nodes 3 quorum=on\nelapse 500 3\ndeliver all\nstate 3\nstate 1\n").expect(0));
    assert_eq!(
        all[3],
        json!({"id": 3, "up": true, "state": "leader", "term": 1, "leader": 3, "promised": 3, "leads_until_ms": 1500, "alive": [1, 2]})
    );
    assert_eq!(
        (&all[4]["state"], &all[4]["leader"], &all[4]["leads_until_ms"]),
        (&json!("follower"), &json!(3), &json!(null))
    );
}

#[test]
fn leader_hands_over_only_after_its_child_process_exits() {
    let all = script(
        "nodes 3 quorum=on\ndeliver all\nelapse 500\ndeliver all\nexpect 3 state=leader\nresign 2\nended 3\nresign 3\n\
         expect 3 state=leaving\nended 3\ndeliver all\nexpect 1 leader=n2\nexpect 2 state=leader term=2\ncrash 2\nresign 2\n",
    );
    let all = json_lines(&all.expect(0));
    let refused: Vec<_> =
        all.iter().filter(|a| a["ok"] == false).map(|a| (a["line"].clone(), a["error"].clone())).collect();
    assert_eq!(
        refused,
        [
            (json!(6), json!("not leader")),
            (json!(7), json!("node 3 is not waiting for its command to end")),
            (json!(15), json!("node 2 is down")),
        ]
    );
    assert_eq!(all[5]["leader"], 3, "{}", all[5]);
}

#[test]
fn vote_is_not_sent_before_it_is_on_disk() {
    let text = "nodes 3 quorum=on\nhold-disk 1\nelapse 500 3\ndeliver 3 1 election\ndeliver 1 3 willing\ndeliver 3 1 claim\n\
        expect 1 term=1 promised=3 durable=0\ndeliver 1 3 promise\nexpect 3 state=candidate\ncrash 1\nrestart 1\n\
        expect 1 term=0 promised=none durable=all\n";
    script(text).expect(0);
}

#[test]
fn simulator_detects_split_brain_after_node_loses_its_disk() {
    let text = "nodes 3 quorum=on\nelapse 500 3\ndeliver 3 1 election\ndeliver 1 3 willing\ndeliver 3 1 claim\ndeliver 1 3 promise\n\
        expect 3 state=leader term=1\nwipe 1\nelapse 500 2\ndeliver 2 1 election\ndeliver 1 2 willing\nfire 2 silence\n\
        deliver 2 1 claim\ndeliver 1 2 promise\n";
    script(text).expect(1).expect_stderr(&["line 14", "one leader per term"]);
}

#[test]
fn script_error_lists_valid_choices() {
    for (line, expected) in [
        ("propose 1 x", "unknown command 'propose'. The commands are nodes, fire, "),
        ("fire 1 election", "'election' is not a timer (usage: fire N silence|heartbeat)"),
        ("deliver 1 2 append_entries", "The types are election, answer, "),
        ("expect 1 commit=1", "The fields are up, state, term, leader, promised"),
        ("restart 1 rule=best", "unknown option 'rule=best'. The options are rule=highest|lowest"),
        ("resign", "an argument is missing (usage: resign N)"),
        ("ended 9", "there is no node 9. The nodes are 1, 2, 3"),
    ] {
        script(&format!("nodes 3\n{line}\n")).expect(2).expect_stderr(&["stdin, line 2", expected]);
    }
}

#[test]
fn picture_shows_bully_role_and_message_names() {
    let mut command = netsim();
    command.args(["bully", "--script", "-", "--trace", "-"]);
    let trace = run_with(command, "nodes 3 quorum=on\nelapse 500 3\ndeliver all\nresign 3\n").expect(0).stdout;
    let mut command = netsim();
    command.args(["draw", "-"]);
    let svg = run_with(command, trace).expect(0).stdout;
    for part in [
        ">leaving<",
        "leader, term 1",
        "election from n3 to n1: term 0",
        "claim<tspan",
        "promise<tspan",
        "coordinator<tspan",
    ] {
        assert!(svg.contains(part), "no {part} in:\n{svg}");
    }
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("run.jsonl").to_str().unwrap().to_owned();
    sim(&["bully", "--seed", "5", "--until", "10s", "--trace", &path]).expect(0);
    assert!(sim(&["draw", &path]).expect(0).stdout.contains("leader"));
}
