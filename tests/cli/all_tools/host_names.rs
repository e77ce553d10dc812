//! Tests of nodes on separate hosts that find each other by host name, as containers do.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::common::net::Net;
use crate::common::system::has_ipv6;
use crate::common::{
    Server, bully_elect, dht_node, dht_put, eventually, raft_ctl, raft_node, replica_node, run, within,
};

const NAMES: [&str; 4] = ["node1", "node2", "node3", "node4"];

/// Returns a `raft-node` command that is configured through environment variables, as in a container.
fn container(dir: &Path, name: &str, variables: &[(&str, &str)]) -> Command {
    let mut command = raft_node();
    command.arg("--json").env("NODE_ID", name).env("DATA_DIR", dir.join(name));
    command.envs(variables.iter().copied());
    command
}

/// Retries `raft-ctl` on the given host until it succeeds and its output satisfies the predicate `wanted`. Returns that output.
#[track_caller]
fn retry_ctl(net: &Net, from: u8, nodes: &str, arguments: &[&str], wanted: impl Fn(&str) -> bool) -> String {
    eventually(&format!("{arguments:?}"), || {
        let mut command = raft_ctl();
        command.args(["--nodes", nodes]).args(arguments);
        let result = run(net.on(from, &command));
        if result.code == Some(0) && wanted(&result.stdout) { Ok(result.stdout) } else { Err(format!("{result:?}")) }
    })
}

/// Parses the output of `members --json` into pairs of id and address.
fn addresses(members: &str) -> Vec<(String, String)> {
    let text = |member: &Value, key: &str| member[key].as_str().unwrap_or_default().to_owned();
    let lines = members.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    lines.map(|member| (text(&member, "id"), text(&member, "addr"))).collect()
}

#[test]
#[ignore = "slow"]
fn cluster_forms_and_grows_from_environment_variables() {
    let Some(net) = Net::of(4, &NAMES) else { return };
    let dir = tempfile::tempdir().unwrap();
    let all = [("PORT", "3000"), ("INSECURE", "1")];
    let start = |number: u8, more: (&str, &str)| {
        let variables = [all[0], all[1], more, ("LISTEN", ""), ("ADVERTISE", "")];
        Server::start(net.on(number, &container(dir.path(), NAMES[usize::from(number) - 1], &variables)))
    };
    let mut nodes = vec![
        start(1, ("PEER_IDS", "node2:3000,node3:3000")),
        start(2, ("PEER_IDS", "node1:3000, node3:3000,")), // spaces and a trailing comma are allowed
        start(3, ("PEER_IDS", "http://node1:3000,http://node2:3000,node3:3000")),
    ];
    retry_ctl(&net, 1, "http://node1:3000", &["set", "colour", "green"], |_| true);
    for from in 1..=3 {
        retry_ctl(&net, from, "node1:3000, node2:3000", &["get", "colour"], |value| value == "green\n");
    }
    nodes.push(start(4, ("JOIN", "http://node1:3000/")));
    nodes[3].process.out.event("joined");
    retry_ctl(&net, 2, "node4:3000", &["get", "colour"], |value| value == "green\n");
    // All nodes report the same addresses, and every member has an address.
    let reported_members = ["node1:3000", "node2:3000", "node3:3000"].map(|node| {
        let all_there =
            |members: &str| addresses(members).len() == 4 && members.matches(r#""voter":true"#).count() == 4;
        addresses(&retry_ctl(&net, 4, node, &["members", "--json"], all_there))
    });
    let expected: Vec<_> = ["node1:3000", "node2:3000", "node3:3000", "10.99.0.4:3000"].map(str::to_owned).to_vec();
    for reported_members in reported_members {
        let (ids, addrs): (Vec<_>, Vec<_>) = reported_members.into_iter().unzip();
        assert_eq!((ids, &addrs), (NAMES.map(str::to_owned).to_vec(), &expected));
    }
    // Kill two nodes and restart one of them at its old address. Three of four nodes are a majority again.
    for node in &mut nodes[..2] {
        node.process.kill();
    }
    nodes[1] = start(2, ("PEER_IDS", "node1:3000,node3:3000"));
    retry_ctl(&net, 4, "node4:3000", &["set", "colour", "blue"], |_| true);
    retry_ctl(&net, 3, "node2:3000", &["get", "colour"], |value| value == "blue\n");
}

#[test]
fn node_advertises_reachable_address_when_bound_to_wildcard() {
    let Some(net) = Net::of(3, &[]) else { return };
    let dir = tempfile::tempdir().unwrap();
    let start = |number: u8, arguments: &[&str]| {
        let name = format!("n{number}");
        let mut command = container(dir.path(), &name, &[]);
        command.args(["--insecure"]).args(arguments);
        Server::start(net.on(number, &command))
    };
    let _first = start(1, &["--listen", "0.0.0.0:7001"]);
    // The leader has had no contact with a peer yet. It must still report an address that a client on another host can use.
    retry_ctl(&net, 2, "10.99.0.1:7001", &["leader", "--json"], |leader| leader.contains(r#""addr":"10.99.0.1:7001""#));
    let second =
        start(2, &["--listen", if has_ipv6() { "[::]:7001" } else { "0.0.0.0:7001" }, "--join", "10.99.0.1:7001"]);
    second.process.out.event("joined");
    let third = start(3, &["--listen", "0.0.0.0:7001", "--join", "10.99.0.2:7001"]);
    third.process.out.event("joined");
    retry_ctl(&net, 3, "10.99.0.3:7001", &["set", "k", "v"], |_| true);
    let expected = ["10.99.0.1:7001", "10.99.0.2:7001", "10.99.0.3:7001"];
    for node in expected {
        let all_there =
            |members: &str| addresses(members).into_iter().map(|(_, addr)| addr).collect::<Vec<_>>() == expected;
        retry_ctl(&net, 1, node, &["members", "--json"], all_there);
    }
}

#[test]
fn loopback_only_node_warns_that_peers_cannot_reach_it() {
    let Some(net) = Net::of(2, &["n1", "n2"]) else { return };
    let dir = tempfile::tempdir().unwrap();
    let first = container(dir.path(), "n1", &[("LISTEN", "n1:7001"), ("INSECURE", "yes")]);
    let first = Server::start(net.on(1, &first));
    assert_eq!(first.addr.to_string(), "10.99.0.1:7001");

    // A node that listens on loopback tries to join a node on another host.
    let mut second = container(dir.path(), "n2", &[]);
    second.args(["--listen", "127.0.0.1:7001", "--join", "n1:7001"]);
    run(net.on(2, &second)).expect(2).expect_stderr(&[
        "--join n1:7001",
        "10.99.0.1:7001 is on another machine",
        "--listen",
    ]);
    assert!(!dir.path().join("n2").exists(), "nothing was begun");

    // This node has a peer on another host, but listens on loopback because the variable `INSECURE` is not set.
    let third = container(dir.path(), "n3", &[("PORT", "7001"), ("PEER_IDS", "n1:7001")]);
    let third = Server::start(net.on(2, &third));
    assert!(third.addr.ip().is_loopback());
    let warning = third.process.err.line_with("n1:7001 cannot reach this node");
    assert!(warning.contains("10.99.0.1:7001 is on another machine") && warning.contains("INSECURE=1"), "{warning}");

    // `replica-node` and `bully-elect` must also warn that their peer cannot reach them, because isolated replicas all become leaders. The
    // test gives both tools a peer address on which nothing listens. With the address of the `raft-node`, they would be rejected, and might
    // exit before they log the warning.
    let other_tools = [
        ("replica", replica_node(), ("PEERS", "http://n1:7003")),
        ("2", bully_elect(), ("PEER_IDS", "1=n1:7003,3=n1:7004")),
    ];
    for (name, mut command, (variable, peers)) in other_tools {
        command.arg("--json").env("NODE_ID", name).env("PORT", "7002").env(variable, peers).current_dir(dir.path());
        let node = Server::start(net.on(2, &command));
        let warning = node.process.err.line_with("n1:7003 cannot reach this node");
        assert!(
            warning.contains("10.99.0.1:7003 is on another machine") && warning.contains("INSECURE=1"),
            "{warning}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn cluster_forms_although_each_look_up_outlasts_the_connect_timeout() {
    let Some(net) = Net::of(2, &NAMES[..2]) else { return };
    let dir = tempfile::tempdir().unwrap();
    let _nodes = [(1, "node2:3000"), (2, "node1:3000")].map(|(number, peer)| {
        // The name server does not exist, so `/etc/hosts` answers after three seconds.
        net.write_etc(number, "nsswitch.conf", "hosts: dns files\n");
        net.write_etc(number, "resolv.conf", "nameserver 10.99.0.53\noptions timeout:3 attempts:1\n");
        let variables = [("PORT", "3000"), ("INSECURE", "1"), ("PEER_IDS", peer), ("ADVERTISE", "")];
        Server::start(net.on(number, &container(dir.path(), NAMES[usize::from(number) - 1], &variables)))
    });
    retry_ctl(&net, 1, "10.99.0.1:3000", &["set", "colour", "green"], |_| true);
}

#[test]
fn client_reaches_name_whose_first_address_is_silent() {
    let Some(net) = Net::of(2, &[]) else { return };
    let dir = tempfile::tempdir().unwrap();
    let _node = Server::start(net.on(1, &container(dir.path(), "n1", &[("PORT", "3000"), ("INSECURE", "1")])));
    net.write_etc(2, "hosts", "10.99.0.3 store\n10.99.0.1 store\n");
    retry_ctl(&net, 2, "store:3000", &["set", "colour", "green"], |_| true);
}

#[test]
fn dht_works_over_ipv6_without_default_route() {
    if !has_ipv6() {
        return;
    }
    let Some(net) = Net::of(2, &[]) else { return };
    let home = tempfile::tempdir().unwrap();
    let mut node = dht_node();
    let mut put = dht_put();
    node.args(["--json", "--listen", "[::]:6881"]);
    let _node = Server::start(net.on(1, &node));
    net.write_etc(2, "hosts", "fd00:99::1 first\n");
    put.env("XDG_DATA_HOME", home.path()).args(["--bootstrap", "first:6881", "greeting", "hello"]);
    run(net.on(2, &put)).expect(0);
}

#[test]
#[ignore = "slow"]
fn dht_finds_its_first_node_at_a_new_address() {
    let Some(net) = Net::of(3, &["first"]) else { return };
    let start = |number, flags: &[&str]| {
        Server::start(net.on(number, dht_node().args(["--json", "--listen", "0.0.0.0:6881"]).args(flags)))
    };
    let mut first = start(1, &[]);
    let second = start(2, &["--bootstrap", "first:6881"]);
    second.process.out.event("bootstrapped");
    // With a neighbour, the second node is never alone.
    let flags = ["--json", "--listen", "0.0.0.0:6882", "--bootstrap", &format!("{}:6881", Net::addr(2))];
    let neighbour = Server::start(net.on(2, dht_node().args(flags)));
    neighbour.process.out.event("bootstrapped");
    assert!(first.stop().success());
    let moved = start(3, &[]);
    net.write_etc(2, "hosts", &format!("{} first\n", Net::addr(3)));
    within(Duration::from_mins(2), "a query at the new address", || {
        let events = moved.process.out.text();
        if events.contains("bootstrapped") { Ok(()) } else { Err(events) }
    });
}
