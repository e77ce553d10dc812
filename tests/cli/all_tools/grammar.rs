//! Tests the address forms that all tools share.

use std::process::Command;

use crate::common::system::has_ipv6;
use crate::common::{Server, TestNode, executable, netbelt, run};

fn command(line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = Command::new(executable(words.next().unwrap()));
    command.args(words);
    for (name, value) in netbelt().get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
}

#[test]
fn listeners_take_a_port_or_host_and_port() {
    for (line, host) in [
        ("tcp-echo serve 0", "127.0.0.1"),
        ("tcp-echo serve --max-conns 5 -p 0", "127.0.0.1"),
        ("tcp-echo serve ::1 0", "::1"),
        ("tcp-echo serve [::1]:0", "::1"),
        ("tcp-echo serve --listen=0 --forward localhost 1", "127.0.0.1"),
        ("udp-listen -v 0", "127.0.0.1"),
        ("udp-listen -vl ::1 0", "::1"),
        ("netbelt udp-listen -p0", "127.0.0.1"),
        ("dht-node -l0", "127.0.0.1"),
        ("bully-elect --id 1 0", "127.0.0.1"),
    ] {
        if host == "::1" && !has_ipv6() {
            continue;
        }
        let server = Server::start(command(&format!("{line} --json")));
        assert!(server.addr.ip().to_string() == host && server.addr.port() > 9000, "{line}: {}", server.addr);
    }
}

#[test]
fn clients_take_host_and_port() {
    let servers =
        ["tcp-echo serve 0 --json", "udp-listen 0 --json --reply echo"].map(|line| Server::start(command(line)));
    let [tcp, udp] = servers.each_ref().map(|server| server.addr.port());
    let stdout = |line: String| run(command(&line)).expect(0).stdout;
    assert_eq!(stdout(format!("udp-send --wait-reply 1m localhost {udp} a 1 -- -p 2")), "a 1 -p 2\n");
    assert_eq!(stdout(format!("udp-send --wait-reply 1m localhost:{udp} 9000")), "9000\n");
    assert_eq!(stdout(format!("tcp-echo send localhost {tcp} 80")).trim(), "80");
    assert_eq!(
        stdout(format!("tcp-echo probe localhost {tcp} 127.0.0.1 {tcp} --json")).matches(r#""open":true"#).count(),
        2
    );
    run(command("tcp-echo bench localhost 1 --duration soon")).expect(2).expect_stderr(&["'soon'"]);
}

#[test]
fn nodes_are_positional_or_follow_nodes_or_endpoints() {
    let dir = tempfile::tempdir().unwrap();
    let raft = TestNode::alone(dir.path());
    let bully = Server::start(command("bully-elect --id 1 0 --json"));
    for (line, addr) in [
        ("raft-ctl --timeout 1m --endpoints=http://@ members", raft.addr),
        ("raft-ctl --timeout 1m status @", raft.addr),
        ("raft-ctl --timeout 1m set a 1 --endpoints @,@", raft.addr),
        ("raft-ctl --timeout 1m get a @", raft.addr),
        ("bully-elect --nodes @ wait --timeout 1m", bully.addr),
    ] {
        run(command(&line.replace('@', &addr.to_string()))).expect(if line.contains(" get ") { 2 } else { 0 });
    }
    for tool in ["raft-ctl status", "replica-node status", "bully-elect status", "belt-view --once"] {
        for nodes in ["--nodes @:1,@:2", "--endpoints @:1 --endpoints=@:2", "@:1,@:2", "@ 1 @:2"] {
            let result = run(command(&format!("{tool} {}", nodes.replace('@', "127.0.0.1")))).expect(3);
            let text = result.stdout + &result.stderr;
            assert!(text.contains("127.0.0.1:1") && text.contains("127.0.0.1:2"), "{tool} {nodes}: {text}");
        }
    }
}

#[test]
fn ambiguous_command_is_shown_corrected() {
    for (line, corrected) in [
        ("udp-send 9005 it's", r"udp-send 127.0.0.1:9005 'it'\''s'"),
        ("udp-send localhost hello", "udp-send localhost:PORT hello"),
        ("tcp-echo send -p 7005 localhost hi", "tcp-echo send localhost:7005 hi"),
        ("tcp-echo probe localhost 1 2", "tcp-echo probe localhost:1 localhost:2"),
        ("tcp-echo serve :7005", "tcp-echo serve --listen 127.0.0.1:7005"),
        ("tcp-echo --port=7005 serve --forward 1", "tcp-echo serve --listen 127.0.0.1:7005 --forward 127.0.0.1:1"),
        ("raft-ctl get -p 7005 a", "raft-ctl get --nodes 127.0.0.1:7005 a"),
        ("bully-elect --id 1 --quorum 0", "bully-elect --id 1 --quorum --listen 127.0.0.1:0"),
        ("dht-get k --port 1", "dht-get --bootstrap 127.0.0.1:1 k"),
        ("dht-get --endpoints localhost:1 k", "dht-get --bootstrap localhost:1 k"),
        ("tcp-echo localhost 1", "tcp-echo send localhost:1"),
        ("tcp-echo probe localhost:1 echo -n hi", "tcp-echo probe localhost:1 -- echo -n hi"),
        ("belt-view --web -p 8080 1", "belt-view --listen 127.0.0.1:8080 --web 127.0.0.1:1"),
        ("raft-node --id 1 -p 7005 --advertise 1", "raft-node --port 7005 --id 1 --advertise 127.0.0.1:1"),
        ("dht-node localhost:7005", "dht-node --listen localhost:7005"),
        ("bully-elect --id 1 --quorum 2", "bully-elect --id 1 --quorum --listen 127.0.0.1:2"),
        ("replica-node restore file --nodes localhost:1,localhost:2", "replica-node restore localhost:1 file"),
    ] {
        run(command(line)).expect(2).expect_stderr(&[&format!("did you mean: {corrected}\n")]);
    }
    run(command("raft-ctl gte 5")).expect(2).expect_stderr(&["'gte'"]);
}

#[test]
fn error_invents_neither_command_nor_port() {
    for (line, error) in [
        ("raft-ctl import --endpoints localhost:1 localhost:2", "unexpected argument '--endpoints'"),
        ("raft-ctl status --endpoints a,b", "'a' has no port"),
        ("udp-send -p 5000 localhost 1", "unexpected argument '-p'"),
        ("udp-send localhost 99999 hi", "from 0 to 65535"),
    ] {
        let stderr = run(command(line)).expect(2).expect_stderr(&[error]).stderr;
        assert!(!stderr.contains("did you mean") && !stderr.contains("7001"), "{stderr}");
    }
}
