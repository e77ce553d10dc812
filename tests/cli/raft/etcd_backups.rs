//! The backups that `netbelt etcd` sends in etcd's format. `tests/etcd/test_snapshots.py` has real etcd as the judge.

use std::fs;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::Value;

use super::etcd_command::{ANY, etcd, reserved, tool};
use crate::common::http::Http;
use crate::common::mount::Mount;
use crate::common::{ProcessResult, TestNode, data_dir, eventually, http, node_in, run, run_with, with_memory};

fn member(dir: &Path, flags: &str) -> std::process::Command {
    etcd(dir, &format!("--name a --data-dir data --listen-client-urls {ANY} --listen-peer-urls {ANY} {flags}"))
}

pub(super) fn snapshot_response(node: &TestNode) -> String {
    let mut stream = Http::connect(node.addr).unwrap();
    stream.send("POST /v3/maintenance/snapshot HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}").unwrap();
    String::from_utf8(stream.until_closed().unwrap()).unwrap()
}

/// Does what `etcdctl snapshot save` does, through the gateway.
fn save(node: &TestNode, file: &Path) -> Vec<u8> {
    let text = snapshot_response(node);
    let blob = |line: &str| {
        let message: Value = serde_json::from_str(line).unwrap();
        BASE64.decode(message["result"]["blob"].as_str().expect(line)).unwrap()
    };
    let bytes: Vec<u8> = text.lines().filter(|line| line.starts_with('{')).flat_map(blob).collect();
    fs::write(file, &bytes).unwrap();
    bytes
}

fn is_database(file: &[u8]) -> bool {
    file[16..20] == 0xed0c_daed_u32.to_le_bytes()
}

fn ctl(dir: &Path, node: &TestNode, line: &str) -> ProcessResult {
    run(tool("raft-ctl", dir, &format!("--nodes {} --timeout=60s {line}", node.addr)))
}

fn utl(dir: &Path, line: &str) -> ProcessResult {
    run(tool("etcdutl", dir, &format!("snapshot {line}")))
}

#[test]
fn each_command_reads_the_file_like_a_backup_of_raft_ctl() {
    let home = data_dir();
    let dir = home.path();
    let node = TestNode::start(member(dir, ""));
    for number in (0..3).rev() {
        node.set(&format!("k{number}"), &"v".repeat(number * 3000));
    }
    ctl(dir, &node, "set short 1 --ttl 1000500ms").expect(0);
    ctl(dir, &node, "del k1").expect(0);
    let file = save(&node, &dir.join("saved"));
    assert!(is_database(&file));
    ctl(dir, &node, "snapshot --out own").expect(0);

    let [verified, own] = ["saved", "own"].map(|name| ctl(dir, &node, &format!("verify {name}")).expect(0).json());
    assert!(
        ["keys", "leases", "version", "cluster"].iter().all(|field| verified[field] == own[field]),
        "{verified} {own}"
    );
    assert_eq!(utl(dir, "status saved").expect(0).json()["revision"], 6);
    fs::write(dir.join("cut"), &file[..9000]).unwrap();
    ctl(dir, &node, "verify cut").expect(1).expect_stderr(&["cut off"]);
    fs::write(dir.join("unhashed"), &file[..file.len() - 32]).unwrap();
    utl(dir, "restore unhashed --data-dir refused").expect(1).expect_stderr(&["hash"]);
    assert_eq!(utl(dir, "restore unhashed --data-dir accepted --skip-hash-check").expect(0).json()["keys"], 3);
    let exports = ["saved", "own"].map(|name| {
        utl(dir, &format!("export {name} --out {name}.db")).expect(0);
        fs::read(dir.join(format!("{name}.db"))).unwrap()
    });
    assert!(exports[0] == exports[1]);

    let restored = run_with(tool("raft-node", dir, "restore - --id n1 --data-dir n1"), file).expect(0);
    assert!(restored.json()["version"].as_u64() > Some(1 << 40) && restored.stderr.is_empty(), "{restored:?}");
    assert_eq!(restored.json()["dataBytes"], node.get("/status").json()["dataBytes"]);
    assert_eq!(utl(dir, "restore saved --data-dir kept --keep-revisions").expect(0).json()["version"], 5);
    assert_eq!(utl(dir, "restore saved.db --data-dir exported").expect(0).json()["version"], 5);
    let offline = TestNode::alone(dir);
    let online = TestNode::start(node_in(dir, "n2"));
    online.wait_healthy();
    ctl(dir, &online, "restore saved").expect(0);
    for target in [offline, online] {
        assert_eq!(Vec::from_iter(http::listing(target.addr, "").unwrap().into_keys()), ["k0", "k2", "short"]);
        assert_eq!(target.value("k2").map(|value| value.len()), Some(6000));
        let leases = || target.request("POST", "/v3/lease/leases", "{}").json()["leases"].clone();
        assert!(leases().is_array());
        ctl(dir, &target, "del short").expect(0);
        assert!(leases().is_null(), "the lease of a TTL ends with its key");
    }
}

#[test]
fn file_is_readable_after_a_skip_to_the_highest_version() {
    let home = data_dir();
    let dir = home.path();
    let node = TestNode::start(member(dir, ""));
    node.wait_healthy();
    node.request("POST", "/version", r#"{"min":8000000000000000}"#).expect(200);
    node.set("k", "v");
    save(&node, &dir.join("saved"));
    assert_eq!(ctl(dir, &node, "verify saved").expect(0).json()["keys"], 1);
}

#[test]
fn lease_keeps_its_remaining_time() {
    let home = data_dir();
    let dir = home.path();
    let node = TestNode::start(member(dir, ""));
    node.wait_healthy();
    node.request("POST", "/v3/lease/grant", r#"{"ID":-7,"TTL":1000}"#).expect(200);
    let left = |node: &TestNode| {
        let lease = node.request("POST", "/v3/lease/timetolive", r#"{"ID":-7}"#).expect(200).json();
        assert_eq!(lease["grantedTTL"], "1000");
        lease["TTL"].as_str().unwrap().parse::<u64>().unwrap()
    };
    eventually("an older lease", || Some(left(&node)).filter(|left| *left < 997).ok_or("it is young"));
    save(&node, &dir.join("saved"));
    run(tool("raft-node", dir, "restore saved --id n1 --data-dir n1")).expect(0);
    assert!((500..998).contains(&left(&TestNode::alone(dir))));
}

#[test]
fn file_from_a_member_without_a_majority_is_marked_as_stale() {
    let home = data_dir();
    let dir = home.path();
    let [a, b] = [reserved(), reserved()];
    let start = |name: &str, addr| {
        let ports = format!("--listen-client-urls {ANY} --listen-peer-urls http://{addr}");
        TestNode::start(etcd(dir, &format!("--name {name} {ports} --initial-cluster a=http://{a},b=http://{b}")))
    };
    let node = start("a", a);
    let other = start("b", b);
    node.set("k", "v");
    // Older formats have no such mark.
    eventually("the switch", || (node.get("/status").json()["dataFormat"] == 4).ok_or("an older format"));
    drop(other);
    eventually("no leader", || node.get("/status").json()["leaderId"].is_null().ok_or("a leader"));
    assert!(is_database(&save(&node, &dir.join("saved"))));
    for line in ["status saved", "restore saved --data-dir data", "export saved --out exported"] {
        utl(dir, line).expect(0).expect_stderr(&["may lack acknowledged writes"]);
    }
}

#[test]
#[ignore = "slow"]
fn member_with_a_full_disk_sends_the_file() {
    let home = data_dir();
    let dir = home.path();
    let Some(_disk) = Mount::tmpfs(&dir.join("data"), "80m") else { return };
    let node = TestNode::start(member(dir, "--quota-backend-bytes 80000000"));
    node.set("k", "v");
    let _ = fs::write(dir.join("data/filler"), vec![0; 80 << 20]);
    let write =
        |number: u32| node.request("POST", "/kv", &http::set_body(&number.to_string(), &"v".repeat(1 << 19))).status;
    let stored = (0..).take_while(|number| write(*number) == 200).count();
    eventually("a halt", || (write(0) != 200 && node.get("/status").json()["role"] == "halted").ok_or("none"));
    assert!(is_database(&save(&node, &dir.join("saved"))));
    assert!(utl(dir, "status saved").expect(0).json()["totalKey"].as_u64() > Some(stored as u64));
}

#[test]
#[ignore = "slow"]
fn member_sends_its_own_format_only_beyond_the_data_limit_of_its_memory() {
    let home = data_dir();
    let dir = home.path();
    let Some(small) = with_memory(128, &member(dir, "")) else { return };
    let node = TestNode::start(small);
    node.wait_healthy();
    let fill = |node: &TestNode, batch: u32| {
        let put = |key| format!(r#"{{"put":{{"key":"{batch}/{key}","value":""}}}}"#);
        let body = format!(r#"{{"then":[{}]}}"#, Vec::from_iter((0..128).map(put)).join(","));
        node.request("POST", "/txn?timeout=60s", &body).status
    };
    let full = (0..).find(|batch| fill(&node, *batch) == 507).unwrap();
    node.process.err.line_with("the store is full");
    assert!(is_database(&save(&node, &dir.join("saved"))));
    drop(node);

    let node = TestNode::start(member(dir, ""));
    node.wait_healthy();
    for batch in full..3 * full {
        assert_eq!(fill(&node, batch), 200);
    }
    drop(node);
    let node = TestNode::start(with_memory(128, &member(dir, "")).unwrap());
    node.process.err.line_with("the store is full");
    node.wait_healthy();
    assert!(!is_database(&save(&node, &dir.join("saved"))));
    node.process.err.line_with("sending a backup in netbelt's format");
    assert_eq!(utl(dir, "status saved").expect(0).json()["totalKey"], 3 * full * 128);
}
