//! Tests of `--address`, on hosts 1 to 3 of a network of namespaces. Host 4 is the client.

use std::collections::BTreeMap;
use std::fs;
use std::net::UdpSocket;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::common::net::Net;
use crate::common::system::{has_ipv6, has_linux};
use crate::common::{
    Process, ProcessResult, Server, bully_elect, data_dir, eventually, has, inside, run, throughout, within,
};

const ADDRESS: &str = "10.99.0.100";
const ADDRESS_V6: &str = "fd00:99::100";
/// The address of a second network, on the interface `public`.
const PUBLIC: &str = "10.98.0.100";
const CLIENT: u8 = 4;

struct Hosts {
    running: BTreeMap<u8, Server>,
    net: Net,
    dir: TempDir,
    flags: Vec<String>,
}

impl Hosts {
    fn new(flags: &[&str]) -> Option<Self> {
        if !has_linux("addresses with a lifetime") {
            return None;
        }
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        Some(Self { running: BTreeMap::new(), net: Net::of(CLIENT, &[])?, dir: data_dir(), flags })
    }

    fn command(&self, host: u8, words: &[&str]) -> Command {
        let mut command = bully_elect();
        command.args(words).current_dir(self.dir.path());
        self.net.on(host, &command)
    }

    fn start(&mut self, host: u8) {
        let listen = if UdpSocket::bind("[::1]:0").is_ok() { "[::]:7101" } else { "0.0.0.0:7101" };
        let peers = "1=10.99.0.1:7101,2=10.99.0.2:7101,3=10.99.0.3:7101";
        let mut command = self.command(host, &["--id", &host.to_string(), "--listen", listen, "--peer", peers]);
        command.args(["--insecure", "--json"]).args(&self.flags);
        self.running.insert(host, Server::start(command));
    }

    fn start_all(&mut self) {
        for host in 1..=3 {
            self.start(host);
        }
    }

    fn client(&self, words: &[&str]) -> ProcessResult {
        run(self.command(CLIENT, words))
    }

    fn status(&self, host: u8) -> Value {
        self.client(&["status", &format!("{}:7101", Net::addr(host)), "--json"]).json()
    }

    fn addresses(&self, host: u8) -> String {
        let mut ip = Command::new("ip");
        ip.args(["-oneline", "address"]);
        run(self.net.on(host, &ip)).expect(0).stdout
    }

    fn has(&self, host: u8, address: &str) -> bool {
        self.addresses(host).contains(&format!(" {address}/"))
    }

    /// Waits until the address has moved. Asks the `new` holder first, so that two hits prove an overlap.
    #[track_caller]
    fn wait_for_move(&self, address: &str, old: u8, new: u8) {
        eventually(
            &format!("{address} on {new}"),
            || if self.has(new, address) { Ok(()) } else { Err(self.status(new)) },
        );
        assert!(!self.has(old, address), "two holders");
    }

    /// Waits until `host` responds at the address. The client's cache has the previous holder, so this needs an announcement.
    #[track_caller]
    fn wait_for_reply(&self, addr: &str, host: u8) {
        within(Duration::from_secs(12), "a reply", || {
            let reply = self.client(&["status", addr, "--json"]).stdout;
            if reply.contains(&format!(r#""nodeId":{host},"#)) { Ok(()) } else { Err(reply) }
        });
    }

    /// Gives each node the interface `public`, whose carrier is the interface `cable`.
    fn add_public_links(&self) {
        for host in 1..=3 {
            self.net.ip(host, "link add public up type veth peer name cable");
            self.net.ip(host, "link set cable up");
        }
    }

    fn set_check(&self, host: u8, passes: bool) {
        let file = self.dir.path().join(format!("broken{host}"));
        if passes { fs::remove_file(file).unwrap() } else { fs::write(file, "").unwrap() }
    }

    #[track_caller]
    fn wait_for_fitness(&self, host: u8, fitness: &str) -> Value {
        eventually(fitness, || {
            let status = self.status(host);
            if status["fitness"] == fitness { Ok(status) } else { Err(status) }
        })
    }
}

#[test]
fn addresses_move_with_a_stop_and_with_move_but_not_with_a_return() {
    let Some(mut hosts) = Hosts::new(&["--address", "10.99.0.100/24"]) else { return };
    let mut addrs = vec![format!("{ADDRESS}:7101")];
    if has_ipv6() {
        hosts.flags.push(format!("--address={ADDRESS_V6}/64"));
        addrs.push(format!("[{ADDRESS_V6}]:7101"));
    }
    let wait_for_replies = |hosts: &Hosts, host| {
        for addr in &addrs {
            hosts.wait_for_reply(addr, host);
        }
    };
    hosts.start_all();
    hosts.wait_for_move(ADDRESS, 1, 3);
    wait_for_replies(&hosts, 3);
    assert!(hosts.addresses(3).contains("10.99.0.100/32"), "the interface has the prefix already");
    assert_eq!(hosts.running[&3].process.out.event("address_added")["interface"], "eth0");

    assert!(hosts.running.get_mut(&3).unwrap().stop().success());
    assert_eq!(hosts.running[&3].process.out.event("address_removed")["address"], ADDRESS);
    hosts.wait_for_move(ADDRESS, 3, 2);
    wait_for_replies(&hosts, 2);

    hosts.start(3);
    throughout(Duration::from_secs(5), || assert!(!hosts.has(3, ADDRESS)));
    assert_eq!(hosts.client(&["move", "1", "--node", "10.99.0.3:7101"]).expect(0).stdout, "1\n");
    assert!(hosts.has(1, ADDRESS) && !hosts.has(2, ADDRESS));
    wait_for_replies(&hosts, 1);
}

#[test]
fn kernel_removes_the_address_of_a_paused_or_killed_leader_in_time() {
    let Some(mut hosts) = Hosts::new(&["--address", ADDRESS]) else { return };
    hosts.start_all();
    hosts.wait_for_move(ADDRESS, 1, 3);
    hosts.running[&3].process.signal("STOP");
    hosts.wait_for_move(ADDRESS, 3, 2);
    hosts.running[&3].process.signal("CONT");
    throughout(Duration::from_secs(1), || assert!(!hosts.has(3, ADDRESS)));
    hosts.running.remove(&2);
    hosts.wait_for_move(ADDRESS, 2, 3);
}

#[test]
fn address_leaves_an_unhealthy_node_only_for_a_healthy_one() {
    let check = "! [ -e broken$NETBELT_ID ]";
    let flags =
        ["--address", "10.98.0.100/24@public", "--check", check, "--check-interval", "100ms", "--timeout", "6s"];
    let Some(mut hosts) = Hosts::new(&flags) else { return };
    hosts.add_public_links();
    hosts.set_check(2, false);
    hosts.start_all();
    hosts.wait_for_move(PUBLIC, 1, 3);
    assert!(hosts.addresses(3).contains("10.98.0.100/24"), "the interface lacks the prefix");
    assert!(hosts.wait_for_fitness(2, "failing")["warnings"].to_string().contains("its check fails (exit code 1)"));
    let table = hosts.client(&["status", "10.99.0.2:7101"]).expect(0).stdout;
    assert!(table.contains("failing") && table.contains("its check fails"), "{table}");
    hosts.client(&["move", "2", "--node", "10.99.0.1:7101"]).expect(1).expect_stderr(&["node 2 fails its check"]);

    hosts.net.ip(3, "link set cable down");
    hosts.wait_for_move(PUBLIC, 3, 1);
    assert_eq!(hosts.running[&3].process.out.event("unhealthy")["message"], "public has no carrier");

    hosts.set_check(1, false);
    hosts.wait_for_fitness(1, "failing");
    throughout(Duration::from_secs(2), || assert!(hosts.has(1, PUBLIC)));
    hosts.set_check(2, true);
    hosts.wait_for_move(PUBLIC, 1, 2);
    hosts.running[&2].process.out.event("healthy");

    // Without a holder, a failing check is better than no carrier.
    hosts.running.remove(&2);
    hosts.wait_for_move(PUBLIC, 2, 1);
}

#[test]
fn address_is_there_from_before_the_command_until_its_end() {
    let Some(hosts) = Hosts::new(&[]) else { return };
    let show = "ip -oneline address show to 10.99.0.100 | wc -l >>seen";
    let service = format!("trap 'sleep 1.5; {show}; exit' TERM; {show}; echo up; while :; do sleep 0.05; done");
    let words = ["--id", "1", "--json", "--address", ADDRESS, "--", "sh", "-c", &service];
    let mut node = Server::start(hosts.command(1, &words));
    node.process.err.line_with("up");
    assert!(node.stop().success());
    assert_eq!(fs::read_to_string(hosts.dir.path().join("seen")).unwrap(), "1\n1\n");
    assert!(!hosts.has(1, ADDRESS));
}

#[test]
fn address_that_cannot_be_held_fails_the_start() {
    let Some(hosts) = Hosts::new(&[]) else { return };
    for (options, code, text) in [
        ("--address 10.99.0.1/24", 6, "an address of its own"),
        ("--address 10.97.0.100/24", 6, "no interface has an address in the network"),
        ("--address 10.99.0.100@eth7", 6, "there is no interface 'eth7'"),
        ("--address 10.99.0.100 --address 10.99.0.100/24", 2, "twice"),
        ("--address 10.99.0.100 --timeout 2s", 2, "raise --timeout to 2500ms"),
    ] {
        let words: Vec<_> = ["--id", "1"].into_iter().chain(options.split(' ')).collect();
        run(hosts.command(1, &words)).expect(code).expect_stderr(&[text]);
    }
    assert!(hosts.has(1, "10.99.0.1"));

    if !has(&["setpriv"]) {
        return;
    }
    for capability in ["-net_admin", "-net_raw"] {
        let mut node = bully_elect();
        node.args(["--id", "1", "--address", ADDRESS]);
        let mut setpriv = Command::new("setpriv");
        setpriv.args(["--bounding-set", capability]);
        let without_it = inside(setpriv, &node);
        run(hosts.net.on(1, &without_it)).expect(6).expect_stderr(&["CAP_NET_ADMIN and CAP_NET_RAW"]);
    }
}

#[test]
#[ignore = "slow"]
#[expect(clippy::disallowed_methods, reason = "the stall needs a real clock")]
fn command_and_address_outlast_a_stall_of_three_seconds() {
    let Some(mut hosts) = Hosts::new(&["--address", ADDRESS, "--", "sleep", "1000"]) else { return };
    hosts.start_all();
    hosts.running[&3].process.out.event("command_started");
    let before = hosts.status(3)["command"].clone();
    hosts.net.cut(3);
    std::thread::sleep(Duration::from_secs(3));
    hosts.net.ip(0, "link set to3 master hub");
    throughout(Duration::from_secs(6), || assert!(hosts.has(3, ADDRESS)));
    assert_eq!(hosts.status(3)["command"], before);

    hosts.net.cut(3);
    hosts.wait_for_move(ADDRESS, 3, 2);
}

#[test]
fn renamed_interface_loses_the_address_before_the_successor_adds_it() {
    let Some(mut hosts) = Hosts::new(&["--address", "10.98.0.100@public", "--grace=500ms", "--", "sleep", "1000"])
    else {
        return;
    };
    hosts.add_public_links();
    hosts.start_all();
    hosts.running[&3].process.out.event("command_started");
    hosts.net.ip(3, "link set public down");
    hosts.net.ip(3, "link set public name renamed");
    let _move = Process::start(hosts.command(CLIENT, &["move", "2", "--node", "10.99.0.1:7101"]));
    hosts.wait_for_move(PUBLIC, 3, 2);
}

#[test]
fn end_of_a_shared_outage_moves_nothing() {
    // The check of the leader is slow, so the followers are healthy first.
    let check = "! [ -e broken$NETBELT_ID ] && { [ $NETBELT_ID != 3 ] || sleep 1; }";
    let flags =
        ["--address", ADDRESS, "--check", check, "--check-interval=100ms", "--check-timeout=1m", "--timeout=6s"];
    let Some(mut hosts) = Hosts::new(&flags) else { return };
    hosts.start_all();
    hosts.wait_for_move(ADDRESS, 1, 3);
    for host in 1..=3 {
        hosts.set_check(host, false);
        hosts.wait_for_fitness(host, "failing");
    }
    hosts.set_check(3, true);
    eventually("a passed check", || hosts.status(3)["checkFailure"].as_null().ok_or("none"));
    hosts.set_check(2, true);
    hosts.wait_for_fitness(3, "healthy");
    assert!(hosts.has(3, ADDRESS));
}

#[test]
fn command_inherits_no_capability_of_the_addresses() {
    if !has(&["setpriv"]) {
        return;
    }
    let Some(hosts) = Hosts::new(&[]) else { return };
    let mut node = bully_elect();
    node.args(["--id", "1", "--address", ADDRESS, "--", "grep", "CapAmb", "/proc/self/status"]);
    let capabilities = "+net_admin,+net_raw,+net_bind_service";
    let mut setpriv = Command::new("setpriv");
    setpriv.args(["--inh-caps", capabilities, "--ambient-caps", capabilities]);
    let output = run(hosts.net.on(1, &inside(setpriv, &node))).expect(0).stdout;
    assert!(output.contains("CapAmb:\t0000000000000400"), "only CAP_NET_BIND_SERVICE must remain: {output}");
}

#[test]
fn nodes_with_different_addresses_warn() {
    let Some(mut hosts) = Hosts::new(&["--address", ADDRESS]) else { return };
    hosts.start(1);
    hosts.start(2);
    hosts.flags = vec!["--address=10.99.0.101".to_owned()];
    hosts.start(3);
    eventually("a warning", || {
        let table = hosts.client(&["status", "10.99.0.1:7101"]).stdout;
        if table.contains("node 3 has the addresses 10.99.0.101, but this node has 10.99.0.100") {
            Ok(())
        } else {
            Err(table)
        }
    });
}
