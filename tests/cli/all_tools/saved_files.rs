//! A text file gives the same result in each form in which editors save it, or an error that names the cause.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::common::{ProcessResult, Server, executable, raft_node, replica_node, run};

fn run_with_file(dir: &Path, line: &str, content: &[u8]) -> ProcessResult {
    std::fs::write(dir.join("file"), content).unwrap();
    std::fs::set_permissions(dir.join("file"), PermissionsExt::from_mode(0o600)).unwrap();
    let mut words = line.split(' ');
    let mut command = Command::new(executable(words.next().unwrap()));
    command.args(words).current_dir(dir).env("XDG_STATE_HOME", dir);
    run(command)
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn file_is_decoded_by_its_mark_alone() {
    let dir = tempfile::tempdir().unwrap();
    let mut raft = raft_node();
    let mut replica = replica_node();
    for node in [&mut raft, &mut replica] {
        node.args(["--id", "n1", "--json", "--listen", "127.0.0.1:0"]).current_dir(&dir);
    }
    let raft = Server::start(raft);
    let replica = Server::start(replica);
    std::fs::create_dir(dir.path().join("from")).unwrap();
    std::fs::write(dir.path().join("from/é"), "").unwrap();
    for (line, text, wanted) in [
        ("worker-pool -j file echo ::: a".to_owned(), "2\n", "a"),
        ("netsim raft --script file".to_owned(), "nodes 3\nstate\n", "follower"),
        (format!("raft-ctl --nodes {} txn file", raft.addr), "{\"then\":[]}\n", "ok"),
        (format!("replica-node restore {} file --force", replica.addr), "{\"key\":\"a\",\"value\":1}\n", "1 key"),
        ("sync-peer once from --with to --send-only --exclude-file file".to_owned(), "é\n", "ready"),
    ] {
        let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        for content in [marked.as_bytes(), &utf16(&marked)] {
            let result = run_with_file(dir.path(), &line, content).expect(0);
            assert!(result.stdout.contains(wanted), "{line}: {result:?}");
        }
        let result = run_with_file(dir.path(), &line, &utf16(text));
        assert!(result.code != Some(0) && result.stderr.contains("without a byte-order mark"), "{line}: {result:?}");
    }
    assert!(!dir.path().join("to/é").exists());
}

#[test]
fn script_may_have_a_latin1_comment_but_no_lone_carriage_return() {
    let dir = tempfile::tempdir().unwrap();
    let go = |script| run_with_file(dir.path(), "netsim raft --script file", script);
    go(b"# caf\xe9\nnodes 3 # caf\xe9\n").expect(0);
    go(b"# a check\rnodes 3\rexpect n1 commit=9\r").expect(6).expect_stderr(&["carriage return alone"]);
}

#[test]
fn key_file_beyond_its_limit_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let result = run_with_file(dir.path(), "raft-ctl --nodes 127.0.0.1:1 --key-file file status", &vec![b'\n'; 70_000]);
    assert!(result.code != Some(0) && result.stderr.contains("larger than 65536 bytes"), "{result:?}");
}
