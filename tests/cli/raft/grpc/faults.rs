//! Clients and watchers while nodes are killed, paused and cut off.
//!
//! Each response names its revision, and the watchers record the change at each revision. So the check needs no search: a history is
//! linearizable if each result agrees with those changes, and the revisions agree with real time.

#![expect(clippy::disallowed_methods, reason = "a history needs the time of each call and return")]

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::{Duration, Instant};

use anyhow::Result;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use serde_json::json;
use tokio::time::{interval, timeout};

use super::client::{Grpc, Proto, proto};
use crate::common::cluster::Cluster;
use crate::common::{TestNode, WAIT_TIMEOUT, eventually};

const CLIENTS: usize = 6;
const RETRY: Duration = Duration::from_millis(20);
/// The key whose write ends the watches.
const LAST_KEY: &str = "k/last";

/// A key and its new value, which is empty after a delete. The first change has revision 2.
type Change = (String, String);

/// An answered request.
#[derive(Debug)]
struct Call {
    key: String,
    /// The value that the request has found, and the one that it has left if it has written.
    found: String,
    written: Option<String>,
    revision: u64,
    began: Instant,
    ended: Instant,
}

#[derive(Default)]
struct Progress {
    calls: AtomicUsize,
    stops: AtomicBool,
}

async fn random_call(grpc: &Grpc, rng: &mut ChaCha8Rng, last: Option<&Call>) -> Result<Call> {
    let mut key = format!("k/{}", rng.next_u32() % 4);
    let value = rng.next_u64().to_string();
    let began = Instant::now();
    let put = |key: &str| proto(1, key).with(2, &value).with_number(4, 1);
    let (response, found, written) = match (rng.next_u32() % 10, last) {
        (0..4, _) => {
            let response = grpc.call("KV/Range", &proto(1, &key)).await?;
            (response.clone(), response.get(2), None)
        }
        (4, _) => {
            let response = grpc.call("KV/DeleteRange", &proto(1, &key).with_number(3, 1)).await?;
            (response.clone(), response.get(3), (response.number(2) == 1).then(String::new))
        }
        (5..8, Some(last)) => {
            key.clone_from(&last.key);
            let expected = last.written.as_ref().unwrap_or(&last.found);
            let compare = proto(3, &key).with_number(2, 3).with(7, expected);
            let swap = proto(1, compare).with(2, proto(2, put(&key))).with(3, proto(1, proto(1, &key)));
            let response = grpc.call("KV/Txn", &swap).await?;
            let succeeded = response.number(2) == 1;
            let found = response.get(3).get(if succeeded { 2 } else { 1 }).get(2);
            assert_eq!(succeeded, !expected.is_empty() && found.text(5) == *expected);
            (response, found, succeeded.then_some(value))
        }
        _ => {
            let response = grpc.call("KV/Put", &put(&key)).await?;
            (response.clone(), response.get(2), Some(value))
        }
    };
    Ok(Call { key, found: found.text(5), written, revision: response.get(1).number(3), began, ended: Instant::now() })
}

/// Stays with one node, so that a deposed leader keeps receiving requests.
async fn client(addr: SocketAddr, seed: u64, progress: Arc<Progress>) -> Vec<Call> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut calls = Vec::new();
    let mut retries = interval(RETRY);
    while !progress.stops.load(Relaxed) {
        retries.reset();
        retries.tick().await;
        let Ok(grpc) = Grpc::connect(addr).await else { continue };
        while !progress.stops.load(Relaxed)
            && let Ok(Ok(call)) = timeout(25 * RETRY, random_call(&grpc, &mut rng, calls.last())).await
        {
            calls.push(call);
            progress.calls.fetch_add(1, Relaxed);
        }
    }
    calls
}

fn watch_from(revision: u64) -> Proto {
    proto(1, proto(1, "k/").with(2, "k0").with_number(3, revision))
}

/// Resumes at the next node whenever its stream ends.
async fn watcher(addrs: Vec<SocketAddr>, first: usize) -> Vec<Change> {
    let mut changes = Vec::new();
    let mut retries = interval(RETRY);
    for addr in addrs.iter().cycle().skip(first) {
        retries.reset();
        retries.tick().await;
        let Ok(grpc) = Grpc::connect(*addr).await else { continue };
        let Ok(mut stream) = grpc.open("Watch/Watch", &watch_from(changes.len() as u64 + 2)).await else { continue };
        while let Ok(Some(response)) = stream.next().await {
            assert_eq!(response.number(4), 0, "cancelled: {}", response.text(6));
            for record in response.all(11).iter().map(|event| event.get(2)) {
                assert_eq!(record.number(3), changes.len() as u64 + 2, "a gap or a repetition");
                if record.text(1) == LAST_KEY {
                    return changes;
                }
                changes.push((record.text(1), record.text(5)));
            }
        }
    }
    unreachable!("the cycle has no end")
}

fn cut_off(node: &TestNode) {
    let others: Vec<_> = (0..3).map(Cluster::id).filter(|id| *id != node.id).collect();
    node.request("POST", "/cut", &json!({ "peers": others }).to_string()).expect(200);
}

fn cause_faults(cluster: &mut Cluster, progress: &Progress) {
    let more_calls = || {
        let goal = progress.calls.load(Relaxed) + 200;
        eventually("calls", || (progress.calls.load(Relaxed) >= goal).ok_or("too few"));
    };
    for round in 0..std::env::var("NETBELT_ROUNDS").map_or(2, |rounds| rounds.parse().unwrap()) {
        let victim = |cluster: &Cluster| (cluster.leader() + round % 2) % 3;
        more_calls();
        let killed = victim(cluster);
        cluster.kill(killed);
        more_calls();
        cluster.restart_with(killed, &["--cut", "--snapshot-every", "16KiB"]);
        let paused = cluster.node(victim(cluster));
        paused.process.signal("STOP");
        more_calls();
        paused.process.signal("CONT");
        let isolated = cluster.node(victim(cluster));
        cut_off(isolated);
        more_calls();
        isolated.request("POST", "/cut", r#"{"peers":[]}"#).expect(200);
    }
    more_calls();
}

fn check(mut calls: Vec<Call>, changes: &[Change]) {
    let mut values = BTreeSet::new();
    assert!(changes.iter().all(|(_, value)| value.is_empty() || values.insert(value)), "a write was applied twice");
    // A write precedes the reads of its revision.
    calls.sort_by_key(|call| (call.revision, call.written.is_none(), call.began));
    let mut latest = &calls[0];
    let mut revisions = BTreeSet::new();
    for call in &calls {
        assert!(latest.began <= call.ended, "{call:?} ended before {latest:?} began");
        latest = std::cmp::max_by_key(latest, call, |call| call.began);
        let mut past = changes[..call.revision as usize - 1].iter().rev();
        if let Some(written) = &call.written {
            assert!(revisions.insert(call.revision), "{call:?} shares its revision");
            assert_eq!(past.next(), Some(&(call.key.clone(), written.clone())), "{call:?}");
        }
        assert_eq!(past.find(|(key, _)| *key == call.key).map_or("", |(_, value)| value), call.found, "{call:?}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn history_is_linearizable_and_watches_have_no_gap() {
    let mut cluster = Cluster::of_three_not_started().with_timeout("1s..2s");
    for number in 0..3 {
        cluster.restart_with(number, &["--cut"]);
    }
    let addrs = cluster.addrs();
    let progress = Arc::new(Progress::default());
    let start = |number| tokio::spawn(client(addrs[number % 3], number as u64, Arc::clone(&progress)));
    let clients: Vec<_> = (0..CLIENTS).map(start).collect();
    let watchers = [0, 1, 2].map(|first| tokio::spawn(watcher(addrs.clone(), first)));
    let cluster = tokio::task::spawn_blocking(move || {
        cause_faults(&mut cluster, &progress);
        progress.stops.store(true, Relaxed);
        cluster
    });
    let cluster = cluster.await.unwrap();
    let mut calls = Vec::new();
    let mut seen = Vec::new();
    for client in clients {
        calls.extend(client.await.unwrap());
    }
    cluster.node(cluster.leader()).set(LAST_KEY, "x");
    for watcher in watchers {
        seen.push(timeout(WAIT_TIMEOUT, watcher).await.unwrap().unwrap());
    }
    assert!(seen[0] == seen[1] && seen[0] == seen[2], "the watchers differ");
    eprintln!("{} calls, {} changes", calls.len(), seen[0].len());
    check(calls, &seen[0]);
}

#[tokio::test]
async fn watch_ends_with_code_14_without_a_leader_and_at_a_stop() {
    let mut cluster = Cluster::of_three_not_started();
    for number in 0..3 {
        cluster.restart_with(number, &["--cut"]);
    }
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let mut streams = Vec::new();
    for number in [follower, leader] {
        let grpc = Grpc::connect(cluster.addr(number)).await.unwrap();
        let mut stream = grpc.open("Watch/Watch", &watch_from(0)).await.unwrap();
        assert_eq!(stream.next().await.unwrap().unwrap().number(3), 1, "created");
        streams.push(stream);
    }
    let mut ending = async || timeout(WAIT_TIMEOUT, streams.remove(0).next()).await.unwrap().unwrap_err().to_string();
    cut_off(cluster.node(follower));
    assert_eq!(ending().await, "code 14: etcdserver: no leader");
    cluster.node(leader).process.signal("TERM");
    assert_eq!(ending().await, "code 14: etcdserver: server stopped");
}
