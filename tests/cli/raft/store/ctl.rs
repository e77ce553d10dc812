//! The commands of `raft-ctl`.

#![expect(clippy::disallowed_methods, reason = "leases end by a real clock")]

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, Instant};

use serde_json::json;

use super::{Alone, post};
use crate::common::cluster::Cluster;
use crate::common::http::Http;
use crate::common::{Process, eventually, raft_ctl, run, run_with};

#[test]
fn list_of_keys_transfers_no_values() {
    let alone = Alone::start(&[]);
    alone.prints("set a value");
    let mut connection = Http::connect(alone.node.addr).unwrap();
    let page = connection.request("GET", "/kv", &["Prefer: return=minimal"], b"").unwrap().json();
    assert_eq!(page["items"], json!([{ "key": "a", "value": "", "version": 1 }]));
    assert_eq!([alone.prints("list --keys"), alone.prints("list")], ["a\n", "a\tvalue\n"]);
}

#[test]
fn lease_is_granted_shown_and_revoked() {
    let alone = Alone::start(&[]);
    let id = alone.prints("lease grant 1h").trim().to_owned();
    assert_eq!(alone.ctl(&format!("set a 1 --lease {id} --json")).expect(0).json()["lease"], id);
    alone.prints(&format!("cas a 1 2 --lease {id}"));
    let shown = alone.prints(&format!("lease show {id}"));
    assert!(shown.starts_with(&id) && shown.ends_with(" left of 1h\na\n"), "{shown}");
    assert_eq!(alone.ctl(&format!("lease show {id} --json")).json()["keys"], json!([{ "key": "a" }]));
    let listed = alone.ctl("lease list --json").expect(0).json();
    assert_eq!((&listed["lease"], &listed["ttl_ms"]), (&json!(id), &json!(3_600_000)));
    assert_eq!(alone.prints(&format!("lease keep-alive {id} --once")), format!("renewed {id} for 1h\n"));
    assert_eq!(alone.prints(&format!("lease revoke {id}")), format!("revoked {id}\n"));
    for command in ["lease show", "lease revoke", "lease keep-alive", "lease keep-alive --once", "set a 3 --lease"] {
        alone.ctl(&format!("{command} {id}")).expect(1).expect_stderr(&["lease not found"]);
    }
    assert_eq!(alone.prints("list") + &alone.prints("lease list"), "");
    for line in ["lease grant 0s", "lease show 0", "lease show xyz", "set a 1 --ttl 1s --lease 1"] {
        alone.ctl(line).expect(2);
    }
}

#[test]
#[ignore = "slow"]
fn keep_alive_outlasts_ttl_and_leader_and_ends_with_lease() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    let ttl = Duration::from_secs(10);
    let order = [0, 1, 2].map(|step| (leader + step) % 3);
    let id = post(cluster.node(leader), "/leases", &json!({ "ttl": "10s" }))["lease"].as_str().unwrap().to_owned();
    let granted = Instant::now();
    let nodes = order.map(|number| cluster.addr(number).to_string()).join(",");
    let [mut interrupted, mut keeper] = [(); 2].map(|()| {
        let mut command = raft_ctl();
        command.args(["--nodes", &nodes, "--json", "lease", "keep-alive", &id]);
        Process::start(command)
    });
    keeper.out.event("renewed");
    interrupted.out.event("renewed");
    interrupted.signal("INT");
    assert_eq!(interrupted.wait_for_exit().code(), Some(130));
    assert_eq!(interrupted.out.event("summary")["interrupted"], true);

    cluster.kill(leader);
    eventually("renewals beyond the time to live", || {
        assert!(!keeper.has_exited(), "{}", keeper.err.text());
        (keeper.out.events().len() > 4 && granted.elapsed() > ttl).ok_or("not yet")
    });
    cluster.node(order[1]).request("DELETE", &format!("/leases/{id}"), "").expect(200);
    assert_eq!(keeper.wait_for_exit().code(), Some(1));
    assert_eq!(keeper.out.event("error")["kind"], "no");
}

#[test]
fn watch_prints_previous_values_and_expiry() {
    let alone = Alone::start(&[]);
    alone.prints("set k old");
    alone.prints("set k new --ttl 100ms");
    assert_eq!(
        alone.prints("watch --after 0 -n 3 --previous"),
        "1\tset\tk\told\n2\tset\tk\tnew\told\n3\tdelete\tk\t\tnew\n"
    );
    assert_eq!(alone.prints("watch --after 1 -n 2"), "2\tset\tk\tnew\n3\tdelete\tk\n");
    let expiry = r#"{"event":"delete","key":"k","version":3,"previous":{"value":"new","version":2}}"#;
    assert_eq!(alone.prints("watch --after 2 -n 1 --previous --json").lines().next(), Some(expiry));
}

#[test]
fn past_is_readable_after_prefix_is_deleted() {
    let alone = Alone::start(&[]);
    for key in ["a/1", "a/2", "b"] {
        alone.node.set(key, "v");
    }
    assert_eq!(alone.prints("del --prefix a/"), "2 keys deleted\n");
    assert_eq!(alone.prints("del --prefix a/ --json"), "{\"prefix\":\"a/\",\"deleted\":0}\n");
    run(alone.command(&["del", "--prefix", ""])).expect(2);
    assert_eq!(alone.prints("list"), "b\tv\n");
    assert_eq!(alone.prints("list --version 2"), "a/1\tv\na/2\tv\n");
    assert_eq!(alone.prints("get a/2 --version 2"), "v\n");
    alone.ctl("get a/2 --version 1").expect(1).expect_stderr(&["key not found"]);
    alone.ctl("get b --version 5").expect(5).expect_stderr(&["does not exist yet", "the latest is 4"]);
    assert!(alone.prints("get -V").contains(env!("CARGO_PKG_VERSION")));
}

#[test]
fn transaction_comes_from_argument_file_or_stdin() {
    let alone = Alone::start(&[]);
    let txn = json!({
        "if": [{ "key": "a", "exists": false }],
        "then": [{ "put": { "key": "a", "value": "1" } }, { "delete": { "prefix": "b" } }],
        "else": [{ "get": { "key": "a" } }]
    });
    assert_eq!(alone.prints(&format!("txn {txn}")), "ok, version 1\n0 keys deleted\n");
    let file = alone.dir.path().join("txn.json");
    alone.ctl(&format!("txn {}", file.display())).expect(6).expect_stderr(&["txn.json"]);
    std::fs::write(&file, txn.to_string()).unwrap();
    assert_eq!(alone.ctl(&format!("txn {}", file.display())).expect(1).stdout, "condition failed, version 1\na\t1\n");
    let result = run_with(alone.command(&["txn", "--json"]), txn.to_string()).expect(1).json();
    assert_eq!((&result["succeeded"], &result["results"][0]["get"]["items"][0]["value"]), (&json!(false), &json!("1")));
    alone.ctl("txn {").expect(2).expect_stderr(&["not JSON"]);
    alone.ctl(r#"txn {"than":[]}"#).expect(5).expect_stderr(&["than"]);
    // If the second list of compares replaced the first, the delete would run.
    alone.ctl(r#"txn {"if":[{"key":"a","exists":false}],"if":[],"then":[{"delete":{"key":"a"}}]}"#).expect(5);
    assert_eq!(alone.prints("list"), "a\t1\n");
}

#[test]
fn binary_data_passes_all_commands_and_a_backup() {
    let source = Alone::start(&[]);
    let target = Alone::start(&[]);
    let command = |alone: &Alone, line: &[u8]| {
        alone.command(&line.split(|byte| *byte == b' ').map(OsStr::from_bytes).collect::<Vec<_>>())
    };
    let prints = |alone, line: &[u8]| run(command(alone, line)).expect(0).stdout;
    let value: Vec<u8> = (0..=255).cycle().take(1 << 20).collect();
    run_with(command(&source, b"set \xff/large -"), value.clone()).expect(0);
    prints(&source, b"set \xfe+ \x80");
    prints(&source, b"cas \xfe+ \x80 \x81");
    run(command(&source, b"cas \xfe+ \x80 x")).expect(1).expect_stderr(&[r"\xfe+ is '\x81'"]);
    run(command(&source, b"get \xfd")).expect(1).expect_stderr(&[r"key not found: \xfd"]);
    assert_eq!(prints(&source, b"list \xfe"), "\\xfe+\t\\x81\n");
    assert_eq!(
        prints(&source, b"get \xfe+ --json"),
        "{\"key_base64\":\"/is=\",\"value_base64\":\"gQ==\",\"version\":3}\n"
    );
    assert_eq!(prints(&source, b"watch \xfe --after 2 -n 1 --previous"), "3\tset\t\\xfe+\t\\x81\t\\x80\n");

    let backup = source.dir.path().join("backup").display().to_string();
    source.prints(&format!("snapshot --out {backup}"));
    prints(&target, b"set \xfd other");
    assert_eq!(target.prints(&format!("restore --force {backup}")), "2 keys restored, 1 others deleted\n");
    assert!(command(&target, b"get \xff/large --raw").output().unwrap().stdout == value);
    assert_eq!(command(&target, b"get \xfe+").output().unwrap().stdout, b"\x81\n");
    assert_eq!(prints(&target, b"del \xfe+"), "deleted \\xfe+\n");
    assert_eq!(prints(&target, b"del --prefix \xff"), "1 key deleted\n");
}
