//! Tests of `GET /events`, and of the times in `/status`.

use std::net::SocketAddr;

use serde_json::Value;

use crate::common::cluster::{Cluster, status};
use crate::common::electors::{Electors, TIMES};
use crate::common::http::{self, Http};
use crate::common::replicas::Replicas;
use crate::common::{eventually, raft_ctl, run};

struct Events(Http);

impl Events {
    fn open(addr: SocketAddr) -> Self {
        let mut connection = Http::connect(addr).unwrap();
        connection.send(http::request("GET", "/events", &[], b"")).unwrap();
        assert!(connection.line().unwrap().contains("200"));
        Self(connection)
    }

    /// Reads up to the next event that `is_it` accepts, and returns that event.
    fn until(&mut self, is_it: impl Fn(&Value) -> bool) -> Value {
        let mut seen = String::new();
        eventually("an event", || {
            let line = self.0.line().unwrap();
            seen += &line;
            let event = line.strip_prefix("data: ").and_then(|data| serde_json::from_str(data).ok());
            event.filter(&is_it).ok_or_else(|| seen.clone())
        })
    }
}

#[test]
fn raft_node_gives_the_reason_for_each_change_of_role() {
    let mut cluster = Cluster::of_three();
    let first = cluster.leader();
    let second = (first + 1) % 3;
    let third = (first + 2) % 3;
    let mut at_first = Events::open(cluster.addr(first));
    let mut at_second = Events::open(cluster.addr(second));
    let mut transfer = raft_ctl();
    transfer.args(["--nodes", &cluster.addr(first).to_string(), "transfer", &Cluster::id(second)]);
    run(transfer).expect(0);
    assert_eq!(at_second.until(|event| event["role"] == "leader")["reason"], "handed-over");
    assert_eq!(status(cluster.addr(second)).unwrap()["electionReason"], "handed-over");
    assert_eq!(at_first.until(|event| event["leader"] == Cluster::id(second))["reason"], "leader-heard");

    cluster.kill(first);
    assert_eq!(at_second.until(|event| event["event"] == "peer_down")["peer"], Cluster::id(first));
    cluster.kill(third);
    assert_eq!(at_second.until(|event| event["role"] == "follower")["reason"], "lost-majority");
    assert!(status(cluster.addr(second)).unwrap()["leaderForMs"].is_null());
    assert_eq!(at_second.until(|event| event["role"] == "candidate")["reason"], "no-leader");
    cluster.restart(first);
    assert_eq!(at_second.until(|event| event["event"] == "peer_up")["peer"], Cluster::id(first));
}

#[test]
fn bully_elect_gives_the_reason_for_an_election() {
    let mut electors = Electors::of(3, &TIMES).started();
    electors.wait_for(3);
    let mut events = Events::open(electors.addr(2));
    electors.kill(3);
    let elected = events.until(|event| event["role"] == "leader");
    assert!(["heartbeat-timeout", "lower-id-asked"].contains(&elected["reason"].as_str().unwrap()), "{elected}");
    assert_eq!([&elected["leader"], &elected["leaderId"], &elected["nodeId"]], [2; 3].map(Value::from).each_ref());
    assert!(elected["ts"].is_string(), "{elected}");
    assert!(electors.status(2).unwrap()["leaderForMs"].is_u64());
    assert_eq!(electors.stop(2), Some(0));
    assert!(events.0.until_closed().is_ok());
}

#[test]
fn bully_elect_gives_the_reason_for_a_failed_check() {
    let flags = ["--check", "[ ! -e broken ]", "--check-interval", "50ms", "--check-start-period", "0s"];
    let electors = Electors::of(1, &flags).with_command(&["sleep", "1000"]).started();
    let mut events = Events::open(electors.addr(1));
    std::fs::write(electors.dir().join("broken"), "").unwrap();
    let event = events.until(|event| event["event"] == "warning");
    assert!(event["warning"].as_str().unwrap().contains("has failed its check (exit code 1)"), "{event}");
}

#[test]
fn status_shows_age_of_leadership_and_last_fsync() {
    let raft = Cluster::of_three();
    let replicas = Replicas::of_three(&[]);
    for addr in [raft.addr(raft.leader()), replicas.addr(replicas.put_at_leader("key", "1"))] {
        eventually("a leader that has led for a while", || {
            let status = status(addr).unwrap();
            let has_times = status["leaderForMs"].as_u64() > Some(300) && status["lastFsyncUs"].as_u64() > Some(0);
            if has_times { Ok(()) } else { Err(status) }
        });
    }
}
