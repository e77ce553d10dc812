//! Tests of the clients of a node with a key: the tools of netbelt, curl and Chromium.

use std::process::Command;

use super::{Keys, has};
use crate::common::browser::Browser;
use crate::common::system::{has_proc, proc};
use crate::common::{Process, belt_view, eventually, raft_ctl, raft_node, run};

#[test]
fn tools_work_with_a_file_for_clients() {
    let keys = Keys::new();
    let mut node = keys.node(&["a"]);
    let ctl = |arguments: &[&str]| {
        keys.ctl(&[node.addr], &["client"], &[arguments, &["--timeout=1m"]].concat()).expect(0).stdout
    };
    assert_eq!(ctl(&["get", "colour"]), "green\n");
    assert!(ctl(&["status"]).contains("leader"));
    // With the default number of keys, a fast machine would store up to 1 GB.
    let mut bench = keys.on(raft_ctl(), &["client"]);
    bench.args(["bench", "--clients=2", "--value=100000", "--keys=20", "--warm-up=0s", "--duration=1h", "--json"]);
    bench.args(["--timeout=1m", "--nodes", &node.addr.to_string()]);
    let mut bench = Process::start(bench);
    // A client sends its second write only after the answer to its first.
    eventually("three keys", || (ctl(&["list", "--keys", "bench/"]).lines().count() > 2).ok_or("fewer"));
    bench.signal("INT");
    assert_eq!(bench.wait_for_exit().code(), Some(130));
    let summary = bench.out.event("summary");
    assert!(summary["writes"].as_u64() > Some(0) && summary["errors"] == 0, "{summary}");
    ctl(&["snapshot", "--out", keys.path("backup").to_str().unwrap()]);
    let url = format!("https://{}", node.addr);
    for (mut tool, first) in [(raft_node(), "health"), (belt_view(), "--once")] {
        tool.args([first, &url]).env("NETBELT_KEY_FILE", keys.path("client"));
        run(tool).expect(0);
    }
    let mut watch = keys.on(raft_ctl(), &["client"]);
    let other_keys = Keys::new();
    let foreign = other_keys.node(&["a"]);
    watch.args(["--nodes", &format!("{},{url}", foreign.addr), "watch", "shape"]);
    let watcher = Process::start(watch);
    eventually("a change", || {
        ctl(&["set", "shape", "round"]);
        if watcher.out.text().contains("round") { Ok(()) } else { Err(watcher.err.text()) }
    });
    assert!(node.stop().success());
}

#[test]
fn curl_needs_the_token_except_for_health_checks() {
    if !has(&["curl"]) {
        return;
    }
    let keys = Keys::new();
    let node = keys.node(&["a"]);
    keys.keygen(&["--curl", "client"], "settings");
    for host in ["127.0.0.1", "localhost"] {
        let read = keys.curl(&["-K", "settings", &format!("{host}:{}/kv/colour", node.addr.port())]).expect(0);
        assert!(read.stdout.contains("green") && read.stdout.ends_with("200"), "{read:?}");
    }
    let get = |path: &str, flags: &[&str]| {
        keys.curl(&[flags, &["--cacert", "a", &format!("https://{}{path}", node.addr)]].concat()).stdout
    };
    for path in ["/health", "/livez", "/readyz"] {
        assert!(get(path, &[]).ends_with("200"), "{path}");
    }
    for path in [
        "/kv/colour",
        "/status",
        "/openapi.json",
        "/debug",
        "/metrics",
        "/events",
        "/snapshot",
        "/members",
        "/health/",
        "/other",
    ] {
        assert!(get(path, &[]).ends_with("401"), "{path}");
    }
    assert!(get("/kv/colour", &["-u", &format!("ada:{}", keys.token("a"))]).ends_with("200"));
    assert!(get("/kv/colour", &["-u", &format!("{}:", keys.token("a"))]).ends_with("401"));
}

#[test]
fn closed_event_stream_is_noticed_with_tls() {
    if !has(&["curl"]) || !has_proc() {
        return;
    }
    let keys = Keys::new();
    let node = keys.node(&["a"]);
    keys.keygen(&["--curl", "a"], "settings");
    let open_files = || std::fs::read_dir(proc(format!("{}/fd", node.process.pid()))).unwrap().count();
    let before = open_files();
    for protocol in ["--http1.1", "--http2"] {
        let mut curl = Command::new("curl");
        curl.args(["-q", "-s", protocol, "--noproxy", "*", "--verbose", "-K"])
            .arg(keys.path("settings"))
            .arg(format!("{}/events", node.addr));
        Process::start(curl).err.line_with("text/event-stream");
        // The next keep-alive message would reveal the closed connection only after 15 s.
        let count = || if open_files() <= before { Ok(()) } else { Err("the socket is open") };
        crate::common::within(std::time::Duration::from_secs(10), "a closed socket", count);
    }
}

#[test]
#[ignore = "slow"]
fn browser_reads_with_the_token_as_password() {
    let keys = Keys::new();
    let browser = has(&["certutil", "openssl"]).then(|| Browser::start(Some(&keys.path("client"))));
    let Some(mut browser) = browser.flatten() else { return };
    let node = keys.node(&["a"]);
    browser.open(&format!("https://ada:{}@{}/kv/colour", keys.token("a"), node.addr));
    browser.wait_for("body", &[r#""value":"green""#]);
}
