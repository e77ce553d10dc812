//! Tests in network namespaces: link-local addresses, `localhost` resolution and unreachable hosts.

use std::process::Command;

use crate::common::net::Net;
use crate::common::system::has_ipv6;
use crate::common::{Server, data_dir, eventually, raft_ctl, raft_node, run, tcp_echo, udp_listen, udp_send};

fn with(mut command: Command, arguments: &[&str]) -> Command {
    command.args(arguments);
    command
}

#[test]
fn link_local_address_works_only_with_interface_name() {
    if !has_ipv6() {
        return;
    }
    let Some(net) = Net::of(2, &[]) else { return };
    let dir = data_dir();
    let serve = |inner: Command| Server::start(net.on(1, &inner));
    let echo = serve(with(tcp_echo(), &["serve", "--json", "--listen", "[fe80::1%eth0]:0"]));
    let udp = serve(with(udp_listen(), &["--json", "--reply", "echo", "--listen", "[fe80::1%eth0]:0"]));
    let data = dir.path().display().to_string();
    let node = ["--json", "--id", "n1", "--insecure", "--listen", "[fe80::1%eth0]:0", "--data-dir", &data];
    let node = serve(with(raft_node(), &node));
    let at = |server: &Server| format!("[fe80::1%eth0]:{}", server.addr.port());

    let run_on_client = |inner: Command| run(net.on(2, &inner));
    assert_eq!(run_on_client(with(tcp_echo(), &["send", &at(&echo), "hello"])).expect(0).stdout, "hello\n");
    let bench = ["bench", &at(&echo), "--conns", "2", "--duration", "1s", "--warm-up", "0s", "--json"];
    assert!(run_on_client(with(tcp_echo(), &bench)).expect(0).json()["messages"].as_u64() > Some(0));
    let udp_request = with(udp_send(), &[&at(&udp), "hello", "--wait-reply", "10s"]);
    assert_eq!(run_on_client(udp_request).expect(0).stdout, "hello\n");
    run_on_client(with(raft_ctl(), &["--nodes", &at(&node), "set", "k", "v"])).expect(0);
    run_on_client(with(raft_ctl(), &["--nodes", &format!("http://{}", at(&node)), "get", "k"])).expect(0);

    // A link-local address is rejected if it names no network interface, or one that does not exist.
    for (bad, words, code) in [
        ("[fe80::1]:7000", ["[fe80::1%INTERFACE]:7000", "lo, eth0"], 2),
        ("[fe80::1%eth7]:7000", ["no network interface 'eth7'", "lo, eth0"], 6),
    ] {
        run_on_client(with(tcp_echo(), &["send", bad, "x"])).expect(code).expect_stderr(&words);
        run_on_client(with(tcp_echo(), &["serve", "--listen", bad])).expect(code).expect_stderr(&words);
        run_on_client(with(udp_send(), &[bad, "x"])).expect(code).expect_stderr(&words);
        run_on_client(with(udp_listen(), &["--listen", bad])).expect(code).expect_stderr(&words);
    }
}

#[test]
fn localhost_is_ipv4_even_if_resolver_prefers_ipv6() {
    if !has_ipv6() {
        return;
    }
    let Some(net) = Net::of(1, &[]) else { return };
    let dir = data_dir();
    let data = dir.path().display().to_string();
    let first = run(net.on(1, &with(Command::new("getent"), &["ahosts", "localhost"]))).expect(0).stdout;
    assert!(first.starts_with("::1"), "{first}");
    let servers = [
        with(tcp_echo(), &["serve", "--json", "--listen", "localhost:0"]),
        with(udp_listen(), &["--json", "--reply", "echo", "--listen", "localhost:0"]),
        with(raft_node(), &["--json", "--id", "n1", "--listen", "localhost:0", "--data-dir", &data]),
    ];
    let servers = servers.map(|inner| Server::start(net.on(1, &inner)));
    for server in &servers {
        assert_eq!(server.addr.ip().to_string(), "127.0.0.1", "{}", server.ready);
    }
    let at = |server: &Server| format!("localhost:{}", server.addr.port());
    run(net.on(1, &with(tcp_echo(), &["send", &at(&servers[0]), "x"]))).expect(0);
    run(net.on(1, &with(udp_send(), &[&at(&servers[1]), "x", "--wait-reply", "10s"]))).expect(0);
    run(net.on(1, &with(raft_ctl(), &["--nodes", &at(&servers[2]), "set", "k", "v"]))).expect(0);
    // A TCP client that connects to `localhost` still reaches a server that listens only on `::1`.
    let six = Server::start(net.on(1, &with(tcp_echo(), &["serve", "--json", "--listen", "[::1]:0"])));
    run(net.on(1, &with(tcp_echo(), &["send", &at(&six), "x"]))).expect(0);
}

#[test]
#[ignore = "slow"]
fn nonexistent_host_is_reported_as_unreachable() {
    let Some(net) = Net::of(2, &[]) else { return };
    // A host that exists but does not reply causes a timeout.
    let silent = Server::start(net.on(2, &with(udp_listen(), &["--json", "--listen", "10.99.0.2:0"])));
    let mut command = udp_send();
    command.args([&silent.addr.to_string(), "anybody?", "--wait-reply", "300ms"]);
    run(net.on(1, &command)).expect(124).expect_stderr(&["no reply"]);
    // This loop uses a short timeout, which expires during ARP or neighbour discovery. The next loop waits until the kernel reports that
    // the host is unreachable.
    for absent_host in ["10.99.0.66:9000", "[fd00:99::66]:9000"] {
        let mut command = udp_send();
        command.args([absent_host, "anybody?", "--wait-reply", "200ms"]);
        run(net.on(1, &command)).expect(3).expect_stderr(&[
            absent_host,
            "still not sent after 200ms",
            "no machine on the link",
        ]);
    }
    for absent_host in ["10.99.0.77:9000", "[fd00:99::77]:9000"] {
        let mut command = udp_send();
        command.args(["--json", absent_host, "anybody?", "--wait-reply", "60s"]);
        let mut process = crate::common::Process::start(net.on(1, &command));
        let error = eventually("the kernel's word", || {
            let events = process.out.events();
            events.into_iter().find(|event| event["event"] == "error").ok_or("nothing yet")
        });
        assert_eq!(process.wait_for_exit().code(), Some(3), "{error}");
        assert_eq!(error["kind"], "unreachable");
        let message = error["message"].as_str().unwrap();
        assert!(message.contains(&format!("cannot reach {absent_host}")), "{message}");
    }
}
