//! Tests that `replica-node` keeps a file of all writes that are rolled back after a failover.

#![expect(clippy::disallowed_methods, reason = "how long a real process acknowledges is measured by a real clock")]

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::common::replicas::Replicas;
use crate::common::system::{has_proc, proc};
use crate::common::{eventually, replica_node, run};

/// A partitioned leader keeps acknowledging writes, then reconnects to a cluster that has a new leader (Jepsen on Redis Sentinel, 2013).
#[test]
fn rolled_back_writes_are_saved_to_file() {
    let replicas = Replicas::of_three(&["--rule", "lowest", "--cut"]);
    let mut acknowledged = BTreeSet::new();
    let write = |number: usize, key: String, acknowledged: &mut BTreeSet<String>| {
        replicas.put(number, &key, "{\"x\":\n 1.0}");
        acknowledged.insert(key);
    };
    for n in 0..10 {
        write(0, format!("before{n}"), &mut acknowledged);
    }
    replicas.wait_for(1, "before9", Some("{\"x\":1.0}"));
    replicas.partition(&[&[1, 2], &[0], &[0]]);
    for n in 0..10 {
        write(0, format!("lost{n}"), &mut acknowledged);
    }
    let second = replicas.leader_among(&[1, 2]);
    for n in 0..10 {
        write(0, format!("late{n}"), &mut acknowledged);
        write(second, format!("kept{n}"), &mut acknowledged);
    }
    replicas.partition(&[&[], &[], &[]]);
    assert_eq!(replicas.leader(), second);
    replicas.wait_same();
    replicas.wait_for(0, "lost0", None);

    let kept: BTreeSet<String> = replicas.status(second)["keys"]
        .as_array()
        .unwrap()
        .iter()
        .map(|key| key.as_str().unwrap().to_owned())
        .collect();
    let mut listed = replica_node();
    listed.arg("rejected").arg(replicas.data_dir(0)).arg("--json");
    let listed = run(listed).expect(0).stdout;
    let lines: Vec<Value> = listed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(lines.iter().all(|line| line["acknowledged"] == true && line["history"].is_string()), "{lines:?}");
    assert!(listed.contains("\"value\":{\"x\":  1.0}"), "the number is what it was: {listed}");
    let rejected: BTreeSet<String> = lines.iter().map(|line| line["key"].as_str().unwrap().to_owned()).collect();
    assert_eq!(rejected.len(), lines.len());
    assert!(kept.is_disjoint(&rejected));
    assert_eq!(acknowledged, &kept | &rejected, "acknowledged = kept + rejected, exactly");
    assert_eq!(rejected.len(), 20);

    // `/rejected` returns the same writes, one page at a time.
    let mut paged = Vec::new();
    let mut after = String::new();
    loop {
        let page = replicas.get(0, &format!("/rejected?limit=7{after}")).expect(200).json();
        paged.extend(page["writes"].as_array().unwrap().iter().cloned());
        let Some(next) = page["next"].as_str() else { break };
        after = format!("&after={next}");
    }
    assert_eq!(paged, lines);
    let (in_file, _) = after.rsplit_once(':').unwrap();
    let beyond_end = replicas.get(0, &format!("/rejected?limit=7{in_file}:{}", u64::MAX)).expect(200).json();
    assert_eq!(beyond_end["writes"], serde_json::json!([]));
    assert_eq!(replicas.get(1, "/rejected").expect(200).json()["writes"], serde_json::json!([]));
    assert_eq!(replicas.node(0).process.out.event("rejected")["writes"], 20);
    let metrics = replicas.get(0, "/metrics").expect(200).text();
    assert!(metrics.contains("netbelt_replica_rejected_writes_total 20"), "{metrics}");
    let mut table = replica_node();
    table.arg("rejected").arg(replicas.data_dir(0));
    let table = run(table).expect(0).stdout;
    assert!(table.lines().count() == 21 && table.contains("lost0") && table.contains("yes"), "{table}");
}

/// The backlog is 16 MiB here, and 1 MiB for entries that all nodes have.
#[test]
fn lean_backlog_costs_no_rolled_back_write_and_no_resync() {
    let mut replicas = Replicas::of_three(&["--rule", "lowest", "--cut", "--max-data", "32MiB"]);
    let value = format!("\"{}\"", "v".repeat(50_000));
    let write = |replicas: &Replicas, number| {
        for _ in 0..60 {
            replicas.put(number, "key", &value);
        }
    };
    write(&replicas, 0);
    replicas.wait_same();
    replicas.partition(&[&[1, 2], &[0], &[0]]);
    write(&replicas, 0);
    let second = replicas.leader_among(&[1, 2]);
    replicas.put(second, "key", "1");
    replicas.partition(&[&[], &[], &[]]);
    replicas.wait_for(0, "key", Some("1"));
    assert_eq!(replicas.node(0).process.out.event("rejected")["writes"], 60);

    let absent = 3 - second;
    replicas.kill(absent);
    write(&replicas, second);
    replicas.start(absent);
    replicas.wait_same();
    let metrics = replicas.get(absent, "/metrics").expect(200).text();
    assert!(metrics.contains("netbelt_replica_whole_resyncs_total 0"), "{metrics}");
}

/// A node must save writes to a file before it rolls them back. If saving fails, the node keeps the writes, reports the error and retries.
#[test]
fn rollback_waits_until_writes_are_saved_to_file() {
    let mut replicas = Replicas::of_three(&["--rule", "lowest", "--cut"]);
    replicas.put(0, "a", "1");
    replicas.wait_for(1, "a", Some("1"));
    replicas.partition(&[&[1, 2], &[0], &[0]]);
    replicas.put(0, "lost", "2");
    let second = replicas.leader_among(&[1, 2]);
    replicas.put(second, "kept", "3"); // without this write, node 0 would become the leader again
    // A file in place of the `rejected` directory makes saving fail, as a full disk would.
    let rejected = replicas.data_dir(0).join("rejected");
    fs::write(&rejected, "in the way").unwrap();
    replicas.partition(&[&[], &[], &[]]);
    let health = eventually("a health that says why", || {
        let response = replicas.get(0, "/health");
        let reports_error = response.text().contains("cannot save the writes");
        if response.status == 503 && reports_error { Ok(response) } else { Err(format!("{response:?}")) }
    });
    assert!(health.text().contains("rolls back nothing"), "{health:?}");
    assert_eq!(replicas.get(0, "/key/lost").expect(200).json()["value"], 2);
    replicas.node(0).process.out.event("not_saved");
    // Make saving possible again, and crash the node. After the restart, it must save the write of key `lost` and then roll it back.
    fs::remove_file(&rejected).unwrap();
    replicas.kill(0);
    replicas.start(0);
    replicas.wait_for(0, "lost", None);
    replicas.wait_same();
    let lines = fs::read_dir(&rejected).unwrap().map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
    let lines = lines.collect::<String>();
    assert!(lines.contains("\"key\":\"lost\"") && lines.lines().count() == 1, "{lines}");
    assert_eq!(replicas.get(0, "/health").expect(200).json()["status"], "ok");
}

/// With votes and `async`, a partitioned leader stops acknowledging writes after `--lag-timeout`. This limits how many
/// writes a failover can lose.
#[test]
fn partitioned_leader_rejects_writes_after_lag_timeout() {
    let flags = ["--replication", "async", "--cut", "--min-replicas", "1", "--lag-timeout", "400ms"];
    let replicas = Replicas::of_three(&flags);
    let first = replicas.put_at_leader("a", "1");
    replicas.wait_same();
    let others: Vec<_> = (0..3).filter(|number| *number != first).collect();
    let of_first = [first];
    let mut cut = [&of_first[..]; 3];
    cut[first] = &others;
    // Start the clock once the partition is in place. The leader's last contact with a follower cannot be later than that.
    replicas.partition(&cut);
    let start = Instant::now();
    let mut acknowledged = BTreeSet::new();
    let mut last = Duration::ZERO;
    let refused = eventually("a refusal", || {
        let key = format!("late{}", acknowledged.len());
        let sent = start.elapsed();
        let response = replicas.request(first, "PUT", &format!("/key/{key}"), "1");
        if response.status == 200 {
            acknowledged.insert(key);
            last = sent;
        }
        if response.status == 503 { Ok(response) } else { Err(format!("{response:?}")) }
    });
    assert!(refused.json()["needed"] == 1 || refused.error() == "Not the leader", "{refused:?}");
    for _ in 0..3 {
        replicas.request(first, "PUT", "/key/later", "1").expect(503);
    }
    replicas.leader_among(&others);
    replicas.partition(&[&[], &[], &[]]);
    replicas.leader();
    replicas.wait_same();
    let rejected = replicas.get(first, "/rejected?limit=1000").expect(200).json();
    let lost: BTreeSet<_> =
        rejected["writes"].as_array().unwrap().iter().map(|write| write["key"].as_str().unwrap().to_owned()).collect();
    assert_eq!(lost, acknowledged, "those of the lag time-out, and no others");
    // A delay cannot raise `last`, because it is the time at which a write was sent.
    assert!(last <= 2 * Duration::from_millis(400), "acknowledged {last:?} after the cut");
}

/// The node with the lowest id restarts first with an empty directory and becomes leader. The other nodes must keep their data.
#[test]
fn followers_keep_their_data_if_leader_is_wiped() {
    restart_with_a_wiped_leader(|_| {});
}

/// Simulates a follower that was killed soon after the cluster's first write. It has stored the data, but not yet the cluster id.
#[test]
fn follower_without_cluster_id_keeps_data_if_leader_is_wiped() {
    restart_with_a_wiped_leader(|replicas| drop(fs::remove_file(replicas.data_dir(1).join("cluster.json"))));
}

fn restart_with_a_wiped_leader(while_down: impl FnOnce(&Replicas)) {
    let mut replicas = Replicas::of_three(&["--rule", "lowest"]);
    for number in 0..10 {
        replicas.put(0, &format!("k{number}"), "1");
    }
    replicas.wait_same();
    eventually("the id of the cluster", || {
        fs::read(replicas.data_dir(2).join("cluster.json")).map_err(|e| e.to_string())
    });
    for number in 0..3 {
        replicas.kill(number);
    }
    fs::remove_dir_all(replicas.data_dir(0)).unwrap();
    while_down(&replicas);
    replicas.start(0);
    eventually("that it leads alone", || {
        let response = replicas.get(0, "/leader");
        if response.status == 200 { Ok(()) } else { Err(format!("{response:?}")) }
    });
    replicas.start(1);
    replicas.wait_for(0, "k9", Some("1"));
    replicas.start(2);
    for number in 0..3 {
        for key in 0..10 {
            replicas.wait_for(number, &format!("k{key}"), Some("1"));
        }
    }
    replicas.wait_same();
    for number in 0..3 {
        assert_eq!(replicas.get(number, "/rejected").expect(200).json()["writes"], serde_json::json!([]));
    }
}

/// A write that reaches too few replicas in time is stored but not acknowledged, like a cancelled synchronous commit in PostgreSQL. Reads
/// do not return the write until enough replicas have it.
#[test]
fn write_stays_invisible_until_enough_replicas_have_it() {
    let replicas =
        Replicas::of_three(&["--rule", "lowest", "--replication", "semi-sync", "--min-replicas", "2", "--cut"]);
    replicas.put(0, "a", "1");
    replicas.partition(&[&[2], &[], &[0]]);
    let late = replicas.request(0, "PUT", "/key/a?timeout=1s", "2").expect(504).json();
    assert_eq!((&late["acks"], &late["needed"]), (&2.into(), &3.into()), "{late}");
    assert!(late["offset"].is_u64() && late["term"].is_u64());
    assert_eq!(replicas.get(0, "/key/a").expect(200).json()["value"], 1);
    replicas.wait_for(1, "a", Some("1"));
    replicas.partition(&[&[], &[], &[]]);
    replicas.wait_for(0, "a", Some("2"));
    replicas.wait_for(2, "a", Some("2"));
    assert!(replicas.status(0)["warnings"].to_string().contains("can lose acknowledged writes without --rule vote"));
}

/// Corrupts every copy of the string `word` in a process's memory by flipping one bit of its first byte.
fn flip(pid: u32, word: &str) {
    let memory = fs::OpenOptions::new().read(true).write(true).open(proc(format!("{pid}/mem"))).unwrap();
    let mut found = 0;
    for line in fs::read_to_string(proc(format!("{pid}/maps"))).unwrap().lines().filter(|line| line.contains(" rw")) {
        let (from, to) = line.split(' ').next().and_then(|range| range.split_once('-')).unwrap();
        let [from, to] = [from, to].map(|address| u64::from_str_radix(address, 16).unwrap());
        let mut bytes = vec![0; usize::try_from(to - from).unwrap()];
        if memory.read_exact_at(&mut bytes, from).is_err() {
            continue; // skip kernel mappings, which cannot be read
        }
        for at in memchr::memmem::find_iter(&bytes, word.as_bytes()) {
            memory.write_all_at(&[bytes[at] ^ 1], from + at as u64).unwrap();
            found += 1;
        }
    }
    assert!(found > 0, "{word} is in no memory of process {pid}");
}

#[test]
fn periodic_hash_check_detects_bit_flip_in_follower() {
    if !has_proc() {
        return;
    }
    let replicas = Replicas::of_three(&["--rule", "lowest", "--hash-every", "50"]);
    let word = "a value that stands nowhere else";
    replicas.put(0, "k", &format!("{word:?}"));
    replicas.wait_same();
    flip(replicas.node(2).process.pid(), word);
    let wrong = replicas.get(2, "/key/k").expect(200).json();
    assert_eq!(wrong["value"], "`".to_owned() + &word[1..]);
    for number in 0..50 {
        replicas.put(0, &format!("k{number}"), "1");
    }
    let differs = replicas.node(2).process.out.event("differs");
    assert!(differs["at"].as_u64() <= Some(60), "{differs}");
    replicas.wait_for(2, "k", Some(&format!("{word:?}")));
    replicas.wait_same();
}
