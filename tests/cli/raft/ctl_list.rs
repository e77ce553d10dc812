//! Tests `raft-ctl list` with more keys than a page or a pipe holds.

use std::io::Read;

use serde_json::Value;

use super::ctl::Fixture;
use crate::common::http::{self, Http};
use crate::common::mount::Mount;
use crate::common::{Process, ReadMode, TestNode, run};

/// Sets all `keys` to `value`, using parallel connections for speed.
fn set_many(node: &TestNode, keys: impl IntoIterator<Item = String>, value: &str) {
    let keys: Vec<_> = keys.into_iter().collect();
    std::thread::scope(|scope| {
        for share in keys.chunks(keys.len().div_ceil(16)) {
            scope.spawn(move || {
                let mut connection = Http::connect(node.addr).unwrap();
                for key in share {
                    let body = http::set_body(key, value);
                    connection.request("POST", "/kv", &[], body.as_bytes()).unwrap().expect(200);
                }
            });
        }
    });
}

#[test]
fn long_key_listing_is_complete() {
    let fixture = Fixture::new();
    let key = |number: usize| format!("page/{number:04}");
    set_many(&fixture.node, (0..1234).map(key), "v");
    set_many(&fixture.node, ["other".to_owned()], "v");
    let all = fixture.prints(&["list", "page/", "--keys"]);
    assert_eq!(all.lines().collect::<Vec<_>>(), (0..1234).map(key).collect::<Vec<_>>());
    let limited = fixture.prints(&["list", "page/", "--keys", "--limit", "205"]);
    assert_eq!(limited.lines().collect::<Vec<_>>(), (0..205).map(key).collect::<Vec<_>>());
    let json = fixture.prints(&["list", "--json", "--limit", "1100"]);
    let last: Value = serde_json::from_str(json.lines().last().unwrap()).unwrap();
    assert_eq!((json.lines().count(), last["key"].as_str()), (1100, Some("page/1098")));
    assert_eq!(fixture.prints(&["list", "--limit", "0"]), "");
    assert_eq!(fixture.prints(&["list", "nothing/"]), "");
}

#[test]
fn list_subcommand_exits_quietly_when_stdout_is_closed() {
    let fixture = Fixture::new();
    // The listing must exceed the pipe's capacity, so that `raft-ctl` writes to the closed pipe.
    set_many(&fixture.node, (0..500).map(|number| format!("key/{number}")), &"x".repeat(1000));
    for arguments in [&["list"][..], &["--json", "list"]] {
        let mut process = Process::start_with_read_mode(fixture.command(arguments), ReadMode::OneLine);
        assert_eq!(process.wait_for_exit().code(), Some(0));
        assert_eq!(process.err.text(), "");
    }
}

#[test]
fn list_needs_no_node_once_it_prints() {
    let mut fixture = Fixture::new();
    set_many(&fixture.node, (0..1500).map(|number| format!("key/{number}")), &"x".repeat(200));
    let mut command = fixture.command(&["list", "--limit", "2000"]); // two pages, which exceed the pipe's capacity
    let mut child = command.stdout(std::process::Stdio::piped()).spawn().unwrap();
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    fixture.node.stop();
    let output = child.wait_with_output().unwrap();
    assert_eq!((output.status.code(), String::from_utf8_lossy(&output.stdout).lines().count()), (Some(0), 1500));
}

#[test]
fn long_list_is_whole_if_the_temporary_directory_is_missing_or_full() {
    let fixture = Fixture::new();
    let key = |number: usize| format!("key/{number:02}");
    let value = "x".repeat(1_000_000);
    set_many(&fixture.node, (0..11).map(key), &value); // three pages, of which one fits into memory
    let expected: String = (0..11).map(|number| format!("{}\t{value}\n", key(number))).collect();
    let dir = tempfile::tempdir().unwrap();
    let small = Mount::tmpfs(&dir.path().join("small"), "7m");
    for temporary in [dir.path().join("missing")].iter().chain(small.as_ref().map(|mount| &mount.0)) {
        let mut command = fixture.command(&["list"]);
        command.env("TMPDIR", temporary);
        let result = run(command).expect(0);
        assert!(result.stdout == expected && result.stderr.is_empty(), "{temporary:?}: {}", result.stderr);
    }
}
