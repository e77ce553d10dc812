//! Tests of whole clusters with keys: what a capture shows, wrong clocks, and rolling changes under load.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use netbelt_os::lock::Mutex;

use super::{Keys, has, succeeded};
use crate::common::cluster::{Cluster, reserve_port};
use crate::common::http::Http;
use crate::common::net::Net;
use crate::common::system::{client_threads, has_proc};
use crate::common::{
    Process, Server, TestNode, belt_view, bully_elect, data_dir, eventually, raft_ctl, raft_node, replica_node, run,
    run_with,
};

#[track_caller]
fn wait_for_view(keys: &Keys, addr: SocketAddr, files: &[&str], text: &str) {
    eventually(text, || {
        let mut view = belt_view();
        view.args(["--once", &addr.to_string()]);
        let shown = succeeded(run(keys.on(view, files)))?;
        if shown.contains(text) && !shown.contains("warn") { Ok(()) } else { Err(shown) }
    });
}

#[test]
fn replica_node_and_bully_elect_take_the_same_key() {
    let keys = Keys::new();
    for (tool, prefix) in [(replica_node as fn() -> Command, "n"), (bully_elect, "")] {
        let addrs = [0, 1].map(|_| SocketAddr::from(([127, 0, 0, 1], reserve_port())));
        let _nodes = [0, 1].map(|own| {
            let mut command = keys.on(tool(), &["a"]);
            command.args(["--json", "--id", &format!("{prefix}{}", own + 1), "--listen", &addrs[own].to_string()]);
            // replica-node requests the name of a peer that has none in --peer.
            let name = if prefix.is_empty() { format!("{}=", 2 - own) } else { String::new() };
            command.args(["--peer", &format!("{name}{}", addrs[1 - own]), "--heartbeat", "100ms"]).current_dir(&keys.0);
            command.arg(if prefix.is_empty() { "--no-quorum" } else { "--rule=lowest" });
            Server::start(command)
        });
        wait_for_view(&keys, addrs[0], &["client"], "2 of 2 nodes answer, 1 more may fail");
        let client = |subcommand: &str, input: &str| {
            let mut command = tool();
            command.args([subcommand, &addrs[1].to_string()]);
            run_with(keys.on(command, &["client"]), input).expect(0).stdout
        };
        assert!(client("status", "").contains("ok"));
        for subcommand in ["status", if prefix.is_empty() { "wait" } else { "dump" }] {
            let mut command = tool();
            command.args([subcommand, &addrs[1].to_string()]).arg("--key-file").arg(keys.path("b"));
            run(command).expect(5);
        }
        // A node with another key does not start, because it would elect itself.
        let mut stranger = keys.on(tool(), &["b"]);
        let peer = format!("{}{}", if prefix.is_empty() { "1=" } else { "" }, addrs[0]);
        stranger.args(["--id", "3", "--listen", "127.0.0.1:0", "--peer", &peer]).current_dir(&keys.0);
        stranger.args(prefix.is_empty().then_some("--no-quorum"));
        let mut stranger = Process::start(stranger);
        assert_eq!(stranger.wait_for_exit().code(), Some(5));
        stranger.err.line_with("Use the same key file on both sides");
        if prefix.is_empty() {
            client("wait", "");
        } else {
            client("restore", "{\"key\":\"colour\",\"value\":\"green\"}\n");
            assert!(client("dump", "").contains("green"));
        }
    }
}

#[test]
fn peers_stay_on_the_thread_of_the_machine_with_and_without_tls() {
    if !has_proc() {
        return;
    }
    let keys = Keys::new();
    for files in [&[][..], &["a"]] {
        let cluster = Cluster::of_three_not_started();
        let start = |number| {
            let mut command = keys.on(cluster.command(number), files);
            command.args(["--workers", "2"]);
            TestNode::start(command)
        };
        let node = start(0);
        let addr = node.addr;
        let begin_request = |()| {
            let mut client = Http::connect(addr).unwrap();
            client.send("GET /health HTTP/1.1\r\n").unwrap();
            client
        };
        // These take all places of the machine's thread, and the further thread starts with its first connection.
        let _clients = [(); 4].map(begin_request);
        let _peers = [1, 2].map(start);
        node.process.err.line_with(", leader n");
        assert_eq!(client_threads(node.process.pid()), 0);
        let _more_clients = [(); 5].map(begin_request);
        eventually("a further thread", || (client_threads(node.process.pid()) == 1).ok_or("there is none"));
    }
}

/// Lets n2 join n1 on another host, writes through n2, and returns the captured traffic of n2's host.
fn capture(net: &Net, keys: &Keys, security: &[&str]) -> Vec<u8> {
    let dir = data_dir();
    let on = |host, mut command: Command, arguments: &[&[&str]]| {
        command.args(arguments.concat()).current_dir(&dir);
        net.on(host, &command)
    };
    let mut tcpdump = Process::start(on(
        2,
        Command::new("tcpdump"),
        &[&["-Z", "root", "-i", "eth0", "-U", "--immediate-mode", "-w", "traffic"]],
    ));
    tcpdump.err.line_with("listening on");
    let _n1 = TestNode::start(on(
        1,
        raft_node(),
        &[&["--json", "--id", "n1", "--listen", "0.0.0.0:7001", "--advertise", "one:7001"], security],
    ));
    let n2 = TestNode::start(on(
        2,
        raft_node(),
        &[&["--json", "--id", "n2", "--listen", "10.99.0.2:7001", "--join", "one:7001"], security],
    ));
    n2.process.out.event("joined");
    let write: &[&str] = &["--nodes", "two:7001", "set", "secret-key", "secret-value"];
    let key = if security.len() > 1 { security } else { &[] };
    eventually("a write", || succeeded(run(on(1, raft_ctl(), &[write, key]))));
    if !key.is_empty() {
        keys.keygen(&["--curl", "a"], "settings");
        let settings = keys.path("settings");
        let read = ["-q", "--noproxy", "*", "-fsS", "-K", settings.to_str().unwrap(), "https://one:7001/kv/secret-key"];
        eventually("a read", || succeeded(run(on(2, Command::new("curl"), &[&read]))));
    }
    // A last request without TLS marks the end, so that all earlier packets are in the file.
    run(on(1, Command::new("curl"), &[&["-q", "--noproxy", "*", "-s", "http://two:7001/end-of-capture"]]));
    eventually("the end of the capture", || {
        let traffic = fs::read(dir.path().join("traffic")).unwrap();
        if contains(&traffic, "end-of-capture") { Ok(traffic) } else { Err(tcpdump.has_exited()) }
    })
}

fn contains(traffic: &[u8], text: &str) -> bool {
    memchr::memmem::find(traffic, text.as_bytes()).is_some()
}

#[test]
#[ignore = "slow"]
fn capture_shows_no_key_value_or_token() {
    let Some(net) = has(&["tcpdump", "curl"]).then(|| Net::of(2, &["one", "two"])).flatten() else { return };
    let keys = Keys::new();
    let plain = capture(&net, &keys, &["--insecure"]);
    let encrypted = capture(&net, &keys, &["--key-file", keys.path("a").to_str().unwrap()]);
    for text in ["secret-key", "secret-value"] {
        assert!(contains(&plain, text) && !contains(&encrypted, text), "{text}");
    }
    assert!(!contains(&encrypted, &keys.token("a")));
}

#[test]
fn curl_can_use_the_name_that_peers_use() {
    let Some(net) = has(&["curl"]).then(|| Net::of(2, &["one", "two"])).flatten() else { return };
    let keys = Keys::new();
    let _nodes = [(1, "n2=two:7001"), (2, "n1=one:7001")].map(|(host, peer)| {
        let mut command = keys.on(raft_node(), &["a"]);
        command
            .args(["--json", "--id", &format!("n{host}"), "--listen", "0.0.0.0:7001", "--peer", peer])
            .current_dir(&keys.0);
        TestNode::start(net.on(host, &command))
    });
    let mut curl = Command::new("curl");
    curl.args(["-q", "--noproxy", "*", "-fsS", "--cacert", "client", "https://one:7001/livez"]).current_dir(&keys.0);
    eventually("a certificate with the name", || succeeded(run(net.on(2, &curl))));
}

#[test]
fn clocks_that_are_50_years_off_do_not_matter() {
    // Preload the library directly. The program `faketime` fails if a killed process with the same id has left files in /dev/shm.
    let library = format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    if !Path::new(&library).exists() {
        return crate::common::skip("faketime");
    }
    let keys = Keys::new();
    let cluster = Cluster::of_three_not_started();
    let mut nodes = [(0, "+50y"), (1, "-50y"), (2, "+0")].map(|(number, offset)| {
        let mut command = keys.on(cluster.command(number), &["a"]);
        command.env("LD_PRELOAD", &library).env("FAKETIME", offset);
        command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        TestNode::start(command)
    });
    let years = nodes.each_ref().map(|node| node.process.err.line_with("serves https")[..4].parse::<i32>().unwrap());
    assert!(years[0] - years[2] >= 49 && years[2] - years[1] >= 49, "{years:?}");
    for node in &nodes {
        keys.wait_for_write(&[node.addr], &["client"]);
    }
    wait_for_view(&keys, cluster.addr(0), &["client"], "3 of 3 nodes answer, 1 more may fail");
    for node in &mut nodes {
        node.stop(); // lets the library remove its files
    }
}

/// One round of restarts: the key files and other flags that each node gets, and the key files that clients use meanwhile.
struct Round {
    node_files: &'static [&'static str],
    flags: &'static [&'static str],
    client_files: &'static [&'static str],
}

/// Starts a cluster with the settings of the first round, and then restarts its nodes one by one for each further round. Two clients write
/// all the time, and each write must succeed. If `first_binary` is given, it runs the first round.
fn roll(keys: &Keys, rounds: &[Round], first_binary: Option<&Path>) -> (Cluster, [TestNode; 3]) {
    let cluster = Cluster::of_three_not_started();
    let start = |number, round: &Round, binary: Option<&Path>| {
        let own = cluster.command(number);
        let mut command = binary.map_or_else(raft_node, Command::new);
        command.args(own.get_args()).args(round.flags);
        TestNode::start(keys.on(command, round.node_files))
    };
    let mut nodes = [0, 1, 2].map(|number| start(number, &rounds[0], first_binary));
    let addrs = cluster.addrs();
    for addr in &addrs {
        keys.wait_for_write(&[*addr], rounds[0].client_files);
    }
    let written = AtomicUsize::new(0);
    for round in &rounds[1..] {
        let is_done = AtomicBool::new(false);
        let failures = Mutex::new(Vec::new());
        let write = || {
            while !is_done.load(Ordering::Relaxed) {
                let key = format!("load/{}", written.fetch_add(1, Ordering::Relaxed));
                let result = keys.ctl(&addrs, round.client_files, &["set", &key, "1", "--timeout", "60s"]);
                failures.lock().extend(succeeded(result).err());
            }
        };
        std::thread::scope(|scope| {
            let _writers = [scope.spawn(write), scope.spawn(write)];
            let _stop_writers = SetOnDrop(&is_done);
            for (number, node) in nodes.iter_mut().enumerate() {
                assert!(node.stop().success());
                *node = start(number, round, None);
                keys.wait_for_write(&[node.addr], round.client_files);
                wait_for_view(keys, node.addr, round.client_files, "3 of 3 nodes answer, 1 more may fail");
            }
        });
        assert_eq!(*failures.lock(), [""; 0]);
    }
    let stored = keys.ctl(&addrs, rounds[rounds.len() - 1].client_files, &["list", "load/", "--keys"]).expect(0).stdout;
    assert_eq!(stored.lines().count(), written.load(Ordering::Relaxed));
    eprintln!("{} writes during the restarts, none failed", stored.lines().count());
    (cluster, nodes)
}

/// Stops the writers even if the test panics.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "slow"]
fn key_is_replaced_under_load_without_a_failed_write() {
    let keys = Keys::new();
    let rounds = [
        Round { node_files: &["a"], flags: &[], client_files: &["client"] },
        Round { node_files: &["a", "b"], flags: &[], client_files: &["client"] },
        Round { node_files: &["b"], flags: &[], client_files: &["b"] },
    ];
    let (cluster, _nodes) = roll(&keys, &rounds, None);
    keys.ctl(&cluster.addrs(), &["client"], &["get", "colour"]).expect(5);
}

/// `NETBELT_OLD_NODE` can name the `raft-node` of an earlier release, from which the cluster is then upgraded.
#[test]
#[ignore = "slow"]
fn insecure_cluster_moves_to_a_key_node_by_node() {
    let keys = Keys::new();
    let rounds = [
        Round { node_files: &[], flags: &["--insecure"], client_files: &[] },
        Round { node_files: &["a"], flags: &["--insecure"], client_files: &[] },
        Round { node_files: &["a"], flags: &[], client_files: &["client"] },
    ];
    let old = std::env::var_os("NETBELT_OLD_NODE");
    let (cluster, _nodes) = roll(&keys, &rounds, old.as_deref().map(Path::new));
    keys.ctl(&cluster.addrs(), &[], &["get", "colour"]).expect(5);
}
