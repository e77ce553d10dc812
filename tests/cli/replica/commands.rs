//! Tests of `replica-node status`, `dump` and `restore`.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::{put, single_node};
use crate::common::replicas::Replicas;
use crate::common::{ProcessResult, clean, replica_node, run, with_memory};

fn replica(arguments: &[&str]) -> ProcessResult {
    let mut command = replica_node();
    command.args(arguments);
    run(command)
}

#[test]
fn dumped_data_can_be_restored_on_another_node() {
    let (first, dir) = single_node();
    put(&first, "/key/a/b%20%25", "{\"x\":\n1.0}").expect(200);
    put(&first, "/key/nothing", "null").expect(200);
    put(&first, "/key/user/%C3%A9", "\"\\u00e9\"").expect(200);
    let addr = first.addr.to_string();
    let dump = replica(&["dump", &addr]).expect(0).stdout;
    let lines = [
        "{\"key\":\"a/b %\",\"value\":{\"x\": 1.0},\"more\":true}\n",
        "{\"key\":\"nothing\",\"value\":null,\"more\":true}\n",
        "{\"key\":\"user/é\",\"value\":\"\\u00e9\"}\n",
    ];
    assert_eq!(dump, lines.concat());
    assert_eq!(replica(&["dump", &addr, "--prefix", "user/é"]).expect(0).stdout, lines[2]);

    let (second, _dir) = single_node();
    put(&second, "/key/nothing", "7").expect(200);
    put(&second, "/key/own", "1").expect(200);
    let addr = second.addr.to_string();
    let file = dir.path().join("dump");
    fs::write(&file, &dump).unwrap();
    let restore = ["restore", &addr, file.to_str().unwrap()];
    let stdout = replica(&restore).expect(0).stdout;
    assert_eq!(stdout, "2 keys written, 1 kept (--force replaces existing keys)\n");
    let summary = replica(&[&restore[..], &["--force", "--json"]].concat()).expect(0).stdout;
    let summary: Value = serde_json::from_str(&summary).unwrap();
    assert_eq!(summary, json!({ "event": "summary", "written": 3, "deleted": 0, "kept": 0, "interrupted": false }));
    let own = "{\"key\":\"own\",\"value\":1,\"more\":true}\n";
    assert_eq!(replica(&["dump", &addr]).expect(0).stdout, [lines[0], lines[1], own, lines[2]].concat());
}

#[test]
fn cut_or_empty_dump_is_restored_only_with_partial() {
    let (first, dir) = single_node();
    for key in ["a", "b", "c"] {
        put(&first, &format!("/key/{key}"), "1").expect(200);
    }
    let dump = replica(&["dump", &first.addr.to_string()]).expect(0).stdout;
    let (second, _dir) = single_node();
    let addr = second.addr.to_string();
    let [whole, cut] = ["whole", "cut"].map(|name| dir.path().join(name).to_str().unwrap().to_owned());
    fs::write(&whole, format!("{dump}\n")).unwrap();
    let two_lines = String::from_iter(dump.split_inclusive('\n').take(2));
    for (text, why) in [
        ("", "cut is empty"),
        (two_lines.trim_end(), "cut does not end"),
        (&format!("{two_lines}\r\n"), "cut does not end"),
        (&dump[..dump.len() - 4], "cut does not end"),
    ] {
        fs::write(&cut, text).unwrap();
        replica(&["restore", &addr, &cut, &whole]).expect(1).expect_stderr(&[why, "--partial"]);
    }
    let in_shell = |line: &str| {
        let mut shell = clean(Command::new("sh"));
        shell.args(["-c", line]).arg(replica_node().get_program()).arg(&addr).current_dir(&dir);
        run(shell)
    };
    in_shell(r#": >empty; "$0" restore "$1" <empty"#).expect(1).expect_stderr(&["stdin is empty"]);
    assert_eq!(in_shell(r#"grep absent whole | "$0" restore "$1""#).expect(0).stdout, "0 keys written\n");
    assert_eq!(replica(&["restore", &addr, &cut, "--partial"]).expect(0).stdout, "2 keys written\n");
    assert!(replica(&["restore", &addr, &whole]).expect(0).stdout.starts_with("1 key written, 2 kept"));
}

#[test]
fn rolled_back_writes_can_be_restored() {
    let (node, dir) = single_node();
    let addr = node.addr.to_string();
    let file = dir.path().join("1-2.jsonl");
    put(&node, "/key/gone", "1").expect(200);
    let lines = [
        r#"{"complete":false,"fork":{"term":1,"offset":1},"note":"some are missing"}"#,
        r#"{"term":1,"offset":3,"history":"0a","key":"a","value":2,"acknowledged":null}"#,
        r#"{"term":1,"offset":2,"history":"0a","key":"a","value":1,"acknowledged":true}"#,
        r#"{"term":1,"offset":4,"history":"0a","key":"gone","deleted":true,"acknowledged":true}"#,
    ];
    fs::write(&file, lines.join("\n")).unwrap();
    let restore = ["restore", &addr, file.to_str().unwrap()];
    let result = replica(&restore).expect(0).expect_stderr(&["1-2.jsonl is not complete"]);
    assert_eq!(result.stdout, "1 key written, 1 kept (--force replaces existing keys)\n");
    assert_eq!(replica(&[&restore[..], &["--force"]].concat()).expect(0).stdout, "1 key written, 1 deleted\n");
    assert_eq!(replica(&["dump", &addr]).expect(0).stdout, "{\"key\":\"a\",\"value\":2}\n");
    // If any line is invalid, nothing is written.
    for bad in [r#"{"key":"b"}"#, r#"{"key":"b","value":}"#, r#"{"kei":"b","value":1}"#, "[1]"] {
        fs::write(&file, format!("{{\"key\":\"c\",\"value\":1}}\n{bad}\n")).unwrap();
        replica(&restore).expect(1).expect_stderr(&["1-2.jsonl, line 2"]);
    }
    assert_eq!(super::get(&node, "/key/c").status, 404);
}

#[test]
fn restore_of_many_batches_writes_the_newest_value_of_each_key_and_checks_sizes_first() {
    let (node, dir) = single_node();
    let addr = node.addr.to_string();
    let file = dir.path().join("dump");
    let lines =
        |value: u8| String::from_iter((0..2500).map(|key| format!("{{\"key\":\"{key:04}\",\"value\":{value}}}\n")));
    let restore = ["restore", &addr, file.to_str().unwrap()];
    let large = json!({ "key": "k", "value": "v".repeat(1 << 20) });
    for (last, why) in [(large, "a value has at most"), (json!({ "key": "k".repeat(1025), "value": 1 }), "a key has")] {
        fs::write(&file, format!("{}{last}", lines(1))).unwrap();
        replica(&restore).expect(1).expect_stderr(&["line 2501", why]);
    }
    fs::write(&file, lines(1) + &lines(2)).unwrap();
    assert_eq!(replica(&restore).expect(0).stdout, "2500 keys written\n");
    assert!(replica(&["dump", &addr]).expect(0).stdout.replace(",\"more\":true", "") == lines(2));
    let post = |body: &str| crate::common::http::send_request(node.addr, "POST", "/keys", body).unwrap();
    post(&lines(3)).expect(413);
    assert!(post("{\"key\":\"0000\",\"value\":3}\n{\"key\":\"a\"}").expect(400).error().starts_with("line 2"));
    assert_eq!(post(r#"{"key":"0001","deleted":true}"#).json(), json!({ "written": 0, "deleted": 1, "kept": 0 }));
    assert_eq!(super::get(&node, "/key/0000").json()["value"], 2);
}

#[test]
fn restore_reads_more_keys_than_fit_into_its_memory() {
    let (node, dir) = single_node();
    let file = dir.path().join("dump");
    // Without --force, the node skips deletions, so that it needs no memory for them.
    let padding = "k".repeat(1000);
    let deletions: String =
        (0..120_000).map(|key| format!("{{\"key\":\"{key}{padding}\",\"deleted\":true}}\n")).collect();
    let write = |offset: u8| format!("{{\"key\":\"a\",\"value\":{offset},\"term\":1,\"offset\":{offset}}}\n");
    fs::write(&file, write(2) + &deletions + &write(1)).unwrap();
    let mut restore = replica_node();
    restore.args(["restore", &node.addr.to_string()]).arg(&file);
    let Some(restore) = with_memory(100, &restore) else { return };
    assert!(run(restore).expect(0).stdout.starts_with("1 key written, 120000 kept"));
    assert_eq!(super::get(&node, "/key/a").json()["value"], 2);
}

#[test]
fn data_can_be_dumped_through_follower() {
    let mut replicas = Replicas::of_three(&[]);
    let leader = replicas.put_at_leader("a", "1");
    let follower = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    let addr = replicas.addr(follower).to_string();
    assert_eq!(replica(&["dump", &addr]).expect(0).stdout, "{\"key\":\"a\",\"value\":1}\n");
    replicas.wait_for(follower, "a", Some("1"));
    assert_eq!(replica(&["dump", &addr, "--local"]).expect(0).stdout, "{\"key\":\"a\",\"value\":1}\n");
    replicas.kill(other);
    let down = replicas.addr(other).to_string();
    let table = replica(&["status", &addr, &down]).expect(0).stdout;
    let rows: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    let id = Replicas::id(follower);
    let leader_id = Replicas::id(leader);
    assert_eq!((rows[1][0], rows[1][2], rows[1][4], rows[1][5]), (id.as_str(), "follower", leader_id.as_str(), "1"));
    assert_eq!((rows[2][1], rows[2][2]), (down.as_str(), "unreachable"));
    assert!(table.contains("cannot connect to"), "{table}");
    replica(&["status", &down]).expect(3).expect_stderr(&["no node answers"]);
    replica(&["dump", &down]).expect(3).expect_stderr(&["cannot connect to"]);
    replica(&["restore", &down, "/dev/null", "--partial"]).expect(3).expect_stderr(&["cannot connect to"]);
}
