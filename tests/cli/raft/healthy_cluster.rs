//! Tests that all nodes of a healthy Raft cluster serve requests and return the same results.

use serde_json::{Value, json};

use crate::common::cluster::{Cluster, reserve_port, status};
use crate::common::http::{self, set_body};
use crate::common::system::{has_proc, proc};
use crate::common::{TestNode, data_dir, eventually, node_in, raft_ctl, run};

#[test]
fn write_is_immediately_visible_on_all_nodes() {
    let cluster = Cluster::of_three();
    let leader = cluster.leader();
    for round in 0..4 {
        for writer in 0..3 {
            let key = format!("key/{writer}");
            let value = format!("value {round}");
            let written = cluster.node(writer).request("POST", "/kv", &set_body(&key, &value)).expect(200).json();
            let path = format!("/kv/{}", http::encoded(&key));
            for reader in 0..3 {
                let read = cluster.node(reader).get(&path).expect(200).json();
                assert_eq!(read, written, "written through node {writer}, read through node {reader}");
                assert_eq!(cluster.node(reader).get("/kv?prefix=key/").json()["items"][writer], written);
            }
            // A stale read returns this value or an older one.
            let stale = cluster.node((writer + 1) % 3).get(&format!("{path}?consistency=stale"));
            assert!(
                stale.status == 404 || stale.json()["version"].as_u64() <= written["version"].as_u64(),
                "{stale:?}"
            );
        }
    }
    for deleter in 0..3 {
        let path = format!("/kv/key%2F{deleter}");
        assert_eq!(cluster.node(deleter).request("DELETE", &path, "").expect(200).json()["deleted"], true);
        for reader in 0..3 {
            cluster.node(reader).get(&path).expect(404);
        }
    }
    assert_eq!(cluster.converged(), [].into());
    assert_eq!(cluster.leader(), leader, "nothing happened that would have cost the leader its place");
}

#[test]
fn conditional_writes_work_through_every_node() {
    let cluster = Cluster::of_three();
    let client = |number: usize, headers: &[&str], body: &Value| {
        let mut connection = http::Http::connect(cluster.addr(number)).unwrap();
        connection.request("POST", "/kv", headers, body.to_string().as_bytes()).unwrap()
    };
    for number in 0..3 {
        let key = format!("key/{number}");
        let absent = json!({ "key": key, "value": "1", "if_value": null });
        client(number, &[], &absent).expect(200);
        let failed = client((number + 1) % 3, &[], &absent).expect(412).json();
        assert_eq!(failed["value"], "1", "{failed}");
        let if_match = format!("if-match: \"{}\"", failed["version"]);
        let body = json!({ "key": key, "value": "2" });
        client((number + 2) % 3, &[&if_match], &body).expect(200);
        client(number, &[&if_match], &body).expect(412);
        let large = json!({ "key": key, "value": "v".repeat(1 << 20), "if_value": "2" });
        client((number + 1) % 3, &[], &large).expect(200);
        let largest = json!({ "key": key, "value": "w".repeat(1 << 20), "if_value": "v".repeat(1 << 20) });
        client((number + 2) % 3, &[], &largest).expect(200);
    }
    assert_eq!(cluster.converged().len(), 3);
}

#[test]
fn all_nodes_report_same_leader_and_members() {
    let cluster = Cluster::of_three();
    let leader = cluster.leader();
    cluster.node(0).set("a", "1");
    cluster.converged();
    eventually("both acknowledgements at the leader", || {
        let status = status(cluster.addr(leader)).unwrap();
        let has_all = |step: usize| status["members"][(leader + step) % 3]["matchIndex"] == status["lastIndex"];
        if has_all(1) && has_all(2) { Ok(()) } else { Err(status) }
    });
    let members: Vec<_> = (0..3).map(|number| (Cluster::id(number), cluster.addr(number).to_string())).collect();
    for number in 0..3 {
        // A write does not need the link between the followers, so that link can come later.
        let status = eventually("the links to both peers", || {
            let status = status(cluster.addr(number)).unwrap();
            let is_linked = |step: usize| status["members"][(number + step) % 3]["connected"] == true;
            if is_linked(1) && is_linked(2) { Ok(status) } else { Err(status) }
        });
        assert_eq!(status["nodeId"], Cluster::id(number).as_str());
        assert_eq!(status["leaderId"], Cluster::id(leader).as_str());
        assert_eq!(status["state"], if number == leader { "leader" } else { "follower" });
        let listed_members: Vec<_> = status["members"].as_array().unwrap().iter().collect();
        let text = |member: &Value, field: &str| member[field].as_str().unwrap().to_owned();
        assert_eq!(
            listed_members.iter().map(|member| (text(member, "id"), text(member, "addr"))).collect::<Vec<_>>(),
            members
        );
        for (other, member) in listed_members.iter().enumerate() {
            assert_eq!(member["connected"], if other == number { Value::Null } else { json!(true) }, "{status}");
            let followed = number == leader && other != leader;
            assert_eq!(
                member["matchIndex"],
                if followed { status["lastIndex"].clone() } else { Value::Null },
                "{status}"
            );
        }
    }
    // `raft-ctl` finds all nodes from a single address.
    let ctl = |arguments: &[&str]| {
        let mut command = raft_ctl();
        command.args(["--nodes", &cluster.addr((leader + 1) % 3).to_string()]).args(arguments);
        run(command).expect(0).stdout
    };
    assert_eq!(ctl(&["leader"]), format!("{}\n", Cluster::id(leader)));
    let table = ctl(&["status"]);
    for (id, addr) in members {
        let row = table.lines().find(|line| line.starts_with(&id)).unwrap_or_else(|| panic!("no {id} in\n{table}"));
        assert!(row.contains(&addr) && row.ends_with("ok"), "{row}");
    }
    let summary =
        ctl(&["--json", "bench", "--target", "all", "--clients", "4", "--duration", "500ms", "--warm-up", "0s"]);
    let summary: Value = serde_json::from_str(&summary).unwrap();
    assert_eq!((&summary["event"], &summary["errors"]), (&json!("summary"), &json!(0)), "{summary}");
}

#[test]
fn misconfigured_node_logs_why_it_cannot_connect() {
    let cluster = Cluster::of_three();
    let dir = data_dir();
    let start_misconfigured = |id: &str, peer: &str, addr: String| {
        let mut command = node_in(dir.path(), id);
        command.args(["--peer", &format!("{peer}={addr}")]);
        TestNode::start(command)
    };
    let before = status(cluster.addr(0)).unwrap();
    // A node that is not a member.
    let unknown = start_misconfigured("n9", "n1", cluster.addr(0).to_string());
    let log_line = unknown.process.err.line_with("refused");
    assert!(log_line.contains("403") && log_line.contains("n9 is not a member of the cluster of n1"), "{log_line}");
    // A node that wrongly expects a peer named n7 at the address of n1.
    let mistaken = start_misconfigured("n2", "n7", cluster.addr(0).to_string());
    let log_line = mistaken.process.err.line_with("refused");
    assert!(
        log_line.contains("421") && log_line.contains("this is n1, not n7") && log_line.contains("--peer"),
        "{log_line}"
    );
    // Start two nodes with a wrong address for n1. One address is a closed port, and the other is a server that never responds.
    let elsewhere = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = elsewhere.local_addr().unwrap();
    let lost = start_misconfigured("n4", "n1", format!("127.0.0.1:{}", reserve_port()));
    let log_line = lost.process.err.line_with("cannot connect to n1");
    assert!(log_line.contains("refused") && log_line.contains("trying again"), "{log_line}");
    let silent = start_misconfigured("n5", "n1", addr.to_string());
    let log_line = silent.process.err.line_with("cannot connect to n1");
    assert!(log_line.contains("did not answer within"), "{log_line}");

    for node in [unknown, mistaken, lost, silent] {
        node.get("/kv/a?timeout=100ms").expect(503);
    }
    let after = status(cluster.addr(0)).unwrap();
    assert_eq!((&before["term"], &before["leaderId"]), (&after["term"], &after["leaderId"]), "nobody was disturbed");
}

/// The kernel blocks a process with threads while it grows this table.
#[test]
fn descriptor_table_has_room_before_clients_arrive() {
    if !has_proc() {
        return;
    }
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    let status = std::fs::read_to_string(proc(format!("{}/status", node.process.pid()))).unwrap();
    let size: u32 = status.lines().find_map(|line| line.strip_prefix("FDSize:")).unwrap().trim().parse().unwrap();
    assert!(size >= 1024, "{size}");
}
