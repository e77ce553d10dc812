//! Tests of `examples/new_tool.rs`, with assert_cmd.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::sync::LazyLock;

use assert_cmd::Command;
use assert_cmd::assert::Assert;
use serde_json::{Value, json};

use crate::common::system::{can_show_proc, with_proc};
use crate::common::{Server, WAIT_TIMEOUT, run, tcp_echo};

/// Builds the example, which `cargo test --test cli` does not, and returns its path.
fn build() -> String {
    let mut cargo = std::process::Command::new(env!("CARGO"));
    cargo.args(["build", "--frozen", "--example", "new_tool", "--message-format", "json-render-diagnostics"]);
    cargo.arg("--target-dir").arg(Path::new(env!("CARGO_TARGET_TMPDIR")).parent().unwrap());
    // cargo sets these variables for a test. The build script of ring watches them, so they would cause a rebuild.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_MANIFEST_", "CARGO_PKG_"].iter().any(|start| name.to_string_lossy().starts_with(start)) {
            cargo.env_remove(name);
        }
    }
    let stdout = run(with_proc(cargo)).expect(0).stdout;
    let mut messages = stdout.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    messages.find_map(|message| Some(message["executable"].as_str()?.to_owned())).unwrap()
}

/// Returns `None` if the test must be skipped. In a crate of your own, `assert_cmd::cargo_bin_cmd!()` replaces this function.
fn new_tool() -> Option<Command> {
    static PATH: LazyLock<String> = LazyLock::new(build);
    let mut command = can_show_proc().then(|| Command::new(&*PATH))?;
    command.env_remove("RUST_LOG").timeout(WAIT_TIMEOUT);
    Some(command)
}

/// Checks the exit code, the message on stderr, and the JSON line.
#[track_caller]
fn check_failure(result: Assert, code: i32, kind: &str, message: &str) {
    let event = json!({ "event": "error", "kind": kind, "message": message });
    result.code(code).stderr(format!("new-tool: {message}\n")).stdout(format!("{event}\n"));
}

#[test]
fn answer_is_printed_as_json_or_as_escaped_text() {
    let Some(mut tool) = new_tool() else { return };
    let mut serve = tcp_echo();
    serve.args(["serve", "--listen", "127.0.0.1:0", "--frame", "length", "--json"]);
    let server = Server::start(serve);
    let addr = server.addr.to_string();
    tool.args([&addr, "two\nlines", "--timeout", "2m"]).assert().success().stdout("two\\nlines\n").stderr("");
    let event = json!({ "event": "reply", "addr": addr, "text": "two\nlines" });
    tool.arg("--json").assert().success().stdout(format!("{event}\n")).stderr("");
}

#[test]
fn refusal_exits_with_3() {
    let Some(mut tool) = new_tool() else { return };
    let result = tool.args(["127.0.0.1:1", "hello", "--timeout", "2m", "--json"]).assert();
    check_failure(result, 3, "refused", "cannot connect to 127.0.0.1:1: connection refused");
}

#[test]
fn silent_server_exits_with_124() {
    let Some(mut tool) = new_tool() else { return };
    let listener = TcpListener::bind("127.0.0.1:0").unwrap(); // the kernel accepts the connection
    let addr = listener.local_addr().unwrap().to_string();
    let result = tool.args([&addr, "hello", "--timeout", "1s", "--json"]).assert();
    let message = format!("{addr}: no reply within 1s. Increase --timeout if the server is slow");
    check_failure(result, 124, "deadline", &message);
}

#[test]
fn broken_reply_exits_with_5() {
    let too_large =
        "a frame of 1213486160 bytes exceeds the limit of 1048576. Check that the server sends length prefixes";
    for (reply, kind, message) in [
        (&b""[..], "closed", "the server closed the connection without a reply"),
        (b"\0\0\0\x02a", "closed", "the connection failed: unexpected end of file"),
        (b"\0\0\0\x01\xff", "peer", "the reply is not text: invalid utf-8 sequence of 1 bytes from index 0"),
        (b"HTTP", "peer", too_large),
    ] {
        let Some(mut tool) = new_tool() else { return };
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let server = std::thread::spawn(move || {
            let (mut client, _) = listener.accept().unwrap();
            let mut request = [0; 9];
            client.read_exact(&mut request).unwrap();
            client.write_all(reply).unwrap();
            request
        });
        let result = tool.args([&addr, "hello", "--timeout", "2m", "--json"]).assert();
        check_failure(result, 5, kind, &format!("{addr}: {message}"));
        assert_eq!(&server.join().unwrap(), b"\0\0\0\x05hello");
    }
}
