//! Tests that SIGHUP reloads the key files.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use super::{Keys, has, succeeded};
use crate::common::cluster::Cluster;
use crate::common::{Process, Server, TestNode, bully_elect, eventually, raft_node, replica_node, run};

/// Sends SIGHUP, and waits for a new line with `text` in the log.
#[track_caller]
fn reload(node: &Server, text: &str) {
    let seen = node.process.err.text().len();
    node.process.signal("HUP");
    eventually(text, || {
        let log = node.process.err.text();
        if log[seen..].contains(text) { Ok(()) } else { Err(log) }
    });
}

/// Puts the keys of `files` into the file `own`, and reloads `node`.
#[track_caller]
fn switch(keys: &Keys, node: &Server, own: &str, files: &[&str]) {
    keys.write(own, &files.iter().map(|file| keys.text(file)).collect::<String>());
    let names: Vec<_> = files.iter().map(|file| keys.name(file)).collect();
    reload(node, &format!("trusts these keys: {}\n", names.join(", ")));
}

#[test]
fn every_node_reloads_its_keys_and_keeps_them_if_a_file_is_bad() {
    let keys = Keys::new();
    for (tool, id) in [(raft_node as fn() -> Command, "n1"), (replica_node, "n1"), (bully_elect, "1")] {
        keys.write("own", &keys.text("a"));
        let mut command = keys.on(tool(), &["own"]);
        command.args(["--json", "--id", id, "--listen", "127.0.0.1:0", "--heartbeat", "50ms"]).current_dir(&keys.0);
        let mut node = Server::start(command);
        let view = |file| {
            let mut view = keys.on(crate::common::belt_view(), &[file]);
            view.args(["--once", &node.addr.to_string()]);
            run(view)
        };
        switch(&keys, &node, "own", &["a", "b"]);
        for file in ["monitor", "b"] {
            eventually(file, || succeeded(view(file)));
        }
        switch(&keys, &node, "own", &["b"]);
        for (text, why) in [("", "is not a key file"), (&keys.text("client"), "key file for clients")] {
            keys.write("own", text);
            reload(&node, why);
        }
        keys.write("own", &keys.text("a"));
        fs::set_permissions(keys.path("own"), Permissions::from_mode(0o644)).unwrap();
        reload(&node, "other users can access");
        fs::remove_file(keys.path("own")).unwrap();
        reload(&node, &format!("keeps the old keys ({}): cannot read", keys.name("b")));
        eventually("the new key", || succeeded(view("b")));
        eventually("a refusal", || {
            Some(view("monitor")).filter(|view| view.code == Some(5)).ok_or("another exit code")
        });
        let warns = || eventually("a view", || succeeded(view("b"))).contains("keeps the old keys: cannot read");
        assert!(warns());
        switch(&keys, &node, "own", &["b"]);
        assert!(!warns());
        assert!(node.stop().success());
    }
}

#[test]
fn streams_of_a_removed_key_end_and_others_stay_open() {
    if !has(&["curl"]) {
        return;
    }
    let keys = Keys::new();
    keys.write("own", &(keys.text("a") + &keys.text("b")));
    let node = keys.node(&["own"]);
    let watch = |file| {
        let mut curl = Command::new("curl");
        curl.args(["-q", "-sN", "--noproxy", "*", "--cacert", "a", "--oauth2-bearer", &keys.token(file)]);
        curl.arg(format!("https://{}/watch?after=0", node.addr)).current_dir(&keys.0);
        let watcher = Process::start(curl);
        watcher.out.line_with("green");
        watcher
    };
    let removed = [watch("a"), watch("monitor")];
    let kept = watch("b");
    switch(&keys, &node, "own", &["b"]);
    keys.ctl(&[node.addr], &["b"], &["set", "colour", "red", "--timeout", "60s"]).expect(0);
    kept.out.line_with("red");
    for mut watcher in removed {
        watcher.wait_for_exit();
        assert!(!watcher.out.text().contains("red"));
    }
}

#[test]
fn cluster_changes_its_key_without_a_restart_and_drops_the_node_that_keeps_the_old_one() {
    let keys = Keys::new();
    let cluster = Cluster::of_three_not_started();
    let files = ["0", "1", "2"];
    let nodes = [0, 1, 2].map(|number| {
        keys.write(files[number], &keys.text("a"));
        TestNode::start(keys.on(cluster.command(number), &[files[number]]))
    });
    for node in &nodes {
        keys.wait_for_write(&[node.addr], &["a"]);
    }
    for step in [&["a", "b"][..], &["b"]] {
        for number in 0..2 {
            switch(&keys, &nodes[number], files[number], step);
        }
    }
    let set = ["set", "secret", "1"];
    eventually("a write with the new key", || succeeded(keys.ctl(&[nodes[0].addr], &["b"], &set)));
    nodes[2].process.err.line_with("Use the same key file on both sides");
    // The links to n3 are closed too, although n3 still accepts them.
    for node in &nodes[..2] {
        node.process.err.line_with(&format!("n3 has the key {}", keys.name("a")));
    }
    let read = |file| keys.ctl(&[nodes[2].addr], &[file], &["get", "secret", "--stale"]);
    read("a").expect(1);
    switch(&keys, &nodes[2], files[2], &["b"]);
    eventually("the return of n3", || succeeded(read("b")));
}
