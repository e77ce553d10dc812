//! Tests of a Raft cluster whose leader is killed, paused, stopped or restarted.

use std::assert_matches;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use crate::common::cluster::{Client, Cluster, Writers, assert_holds, status};
use crate::common::fault_injector::FaultInjector;
use crate::common::http::{Http, encoded, request, set_body, value_in};
use crate::common::{Process, eventually, raft_ctl};

fn others(number: usize) -> [usize; 2] {
    [(number + 1) % 3, (number + 2) % 3]
}

#[test]
fn no_acknowledged_write_is_lost_when_the_leader_is_killed() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let survivors = others(leader).map(|number| cluster.addr(number));
    let writers = Writers::start(&survivors, "failover", 3);
    writers.wait_for_more(100);
    cluster.kill(leader);
    writers.wait_for_more(100);
    let next = cluster.leader();
    assert_ne!(next, leader);
    cluster.restart(leader);
    writers.wait_for_more(100);
    let acknowledged = writers.stop();
    assert_holds(&cluster.converged(), &acknowledged);
    for addr in cluster.addrs() {
        assert_holds(&crate::common::http::listing(addr, "").unwrap(), &acknowledged);
    }
}

/// The cluster takes snapshots, restarts a node and changes its leader. The client then repeats a write with the same idempotency key.
#[test]
fn retried_command_is_applied_once() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let [first, second] = others(leader);
    let append = |addr, sequence: u64, value: &str| {
        let name = format!("idempotency-key: client:{sequence}");
        // A busy node may report an unknown outcome. The client then retries with the same idempotency key.
        eventually("an answer to the write", || {
            let mut connection = Http::connect(addr).map_err(|error| error.to_string())?;
            let response = connection.request("POST", "/kv", &[&name], set_body("key", value).as_bytes());
            let response = response.map_err(|error| error.to_string())?;
            if response.status == 200 { Ok(response.json()) } else { Err(format!("{response:?}")) }
        })
    };
    let response = append(cluster.addr(first), 1, "first");
    let between = append(cluster.addr(leader), 2, "second");
    for number in 0..3 {
        // Each node's snapshot must include the first write. It may lack the second write, which a follower may not have applied yet.
        let taken = cluster.node(number).request("POST", "/snapshot", "").expect(200).json();
        assert!(taken["snapshotIndex"].as_u64() > Some(2), "{taken}");
    }
    assert_eq!(cluster.stop(second).code(), Some(0));
    cluster.restart(second);
    cluster.kill(leader);
    assert_ne!(cluster.leader(), leader);
    for number in [second, first] {
        assert_eq!(append(cluster.addr(number), 1, "first"), response, "the first answer");
        assert_eq!(cluster.node(number).get("/kv/key").json(), between, "and no second effect");
    }
    cluster.restart(leader);
    append(cluster.addr(leader), 1, "first");
    let version = between["version"].as_u64().unwrap();
    assert_eq!(cluster.converged(), [("key".to_owned(), ("second".to_owned(), version))].into());
}

#[test]
fn watcher_gets_each_change_once_despite_failover() {
    let mut cluster = Cluster::of_three();
    let addrs: Vec<_> = cluster.addrs().iter().map(ToString::to_string).collect();
    let mut command = raft_ctl();
    command.args(["--nodes", &addrs.join(","), "watch", "--after", "0", "--json", "-n", "60"]);
    let mut watch = Process::start(command);
    for number in 0..20 {
        cluster.node(1).set("key", &number.to_string());
    }
    watch.out.line_with(r#""value":"19""#);
    cluster.kill(0);
    cluster.leader();
    for number in 20..40 {
        cluster.node(1).set("key", &number.to_string());
    }
    watch.out.line_with(r#""value":"39""#);
    cluster.restart(0);
    assert_eq!(cluster.stop(1).code(), Some(0));
    cluster.leader();
    for number in 40..60 {
        cluster.node(2).set("key", &number.to_string());
    }
    assert_eq!(watch.wait_for_exit().code(), Some(0));
    let changes = watch.out.events().into_iter().filter(|event| event["event"] == "set");
    let seen: Vec<_> = changes.map(|change| (change["value"].clone(), change["version"].clone())).collect();
    let expected: Vec<_> = (0..60).map(|n| (Value::from(n.to_string()), Value::from(n + 1))).collect();
    assert_eq!(seen, expected);
}

#[test]
fn another_node_takes_over_after_leader_shuts_down() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let writers = Writers::start(&others(leader).map(|number| cluster.addr(number)), "graceful", 2);
    writers.wait_for_more(50);
    assert_eq!(cluster.stop(leader).code(), Some(0));
    writers.wait_for_more(50);
    assert_ne!(cluster.leader(), leader);
    cluster.restart(leader);
    let acknowledged = writers.stop();
    assert_holds(&cluster.converged(), &acknowledged);
}

#[test]
fn writes_fail_only_while_majority_is_down() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    cluster.node(leader).set("before", "1");
    let [first, second] = others(leader);
    cluster.kill(first);
    cluster.kill(second);
    // Until the leader steps down, it may append writes that it cannot replicate.
    for number in 0..5 {
        let body = set_body("alone", &number.to_string());
        let response = cluster.node(leader).request("POST", "/kv?timeout=300ms", &body);
        assert_matches!(response.status, 503 | 504, "{response:?}");
        let expected = if response.status == 503 { "no leader" } else { "outcome unknown" };
        assert!(response.error().starts_with(expected), "{response:?}");
        let read = cluster.node(leader).get("/kv/before?timeout=300ms").expect(503);
        let causes = ["no leader", "no majority answered in time"];
        assert!(read.is_late() || causes.contains(&read.error().as_str()), "{read:?}");
    }
    eventually("the leader to step down", || {
        let status = status(cluster.addr(leader))?;
        if status["state"] == "leader" { Err(std::io::Error::other(status.to_string())) } else { Ok(()) }
    });
    assert_eq!(cluster.node(leader).get("/kv/before?consistency=stale").expect(200).json()["value"], "1");
    cluster.node(leader).get("/health").expect(503);

    // A pending write succeeds as soon as there is a majority again.
    let mut waiting = Http::connect(cluster.addr(leader)).unwrap();
    waiting.send(request("POST", "/kv?timeout=60s", &[], set_body("after", "2").as_bytes())).unwrap();
    cluster.restart(first);
    waiting.read_response(false).unwrap().expect(200);
    assert_eq!(cluster.node(first).value("after").as_deref(), Some("2"));
    cluster.restart(second);
    let held = cluster.converged();
    assert_eq!((held["before"].0.as_str(), held["after"].0.as_str()), ("1", "2"));
}

#[test]
#[ignore = "slow"]
fn paused_leader_never_serves_stale_read() {
    let cluster = Cluster::of_three();
    // Keep writes in flight, so that follower responses queue up while the leader is paused. A faulty leader could take these old responses
    // as proof that it still leads.
    let writers = Writers::start(&cluster.addrs(), "background", 4);
    for round in 0..4 {
        let leader = cluster.leader();
        let old = format!("old {round}");
        let new = format!("new {round}");
        cluster.node(leader).set("k", &old);
        // Connect to the leader before pausing it. Once a new leader has acknowledged a new value, the test sends reads on these
        // connections. Some reads are sent while the old leader is paused, and the others after it resumes.
        let mut connections: Vec<_> = (0..12).map(|_| Http::connect(cluster.addr(leader)).unwrap()).collect();
        for connection in &mut connections {
            assert_eq!(value_in(&connection.request("GET", "/kv/k", &[], b"").unwrap()).as_deref(), Some(old.as_str()));
        }
        writers.wait_for_more(20);
        cluster.node(leader).process.signal("STOP");
        let next = cluster.leader_among(&others(leader));
        cluster.node(next).set("k", &new);
        let read = request("GET", "/kv/k?timeout=2s", &[], b"");
        let (during_pause, after_pause) = connections.split_at_mut(8);
        for connection in &mut *during_pause {
            connection.send(&read).unwrap();
        }
        cluster.node(leader).process.signal("CONT");
        for connection in after_pause {
            connection.send(&read).unwrap();
        }
        for connection in &mut connections {
            let response = connection.read_response(false).unwrap();
            if response.status != 503 {
                assert_eq!(value_in(&response).as_deref(), Some(new.as_str()), "round {round}");
            }
        }
        // If the old leader acknowledges a write after resuming, that write must not be lost.
        let response = cluster.node(leader).request("POST", "/kv?timeout=2s", &set_body("w", &new));
        if response.status == 200 {
            assert_eq!(cluster.node(next).value("w").as_deref(), Some(new.as_str()));
        }
    }
    let acknowledged = writers.stop();
    assert_holds(&cluster.converged(), &acknowledged);
}

/// Increments the counter of `thread` exactly once, retrying as needed.
///
/// The stored value has one counter per thread, so a thread can read it to find out whether its last write was applied.
fn increment(client: &mut Client, thread: usize, mine: u64) {
    let path = format!("/kv/{}?timeout=2s", encoded("counter"));
    loop {
        let Ok(read) = client.request("GET", &path, &[], "") else { continue };
        if read.status != 200 {
            assert_eq!(read.status, 503, "{read:?}");
            continue;
        }
        let item = read.json();
        let version = read.json()["version"].to_string();
        let mut counts: Vec<u64> = serde_json::from_str(item["value"].as_str().unwrap()).unwrap();
        if counts[thread] == mine {
            return;
        }
        assert_eq!(counts[thread] + 1, mine, "an increment of this thread was lost or done twice: {counts:?}");
        counts[thread] = mine;
        let body = set_body("counter", &json!(counts).to_string());
        match client.request("POST", "/kv?timeout=2s", &[&format!("if-match: \"{version}\"")], &body) {
            Ok(response) if response.status == 200 => return,
            Ok(response) => assert_matches!(response.status, 412 | 503 | 504, "{response:?}"),
            Err(_) => {} // the next read shows whether the write was applied
        }
    }
}

#[test]
fn concurrent_increments_are_not_lost_during_failover() {
    const EACH: u64 = 25;
    let mut cluster = Cluster::of_three();
    cluster.node(0).set("counter", "[0,0,0,0]");
    let addrs = cluster.addrs();
    let done = AtomicUsize::new(0);
    let kill = &netbelt_os::lock::RwLock::new(());
    std::thread::scope(|scope| {
        let before_kill = kill.write();
        let threads: Vec<_> = (0..4)
            .map(|thread| {
                let mut client = Client::new(addrs.clone(), thread);
                let done = &done;
                scope.spawn(move || {
                    for mine in 1..=EACH {
                        if mine == EACH {
                            drop(kill.read()); // a fast machine would finish before the failover
                        }
                        increment(&mut client, thread, mine);
                        done.fetch_add(1, Ordering::Relaxed);
                    }
                })
            })
            .collect();
        eventually("increments", || match done.load(Ordering::Relaxed) {
            30.. => Ok(()),
            few => Err(few),
        });
        let leader = cluster.leader();
        cluster.kill(leader);
        drop(before_kill);
        cluster.leader();
        cluster.restart(leader);
        for thread in threads {
            thread.join().expect("no increment is lost");
        }
    });
    let held = cluster.converged();
    assert_eq!(held["counter"].0, json!([EACH, EACH, EACH, EACH]).to_string());
}

#[test]
#[ignore = "slow"]
fn restarted_follower_catches_up_with_large_values() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let away = others(leader)[0];
    cluster.kill(away);
    let value = "x".repeat(1 << 20);
    for number in 0..24 {
        cluster.node(leader).set(&format!("large/{number}"), &value);
    }
    cluster.restart(away);
    let held = cluster.converged();
    assert_eq!(held.len(), 24);
    assert!(held.values().all(|(held, _)| *held == value));
}

#[test]
fn role_changes_are_printed_as_events() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let line = cluster.node(leader).process.out.line_with(r#""state":"leader""#);
    let event: Value = serde_json::from_str(&line).unwrap();
    assert_eq!((&event["event"], &event["leader"]), (&json!("role"), &json!(Cluster::id(leader))));
    let [first, second] = others(leader);
    cluster.kill(leader);
    let next = cluster.leader();
    assert!(next == first || next == second);
    let line = cluster.node(next).process.out.line_with(r#""state":"leader""#);
    let event_of_next: Value = serde_json::from_str(&line).unwrap();
    assert_eq!(event_of_next["leader"], json!(Cluster::id(next)), "{line}");
    assert!(status(cluster.addr(next)).unwrap()["term"].as_u64() > event["term"].as_u64());
    cluster.node(next).get("/health").expect(200);
}

/// A leader with a stalled disk must give up the leadership itself. Its heartbeats continue, so no follower would start an election.
#[test]
fn leader_transfers_leadership_if_its_disk_stalls() {
    let cluster = Cluster::of_three();
    let old = cluster.leader();
    cluster.node(old).set("before", "1");
    let Some(_saboteur) = FaultInjector::attach(cluster.node(old), "fdatasync:delay_enter=600000000") else { return };
    // Send a write, because the stall only begins with the next disk sync.
    let stuck = set_body("stuck", "2");
    let response = cluster.node(old).request("POST", "/kv?timeout=10s", &stuck);
    assert!([200, 504].contains(&response.status), "{response:?}");
    let others = others(old);
    let new = cluster.leader_among(&others);
    cluster.node(new).set("after", "3");
    cluster.node(others[0]).get("/kv/before").expect(200);
    cluster.node(old).get("/health").expect(503);
}

/// Slow disk syncs must not cause elections. A faulty version went through 23 terms in 13 s with 120 ms syncs, and elected no leader with
/// 250 ms syncs.
#[test]
#[ignore = "slow"]
fn cluster_keeps_leader_when_each_sync_takes_250_ms() {
    let cluster = Cluster::of_three_not_started().with_timeout("600ms..1200ms").started();
    cluster.leader();
    let mut saboteurs = Vec::new();
    for number in 0..3 {
        let Some(saboteur) = FaultInjector::attach(cluster.node(number), "fdatasync:delay_enter=250000") else {
            return;
        };
        saboteurs.push(saboteur);
    }
    // Perform two slow writes first, so that any leader change is over before the test reads the nodes' terms.
    for round in 0..2 {
        cluster.node(round).set(&format!("warm/{round}"), "x");
    }
    let terms = |cluster: &Cluster| -> Vec<u64> {
        cluster.addrs().into_iter().map(|addr| status(addr).unwrap()["term"].as_u64().unwrap()).collect()
    };
    let before = terms(&cluster);
    let writers = Writers::start(&cluster.addrs(), "slow", 8);
    writers.wait_for_more(60);
    let acknowledged = writers.stop();
    assert_eq!(terms(&cluster), before, "nobody else was elected");
    drop(saboteurs);
    assert_holds(&cluster.converged(), &acknowledged);
}
