//! Tests with peers that change their address.

use std::fs;
use std::process::Command;
use std::time::Duration;

use super::{Folder, save};
use crate::common::net::Net;
use crate::common::{Server, eventually, sync_peer, within};

/// Well below the 25 s after which TCP gives up a dead connection.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(15);

fn ip(net: &Net, host: u8, arguments: &str) {
    assert!(net.on(host, Command::new("ip").args(arguments.split(' '))).status().unwrap().success(), "{arguments}");
}

fn start(net: &Net, host: u8, folder: &Folder, peer: usize, options: &[&str]) -> Server {
    Server::start(net.on(host, sync_peer().arg("run").arg(folder.dir(peer)).arg("--json").args(options)))
}

fn start_with_address_of_other(net: &Net, host: u8, folder: &Folder, peer: usize) -> Server {
    let other = format!("{}:7000", Net::addr(3 - host));
    start(net, host, folder, peer, &["--no-discovery", "--listen", "0.0.0.0:7000", "--peer", &other])
}

/// Returns the index of the peer with the smaller id, and that of the other peer. The ids decide which connection the peers prefer.
fn by_id(folder: &Folder) -> [usize; 2] {
    if folder.ids[0] < folder.ids[1] { [0, 1] } else { [1, 0] }
}

#[track_caller]
fn expect_exchange(folder: &Folder, text: &str) {
    for peer in 0..2 {
        save(&folder.dir(peer), &[(&format!("{text} {peer}"), text)]);
    }
    within(RECONNECT_TIMEOUT, text, || {
        (0..2).try_for_each(|peer| fs::metadata(folder.dir(1 - peer).join(format!("{text} {peer}"))).map(drop))
    });
}

/// Gives `host` a new address while `peer` is stopped, as on a laptop that sleeps. No packet of the old connection gets through.
fn move_host(net: &Net, host: u8, peer: &Server) {
    peer.process.signal("STOP");
    ip(net, host, "address flush dev eth0");
    ip(net, host, &format!("address add {}/24 dev eth0", Net::addr(100 + host)));
    peer.process.signal("CONT");
}

#[test]
#[ignore = "slow"]
fn discovered_peers_reconnect_soon_after_either_changes_address() {
    for hosts in [&[1][..], &[2], &[1, 2]] {
        let Some(net) = Net::of(2, &[]) else { return };
        let folder = Folder::of(2);
        let [smaller, larger] = by_id(&folder);
        let peers = [start(&net, 1, &folder, smaller, &[]), start(&net, 2, &folder, larger, &[])];
        expect_exchange(&folder, "before");
        for host in hosts {
            move_host(&net, *host, &peers[usize::from(*host) - 1]);
        }
        expect_exchange(&folder, &format!("after a move of {hosts:?}"));
    }
}

#[test]
#[ignore = "slow"]
fn connection_from_new_address_replaces_dead_preferred_connection() {
    let Some(net) = Net::of(2, &[]) else { return };
    let folder = Folder::of(2);
    let [smaller, larger] = by_id(&folder);
    let laptop = start_with_address_of_other(&net, 2, &folder, larger);
    let _server = start_with_address_of_other(&net, 1, &folder, smaller);
    expect_exchange(&folder, "before");
    move_host(&net, 2, &laptop);
    expect_exchange(&folder, "after");
}

/// Both peers have the other's address, so the laptop opens a second connection, which waits behind the preferred one when the laptop moves.
#[test]
#[ignore = "slow"]
fn redundant_connection_from_lost_address_is_not_used() {
    let Some(net) = Net::of(2, &[]) else { return };
    let folder = Folder::of(2);
    let [smaller, larger] = by_id(&folder);
    let laptop = start_with_address_of_other(&net, 2, &folder, larger);
    laptop.process.err.line_with("cannot connect");
    // The laptop's own attempts fail until the server has connected.
    ip(&net, 2, "rule add dport 7000 prohibit");
    let _server = start_with_address_of_other(&net, 1, &folder, smaller);
    expect_exchange(&folder, "before");
    ip(&net, 2, "rule del dport 7000 prohibit");
    eventually("two connections", || {
        let sockets = net.on(2, Command::new("ss").args(["-Htn", "state", "established"])).output().unwrap().stdout;
        let sockets = String::from_utf8(sockets).unwrap();
        if sockets.lines().count() == 2 { Ok(()) } else { Err(sockets) }
    });
    move_host(&net, 2, &laptop);
    expect_exchange(&folder, "after");
}

#[test]
#[ignore = "slow"]
fn additional_address_does_not_interrupt_connection() {
    let Some(net) = Net::of(2, &[]) else { return };
    let folder = Folder::of(2);
    let peers = [start(&net, 1, &folder, 0, &["-vv"]), start(&net, 2, &folder, 1, &["-vv"])];
    expect_exchange(&folder, "before");
    let closed = || peers.each_ref().map(|peer| peer.process.err.text().matches("was closed").count());
    let before = closed();
    for host in 1..=2 {
        ip(&net, host, &format!("address add 10.98.0.{host}/24 dev eth0"));
        peers[usize::from(host) - 1].process.err.line_with("the network has changed");
    }
    expect_exchange(&folder, "after");
    assert_eq!(closed(), before);
}
