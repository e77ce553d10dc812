//! Portable and Linux nodes form clusters, and open each other's data.
//!
//! One node of each kind runs. Between the rounds, they swap their implementations.

use std::process::Command;

use netbelt_os::SWITCH;

use crate::common::cluster::Cluster;
use crate::common::replicas::Replicas;
use crate::common::system::{has_linux_kernel, has_proc, proc, with_proc};
use crate::common::{Server, TestNode, dht_get, dht_node, dht_put, eventually, http, run};

const fn is_portable(round: usize, number: usize) -> bool {
    (round + number) % 2 == 1
}

fn in_round(round: usize, number: usize, mut command: Command) -> Command {
    if is_portable(round, number) {
        command.env(SWITCH, "1");
        return command;
    }
    command.env_remove(SWITCH);
    with_proc(command)
}

/// Only a Linux node watches its log with inotify.
fn has_inotify(node: &Server) -> bool {
    let files = std::fs::read_dir(proc(format!("{}/fd", node.process.pid()))).unwrap();
    files.flatten().any(|file| file.path().read_link().is_ok_and(|target| target.ends_with("anon_inode:inotify")))
}

#[test]
fn raft_nodes_of_both_kinds_share_a_cluster_and_their_data() {
    if !has_proc() {
        return;
    }
    let mut cluster = Cluster::of_three();
    for number in 0..3 {
        cluster.kill(number);
    }
    for round in 0..3 {
        let nodes = [0, 1].map(|number| TestNode::start(in_round(round, number, cluster.command(number))));
        nodes.iter().for_each(TestNode::wait_healthy);
        nodes[0].set(&round.to_string(), "kept");
        for (number, node) in nodes.iter().enumerate() {
            for key in 0..=round {
                assert_eq!(node.value(&key.to_string()).as_deref(), Some("kept"));
            }
            assert_eq!(has_inotify(node), !is_portable(round, number));
        }
    }
}

#[test]
fn replica_nodes_of_both_kinds_share_a_cluster_and_their_data() {
    if !has_linux_kernel("both implementations") {
        return;
    }
    let replicas = Replicas::not_started(2, &[], false);
    for round in 0..2 {
        let _nodes = [0, 1].map(|number| Server::start(in_round(round, number, replicas.command(number))));
        eventually("a leader that takes a write", || {
            let leader = replicas.addr(replicas.leader_among(&[0, 1]));
            let response = http::send_request(leader, "PUT", &format!("/key/{round}"), "7").unwrap();
            if response.status == 200 { Ok(()) } else { Err(response.text()) }
        });
        for number in 0..2 {
            for key in 0..=round {
                replicas.wait_for(number, &key.to_string(), Some("7"));
            }
        }
    }
}

#[test]
fn dht_nodes_of_both_kinds_share_a_network_and_their_data() {
    if !has_linux_kernel("both implementations") {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    let start = |round, number: usize, arguments: &[&str]| {
        let mut node = dht_node();
        node.args(["--listen", "127.0.0.1:0", "--json", "--state"]).arg(home.path().join(number.to_string()));
        node.args(arguments);
        Server::start(in_round(round, number, node))
    };
    let ask = |mut client: Command, node: &Server, arguments: &[&str]| {
        client.env("XDG_DATA_HOME", home.path()).env("DHT_BOOTSTRAP", node.addr.to_string()).args(arguments);
        run(client).expect(0).stdout
    };
    let first = start(0, 0, &[]);
    let second = start(0, 1, &["--bootstrap", &first.addr.to_string()]);
    second.process.out.event("bootstrapped");
    ask(dht_put(), &second, &["greeting", "hello"]);
    for mut node in [first, second] {
        node.process.out.event("stored");
        assert!(node.stop().success());
    }
    for number in 0..2 {
        assert_eq!(ask(dht_get(), &start(1, number, &[]), &["greeting"]), "hello");
    }
}
