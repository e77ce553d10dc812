//! Tests of `--lifetime` and `--keep`.

use std::fs;

use serde_json::Value;

use super::{Network, configure, node_command};
use crate::common::cluster::reserve_port;
use crate::common::net::Net;
use crate::common::{Server, dht_get, dht_node, dht_put, eventually, run};

/// Stores `greeting`, and returns the file for `--keep`.
fn saved_greeting(network: &Network) -> String {
    let kept = network.home.path().join("kept").to_str().unwrap().to_owned();
    network.put(&["greeting", "hello", "--save", &kept]).expect(0);
    kept
}

#[test]
fn lifetime_survives_restart_without_the_option_and_a_shorter_one_expires_the_value() {
    let home = tempfile::tempdir().unwrap();
    let file = |name: &str| home.path().join(name).to_str().unwrap().to_owned();
    let start = |state, more: &[&str]| Server::start(node_command(&[&["--state", &file(state)], more].concat()));
    let mut node = start("first", &["--lifetime", "30d"]);
    let put = run(configure(dht_put(), node.addr, home.path(), &["x", "1", "--json"])).expect(0).json();
    node.stop();

    let mut node = start("first", &["--lifetime", "30d"]);
    node.stop();
    assert!(!node.process.err.text().contains("lifetime"), "{}", node.process.err.text());

    // A handover shows the lifetime that the restarted node has in memory.
    let mut node = start("first", &[]);
    node.process.err.line_with("they keep it, but new values expire in 2h");
    let mut second = start("second", &["--lifetime", "60d", "--bootstrap", &node.addr.to_string()]);
    second.process.out.event("stored");
    second.stop();
    node.stop();
    let values = fs::read_to_string(file("second.values")).unwrap();
    let line: Value = serde_json::from_str(values.lines().next().unwrap()).unwrap();
    let seconds = line["expires"].as_u64().unwrap() - put["seq"].as_u64().unwrap() / 1000;
    assert!(seconds.abs_diff(30 * 86_400) < 600, "{seconds}");

    let node = start("first", &["--lifetime", "100ms"]);
    node.process.err.line_with("a longer lifetime than this node's: they expire in 100ms");
    node.process.out.event("expired");
    run(configure(dht_get(), node.addr, home.path(), &["x"])).expect(1).expect_stderr(&[
        "another name",
        "expired",
        "--lifetime",
    ]);
}

#[test]
fn replaced_value_stays_replaced_if_its_successor_expires_first() {
    let home = tempfile::tempdir().unwrap();
    let state = home.path().join("state");
    let start = || Server::start(node_command(&["--state", state.to_str().unwrap()]));
    for value in ["old", "new"] {
        let mut node = start();
        run(configure(dht_put(), node.addr, home.path(), &["x", value])).expect(0);
        node.stop();
    }
    let file = state.with_extension("values");
    let mut lines: Vec<Value> =
        fs::read_to_string(&file).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines.len(), 2);
    lines[1]["expires"] = 1.into();
    fs::write(&file, format!("{}\n{}\n", lines[0], lines[1])).unwrap();
    let node = start();
    assert_eq!(run(configure(dht_get(), node.addr, home.path(), &["x"])).expect(0).stdout.trim(), "new");
}

const YEAR: i64 = 365 * 86_400;

/// The files of a stopped node that has the value `x`.
struct Stored {
    home: tempfile::TempDir,
}

impl Stored {
    fn with_lifetime(lifetime: &str) -> Self {
        let stored = Self { home: tempfile::tempdir().unwrap() };
        let mut node = stored.start(&["--lifetime", lifetime]);
        run(configure(dht_put(), node.addr, stored.home.path(), &["x", "1"])).expect(0);
        node.stop();
        stored
    }

    fn start(&self, flags: &[&str]) -> Server {
        let mut command = node_command(flags);
        command.arg("--state").arg(self.home.path().join("state"));
        Server::start(command)
    }

    /// Runs the node for one `dht-get`, and checks that tool's exit code.
    #[track_caller]
    fn expect_get(&self, code: i32) {
        let mut node = self.start(&[]);
        run(configure(dht_get(), node.addr, self.home.path(), &["x"])).expect(code);
        node.stop();
    }

    /// Has the effect of moving the system's clock forward by `seconds`.
    fn advance_clock(&self, seconds: i64) {
        let file = self.home.path().join("state.values");
        let mut text = String::new();
        for line in fs::read_to_string(&file).unwrap().lines() {
            let mut line: Value = serde_json::from_str(line).unwrap();
            line["expires"] = (line["expires"].as_i64().unwrap() - seconds).into();
            text += &format!("{line}\n");
        }
        fs::write(file, text).unwrap();
    }
}

#[test]
fn value_from_a_clock_that_was_ahead_ends_with_its_lifetime_despite_restarts() {
    let stored = Stored::with_lifetime("10h");
    stored.advance_clock(-YEAR);
    stored.expect_get(0);
    stored.advance_clock(6 * 3600);
    stored.expect_get(0);
    stored.advance_clock(6 * 3600);
    stored.expect_get(1);
}

#[test]
fn value_survives_one_start_with_a_clock_that_is_behind() {
    let stored = Stored::with_lifetime("10h");
    stored.advance_clock(-YEAR);
    stored.expect_get(0);
    stored.advance_clock(YEAR + 6 * 3600);
    stored.expect_get(0);
    stored.advance_clock(6 * 3600);
    stored.expect_get(1);
}

#[test]
fn lone_keeper_renews_within_a_short_lifetime() {
    let network = Network::start(1);
    let keeper = Server::start(node_command(&["--keep", &saved_greeting(&network), "--lifetime", "1s"]));
    eventually("a second renewal", || {
        let count = keeper.process.out.events().iter().filter(|event| event["event"] == "renewed").count();
        if count >= 2 { Ok(()) } else { Err(count) }
    });
    assert!(!keeper.process.err.text().contains("cannot"), "{}", keeper.process.err.text());
}

#[test]
fn keeper_saves_newer_version_once_its_file_is_writable_again() {
    let network = Network::start(1);
    let [dir, moved] = ["dir", "moved"].map(|name| network.home.path().join(name));
    let kept = dir.join("kept");
    fs::create_dir(&dir).unwrap();
    fs::rename(saved_greeting(&network), &kept).unwrap();
    let mut command = node_command(&["--bootstrap", &network.addr().to_string(), "--lifetime", "500ms"]);
    command.arg("--keep").arg(&kept);
    let keeper = Server::start(command);

    fs::rename(&dir, &moved).unwrap(); // permissions would not stop root
    let put = network.put(&["greeting", "newer", "--min-copies", "1", "--json"]).expect(0).json();
    keeper.process.err.line_with("cannot add a newer value");
    fs::rename(&moved, &dir).unwrap();
    eventually("the newer version in the file", || {
        let text = fs::read_to_string(&kept).unwrap();
        let added: Vec<Value> = text.lines().skip(1).flat_map(serde_json::from_str).collect();
        if matches!(&added[..], [line] if line["seq"] == put["seq"]) { Ok(()) } else { Err(text) }
    });
}

#[test]
fn keeper_on_loopback_republishes_to_another_machine() {
    let Some(net) = Net::of(2, &[]) else { return };
    let network = Network::start(1);
    let kept = saved_greeting(&network);
    let server = Server::start(net.on(1, dht_node().args(["--json", "--listen", &format!("{}:0", Net::addr(1))])));
    let keeper = |machine| {
        let keeper =
            Server::start(net.on(machine, &node_command(&["--keep", &kept, "--bootstrap", &server.addr.to_string()])));
        keeper.process.out.event("renewed");
        keeper
    };
    let get = || {
        run(net.on(2, &configure(dht_get(), server.addr, network.home.path(), &["greeting", "--json"])))
            .expect(0)
            .json()
    };
    keeper(2).process.err.line_with("--listen");
    assert_eq!(get()["value"], "hello");

    let beside = keeper(1);
    server.process.out.event("bootstrapped");
    assert_eq!(get()["silent"], 0);
    assert!(!beside.process.err.text().contains("--listen"), "{}", beside.process.err.text());
}

#[test]
#[ignore = "slow"]
fn keeper_without_its_network_warns_until_it_has_republished() {
    let network = Network::start(1);
    let later = format!("127.0.0.1:{}", reserve_port());
    let keeper = Server::start(node_command(&["--keep", &saved_greeting(&network), "--bootstrap", &later]));
    keeper.process.err.line_with("cannot republish 1 value");
    assert!(!keeper.process.out.text().contains("renewed"));
    let mut command = dht_node();
    command.args(["--json", "--listen", &later]);
    let _first = Server::start(command);
    keeper.process.err.line_with("a node of the network answers");
    keeper.process.err.line_with("are republished");
    keeper.process.out.event("renewed");
}
