//! Tests of named values: ownership, lookup and versions.

use serde_json::Value;

use super::{Network, configure};
use crate::common::{dht_get, dht_put, run, run_with};

#[test]
fn value_can_be_stored_in_tiny_network() {
    for count in 1..=3 {
        let network = Network::start(count);
        let put = network.put(&["greeting", "hello"]).expect(0);
        assert!(put.stderr.contains(&format!("stored on {count} node")), "{}", put.stderr);
        assert_eq!(put.stderr.contains("WARN"), count < 3, "few copies are worth a warning: {}", put.stderr);
        let address = put.stdout.strip_suffix("/greeting\n").expect("the address is all that is printed");
        assert_eq!(address.len(), 64, "{address}");
        for name in ["greeting", put.stdout.trim()] {
            assert_eq!(network.get(&[name]).expect(0).stdout, "hello", "not a byte more");
        }
    }
}

#[test]
fn results_can_be_printed_as_json() {
    let network = Network::start(3);
    let put = network.put(&["greeting", "hello", "--json"]).expect(0).json();
    let keys = |value: &Value| value.as_object().unwrap().keys().cloned().collect::<Vec<_>>();
    assert_eq!(keys(&put), ["address", "target", "seq", "copies", "outcomes", "hops", "ms"]);
    assert_eq!((&put["copies"], put["outcomes"].to_string()), (&3.into(), r#"{"stored":3}"#.to_owned()));
    let got = network.get(&["greeting", "--json"]).expect(0).json();
    assert_eq!(keys(&got), ["event", "target", "seq", "bytes", "copies", "hops", "ms", "value", "silent"]);
    assert_eq!((&got["value"], &got["target"], &got["seq"]), (&"hello".into(), &put["target"], &put["seq"]));
    assert_eq!(got["copies"], 3);
    network.put(&["bytes", "--json"]).expect(2); // fails because no value is given
    run_with(network.put_command(&["bytes", "-"]), [0xff, 0]).expect(0);
    assert_eq!(network.get(&["bytes", "--json"]).expect(0).json()["hex"], "ff00");
}

#[test]
fn only_owner_can_change_value_unless_it_is_public() {
    let network = Network::start(3);
    let address = network.put(&["greeting", "hello"]).expect(0).stdout;
    let address = address.trim();
    let stranger = tempfile::tempdir().unwrap();
    let put = |arguments: &[&str]| run(configure(dht_put(), network.addr(), stranger.path(), arguments));
    let get = |arguments: &[&str]| run(configure(dht_get(), network.addr(), stranger.path(), arguments));
    assert_eq!(get(&[address]).expect(0).stdout, "hello");
    get(&["greeting"]).expect(1).expect_stderr(&["you have no key pair yet", "KEY/greeting", "--public greeting"]);
    put(&[address, "mine now"]).expect(2).expect_stderr(&["only the owner"]);
    put(&["greeting", "my own"]).expect(0).expect_stderr(&["created your key pair"]);
    assert_eq!(
        (get(&["greeting"]).expect(0).stdout, get(&[address]).expect(0).stdout),
        ("my own".into(), "hello".into())
    );
    assert_eq!(
        network.put(&[address, "hello again"]).expect(0).stdout.trim(),
        address,
        "the owner may write it so, too"
    );

    let board = put(&["--public", "board", "first"]).expect(0).stdout;
    assert_eq!(network.get(&["--public", "board"]).expect(0).stdout, "first");
    network.put(&["--public", "board", "second"]).expect(0);
    assert_eq!((get(&["--public", "board"]).stdout, get(&[board.trim()]).stdout), ("second".into(), "second".into()));
}

#[test]
fn key_file_is_validated_on_each_use() {
    use std::os::unix::fs::PermissionsExt;
    let network = Network::start(1);
    let first = network.put(&["a", "1"]).expect(0).stdout;
    let key = network.home.path().join("netbelt/dht.key");
    let mode = |mode| std::fs::set_permissions(&key, PermissionsExt::from_mode(mode)).unwrap();
    assert_eq!(key.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    mode(0o644);
    let second =
        network.put(&["b", "1"]).expect(0).expect_stderr(&["other users can read your key", "chmod 600"]).stdout;
    assert_eq!(first[..64], second[..64], "it stays the same");
    mode(0o600);
    let elsewhere = network.home.path().join("other.key");
    let other = network.put(&["a", "2", "--key", elsewhere.to_str().unwrap()]).expect(0).stdout;
    assert_ne!(first[..64], other[..64]);
    std::fs::write(&key, "no key").unwrap();
    network.put(&["a", "1"]).expect(6).expect_stderr(&["dht.key is not a key file", "64 hexadecimal digits"]);
}

#[test]
fn later_value_replaces_earlier_value() {
    let network = Network::start(3);
    let put = |value| network.put(&["counter", value, "--json"]).expect(0).json()["seq"].as_i64().unwrap();
    let seqs: Vec<_> = ["1", "2", "-3"].map(put).into();
    assert!(seqs.is_sorted_by(|one, next| one < next) && seqs[0] > 1_700_000_000_000, "milliseconds: {seqs:?}");
    assert_eq!(network.get(&["counter"]).expect(0).stdout, "-3");
}

#[test]
fn compare_and_swap_requires_expected_sequence_number() {
    let network = Network::start(3);
    network.put(&["x", "0", "--cas", "7"]).expect(1).expect_stderr(&["there is no value with seq 7"]);
    let seq = network.put(&["x", "1", "--json"]).expect(0).json()["seq"].to_string();
    network
        .put(&["x", "2", "--cas", "7"])
        .expect(1)
        .expect_stderr(&[&format!("has seq {seq}, not 7"), "nothing was stored"]);
    assert_eq!(network.get(&["x"]).expect(0).stdout, "1");
    network.put(&["x", "2", "--cas", &seq]).expect(0);
    assert_eq!(network.get(&["x"]).expect(0).stdout, "2");
}

#[test]
fn bep_44_items_are_found_by_hash_or_public_key() {
    let network = Network::start(2);
    let target = network.put(&["--immutable", "Hello World!"]).expect(0).stdout;
    assert_eq!(target, "e5f96f6f38320f0f33959cb4d3d656452117aadb\n", "the immutable example of BEP 44");
    assert_eq!(network.get(&[target.trim()]).expect(0).stdout, "Hello World!");

    let with_salt = network.put(&["--salt", "foobar", "a"]).expect(0).stdout;
    let [key, option, salt] = with_salt.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{with_salt}") };
    assert_eq!((key.len(), option, salt), (64, "--salt", "foobar"));
    let without = network.put(&["--salt", "", "b"]).expect(0).stdout;
    assert_eq!(without.trim(), key);
    assert_eq!(network.get(&[key, "--salt", "foobar"]).expect(0).stdout, "a");
    assert_eq!(network.get(&[key, "--salt", "hex:666f6f626172"]).expect(0).stdout, "a");
    assert_eq!(network.get(&[key]).expect(0).stdout, "b");
}

#[test]
fn torrent_peers_are_announced_and_found() {
    let network = Network::start(3);
    let info_hash = "5fbfbff10c5d6a4ec8a88e4c6ab4c28b95eee401";
    network.get(&["--peers", info_hash]).expect(1).expect_stderr(&["no host has announced"]);
    network.put(&["--announce", info_hash, "--port", "6999"]).expect(0);
    assert_eq!(network.get(&["--peers", info_hash]).expect(0).stdout, "127.0.0.1:6999\n");
    let implied =
        network.put(&["--announce", info_hash, "--implied-port", "--listen", "127.0.0.1:0", "--json"]).expect(0).json();
    assert_eq!(implied["copies"], 3);
    let peers = network.get(&["--peers", info_hash, "--json"]).expect(0).json();
    assert_eq!(peers["peers"].as_array().unwrap().len(), 2, "{peers}");
}

#[test]
fn trace_lists_each_queried_node() {
    let network = Network::start(3);
    network.put(&["greeting", "hello"]).expect(0);
    let traced = network.get(&["greeting", "--trace"]).expect(0);
    assert_eq!(traced.stdout, "hello", "the value stands alone");
    let hops: Vec<_> = traced.stderr.lines().collect();
    assert!(hops.len() == 3 && hops.iter().all(|hop| hop.starts_with("hop ") && hop.contains("has it")), "{hops:?}");
    let lines = network.get(&["greeting", "--trace", "--json"]).expect(0).stdout;
    let lines: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines.len(), 4, "three hops, and what was found");
    for hop in &lines[..3] {
        assert!(hop["event"] == "hop" && hop["has"] == true && hop["rtt_us"].as_f64() > Some(0.0), "{hop}");
    }
}
