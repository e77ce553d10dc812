//! Tests curl and ssh through `tcp-echo serve --forward`.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;

use super::{random_bytes, serving};
use crate::common::net::Net;
use crate::common::{Process, Server, WAIT_TIMEOUT, has, run, run_with, skip, tcp_echo};

const SSHD: &str = "/usr/sbin/sshd";

#[test]
#[ignore = "slow"]
fn curl_gets_whole_download_and_notices_cut_one() {
    if !has(&["curl"]) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let copy = dir.path().join("copy");
    let body = random_bytes(1, 3_000_000);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    socket2::SockRef::from(&listener).set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let mut relay = serving(&["--forward", &listener.local_addr().unwrap().to_string(), "--delay", "20ms"]);
    let url = format!("http://{}/", relay.addr);
    let download = || {
        let mut command = Command::new("curl");
        command.args(["-q", "-sS", "--noproxy", "*", &url, "-o"]).arg(&copy);
        let curl = Process::start(command);
        let (mut target, _) = listener.accept().unwrap();
        BufReader::new(&target).lines().find(|line| line.as_ref().unwrap().is_empty());
        // Without a length, only the end of the connection marks the end of the body.
        target.write_all(b"HTTP/1.0 200 OK\r\n\r\n").and_then(|()| target.write_all(&body)).unwrap();
        (curl, target)
    };
    let (mut curl, target) = download();
    drop(target);
    assert_eq!(curl.wait_for_exit().code(), Some(0));
    assert!(fs::read(&copy).unwrap() == body);
    let (mut curl, _target) = download();
    relay.stop();
    assert_eq!(curl.wait_for_exit().code(), Some(56));
}

#[test]
#[ignore = "slow"]
fn ssh_runs_command_with_input() {
    if !std::path::Path::new(SSHD).exists() {
        return skip("openssh-server");
    }
    let Some(net) = Net::of(1, &[]) else { return };
    let dir = tempfile::tempdir().unwrap();
    let key = format!("{}/key", dir.path().display());
    let on_host = |program: &str, arguments: &str| net.on(1, Command::new(program).args(arguments.split(' ')));
    fs::create_dir_all("/run/sshd").unwrap();
    run(on_host("ssh-keygen", &format!("-q -t ed25519 -N  -f {key}"))).expect(0);
    let settings = format!("-oAuthorizedKeysFile={key}.pub -oStrictModes=no -oPidFile=none");
    let sshd = Process::start(on_host(SSHD, &format!("-D -e -f /dev/null -h {key} {settings}")));
    sshd.err.line_with("Server listening on 0.0.0.0");
    let serve = "serve --json --listen 127.0.0.1:0 --forward 127.0.0.1:22 --delay 5ms";
    let relay = Server::start(net.on(1, tcp_echo().args(serve.split(' '))));
    let trust = "-oStrictHostKeyChecking=no -oUserKnownHostsFile=/dev/null";
    let ssh = on_host("ssh", &format!("-F none -i {key} {trust} -p {} 127.0.0.1 cat", relay.addr.port()));
    let text = "hello\n".repeat(100_000);
    assert!(run_with(ssh, text.clone()).expect(0).stdout == text);
}
