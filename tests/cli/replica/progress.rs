//! Tests a leader with votes that runs, but gets no work done.

use crate::common::eventually;
use crate::common::fault_injector::{FaultInjector, Firewall};
use crate::common::replicas::Replicas;

/// Starts three nodes, and lets their leader send only small messages.
fn with_narrow_leader(replication: &str) -> (Replicas, usize) {
    let mut replicas = Replicas::not_started(3, &["--rule", "vote", "--replication", replication], false);
    let firewalls = [(); 3].map(|()| Firewall::open());
    for (from, firewall) in firewalls.iter().enumerate() {
        for to in 0..3 {
            replicas.route(from, to, firewall.before(replicas.addr(to)));
        }
        replicas.start(from);
    }
    let leader = replicas.leader();
    replicas.wait_same();
    firewalls[leader].set_narrow(true);
    (replicas, leader)
}

fn large_value() -> String {
    format!("{:?}", "v".repeat(20_000))
}

#[test]
fn leader_whose_links_pass_only_small_messages_gives_way() {
    let (replicas, first) = with_narrow_leader("semi-sync");
    replicas.request(first, "PUT", "/key/large?timeout=500ms", &large_value()).expect(504);
    let second = replicas.leader_among(&[(first + 1) % 3, (first + 2) % 3]);
    replicas.put(second, "large", &large_value());
}

#[test]
#[ignore = "slow"]
fn leader_with_the_only_copy_of_asynchronous_writes_stays_and_warns() {
    let (replicas, leader) = with_narrow_leader("async");
    let term = replicas.put(leader, "large", &large_value())["term"].take();
    eventually("a warning", || {
        let warnings = replicas.status(leader)["warnings"].to_string();
        if warnings.contains("stays behind") { Ok(()) } else { Err(warnings) }
    });
    let readiness = || replicas.get((leader + 1) % 3, "/readyz").text();
    eventually("a follower that is not ready", || readiness().contains("has been behind").ok_or_else(readiness));
    assert_eq!(replicas.put(leader, "small", "1")["term"], term);
}

#[test]
#[ignore = "slow"]
fn leader_with_a_slow_disk_hands_over_all_asynchronous_writes() {
    let replicas = Replicas::with_default_times(&["--replication", "async"]);
    let first = replicas.leader();
    let Some(_slow) = FaultInjector::attach_to(&replicas.node(first).process, "fdatasync:delay_enter=2500ms") else {
        return;
    };
    let write = |key| replicas.request(first, "PUT", &format!("/key/{key}?timeout=30s"), "1").expect(200);
    let before = replicas.status(first)["lastOffset"].take();
    std::thread::scope(|scope| {
        scope.spawn(|| write("flushing"));
        eventually("an entry", || (replicas.status(first)["lastOffset"] != before).ok_or("none"));
        write("queued");
    });
    let second = replicas.leader_among(&[(first + 1) % 3, (first + 2) % 3]);
    for key in ["flushing", "queued"] {
        replicas.wait_for(second, key, Some("1"));
    }
}
