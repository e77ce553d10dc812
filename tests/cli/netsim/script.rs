//! Tests the output of each `netsim raft` script command, and the error messages for invalid scripts.

use serde_json::{Value, json};

use super::{json_lines, script, sim};
use crate::common::{netsim, run_with};

/// A script that starts three nodes and elects node 1 as the leader.
const ELECTED: &str = "nodes 3\nfire 1 election\ndeliver all\n";

/// Elects node 1 as the leader, and then runs the script `text`. Returns only the output of `text`.
fn after_election(text: &str) -> Vec<Value> {
    let mut all = json_lines(&script(&format!("{ELECTED}{text}")).expect(0));
    all.split_off(3)
}

#[test]
fn state_command_prints_every_field() {
    let state = &after_election("propose 1 x\ndeliver all\nstate 1\n")[2];
    for (field, value) in [
        ("id", json!(1)),
        ("up", json!(true)),
        ("state", json!("leader")),
        ("term", json!(1)),
        ("leader", json!(1)),
        ("voted_for", json!(1)),
        ("commit", json!(2)),
        ("applied", json!(2)),
        ("first", json!(1)),
        ("last", json!(2)),
        ("members", json!([1, 2, 3])),
    ] {
        assert_eq!(state[field], value, "{field} in {state}");
    }
    assert_eq!(state["log"][1]["index"], 2);
    assert_eq!(state["log"][1]["term"], 1);
    assert_eq!(state["log"][1]["data"], "x");
}

#[test]
fn state_command_prints_all_nodes_by_default() {
    let ids: Vec<_> = after_election("state\n").iter().map(|state| state["id"].clone()).collect();
    assert_eq!(ids, [1, 2, 3]);
}

#[test]
fn propose_command_returns_log_index_or_error() {
    let all = after_election("propose 1 x\npropose 2 y\n");
    assert_eq!((&all[0]["propose"], &all[0]["index"], &all[0]["term"]), (&json!("x"), &json!(2), &json!(1)));
    assert_eq!((&all[1]["ok"], &all[1]["error"], &all[1]["leader"]), (&json!(false), &json!("not leader"), &json!(1)));
}

#[test]
fn read_completes_after_majority_confirms_leader() {
    let all = after_election("propose 1 x\ndeliver all\nread 1\ndeliver all\n");
    assert_eq!(all[2]["waiting"], true);
    let read = &all[4];
    assert_eq!((&read["id"], &read["read"], &read["index"]), (&json!(1), &json!(["x"]), &json!(2)));
}

#[test]
fn pending_messages_are_listed_oldest_first() {
    let all = json_lines(&script("nodes 3 prevote=off\nfire 2 election\npending\n").expect(0));
    let links: Vec<_> =
        all.iter().filter(|a| !a["type"].is_null()).map(|a| (a["from"].clone(), a["to"].clone())).collect();
    assert_eq!(links, [(json!(2), json!(1)), (json!(2), json!(3))]);
    assert_eq!((&all[2]["type"], &all[2]["term"]), (&json!("request_vote"), &json!(1)));
    assert_eq!(all.last().unwrap()["in_flight"], 2);
}

#[test]
fn script_continues_after_failed_command() {
    let all =
        after_election("crash 2\npropose 2 x\ncrash 2\nrestart 1\nfire 2 election\nfire 3 heartbeat\nrestart 2\n");
    let oks: Vec<_> = all.iter().map(|response| response["ok"].as_bool().unwrap()).collect();
    assert_eq!(oks, [true, false, false, false, false, false, true]);
    assert!(all[1]["error"].as_str().unwrap().contains("node 2 is down"));
}

#[test]
fn script_error_message_quotes_invalid_line() {
    for (text, expected) in [
        ("nodes 3\n\n# good so far\nfrie 1 election\n", vec!["line 4", "frie 1 election", "unknown command 'frie'"]),
        ("fire 1 election\n", vec!["line 1", "start it with 'nodes COUNT'"]),
        ("nodes 3\nfire 4 election\n", vec!["line 2", "no node 4"]),
        ("nodes 3\nnodes 3\n", vec!["line 2", "only its first command can be 'nodes'"]),
        ("nodes 0\n", vec!["line 1", "'0'"]),
        ("nodes 3\nelapse 99999999999\n", vec!["line 2", "up to an hour"]),
    ] {
        script(text).expect(2).expect_stderr(&expected);
    }
    sim(&["raft", "--script", "/nonexistent.netsim"]).expect(2).expect_stderr(&["/nonexistent.netsim"]);
    script(&format!("nodes 1\npropose 1 {}\n", "x".repeat(70_000))).expect(2).expect_stderr(&["line 2", "longer than"]);
}

#[test]
fn script_error_does_not_discard_earlier_output() {
    let all = json_lines(&script("nodes 3\nstate 1\nnonsense\n").expect(2));
    assert_eq!(all[1]["id"], 1);
}

#[test]
fn script_can_advance_clock_of_single_node() {
    let all = json_lines(&script("nodes 3\nelapse 400 2\nstate\n").expect(0));
    let states: Vec<_> = all[2..].iter().map(|state| state["state"].clone()).collect();
    assert_eq!(states, ["follower", "candidate", "follower"]);
}

#[test]
fn live_leader_can_be_replaced_if_quorum_check_is_disabled() {
    let elect_another = "fire 2 election\ndeliver all\nstate 2\n";
    let sticky = script(&format!("nodes 3 prevote=off\nfire 1 election\ndeliver all\n{elect_another}")).expect(0);
    assert_eq!(json_lines(&sticky).last().unwrap()["state"], "candidate");
    let off = script(&format!("nodes 3 prevote=off checkquorum=off\nfire 1 election\ndeliver all\n{elect_another}"));
    assert_eq!(json_lines(&off.expect(0)).last().unwrap()["state"], "leader");
}

#[test]
fn new_member_is_promoted_to_voter_after_catching_up() {
    let text = "add 4\ndeliver all\nfire 1 heartbeat\ndeliver all\nfire 1 heartbeat\ndeliver all\nstate 4\n";
    let all = after_election(text);
    let state = all.last().unwrap();
    assert_eq!((&state["members"], &state["learners"]), (&json!([1, 2, 3, 4]), &json!([])));
}

#[test]
fn snapshot_command_compacts_log_without_losing_data() {
    let all = after_election("propose 1 a\npropose 1 b\ndeliver all\nsnapshot 1\ncrash 1\nrestart 1\nstate 1\n");
    let state = all.last().unwrap();
    assert_eq!((&state["first"], &state["last"], &state["log"]), (&json!(4), &json!(3), &json!([])));
    assert_eq!((&state["data"], &state["commit"]), (&json!(["a", "b"]), &json!(3)));
}

#[test]
fn failed_script_assertion_prints_actual_values() {
    let good =
        "expect 1 state=leader term=1 leader=n1 voted_for=1 data=\nexpect n2 leader=1 members=n1,n2,n3 read=waits\n";
    let oks: Vec<_> = after_election(good).iter().map(|response| response["ok"].clone()).collect();
    assert_eq!(oks, [json!(true), json!(true)]);
    let result = script(&format!("{ELECTED}expect 2 state=leader term=1 last=7\nstate 1\n")).expect(1);
    let result = result
        .expect_stderr(&["line 4, \"expect 2 state=leader", "n2 has state=follower last=1, not state=leader last=7"]);
    let last = json_lines(&result).pop().unwrap();
    assert_eq!((&last["ok"], &last["line"], &last["id"]), (&json!(false), &json!(4), &json!(2)));
    assert_eq!(last["found"], json!({ "state": "follower", "last": "1" }));
    assert_eq!(last["expected"], json!({ "state": "leader", "last": "7" }));
    let read_script =
        "nodes 1\nfire 1 election\npropose 1 set x 1\npropose 1 y\nread 1\nexpect 1 read=set x 1,y commit=3\n";
    script(read_script).expect(0);
    script("nodes 3\nfire 1 election\nexpect 1 state=candidate pre_vote=true term=0\n").expect(0);
}

/// Shows why a node that has lost its disk must not vote.
#[test]
fn two_leaders_are_elected_if_wiped_node_votes_again() {
    let first =
        "nodes 3 prevote=off checkquorum=off\nfire 1 election\ndeliver 1 2\ndeliver 2 1\nexpect 1 state=leader\n";
    let second = "fire 3 election\ndeliver 3 2\ndeliver 2 3\n";
    script(&format!("{first}{second}expect 1 state=leader\nexpect 3 state=candidate\n")).expect(0);
    let result = script(&format!("{first}wipe 2\nexpect 2 up=true term=0 voted_for=none last=0\n{second}")).expect(1);
    result.expect_stderr(&["line 10", "election safety: n1 and n3 were both elected"]);
}

#[test]
fn script_can_select_messages_by_type() {
    let all = after_election("propose 1 x\nfire 1 heartbeat\ndeliver 1 2 heartbeat\npending\n");
    let kinds: Vec<_> = all.iter().filter(|a| a["from"] == 1 && a["to"] == 2).map(|a| a["entries"].clone()).collect();
    assert_eq!((kinds.len(), kinds[0].as_array().unwrap().len()), (1, 1), "the append is still in flight: {all:?}");
    let all = after_election("propose 1 x\nfire 1 heartbeat\ndrop 1 2 append_entries 2\ndeliver 1 2 heartbeat\n");
    assert_eq!((&all[2]["messages"], &all[3]["messages"]), (&json!(2), &json!(0)));
}

#[test]
fn options_can_be_set_per_node() {
    let text = "nodes 3 prevote=off n2:prevote=on\nfire 1 election\nfire 2 election\n\
        expect 1 pre_vote=false term=1\nexpect 2 pre_vote=true term=0\n\
        crash 2\nrestart 2 prevote=off\nfire 2 election\nexpect 2 pre_vote=false term=1\n\
        crash 2\nrestart 2\nfire 2 election\nexpect 2 pre_vote=false term=2\n";
    script(text).expect(0);
}

#[test]
fn progress_command_prints_state_of_each_follower() {
    let all = after_election("cut 1 3\npropose 1 x\ndeliver all\nprogress 1\nprogress 2\n");
    let known = |peer: usize| all.iter().find(|response| response["peer"] == peer).unwrap();
    assert_eq!((&known(2)["match_index"], &known(2)["next_index"]), (&json!(2), &json!(3)));
    assert_eq!((&known(3)["match_index"], &known(3)["id"]), (&json!(1), &json!(1)));
    assert_eq!(known(2)["flow"], "replicate");
    let refused = all.last().unwrap();
    assert_eq!((&refused["error"], &refused["leader"]), (&json!("not leader"), &json!(1)));
}

#[test]
fn trace_replaces_normal_output_if_written_to_stdout() {
    let mut command = netsim();
    command.args(["raft", "--script", "-", "--trace", "-"]);
    let trace = run_with(command, format!("{ELECTED}state\nexpect 1 state=leader\n")).expect(0);
    let lines = json_lines(&trace);
    assert_eq!(lines[0]["event"], "trace");
    assert!(lines.iter().all(|line| line["event"].is_string()), "{}", trace.stdout);
    let mut command = netsim();
    command.args(["draw", "-"]);
    assert!(run_with(command, trace.stdout).expect(0).stdout.contains("leader, term 1"));
    let seed = sim(&["raft", "--seed", "3", "--until", "1s", "--trace", "-"]).expect(0);
    assert_eq!(json_lines(&seed)[0]["event"], "trace");
    let mut command = netsim();
    command.args(["raft", "--script", "-", "--trace", "-"]);
    let failed = run_with(command, "nodes 3\nexpect 1 term=7\n")
        .expect(1)
        .expect_stderr(&["line 2, \"expect 1 term=7\": n1 has term=0, not term=7"]);
    assert_eq!(json_lines(&failed)[0]["event"], "trace", "what happened until then");
}

#[test]
fn messages_travel_while_time_passes() {
    let start = "nodes 4 prevote=off\nfire 1 election\n";
    assert_eq!(json_lines(&script(&format!("{start}pending\n")).expect(0))[3]["msg"], 2);
    let travel = "lose 1\ndelay 2 10\npass 14\nexpect 4 term=0\npass 1\nexpect 4 term=1\nexpect 3 term=0\n\
        pass 10\nexpect 3 term=1\nexpect 2 term=0\n";
    script(&format!("{start}{travel}")).expect(0);
}

#[test]
fn paused_leader_is_replaced_and_handles_its_messages_later() {
    let all = after_election(
        "pause 1\npropose 1 x\npass 1000\ndeliver all\nexpect 1 state=leader term=1\n\
        resume 1\ndeliver all\nexpect 1 state=follower term=3\n",
    );
    assert_eq!(all[1]["error"], "node 1 is paused");
}

#[test]
fn hash_depends_on_events_and_not_on_lines() {
    let hash = after_election("propose 1 x\npass 100\nhash\n")[2]["trace_hash"].as_str().unwrap().to_owned();
    after_election(&format!("propose n1 x\npass 7\nstate\npass 93\nhash {hash}\n"));
    script(&format!("{ELECTED}propose 1 y\npass 100\nhash {hash}\n"))
        .expect(1)
        .expect_stderr(&["the run has trace_hash="]);
}

/// Only `scripts/checks/mutants.sh` runs this test. The test needs a safety violation, so that script injects a bug into Raft.
#[test]
#[cfg(feature = "mutants")]
fn violation_exits_1_and_names_line_command_and_property() {
    let result = script("nodes 3 prevote=off\nfire 1 election\ncut 1 2\n# and now another\nfire 2 election\nstate\n");
    let result = result.expect(1).expect_stderr(&["line 5", "election safety"]);
    let violation = json_lines(&result).pop().unwrap();
    assert_eq!((&violation["line"], &violation["command"]), (&json!(5), &json!("fire 2 election")));
    assert!(violation["violation"].as_str().unwrap().contains("election safety"), "{violation}");
}
