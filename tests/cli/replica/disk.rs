//! Tests of `replica-node` on a full or lost disk. Those on a full disk need root and `mount`, and are skipped with a message otherwise.

use std::fs;

use serde_json::json as object;

use super::{command_in, get, json, put, send_request, wait_leader};
use crate::common::http::Http;
use crate::common::mount::Mount;
use crate::common::{Server, data_dir, eventually, replica_node, run};

#[test]
fn node_without_its_log_acknowledges_no_write_but_gives_a_dump() {
    let dir = data_dir();
    let node = Server::start(command_in(dir.path(), &[]));
    wait_leader(&node);
    put(&node, "/key/kept", "1").expect(200);
    fs::rename(dir.path().join("node-1.replica/log"), dir.path().join("log")).unwrap();
    let write = put(&node, "/key/other", "2");
    assert!(matches!(write.status, 503 | 504) && write.error().contains("deleted, moved or replaced"), "{write:?}");
    assert!(get(&node, "/health").expect(503).text().contains("deleted, moved or replaced"));
    let metrics = get(&node, "/metrics").text();
    assert!(
        ["has_leader 0", "is_leader 0", "{role=\"leader\"} 0"].iter().all(|line| metrics.contains(line)),
        "{metrics}"
    );
    let mut dump = replica_node();
    dump.args(["dump", "--local", &node.addr.to_string()]);
    assert!(run(dump).expect(0).stdout.contains("kept"));
}

#[test]
#[ignore = "slow"]
fn node_halts_without_data_loss_when_disk_is_full() {
    let dir = data_dir();
    // Log segments are 16 MiB, so only one fits on this disk.
    let Some(mount) = Mount::tmpfs(&dir.path().join("disk"), "24m") else { return };
    let mut node = Server::start(command_in(&mount.0, &["--max-data", "100MiB"]));
    wait_leader(&node);
    let value = format!("\"{}\"", "x".repeat(900 << 10));
    let mut connection = Http::connect(node.addr).unwrap();
    let mut acknowledged = 0;
    let refused = loop {
        let path = format!("/key/{acknowledged}");
        let response =
            connection.request("PUT", &path, &[], value.as_bytes()).expect("a full disk is no reason to hang up");
        if response.status != 200 {
            break response;
        }
        acknowledged += 1;
        assert!(acknowledged < 40, "24 MiB do not hold this");
    };
    assert!(acknowledged >= 8, "the first segment holds more than {acknowledged} values and their snapshots");
    assert!(matches!(refused.status, 503 | 504) && refused.error().contains("no space left"), "{refused:?}");
    let health = get(&node, "/health").expect(503).json()["status"].clone();
    let status = json(get(&node, "/status"));
    assert_eq!(
        (&status["role"], &status["leaderId"], &status["health"]),
        (&object!("halted"), &object!(null), &health)
    );
    assert!(health.to_string().contains("node-1.replica/log"), "{health}");
    for response in [put(&node, "/key/a", "1"), get(&node, "/key/0"), send_request(&node, "POST", "/promote", &[], "")]
    {
        assert!(response.clone().expect(503).error().contains("no space left"), "{response:?}");
    }
    get(&node, "/leader").expect(503);
    get(&node, "/replica").expect(503);
    get(&node, "/metrics").expect(200);
    assert_eq!(node.stop().code(), Some(0), "a node that stands still can be stopped");
    mount.resize("256m");
    let node = Server::start(command_in(&mount.0, &[]));
    wait_leader(&node);
    for number in 0..acknowledged {
        assert!(get(&node, &format!("/key/{number}")).expect(200).text().contains(&value), "{number}");
    }
    put(&node, "/key/after", &value).expect(200);
}

#[test]
#[ignore = "slow"]
fn node_compacts_log_in_reserved_space_when_disk_is_full() {
    let dir = data_dir();
    // The disk holds three log segments of 16 MiB, plus 16 MiB that the node reserves so that it can compact its log when the disk is full.
    let Some(mount) = Mount::tmpfs(&dir.path().join("disk"), "20g") else { return };
    let flags = ["--backlog", "1GiB"]; // so large that only the full disk can trigger a snapshot
    let mut node = Server::start(command_in(&mount.0, &flags));
    wait_leader(&node);
    mount.resize("68m"); // the node has chosen its limits, as if other files had filled the volume
    let reserve = mount.0.join("node-1.replica/log/reserve");
    let reserve_size = || fs::metadata(&reserve).map_or(0, |file| file.len());
    eventually("space that is kept back", || {
        if reserve_size() == 16 << 20 { Ok(()) } else { Err(reserve_size().to_string()) }
    });
    let value = "x".repeat(300 << 10);
    let mut connection = Http::connect(node.addr).unwrap();
    let mut write = |number: usize| {
        let body = format!("\"{number} {value}\"");
        connection.request("PUT", &format!("/key/{}", number % 3), &[], body.as_bytes()).unwrap().expect(200);
    };
    // Write nearly twice the capacity of the disk.
    (0..400).for_each(&mut write);
    node.process.err.line_with("the disk is full: used the reserve");
    node.process.err.line_with("the log begins with a new snapshot");
    assert!(node.stop().success());
    let node = Server::start(command_in(&mount.0, &flags));
    wait_leader(&node);
    assert!(get(&node, "/key/0").expect(200).text().contains("\"399 xxx"));
}

#[test]
fn idle_node_regains_its_reserve_when_space_is_freed() {
    let dir = data_dir();
    let Some(mount) = Mount::tmpfs(&dir.path().join("disk"), "24m") else { return };
    let node = Server::start(command_in(&mount.0, &[]));
    node.process.err.line_with("cannot reserve");
    mount.resize("128m");
    eventually("the end of the warning", || {
        let warnings = json(get(&node, "/status"))["warnings"].take();
        if warnings == object!([]) { Ok(()) } else { Err(warnings) }
    });
}
