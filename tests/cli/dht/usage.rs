//! Tests of help output and invalid command lines of the DHT tools.

use std::net::UdpSocket;
use std::process::Command;

use crate::common::{ProcessResult, dht_get, dht_node, dht_put, run};

fn run_with_args(mut command: Command, arguments: &[&str]) -> ProcessResult {
    command.args(arguments);
    run(command)
}

/// Sets a bootstrap address, because the tools report a missing address before other usage errors.
fn with_bootstrap(mut command: Command) -> Command {
    command.env("DHT_BOOTSTRAP", "127.0.0.1:9");
    command
}

#[test]
fn help_has_examples_and_exit_codes() {
    for (command, name) in [(dht_node as fn() -> _, "dht-node"), (dht_put, "dht-put"), (dht_get, "dht-get")] {
        let help = run_with_args(command(), &["--help"]).expect(0).stdout;
        for expected in ["Usage:", "Examples:", "Exit codes:", "--json", "--bootstrap", "DHT_BOOTSTRAP", "--mainline"] {
            assert!(help.contains(expected), "no {expected} in:\n{help}");
        }
        assert_eq!(
            run_with_args(command(), &["--version"]).expect(0).stdout,
            format!("{name} {}\n", env!("CARGO_PKG_VERSION"))
        );
    }
}

#[test]
fn missing_bootstrap_address_is_reported_with_advice() {
    let words = ["--bootstrap HOST:PORT", "DHT_BOOTSTRAP", "--bootstrap 127.0.0.1:6881"];
    run_with_args(dht_put(), &["greeting", "hello"]).expect(2).expect_stderr(&words);
    run_with_args(dht_get(), &["--public", "greeting"]).expect(2).expect_stderr(&words);
}

#[test]
fn port_in_use_is_reported() {
    let taken = UdpSocket::bind("127.0.0.1:0").unwrap();
    let addr = taken.local_addr().unwrap().to_string();
    let event = run_with_args(dht_node(), &["--json", "--listen", &addr])
        .expect(6)
        .expect_stderr(&[&addr, "in use", "--listen"])
        .json();
    assert_eq!((&event["event"], &event["kind"]), (&"error".into(), &"local".into()));
}

#[test]
fn invalid_arguments_are_rejected_with_reason() {
    let dht_put = || with_bootstrap(dht_put());
    let dht_get = || with_bootstrap(dht_get());
    let key = &"ab".repeat(32)[..];
    let target = &"ab".repeat(20)[..];
    for (arguments, words) in [
        (&[][..], &["dht-put NAME VALUE"][..]),
        (&["", "x"], &["at least one character"]),
        (&["a\nb", "x"], &["control characters"]),
        (&[key, "x"], &["read this name as a key"]),
        (&[target, "x"], &["read this name as the id"]),
        (&["x"], &["stdin is empty"]),
        (&["x", "@/nowhere"], &["/nowhere", "No such file"]),
        (&["x", "y", "z"], &["'z'"]),
        (&["--immutable", "two", "words"], &["has no name", "quotes"]),
        (&["--salt", "hex:0", "x"], &["half a byte"]),
        (&["--public", "--key", "k", "x", "y"], &["--public", "--key"]),
        (&["--immutable", "--cas", "1", "x"], &["--cas"]),
        (&["x", "y", "--cas=-1"], &["--cas"]),
        (&["x", "y", "--min-copies", "0"], &["--min-copies"]),
        (&["--announce", target], &["--port PORT", "--implied-port"]),
        (&["--announce", "torrent", "--port", "1"], &["40 hexadecimal digits"]),
        (&["x", "y", "--port", "1"], &["--announce"]),
        (&["x", "y", "--bootstrap", "6881"], &["127.0.0.1:6881"]),
    ] {
        run_with_args(dht_put(), arguments).expect(2).expect_stderr(words);
    }
    for (arguments, words) in [
        (&[][..], &["KEY/NAME"][..]),
        (&["x", "--salt", "y"], &["--salt needs a KEY"]),
        (&[key, "--public"], &["--public needs a name"]),
        (&["x", "--peers", target], &["--peers"]),
        (&["x", "--timeout", "0s"], &["above zero"]),
    ] {
        run_with_args(dht_get(), arguments).expect(2).expect_stderr(words);
    }
    for (arguments, words) in [
        (&["--listen", ":6881"][..], &["127.0.0.1:6881"][..]),
        (&["--bootstrap", "x"], &["--bootstrap", "no port"]),
        (&["--lifetime", "0s"], &["above zero"]),
        (&["--lifetime", "4000d"], &["at most 10 years"]),
        (&["extra"], &["extra"]),
    ] {
        run_with_args(dht_node(), arguments).expect(2).expect_stderr(words);
    }
    run_with_args(dht_node(), &["--keep", "/nowhere"]).expect(6).expect_stderr(&["--keep /nowhere"]);
    run_with_args(dht_node(), &["--listen", "127.0.0.1:0", "--state", "/nowhere/x"])
        .expect(6)
        .expect_stderr(&["--state /nowhere/x"]);
}
