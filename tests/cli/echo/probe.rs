//! Tests `tcp-echo probe`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use serde_json::{Value, json};

use super::{echo, serving, serving_at};
use crate::common::cluster::reserve_port;
use crate::common::net::Net;
use crate::common::system::proc;
use crate::common::{Process, Server, eventually, run, tcp_echo};

fn start(arguments: &[&str]) -> Process {
    let mut command = tcp_echo();
    command.arg("probe").args(arguments);
    Process::start(command)
}

#[test]
fn probe_prints_time_or_cause_and_sends_nothing() {
    let server = serving(&[]);
    let addr = server.addr.to_string();
    let open = echo(&["probe", &addr, "--timeout", "1h"]).expect(0).stdout;
    assert!(open.starts_with(&format!("connected to {addr} in ")) && open.lines().count() == 1, "{open}");
    assert_eq!(server.process.out.event("disconnect")["received_bytes"], 0);
    let both = echo(&["probe", &addr, "127.0.0.1:1", "--json", "--timeout", "1h"]).expect(3).stdout;
    let events: Vec<Value> = both.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let of = |addr: &str| events.iter().find(|event| event["addr"] == addr).unwrap();
    assert!(of(&addr)["open"] == true && of(&addr)["connect_us"].is_f64(), "{both}");
    assert!(of("127.0.0.1:1")["open"] == false && of("127.0.0.1:1")["kind"] == "refused", "{both}");
    assert!(events.len() == 3 && events[2]["event"] == "summary" && events[2]["connected"] == 1, "{both}");
}

#[test]
fn count_prints_summary_for_each_address() {
    let server = serving(&[]);
    let addr = server.addr.to_string();
    let text = echo(&["probe", &addr, "127.0.0.1:1", "-n", "3", "-i", "1ms", "--timeout", "1h"]).expect(3).stdout;
    let lines: Vec<_> = text.lines().collect();
    assert!(lines[6].starts_with(&format!("{addr}: 3 of 3 connected  min ")), "{text}");
    assert_eq!(lines[7..], ["127.0.0.1:1: 0 of 3 connected"]);
}

#[test]
fn count_with_some_failed_attempts_exits_with_1() {
    let addr = format!("127.0.0.1:{}", reserve_port());
    let mut probe = start(&[&addr, "--count", "2", "--interval", "500ms", "--timeout", "1h"]);
    probe.out.line_with("connection refused");
    probe.signal("STOP");
    let _server = serving_at(&addr, &[]);
    probe.signal("CONT");
    let code = probe.wait_for_exit().code();
    // On a stalled machine, both attempts can precede the stop.
    assert_eq!(code, Some(if probe.out.text().contains("1 of 2 connected") { 1 } else { 3 }));
}

#[test]
fn signal_ends_count_and_wait_with_one_summary() {
    for options in [["--count", "1000000"], ["--wait", "1h"]] {
        let server = serving(&[]);
        let mut probe = start(&[&[&server.addr.to_string(), "127.0.0.1:1", "--json"], &options[..]].concat());
        probe.out.event("probe");
        probe.signal("USR1");
        probe.out.event("interval");
        probe.signal("INT");
        assert_eq!(probe.wait_for_exit().code(), Some(130));
        let summaries = probe.out.events().into_iter().filter(|event| event["event"] == "summary");
        assert_eq!(summaries.map(|summary| summary["interrupted"].clone()).collect::<Vec<_>>(), [json!(true)]);
    }
}

#[test]
fn wait_ends_when_last_port_opens_or_time_is_up() {
    let early = serving(&[]);
    let late = format!("127.0.0.1:{}", reserve_port());
    echo(&["probe", &late, "--wait", "100ms"]).expect(124).expect_stderr(&[&late, "did not open within 100ms"]);
    let mut probe = start(&[&late, &early.addr.to_string(), "--wait", "1h", "-v"]);
    probe.err.line_with("connection refused; retrying");
    probe.out.line_with(&early.addr.to_string());
    let _late = serving_at(&late, &[]);
    assert_eq!(probe.wait_for_exit().code(), Some(0));
    assert_eq!(probe.out.text().lines().count(), 2);
    echo(&["probe", "[fe80::1]:1", "--wait", "1h"]).expect(2);
}

#[test]
fn wait_and_retries_outlast_name_that_does_not_exist_yet() {
    let Some(net) = Net::of(1, &[]) else { return };
    net.write_etc(1, "nsswitch.conf", "hosts: files\n");
    let on_host = |arguments: &str| net.on(1, tcp_echo().args(arguments.split(' ')));
    let _server = Server::start(on_host("serve --json"));
    assert!(run(on_host("probe db:7000 --timeout 1h")).expect(3).stdout.contains("cannot find db:7000"));
    let clients = ["probe db:7000 --wait 1h -v", "send db:7000 hello --retries 1000 --timeout 1h"];
    let clients = clients.map(|arguments| Process::start(on_host(arguments)));
    for client in &clients {
        client.err.line_with("cannot find db:7000");
    }
    net.write_etc(1, "hosts", "127.0.0.1 db\n");
    for mut client in clients {
        assert_eq!(client.wait_for_exit().code(), Some(0));
    }
}

#[test]
fn socket_that_connects_to_itself_is_not_open_port() {
    let Some(net) = Net::of(1, &[]) else { return };
    let mut one_port = std::process::Command::new("sh");
    one_port.args(["-c", "echo 40000 40000 >$0"]).arg(proc("sys/net/ipv4/ip_local_port_range"));
    run(net.on(1, &one_port)).expect(0);
    run(net.on(1, tcp_echo().args(["probe", "127.0.0.1:40000", "--timeout", "1h"]))).expect(3);
}

#[test]
fn command_replaces_probe_only_if_every_port_is_open() {
    let server = serving(&[]);
    let addr = server.addr.to_string();
    let mut shell = std::process::Command::new("sh");
    let script = r#"ulimit -Sn 200; exec "$0" probe --wait 1h "$1" -- sh -c "[ \$\$ = $$ ] && ulimit -n; exit 42""#;
    shell.args(["-c", script]).arg(tcp_echo().get_program()).arg(&addr);
    assert_eq!(run(shell).expect(42).expect_stderr(&["connected to"]).stdout, "200\n");
    assert_eq!(echo(&["probe", &addr, "127.0.0.1:1", "--wait", "100ms", "--", "echo", "ran"]).expect(124).stdout, "");
    echo(&["probe", &addr, "--", "/no/such"]).expect(127).expect_stderr(&["cannot run /no/such"]);
    echo(&["probe", "--", "true"]).expect(2);
    assert!(echo(&["probe", "--", &addr]).expect(0).stdout.starts_with("connected to"));
}

#[test]
fn wait_for_url_runs_command_only_after_2xx() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap();
    let url = format!("http://{addr}/readyz?a=1#top");
    let mut probe = start(&[&url, "--wait", "0", "--timeout", "0", "--", "echo", "ran"]);
    listener.set_nonblocking(true).unwrap();
    let ready = "HTTP/1.1 103 Early Hints\r\nLink: a\r\n\r\nHTTP/1.1 204\r\n\r\n";
    for response in ["", "220 200 mail\r\n", "HTTP/1.1 503 No\r\n\r\n", "HTTP/1.0 302 Found\r\n\r\n", ready] {
        let (mut server, _) = eventually("an attempt", || listener.accept());
        server.set_nonblocking(false).unwrap();
        let head: Vec<_> =
            BufReader::new(&server).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        assert_eq!(head[..2], ["GET /readyz?a=1 HTTP/1.1", &format!("Host: {addr}")]);
        server.write_all(response.as_bytes()).unwrap();
    }
    assert_eq!((probe.wait_for_exit().code(), &*probe.out.text()), (Some(0), "ran\n"));
    probe.err.line_with("status 204");
}

#[test]
fn url_that_is_not_ready_fails_although_its_port_is_open() {
    let server = serving(&["--greet", "HTTP/1.1 503 No\r\n\r\n", "--hangup"]);
    let url = format!("http://{}", server.addr);
    assert!(echo(&["probe", &url, "--json", "--timeout", "0"]).expect(5).stdout.contains(r#""status":503"#));
    echo(&["probe", &url, "--wait", "100ms"]).expect(124).expect_stderr(&["did not become ready"]);
    let silent = serving(&["--discard"]);
    echo(&["probe", &format!("http://{}/", silent.addr), "--timeout", "100ms"]).expect(124);
    for url in ["https://127.0.0.1:1/", "http://me@127.0.0.1:1/", "http://127.0.0.1:1/a b", "http:///a"] {
        echo(&["probe", url]).expect(2);
    }
}
