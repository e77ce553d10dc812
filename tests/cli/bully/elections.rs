//! Tests of `bully-elect` elections while nodes start, stop or are partitioned.

use serde_json::Value;

use crate::common::electors::{Electors, TIMES};
use crate::common::http::{self, Http, request};
use crate::common::{Process, bully_elect, data_dir, eventually, run};

fn flags(more: &[&'static str]) -> Vec<&'static str> {
    TIMES.iter().chain(more).copied().collect()
}

/// Waits until the latest `leader` event of node `id` names `leader`, and returns that event.
#[track_caller]
fn wait_for_leader_event(electors: &Electors, id: u64, leader: u64) -> Value {
    eventually(&format!("{id} to tell that {leader} leads"), || {
        let events = electors.node(id).process.out.events();
        let last = events.iter().rfind(|event| event["event"] == "leader").cloned();
        last.filter(|last| last["leader"] == leader).ok_or_else(|| format!("{events:?}"))
    })
}

#[test]
fn running_node_with_highest_id_becomes_leader() {
    let mut electors = Electors::of(3, &flags(&["--no-quorum"])).started();
    let first = electors.wait_for(3);
    electors.kill(3);
    let second = electors.wait_for(2);
    assert!(second > first, "{first} {second}");
    electors.start(3);
    let third = electors.wait_for(3);
    assert!(third > second, "{second} {third}");
    let back = wait_for_leader_event(&electors, 2, 3);
    assert!(back["term"].as_u64() >= Some(third), "{back}");
    let events = electors.node(2).process.out.events();
    // Node 2 can also lead before 3 has started, and announces itself again if it sees a higher term.
    let led =
        |event: &&Value| event["event"] == "leader" && event["leader"] == 2 && event["term"].as_u64() > Some(first);
    let reason = events.iter().find(led).expect("it led")["reason"].clone();
    assert!(["heartbeat-timeout", "lower-id-asked"].contains(&reason.as_str().unwrap()), "who noticed first: {reason}");
    for name in ["election", "peer_up", "peer_down", "step_down"] {
        assert!(events.iter().any(|event| event["event"] == name), "{name}: {events:?}");
    }
}

#[test]
fn lowest_id_becomes_leader_if_configured() {
    let mut electors = Electors::of(3, &flags(&["--rule", "lowest"])).started();
    electors.wait_for(1);
    electors.kill(1);
    electors.wait_for(2);
    electors.start(1);
    electors.wait_for(1);
    wait_for_leader_event(&electors, 3, 1);
}

#[test]
fn former_leader_does_not_take_over_in_sticky_mode() {
    assert_keeps_successor(&["--sticky", "--no-quorum"]);
}

#[test]
fn former_leader_does_not_take_over_in_sticky_quorum_mode() {
    assert_keeps_successor(&["--sticky"]);
}

fn assert_keeps_successor(more: &[&'static str]) {
    let mut electors = Electors::of(3, &flags(more)).started();
    let (first, _) = electors.leader_among(&[1, 2, 3]);
    electors.kill(first);
    let others: Vec<_> = electors.ids().into_iter().filter(|id| *id != first).collect();
    let (next, term) = electors.leader_among(&others);
    electors.start(first);
    let now = electors.leader_among(&[1, 2, 3]);
    assert_eq!(now, (next, term), "{}", electors.node(next).process.out.text());
}

#[test]
fn partitioned_leader_steps_down_in_quorum_mode() {
    let electors = Electors::of(3, &TIMES).started();
    let first = electors.wait_for(3);
    electors.cut(3, &[1, 2]);
    let (next, second) = electors.leader_among(&[1, 2]);
    assert_eq!(next, 2);
    assert!(second > first);
    let alone = eventually("3 to notice", || {
        let status = electors.status(3).map_err(|error| error.to_string())?;
        if status["leaderId"].is_null() { Ok(status) } else { Err(status.to_string()) }
    });
    assert!(["candidate", "follower"].contains(&alone["role"].as_str().unwrap()), "{alone}");
    assert_eq!(http::get(electors.addr(3), "/leader").unwrap().status, 503);
    assert_eq!(http::get(electors.addr(3), "/health").unwrap().status, 503);
    assert_eq!(http::get(electors.addr(2), "/leader").unwrap().expect(200).json()["leaderId"], 2);
    electors.cut(3, &[]);
    let third = electors.wait_for(3);
    assert!(third > second);
    let down = electors.node(3).process.out.event("step_down");
    assert_eq!((&down["reason"], &down["term"]), (&"lost-quorum".into(), &first.into()));
}

#[test]
fn paused_leader_does_not_claim_leadership_after_resuming() {
    let electors = Electors::of(3, &TIMES).started();
    let term = electors.wait_for(3);
    let mut connections: Vec<_> = (0..4).map(|_| Http::connect(electors.addr(3)).unwrap()).collect();
    for connection in &mut connections {
        connection.request("GET", "/leader", &[], b"").unwrap().expect(200);
    }
    electors.node(3).process.signal("STOP");
    electors.leader_among(&[1, 2]);
    for connection in &mut connections {
        connection.send(request("GET", "/leader", &[], b"")).unwrap();
    }
    electors.node(3).process.signal("CONT");
    // After resuming, node 3 must respond with 503 until it is re-elected. The re-election may finish between the four responses. It
    // cannot finish before the first response, because an election takes two rounds of messages.
    let responses: Vec<_> = connections.iter_mut().map(|connection| connection.read_response(false).unwrap()).collect();
    assert_eq!(responses[0].status, 503, "{responses:?}");
    for response in &responses {
        assert!(response.status == 503 || response.json()["term"].as_u64() > Some(term), "{responses:?}, {term}");
    }
}

#[test]
fn partition_causes_two_leaders_if_quorum_is_off() {
    let electors = Electors::of(3, &flags(&["--no-quorum"])).started();
    electors.wait_for(3);
    electors.cut(1, &[3]);
    electors.cut(2, &[3]);
    electors.cut(3, &[1, 2]);
    assert_eq!(electors.leader_among(&[1, 2]).0, 2);
    assert_eq!(electors.leader_among(&[3]).0, 3);
    for id in 1..=3 {
        electors.cut(id, &[]);
    }
    electors.wait_for(3);
}

#[test]
fn term_increases_after_all_nodes_restart() {
    let mut electors = Electors::of(3, &TIMES).started();
    let before = electors.wait_for(3);
    electors.kill(1);
    electors.kill(2);
    let down = electors.node(3).process.out.event("step_down");
    assert_eq!(down["reason"], "lost-quorum");
    electors.kill(3);
    for id in 1..=3 {
        electors.start(id);
    }
    assert!(electors.wait_for(3) > before);
}

#[test]
fn leader_hands_over_immediately_on_shutdown() {
    // The timeout is longer than the test waits.
    let mut electors =
        Electors::of(3, &["--heartbeat", "100ms", "--timeout", "10m", "--grace", "300ms", "--no-quorum"]).started();
    for id in electors.ids() {
        eventually("links to both peers", || {
            let peers = electors.status(id).unwrap()["peers"].take();
            if peers[0]["connected"] == true && peers[1]["connected"] == true { Ok(()) } else { Err(peers) }
        });
    }
    electors.wait_for(3);
    assert_eq!(electors.stop(3), Some(0));
    electors.wait_for(2);
}

#[test]
fn node_exits_if_its_directory_is_lost() {
    let mut electors = Electors::of(1, &flags(&["--quorum"])).started();
    std::fs::rename(electors.dir().join("1.bully"), electors.dir().join("gone")).unwrap();
    let process = &mut electors.node_mut(1).process;
    process.err.line_with("deleted, moved or replaced");
    assert_eq!(process.wait_for_exit().code(), Some(6));
}

#[test]
fn misconfigured_node_is_rejected_with_reason() {
    for more in [&["--no-quorum"][..], &[]] {
        assert_rejects_newcomers(&flags(more));
    }
}

/// Starts a cluster with `flags`, and checks that it rejects new nodes with a wrong ID or wrong settings.
fn assert_rejects_newcomers(flags: &[&str]) {
    let electors = Electors::of(3, flags).started();
    electors.wait_for(3);
    let dir = data_dir();
    // Runs a node with the same peers as node 3 and with the options in `changed`.
    let peer = |id: u64| format!("{id}={}", electors.addr(id));
    let newcomer = |changed: &[&str]| {
        let mut command = bully_elect();
        command.args(["--listen", "127.0.0.1:0", "--peer", &peer(1), "--peer", &peer(2)]).args(changed);
        command.args(flags.iter().filter(|flag| **flag == "--no-quorum")).current_dir(dir.path());
        let ready = dir.path().join("ready");
        let result = run({
            command.arg("--ready-file").arg(&ready);
            command
        });
        assert!(!ready.exists(), "it is not ready");
        let refused = result.expect(5);
        assert!(!refused.stderr.contains("trying again"), "{}", refused.stderr);
        refused
    };
    let twice = newcomer(&[&["--id", "3"][..], &TIMES].concat());
    twice.expect_stderr(&[
        "refuses this node",
        "there are two nodes 3",
        &electors.addr(3).to_string(),
        "an id of its own",
    ]);
    let slower = ["--id", "3", "--heartbeat", "200ms", "--timeout", "2s", "--grace", "300ms"];
    newcomer(&slower).expect_stderr(&["the settings of 3 are not those of", "heartbeat is 200ms there and 100ms here"]);
    newcomer(&[&["--id", "3", "--rule", "lowest"][..], &TIMES].concat())
        .expect_stderr(&["rule is lowest there and highest here"]);
    newcomer(&[&["--id", "4"][..], &TIMES].concat())
        .expect_stderr(&["4 is none of the peers of", "check --peer of both"]);
    if !flags.contains(&"--no-quorum") {
        return;
    }
    let longer = ["--id", "3", "--heartbeat", "100ms", "--timeout", "3s", "--grace", "300ms"];
    newcomer(&longer).expect_stderr(&["timeout is 3s there and 2s here"]);
    newcomer(&[&["--id", "3"][..], &TIMES, &["--sticky"]].concat())
        .expect_stderr(&["pass --sticky or --take-over to all nodes"]);
    let mut swapped = bully_elect();
    let wrong = [format!("1={}", electors.addr(2)), format!("2={}", electors.addr(1))];
    swapped.args(["--id", "3", "--listen", "127.0.0.1:0", "--peer", &wrong[0], "--peer", &wrong[1]]).args(flags);
    run(swapped).expect(5).expect_stderr(&["refuses this node: this is", "check --peer of 3"]);
    electors.wait_for(3);
}

#[test]
fn node_exits_if_its_id_belongs_to_another_node() {
    let mut electors = Electors::of(2, &flags(&["--no-quorum", "--take-over"])).with_command(&["sleep", "1000"]);
    electors.start(1);
    let mut twin = bully_elect();
    twin.args(["--id", "2", "--listen", "127.0.0.1:0", "--json", "--peer", &format!("1={}", electors.addr(1))])
        .args(TIMES);
    twin.args(["--no-quorum", "--take-over", "--", "sleep", "1000"]);
    let mut twin = Process::start(twin);
    electors.start(2);
    assert_eq!(twin.wait_for_exit().code(), Some(5));
    let stderr = twin.err.text();
    assert!(stderr.contains("there are two nodes 2") && stderr.contains(&electors.addr(1).to_string()), "{stderr}");
    let events = twin.out.events();
    let count = |name: &str| events.iter().filter(|event| event["event"] == name).count();
    assert_eq!(count("command_started"), count("command_ended"), "{events:?}");
    electors.wait_for(2);
    let status = electors.status(2).unwrap();
    assert_eq!(status["role"], "leader", "{status}");
}

#[test]
fn wiped_node_is_replaced_without_downtime() {
    let mut electors = Electors::of(3, &TIMES).started();
    let term = electors.wait_for(3);
    let request_replace =
        |electors: &Electors, id| http::send_request(electors.addr(id), "POST", "/replace", "{\"id\":1}").unwrap();
    assert_eq!(request_replace(&electors, 2).status, 409, "it is running");
    electors.kill(1);
    std::fs::remove_dir_all(electors.dir().join("1.bully")).unwrap();
    for id in [2, 3] {
        eventually("that the node counts as down", || {
            let response = request_replace(&electors, id);
            if response.status == 200 { Ok(()) } else { Err(format!("{response:?}")) }
        });
    }
    electors.start(1);
    eventually("that node 1 takes part again", || match electors.status(1) {
        Ok(status) if status["leaderId"] == 3 && status["term"] == term => Ok(()),
        status => Err(format!("{status:?}")),
    });
    assert_eq!(electors.leader_among(&[1, 2, 3]), (3, term), "node 3 leads all the time");
    electors.kill(2);
    let one_and_three = || {
        let events = electors.node(3).process.out.events();
        let is_down = events.iter().any(|event| event["event"] == "peer_down" && event["peer"] == 2);
        if is_down { Ok(()) } else { Err(format!("{events:?}")) }
    };
    eventually("that 2 counts as down", one_and_three);
    assert_eq!(electors.leader_among(&[1, 3]), (3, term));
}
