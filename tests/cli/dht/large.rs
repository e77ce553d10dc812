//! Tests of values that are too large for one DHT item, and of nodes that republish saved items (`--keep`).

use std::fs;

use super::{Network, configure, node_command};
use crate::common::{Process, ReadMode, Server, dht_get, run, run_with};

/// Returns `length` deterministic pseudo-random bytes.
pub(super) fn noise(length: usize) -> Vec<u8> {
    let mut state = 1_u64;
    let next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 56) as u8
    };
    std::iter::repeat_with(next).take(length).collect()
}

#[test]
#[ignore = "slow"]
fn one_mebibyte_value_is_returned_unchanged() {
    let network = Network::start(3);
    let value = noise(1 << 20);
    let out = network.home.path().join("out");
    run_with(network.put_command(&["noise"]), value.clone()).expect(0).expect_stderr(&["stored on 3 nodes"]);
    fs::write(&out, "what was there before").unwrap();
    let got = network.get(&["noise", "--out", out.to_str().unwrap()]).expect(0);
    assert_eq!(got.stdout, "");
    assert!(fs::read(&out).unwrap() == value, "the same bytes");
}

#[test]
fn dht_get_exits_quietly_when_stdout_is_closed() {
    let network = Network::start(1);
    let lines: String = (0..20_000).map(|number| format!("{number}\n")).collect();
    run_with(network.put_command(&["lines"]), lines).expect(0);
    let mut get = Process::start_with_read_mode(network.get_command(&["lines"]), ReadMode::OneLine);
    assert_eq!((get.wait_for_exit().code(), get.out.text(), get.err.text()), (Some(0), "0\n".into(), String::new()));
}

#[test]
fn node_republishes_records_from_file() {
    let network = Network::start(1);
    let path = |name: &str| network.home.path().join(name).to_str().unwrap().to_owned();
    let kept = path("kept.jsonl");
    let value = path("value");
    fs::write(&value, noise(3000)).unwrap();
    let address = network.put(&["value", &format!("@{value}"), "--save", &kept]).expect(0).stdout;
    network.put(&["greeting", "old", "--save", &kept]).expect(0);
    network.put(&["greeting", "new", "--save", &kept]).expect(0);
    let records = fs::read_to_string(&kept).unwrap();
    assert_eq!(records.lines().count(), 4 + 1 + 2, "three chunks and a rest, their index, and both greetings");

    // Starts a new one-node network that republishes `records`. The node does not need the owner's private key.
    let renewed_by = |records: &str| {
        let file = path("some.jsonl");
        fs::write(&file, records).unwrap();
        let node = Server::start(node_command(&["--keep", &file]));
        node.process.out.event("renewed");
        node
    };
    let get = |node: &Server, name: &str| run(configure(dht_get(), node.addr, network.home.path(), &[name]));
    let greetings: String = records.lines().skip(5).map(|line| format!("{line}\n")).collect();
    let node = renewed_by(&greetings);
    assert_eq!(get(&node, "greeting").expect(0).stdout, "new", "the newest of them");

    let first = records.lines().next().unwrap();
    let index = records.lines().nth(4).unwrap();
    let node = renewed_by(&format!("{first}\n"));
    get(&node, address.trim()).expect(1).expect_stderr(&["not found"]);
    let node = renewed_by(&format!("{index}\nno record\n"));
    node.process.err.line_with("line 2 of --keep");
    get(&node, address.trim()).expect(1).expect_stderr(&["cannot find 4 of the 4 chunks of this value"]);
}

#[test]
fn downloaded_records_can_be_republished() {
    let network = Network::start(2);
    let saved = network.home.path().join("saved.jsonl");
    network.put(&["greeting", "hello"]).expect(0);
    network.get(&["greeting", "--save", saved.to_str().unwrap()]).expect(0);
    let node = Server::start(node_command(&["--keep", saved.to_str().unwrap()]));
    node.process.out.event("renewed");
    assert_eq!(run(configure(dht_get(), node.addr, network.home.path(), &["greeting"])).expect(0).stdout, "hello");
}

#[test]
fn oversized_value_is_rejected() {
    let network = Network::start(1);
    run_with(network.put_command(&["x"]), vec![0; (2 << 20) + 1]).expect(2).expect_stderr(&["at most 2 MiB"]);
    let result = run_with(network.put_command(&["x", "--mainline"]), vec![0; (16 << 10) + 1]).expect(2);
    result.expect_stderr(&["more than 16 KiB with --mainline requires --force"]);
}
