//! Runs the pages of tcp-echo, UDP, the DHT and netsim.

use super::Until::JobEnded;
use super::{Page, runs_as_written};

#[test]
#[ignore = "slow"]
fn udp_manual_matches_real_output() {
    // The manual sends 75,000 packets. How many of them arrive, and when, depends on the machine's load.
    let varies = &[
        "([0-9]{5,}) packets, ([0-9]+) bytes, ([0-9]+) dropped",
        "([0-9]+) packets, ([0-9]+) bytes, ([0-9]+) dropped, [0-9.]+ s, [0-9.]+/s now",
    ];
    let waits = &[("'ff 00'", JobEnded)];
    runs_as_written(&Page { path: "docs/udp.md", varies, waits });
}

#[test]
#[ignore = "slow"]
fn dht_manual_matches_real_output() {
    let varies = &[r"2\^([0-9]+) ([0-9.]+ [mun]?s)"]; // the distance to a random ID, and the round-trip time
    runs_as_written(&Page { path: "docs/dht.md", varies, ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn tcp_echo_manual_matches_real_output() {
    let varies = &[
        r"([0-9.]+ [mun]?s) - ([0-9.]+ [mun]?s) ([0-9.]+) %",
        r"([0-9]+) retransmits|cwnd ([0-9]+)",
        r"(?:in|min|mean) ([0-9.]+ [mun]?s)\b|([0-9.]+) Mbit/s",
    ];
    runs_as_written(&Page { path: "docs/tcp-echo.md", varies, ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn netsim_manual_matches_real_output() {
    runs_as_written(&Page { path: "docs/netsim.md", ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn bully_tutorial_matches_real_output() {
    runs_as_written(&Page { path: "docs/bully-in-five-minutes.md", ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn dht_tutorial_matches_real_output() {
    // The ids are random, and so are the distances and the nodes that have the value.
    let varies = &[r"^hop [12] (2\^[ -~]+)"];
    runs_as_written(&Page { path: "docs/dht-in-five-minutes.md", varies, ..Page::default() });
}

#[test]
#[ignore = "slow"]
fn scripts_manual_matches_real_output() {
    runs_as_written(&Page { path: "docs/scripts.md", ..Page::default() });
}
