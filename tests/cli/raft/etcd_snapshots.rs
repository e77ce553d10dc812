//! etcd's snapshot files, and restores that keep revisions. `tests/etcd/test_snapshots.py` has real etcd as the judge.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::etcd_command::{reserved, tool};
use crate::common::{ProcessResult, TestNode, data_dir, node_in, run};

const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/etcd-3.5");

/// Returns etcd's answer to a read of all keys in `plain.db`.
fn unpack(dir: &Path) -> Value {
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzf", &format!("{SAMPLE}/data.tar.gz")]).current_dir(dir);
    run(tar).expect(0);
    serde_json::from_slice(&fs::read(dir.join("range.json")).unwrap()).unwrap()
}

fn utl(dir: &Path, line: &str) -> ProcessResult {
    run(tool("etcdutl", dir, &format!("snapshot {line}")))
}

fn restore(dir: &Path, id: &str, line: &str) -> ProcessResult {
    run(tool("raft-node", dir, &format!("restore --id {id} --data-dir {id} {line}")))
}

fn revision(range: &Value) -> u64 {
    range["header"]["revision"].as_str().unwrap().parse().unwrap()
}

fn content(range: &Value) -> (u64, Value) {
    (revision(range), range["kvs"].clone())
}

fn read(node: &TestNode) -> (u64, Value) {
    node.wait_healthy();
    content(&node.request("POST", "/v3/kv/range", r#"{"key":"AA==","range_end":"AA=="}"#).expect(200).json())
}

#[test]
fn snapshot_of_etcd_keeps_its_revisions_also_in_a_new_member() {
    let home = data_dir();
    let dir = home.path();
    let expected = content(&unpack(home.path()));
    let status = utl(dir, "status plain.db").expect(0).json();
    let judged: Value = serde_json::from_slice(&fs::read(dir.join("status.json")).unwrap()).unwrap();
    assert_eq!([&status["hash"], &status["revision"]], [&judged["hash"], &judged["revision"]]);
    restore(dir, "n1", "plain.db").expect(0).expect_stderr(&["fencing tokens repeat"]);
    let first = TestNode::alone(dir);
    assert_eq!(read(&first), expected);
    assert!(expected.0 > 1 << 32);

    let mut join = node_in(dir, "n2");
    join.args(["--join", &first.addr.to_string()]);
    let joined = TestNode::start(join);
    assert_eq!(read(&joined), expected);
    let version = expected.0 - 1;
    for node in [&first, &joined] {
        assert_eq!(node.request("POST", "/v3/lease/timetolive", r#"{"ID":7}"#).json()["grantedTTL"], "2000000000");
        let older = json!({ "key": "AA==", "revision": expected.0 - 1 }).to_string();
        assert!(node.request("POST", "/v3/kv/range", &older).expect(400).text().contains("compacted"));
        let watch = |after: u64| {
            run(tool("raft-ctl", dir, &format!("--nodes {} --timeout=60s watch --count 2 --after {after}", node.addr)))
        };
        let changes = watch(version - 1).expect(0).stdout;
        assert!(changes.contains("last/deleted") && changes.contains("last/put"), "{changes}");
        watch(version - 2).expect(1);
    }
    joined.set("new", "1");
    assert_eq!(read(&first).0, expected.0 + 1);
}

#[test]
fn backup_keeps_its_revisions_only_with_the_option_or_through_an_export() {
    let home = data_dir();
    let dir = home.path();
    let (latest, keys) = content(&unpack(home.path()));
    restore(dir, "source", "plain.db").expect(0);
    run(tool("raft-node", dir, "dump --data-dir source --out backup")).expect(0);
    assert_eq!(utl(dir, "export backup --out exported").expect(0).json()["revision"], latest);
    for (id, line, bump) in [("a", "backup --keep-revisions", 0), ("b", "exported --bump-revision 5", 5)] {
        restore(dir, id, line).expect(0).expect_stderr(&["fencing tokens repeat"]);
        assert_eq!(read(&TestNode::start(node_in(dir, id))), (latest + bump, keys.clone()));
    }
    let jumped = utl(dir, "restore backup --data-dir c --bump-revision 5 --mark-compacted --skip-hash-check").expect(0);
    assert!(jumped.json()["version"].as_u64() > Some(1 << 40) && !jumped.stderr.contains("fencing"));
}

#[test]
fn export_replaces_a_file_only_with_force_and_never_its_input() {
    let home = data_dir();
    let dir = home.path();
    unpack(dir);
    restore(dir, "n1", "plain.db").expect(0);
    run(tool("raft-node", dir, "dump --data-dir n1 --out backup")).expect(0);
    let backup = fs::read(dir.join("backup")).unwrap();
    let old = fs::read(dir.join("users.db")).unwrap();
    fs::write(dir.join("cut"), &backup[..backup.len() - 1]).unwrap();
    let files = fs::read_dir(dir).unwrap().count();
    utl(dir, "export backup --out users.db").expect(1).expect_stderr(&["--force"]);
    utl(dir, "export backup --out ./backup --force").expect(2).expect_stderr(&["the backup itself"]);
    utl(dir, "export backup --out n1 --force").expect(2).expect_stderr(&["no regular file"]);
    utl(dir, "export cut --out users.db --force").expect(1).expect_stderr(&["not a valid backup"]);
    utl(dir, "export plain.db --out new").expect(1).expect_stderr(&["already a snapshot of etcd"]);
    assert!(fs::read(dir.join("backup")).unwrap() == backup && fs::read(dir.join("users.db")).unwrap() == old);
    utl(dir, "export backup --out users.db --force").expect(0);
    assert!(utl(dir, "status users.db").expect(0).stderr.is_empty());
    assert_eq!(fs::read_dir(dir).unwrap().count(), files);
}

#[test]
fn unusable_snapshot_is_refused_with_its_cause() {
    let home = data_dir();
    let dir = home.path();
    unpack(dir);
    let whole = fs::read(dir.join("plain.db")).unwrap();
    let flipped = |position: usize| [&whole[..position], &[!whole[position]], &whole[position + 1..]].concat();
    for (bytes, cause, with_skip) in [
        (whole[..whole.len() / 2].to_vec(), "is cut off after", 1),
        (whole[..30].to_vec(), "damaged", 1),
        (whole[..whole.len() - 32].to_vec(), "--skip-hash-check", 0),
        (flipped(whole.len() - 1), "SHA-256 is wrong", 1),
        (flipped(40), "SHA-256 is wrong", 1),
        (flipped(40)[..whole.len() - 32].to_vec(), "--skip-hash-check", 0), // the other meta page remains
        (fs::read(dir.join("long-key.db")).unwrap(), "1 of its keys exceed", 1),
    ] {
        fs::write(dir.join("bad"), bytes).unwrap();
        utl(dir, "restore bad --data-dir data --skip-hash-check=false").expect(1).expect_stderr(&[cause]);
        utl(dir, "status bad --skip-hash-check").expect(with_skip);
    }
    fs::copy(format!("{SAMPLE}/data.tar.gz"), dir.join("packed")).unwrap();
    utl(dir, "restore packed --data-dir data").expect(1).expect_stderr(&["zcat FILE | ... restore -"]);
    restore(dir, "n1", "plain.db --renumber").expect(2).expect_stderr(&["--renumber"]);
}

#[test]
fn snapshot_of_etcd_keeps_its_users_unless_they_are_dropped() {
    let home = data_dir();
    let dir = home.path();
    unpack(dir);
    restore(dir, "kept", "users.db").expect(0).expect_stderr(&["1 users"]);
    restore(dir, "dropped", "users.db --drop-users").expect(0).expect_stderr(&["users and roles"]);
    for (id, codes) in [("kept", [0, 5, 5]), ("dropped", [0; 3])] {
        let node = TestNode::start(node_in(dir, id));
        let logins = ["NETBELT_USER=root NETBELT_PASSWORD=public", "NETBELT_USER=root NETBELT_PASSWORD=wrong", ""];
        for (login, code) in logins.into_iter().zip(codes) {
            run(tool("raft-ctl", dir, &format!("{login} --nodes {} --timeout 60s get last/put", node.addr)))
                .expect(code);
        }
    }
}

#[test]
fn restores_of_one_snapshot_form_a_cluster_only_with_the_same_bump() {
    let home = data_dir();
    let dir = home.path();
    let (latest, keys) = content(&unpack(home.path()));
    let [one, two] = [reserved(), reserved()];
    let start = |line: String| TestNode::start(tool("raft-node", dir, &line));
    restore(dir, "a", "plain.db --bump-revision 1").expect(0);
    restore(dir, "b", "plain.db --bump-revision 2").expect(0);
    let first = start(format!("--id a --data-dir a --listen {one} --peer b={two}"));
    let second = format!("--id b --data-dir b --listen {two} --peer a={one}");
    start(second.clone()).process.err.line_with("restored from different backups");
    let stale = first.request("POST", "/v3/kv/range", r#"{"key":"AA==","serializable":true}"#);
    assert_eq!(stale.status, 503, "a member serves nothing before its cluster exists");

    fs::remove_dir_all(dir.join("b")).unwrap();
    restore(dir, "b", "plain.db --bump-revision 1").expect(0);
    assert_eq!(read(&start(second)), (latest + 1, keys));
}
