//! The folder `member` in the directory of `netbelt etcd`, and what etcd's runbooks do with it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use super::etcd_command::{ANY, etcd, reserved, tool};
use crate::common::{TestNode, data_dir, eventually, run};

/// A directory in which the member `a` has the `--data-dir` `data`.
struct Home(tempfile::TempDir);

impl Home {
    fn path(&self) -> &Path {
        self.0.path()
    }

    fn etcd(&self) -> Command {
        etcd(self.path(), &format!("--name a --data-dir data --listen-client-urls {ANY} --listen-peer-urls {ANY}"))
    }

    fn raft_node(&self) -> Command {
        self.tool("raft-node", "--id a --data-dir data --listen 127.0.0.1:0")
    }

    fn tool(&self, name: &str, line: &str) -> Command {
        tool(name, self.path(), line)
    }

    #[track_caller]
    fn sh(&self, script: &str) {
        let mut command = Command::new("sh");
        command.args(["-ec", script]).current_dir(self.path());
        run(command).expect(0);
    }

    /// The key is `saved` in the file `backup`, and `later` in `data`, which `server` has created.
    fn with_backup(server: fn(&Self) -> Command) -> Self {
        let home = Self(data_dir());
        let node = started(server(&home));
        node.set("k", "saved");
        run(home.tool("raft-ctl", &format!("--nodes {} --timeout=60s snapshot --out backup", node.addr))).expect(0);
        node.set("k", "later");
        home
    }

    /// Creates `restored/member`, and `flat` without such a folder.
    fn restore(&self) {
        run(self.tool("etcdutl", "snapshot restore backup --data-dir restored")).expect(0);
        run(self.tool("raft-node", "restore backup --id a --data-dir flat")).expect(0);
    }

    #[track_caller]
    fn assert_serves(&self, value: &str) {
        assert_eq!(started(self.etcd()).value("k").as_deref(), Some(value));
    }

    #[track_caller]
    fn assert_refused(&self, words: &[&str]) {
        let [mut etcd, mut node] = [self.etcd(), self.raft_node()];
        etcd.arg("--moved");
        node.arg("--moved");
        let offline = ["dump --data-dir data --out dump", "--id a --data-dir data --force-new-cluster"];
        for command in [etcd, node].into_iter().chain(offline.map(|line| self.tool("raft-node", line))) {
            run(command).expect(6).expect_stderr(words);
        }
        run(self.tool("etcdutl", "snapshot restore backup --data-dir data")).expect(1).expect_stderr(&["not empty"]);
    }
}

fn started(command: Command) -> TestNode {
    let node = TestNode::start(command);
    node.wait_healthy();
    node
}

#[test]
fn restored_member_folder_replaces_the_old_one() {
    let home = Home::with_backup(Home::etcd);
    home.restore();
    for dir in ["data", "data/member", "restored", "restored/member"] {
        assert_eq!(fs::metadata(home.path().join(dir)).unwrap().permissions().mode() & 0o777, 0o700, "{dir}");
    }
    home.sh("test $(ls data) = member; mv restored/member data/member");
    home.assert_refused(&["Move data/member/member away"]);
    home.sh("mv data/member data/member.bak; mv data/member.bak/member data");
    home.assert_serves("saved");
}

#[test]
fn restore_that_is_copied_over_a_member_folder_is_refused() {
    let home = Home::with_backup(Home::etcd);
    home.restore();
    home.sh("mv flat/* data");
    home.assert_refused(&["two sets", "move netbelt.json, log out of data", "move data/member away"]);
    home.sh("rm -r data/netbelt.json data/log; mkdir data/member/wal; touch data/member/wal/0.wal");
    home.assert_refused(&["etcd's", "move data/member/wal away"]);
    home.sh("rm -r data/member/wal; cp -R restored/* data");
    home.assert_refused(&["Move everything in data/member away"]);
    home.sh("rm -r data/member/*; cp -R restored/* data");
    home.assert_serves("saved");
}

#[test]
fn restore_that_is_copied_over_a_flat_directory_is_refused() {
    let home = Home::with_backup(Home::raft_node);
    home.restore();
    home.sh("rm -rf data/member; mv restored/member data");
    home.assert_refused(&["two sets", "move data/member away"]);
    // 0.5.0 does not mark its log.
    home.sh("mv data/member restored; rm data/log/*.owner; cp -R flat/* data");
    home.assert_refused(&["Move everything in data away"]);
}

#[test]
fn older_copy_over_a_directory_is_refused_and_newer_copy_is_not() {
    let home = Home::with_backup(Home::etcd);
    home.sh("cp -R data older");
    started(home.etcd()).set("k", "newest");
    home.sh("cp -R data newer; cp -R older/* data");
    home.assert_refused(&["Move everything in data/member away"]);
    home.sh("rm -r data; mv older data; cp -R newer/* data");
    home.assert_serves("newest");
}

#[test]
fn standby_copy_that_was_started_once_opens_without_its_marks() {
    let home = Home::with_backup(Home::etcd);
    home.sh("cp -R data standby");
    started(home.etcd()).set("k", "newest");
    home.sh("mv data original; mv standby data");
    drop(started(home.etcd()));
    home.sh("cp -R original/* data");
    home.assert_refused(&["only copy", "deleting data/member/log/*.owner"]);
    home.sh("rm data/member/log/*.owner");
    home.assert_serves("newest");
}

#[test]
fn file_that_stops_etcd_is_only_in_a_member_folder() {
    let home = Home::with_backup(Home::etcd);
    home.restore();
    home.sh("grep -q etcdutl data/member/snap; cmp data/member/snap restored/member/snap; test ! -e flat/snap -a ! -e flat/member");
    home.sh("rm data/member/snap; mkdir data/member/snap");
    assert_eq!(started(home.raft_node()).value("k").as_deref(), Some("later"));
    home.sh("cmp data/member/snap restored/member/snap; ln -sf missing/file data/member/snap");
    home.assert_serves("later");
    home.sh("rm data/member/snap; mkdir data/member/snap; touch data/member/snap/db");
    home.assert_refused(&["etcd's"]);
}

#[test]
#[ignore = "slow"]
fn copy_from_the_same_start_over_a_compacted_log_is_refused() {
    let home = Home::with_backup(Home::etcd);
    let node = started(home.etcd());
    home.sh("cp -R data older");
    let value = "x".repeat(1_000_000);
    eventually("a compaction", || {
        for _ in 0..10 {
            node.set("large", &value);
        }
        let is_there = home.path().join("data/member/log/00000000000000000001.log").exists();
        (!is_there).ok_or("the first segment exists")
    });
    drop(node);
    home.sh("cp -R data whole; cp -R older/* data");
    home.assert_refused(&["Move everything in data/member away"]);
    home.sh("rm -r data; mv whole data");
    home.assert_serves("later");
}

#[test]
fn directory_without_its_log_is_refused() {
    let home = Home::with_backup(Home::etcd);
    home.restore();
    home.sh("mv restored data");
    started(home.etcd()).process.err.line_with("ignoring the data in data/restored/member");
    home.sh("mv data/restored .; rm data/member/log/*.log");
    home.assert_refused(&["data/member/log is damaged"]);
    home.sh("rm -r data/member/*; cp flat/*.json data/member");
    home.assert_refused(&["data/member/log is damaged"]);
    home.sh("cp -R flat/log data/member; for log in flat/log/*.log; do head -c 64 $log >data/member/${log#*/}; done");
    run(home.etcd()).expect(6).expect_stderr(&["lacks the end of the restored backup"]);
}

#[test]
fn flat_directory_stays_in_place_until_its_files_are_moved() {
    let home = Home::with_backup(Home::raft_node);
    home.sh("mkdir -p data/member/snap");
    home.assert_serves("later");
    home.sh("cd data; rm -r member; test -e netbelt.json; mkdir .new; mv * .new; mv .new member");
    assert_eq!(started(home.raft_node()).value("k").as_deref(), Some("later"));
}

#[test]
fn commands_of_raft_node_open_the_directory_of_etcd() {
    let home = Home::with_backup(Home::etcd);
    let node = started(home.raft_node());
    assert_eq!(node.value("k").as_deref(), Some("later"));
    for command in [home.etcd(), home.raft_node(), home.tool("raft-node", "dump --data-dir data --out dump")] {
        run(command).expect(6).expect_stderr(&["uses data"]);
    }
    drop(node);
    run(home.tool("raft-node", "dump --data-dir data --out dump")).expect(0);
    run(home.tool("raft-node", "restore backup --id a --data-dir data")).expect(1).expect_stderr(&["not empty"]);
    home.sh("mv data original; cp -R original data");
    home.assert_serves("later");
}

#[test]
fn interrupted_restore_and_first_start_can_be_repeated() {
    let home = Home::with_backup(Home::etcd);
    home.sh("rm -r data/*; mkdir -p data/lost+found data/member/lost+found; head -c 100 backup >cut");
    run(home.tool("etcdutl", "snapshot restore cut --data-dir data")).expect(1);
    for command in [home.etcd(), home.raft_node()] {
        run(command).expect(6).expect_stderr(&["restore again"]);
    }
    run(home.tool("raft-node", "restore backup --id a --data-dir data")).expect(0);
    home.assert_serves("saved");
    home.sh("cd data/member; rm -r log *.json; echo { >netbelt.json.tmp");
    assert_eq!(started(home.etcd()).value("k"), None);
}

#[test]
fn member_without_its_folder_is_rejected_and_survivor_can_be_forced() {
    let home = Home(data_dir());
    let [a, b] = [reserved(), reserved()];
    let start = |name, addr| {
        let urls = format!("--listen-client-urls {ANY} --listen-peer-urls http://{addr}");
        TestNode::start(etcd(home.path(), &format!("--name {name} {urls} --initial-cluster a=http://{a},b=http://{b}")))
    };
    let first = start("a", a);
    let second = start("b", b);
    eventually("a write", || {
        let response = first.request("POST", "/kv", r#"{"key":"k","value":"1"}"#);
        (response.status == 200).ok_or(response.text())
    });
    drop(second);
    home.sh("rm -r b.etcd/*");
    let emptied = start("b", b);
    emptied.process.err.line_with("has a new, empty data directory");
    drop((first, emptied));
    run(home.tool("raft-node", "--id a --data-dir a.etcd --force-new-cluster")).expect(0);
    home.sh("mv a.etcd data");
    home.assert_serves("1");
}

#[test]
fn flags_of_etcdutl_may_precede_the_subcommands() {
    let home = Home::with_backup(Home::etcd);
    for (line, dir) in [
        ("--data-dir snapshot --name restore snapshot restore backup", "snapshot"),
        ("-w json --skip-hash-check snapshot --data-dir=one restore backup", "one"),
        ("--data-dir one --color never snapshot restore --data-dir two -- backup", "two"),
    ] {
        assert_eq!(run(home.tool("etcdutl", line)).expect(0).json()["dataDir"], dir);
    }
    run(home.tool("etcdutl", "--write-out table snapshot status backup")).expect(0);
    run(home.tool("etcdutl", "--data-dir snapshot restore backup")).expect(2);
}
