//! Tests locks: the routes, `raft-ctl lock` and the library's `Lock`.

use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use netbelt::client::LockOptions;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::cluster::{Client, Cluster};
use crate::common::fault_injector::Firewall;
use crate::common::http::{self, Http};
use crate::common::system::{has_linux, process_state};
use crate::common::{
    Process, TestNode, WAIT_TIMEOUT, data_dir, eventually, has, inside, raft_ctl, run, run_with, signal,
};
use crate::pool::terminal::Terminal;
use crate::pool::{pids, wait_until_all_exit, without_warning};

fn one_node() -> (TestNode, TempDir) {
    let dir = data_dir();
    (TestNode::alone(dir.path()), dir)
}

/// Returns `raft-ctl lock` with `options`, and with `script` as its command unless that is empty.
fn lock(nodes: &[SocketAddr], options: &str, script: &str) -> Command {
    let nodes: Vec<_> = nodes.iter().map(ToString::to_string).collect();
    let mut command = raft_ctl();
    command.args(["--nodes", &nodes.join(","), "lock"]).args(options.split(' '));
    if !script.is_empty() {
        command.args(["--", "sh", "-c", script]);
    }
    command
}

/// Starts a contender, and waits for its `event`.
fn contender(nodes: &[SocketAddr], options: &str, script: &str, event: &str) -> Process {
    let process = Process::start(lock(nodes, &format!("{options} --json"), script));
    process.out.event(event);
    process
}

fn grant(node: &TestNode, ttl: &str) -> String {
    let lease = node.request("POST", "/leases", &json!({ "ttl": ttl }).to_string()).expect(200).json();
    lease["lease"].as_str().unwrap().to_owned()
}

fn take(node: &TestNode, name: &str, lease: &str) -> http::Response {
    node.request("POST", &format!("/locks/{name}?timeout=1ms"), &json!({ "lease": lease, "value": name }).to_string())
}

/// Sends a request that waits for the lock `a`, and returns its connection once the lease is in the queue.
fn wait_at(node: &TestNode, lease: &str) -> Http {
    let mut connection = Http::connect(node.addr).unwrap();
    let body = json!({ "lease": lease }).to_string();
    connection.send(http::request("POST", "/locks/a?timeout=60s", &[], body.as_bytes())).unwrap();
    eventually("the waiter", || Some(node.get("/locks/a").text()).filter(|all| all.contains(lease)).ok_or("absent"));
    connection
}

#[test]
fn routes_keep_the_order_and_fence_an_earlier_holder() {
    let (node, _dir) = one_node();
    let [first, second, third] = [(); 3].map(|()| grant(&node, "1h"));
    let held = take(&node, "a", &first).expect(200).json();
    assert_eq!(held["key"], format!("a/{}", first.trim_start_matches('0')));
    assert_eq!(take(&node, "a", &first).expect(200).json(), held, "a retry");
    let waiting = take(&node, "a", &second).expect(423).json();
    assert_eq!((&waiting["code"], &waiting["behind"]), (&json!("waiting"), &held));
    let mut last = wait_at(&node, &third);
    assert_eq!(take(&node, "a", &second).expect(423).json(), waiting, "a retry keeps the place");
    let queue = node.get("/locks/a").expect(200).json();
    assert_eq!((&queue["holder"]["value"], &queue["holder"]["token"]), (&json!("a"), &held["token"]));
    assert_eq!([0, 1].map(|at| queue["waiters"][at]["lease"].as_str().unwrap()), [&second, &third]);

    let fenced = json!({ "if": [{ "key": held["key"], "created": held["token"] }], "then": [{ "put": { "key": "x", "value": "1" } }] });
    let succeeds = || node.request("POST", "/txn", &fenced.to_string()).expect(200).json()["succeeded"] == true;
    let release =
        |lease| node.request("DELETE", &format!("/locks/a?lease={lease}"), "").expect(200).json()["released"] == true;
    assert!(succeeds() && release(&second) && !release(&second));
    take(&node, "a", &third).expect(423); // its predecessor has left, but the holder has not
    assert!(release(&first) && !succeeds());
    assert!(last.read_response(false).unwrap().expect(200).json()["token"].as_u64() > held["token"].as_u64());
}

#[test]
fn lock_is_independent_of_longer_names_and_other_keys() {
    let (node, _dir) = one_node();
    for key in ["a/owner", "a/17", "a/17", "a/abc"] {
        node.set(key, "ada");
    }
    take(&node, "a/b", &grant(&node, "1h")).expect(200);
    assert_eq!(node.get("/locks/a").json()["holder"], Value::Null);
    let lease = grant(&node, "1h");
    let held = take(&node, "a", &lease).expect(200).json();
    node.set(held["key"].as_str().unwrap(), "without the lease");
    assert_eq!(take(&node, "a", &lease).expect(200).json()["token"], held["token"]);
    assert!(take(&node, "%FF", &grant(&node, "1h")).expect(200).json()["key_base64"].is_string());
}

#[test]
fn holder_that_overwrites_its_key_holds_until_its_lease_ends() {
    let (node, _dir) = one_node();
    node.request("POST", "/v3/lease/grant", r#"{"ID":"23","TTL":"3600"}"#).expect(200);
    take(&node, "a", "0000000000000017").expect(200);
    node.set("a/17", "without the lease");
    assert_eq!(take(&node, "a", "0000000000000017").expect(400).json()["code"], "key_exists");
    let mut waiter = wait_at(&node, &grant(&node, "1h"));
    assert_eq!(node.get("/locks/a").json()["holder"]["key"], "a/17");
    take(&node, "a/b", &grant(&node, "1h")).expect(200);
    node.request("DELETE", "/leases/0000000000000017", "").expect(200);
    waiter.read_response(false).unwrap().expect(200);
}

#[test]
fn waiter_ends_with_its_lease_and_with_its_node() {
    let mut cluster = Cluster::of_three_not_started();
    for number in 0..3 {
        cluster.restart_with(number, &["--cut"]);
    }
    cluster.leader();
    let [first, second, third, fourth] = [(); 4].map(|()| grant(cluster.node(0), "1h"));
    take(cluster.node(0), "a", &first).expect(200);
    let mut waiters = [(0, &second), (1, &third), (2, &fourth)].map(|(at, lease)| wait_at(cluster.node(at), lease));
    let mut response = |at: usize| waiters[at].read_response(false).unwrap();
    cluster.node(0).request("DELETE", &format!("/leases/{second}"), "").expect(200);
    assert_eq!(response(0).expect(404).json()["code"], "no_lease");
    cluster.node(1).request("POST", "/cut", r#"{"peers":["n1","n3"]}"#).expect(200);
    assert!(response(1).expect(504).error().contains("keeps its place"));
    assert!(cluster.stop(2).success());
    assert!(response(2).expect(504).error().contains("stopping"));
}

#[test]
fn bad_input_changes_nothing() {
    let (node, _dir) = one_node();
    let lease = grant(&node, "1h");
    let good = json!({ "lease": lease }).to_string();
    let long = format!("/locks/{}", "n".repeat(1007));
    let large = json!({ "lease": lease, "value": "v".repeat((1500 << 10) + 1) }).to_string();
    for (method, path, body, status) in [
        ("POST", "/locks/a", "{}", 400),
        ("POST", "/locks/a", r#"{"lease":"0"}"#, 400),
        ("POST", "/locks/a", r#"{"lease":"0000000000abcdef"}"#, 404),
        ("POST", "/locks/a", &good.replace('}', r#","ttl":"1s"}"#), 400),
        ("POST", "/locks/a", &large, 413),
        ("POST", "/locks/a?timeout=1h", &good, 400),
        ("POST", "/locks/", &good, 400),
        ("POST", &long, &good, 400),
        ("DELETE", "/locks/a", "", 400),
        ("PUT", "/locks/a", &good, 405),
    ] {
        assert!(!node.request(method, path, body).expect(status).error().is_empty());
    }
    for options in ["a --ttl 10ms", "a --grace 4s", "a --show", "a -n -w 1s", "a true"] {
        run(lock(&[node.addr], options, "true")).expect(2);
    }
    run(lock(&[node.addr], "a -- no-such-program", "")).expect(127);
    assert_eq!(node.get("/kv").json()["version"], 0);
}

#[test]
fn command_gets_stdin_and_token_and_decides_the_exit_code() {
    let (node, _dir) = one_node();
    let script = "cat; echo $RAFT_LOCK_TOKEN $RAFT_LOCK_KEY; exit 7";
    let result = run_with(lock(&[node.addr], "a --ttl 1h", script), "in ").expect(7);
    assert!(result.stdout.starts_with("in 1 a/") && without_warning(&result.stderr).is_empty(), "{result:?}");
    let mut process = contender(&[node.addr], "a --no-wait", "echo out; kill -9 $$", "acquired");
    assert_eq!((process.wait_for_exit().code(), without_warning(&process.err.text())), (Some(137), "out\n".to_owned()));
    let events: Vec<_> = process.out.events().iter().map(|event| event["event"].clone()).collect();
    assert_eq!(events, ["acquired", "command_started", "command_ended", "released"]);
    assert_eq!(node.get("/leases").json()["leases"], json!([]));
}

/// Starts `lock` with a command that has started a `child` and has then exited with `code`.
fn holder_with_child(node: &TestNode, dir: &Path, options: &str, child: &str, code: u8) -> Process {
    let mut command =
        lock(&[node.addr], options, &format!("{child} & echo $PPID >guard; echo $$ $! >pids; exit {code}"));
    command.current_dir(dir);
    let holder = Process::start(command);
    wait_until_all_exit(&pids(&dir.join("pids"), 2)[..1]);
    holder
}

#[test]
fn lock_is_held_until_the_children_have_finished() {
    let (node, dir) = one_node();
    let child = "(until [ -e go ]; do sleep 0.05; done; echo finished)";
    let mut holder = holder_with_child(&node, dir.path(), "a --ttl 1h --linger 1h", child, 0);
    run(lock(&[node.addr], "a --no-wait", "true")).expect(1);
    fs::write(dir.path().join("go"), "").unwrap();
    assert!(holder.wait_for_exit().success());
    assert_eq!((&*holder.out.text(), &*without_warning(&holder.err.text())), ("finished\n", ""));
}

#[test]
fn lock_fails_if_it_ends_a_child_that_has_not_detached() {
    if !has_linux("a subreaper") || !has(&["setsid"]) {
        return;
    }
    for (linger, child, own_code, code) in
        [("50ms", "sleep 1000", 0, 124), ("0", "sleep 1000", 7, 7), ("1h", "setsid sleep 1000", 0, 0)]
    {
        let (node, dir) = one_node();
        let mut holder =
            holder_with_child(&node, dir.path(), &format!("a --ttl 1h --linger {linger}"), child, own_code);
        assert_eq!(holder.wait_for_exit().code(), Some(code));
        assert_eq!(holder.err.text().contains("raise --linger"), code != 0, "{}", holder.err.text());
        wait_until_all_exit(&pids(&dir.path().join("pids"), 2));
    }
}

#[test]
fn signal_or_lost_lock_ends_the_wait_for_children() {
    for (ttl, code) in [("1h", 143), ("6s", 124)] {
        let (node, dir) = one_node();
        let options = format!("a --ttl {ttl} --linger 1h --json");
        let mut holder = holder_with_child(&node, dir.path(), &options, "sleep 1000", 0);
        // An idle guard has reported the exit, so the signal is not for the command.
        let guard = &pids(&dir.path().join("guard"), 1)[0];
        eventually("an idle guard", || (process_state(guard) == Some('S')).ok_or("it runs"));
        if code == 143 {
            holder.signal("TERM");
        } else {
            let lease = &holder.out.event("acquired")["lease"];
            node.request("DELETE", &format!("/leases/{}", lease.as_str().unwrap()), "").expect(200);
        }
        assert_eq!(holder.wait_for_exit().code(), Some(code));
        wait_until_all_exit(&pids(&dir.path().join("pids"), 2));
    }
}

#[test]
fn contenders_run_in_order_and_leave_the_queue_when_they_give_up() {
    let (node, dir) = one_node();
    let nodes = [node.addr];
    let log = dir.path().join("log");
    let mut holder = contender(&nodes, "a --ttl 1h --value n7:80", "", "acquired");
    let waiter = |number| contender(&nodes, "a --ttl 1h", &format!("echo {number} >> {}", log.display()), "waiting");
    let mut waiters = [0, 1, 2, 3].map(waiter);
    waiters[1].signal("INT");
    assert_eq!(waiters[1].wait_for_exit().code(), Some(130));
    for (options, code) in [("-n", 1), ("-w 50ms -E 9", 9), ("-n -E 0", 0)] {
        assert_eq!(run(lock(&nodes, &format!("a --ttl 1h {options}"), "echo ran")).expect(code).stdout, "");
    }
    let shown = run(lock(&nodes, "a --show --json", "")).expect(0).json();
    assert_eq!((&shown["holder"]["value"], shown["waiters"].as_array().unwrap().len()), (&json!("n7:80"), 3));
    holder.signal("TERM");
    assert!(holder.wait_for_exit().success() && waiters[3].wait_for_exit().success());
    assert_eq!(fs::read_to_string(log).unwrap(), "0\n2\n3\n");
    run(lock(&nodes, "a --show", "")).expect(1).expect_stderr(&["free"]);
}

#[test]
fn signals_reach_the_command_unless_they_are_ignored() {
    let (node, _dir) = one_node();
    let script =
        "trap 'echo hup' HUP; trap 'echo usr1' USR1; trap 'exit 9' TERM; echo up; while :; do sleep 1 & wait; done";
    let mut process = Process::start(inside(Command::new("nohup"), &lock(&[node.addr], "a", script)));
    process.out.line_with("up");
    for name in ["HUP", "USR1"] {
        process.signal(name);
    }
    process.out.line_with("usr1");
    process.signal("TERM");
    assert_eq!((process.wait_for_exit().code(), process.out.text()), (Some(9), "up\nusr1\n".to_owned()));
}

#[test]
fn command_uses_the_terminal() {
    let (node, dir) = one_node();
    let terminal = Terminal::open(dir.path());
    let script = "echo $$ >pid; echo $((1+1))up; read a; echo got-$a; read b </dev/tty; echo got-$b; read c";
    terminal.send_keys(&format!(
        "XDG_STATE_HOME=$PWD raft-ctl --nodes {} lock a --ttl 1h -- sh -c '{script}'\n",
        node.addr
    ));
    for (shown, keys) in
        [("2up", "x\n"), ("got-x", "\x1a"), ("Stopped", "fg\ny\n"), ("got-y", "\x03"), ("ready> ", "echo code $?\n")]
    {
        terminal.wait_for(shown);
        if shown == "Stopped" {
            // The shell waits only for raft-ctl. Until the command has stopped too, its `read` can take a key.
            let pid = fs::read_to_string(dir.path().join("pid")).unwrap();
            eventually("the stop", || (process_state(pid.trim()) == Some('T')).ok_or("the command runs"));
        }
        terminal.send_keys(keys);
    }
    terminal.wait_for("code 130");
    assert_eq!(node.get("/locks/a").json()["holder"], Value::Null);
}

#[test]
#[ignore = "slow"]
fn all_descendants_are_dead_before_the_next_holder_starts() {
    if !has_linux("a subreaper") || !has(&["setsid"]) {
        return;
    }
    let (node, dir) = one_node();
    let scene = |fault: &str| {
        let firewall = Firewall::open();
        let pids = dir.path().join(fault).display().to_string();
        // All ignore SIGTERM. The grandchild has left the session and its parent, and has no mark.
        let family = format!(
            "trap '' TERM; sleep 1000 & (env -u WORKER_POOL_JOB setsid sleep 1000 & echo $! > {pids}); echo $! $$ >> {pids}; echo guard $PPID; wait"
        );
        let mut holder = contender(&[firewall.before(node.addr)], &format!("{fault} --ttl 6s"), &family, "acquired");
        let guard = holder.err.line_with("guard ")["guard ".len()..].parse().unwrap();
        let check = format!("for pid in $(cat {pids}); do ! grep '^State:.[^ZX]' /proc/$pid/status || exit 1; done");
        let mut next = contender(&[node.addr], fault, &check, "waiting");
        match fault {
            "cut" => firewall.close(),
            "guard" => signal(guard, "KILL"),
            _ => holder.signal(fault),
        }
        assert!(next.wait_for_exit().success(), "{fault}: {}", next.err.text());
        holder.signal("CONT");
        let code = holder.wait_for_exit().code();
        assert!(fault != "STOP" || !holder.err.text().contains("still runs"), "{}", holder.err.text());
        code
    };
    std::thread::scope(|scope| {
        let scenes = ["KILL", "STOP", "cut", "guard"].map(|fault| scope.spawn(move || scene(fault)));
        assert_eq!(scenes.map(|scene| scene.join().unwrap()), [None, Some(124), Some(124), Some(6)]);
    });
}

#[test]
fn paused_waiter_joins_the_queue_again_and_a_deleted_key_ends_the_command() {
    let (node, _dir) = one_node();
    let mut holder = contender(&[node.addr], "a --ttl 6s", "sleep 1000", "command_started");
    let mut waiter = contender(&[node.addr], "a --ttl 4s", "true", "waiting");
    waiter.signal("STOP");
    node.request("DELETE", &format!("/kv/{}", holder.out.event("acquired")["key"].as_str().unwrap()), "").expect(200);
    let lost = node.get("/locks/a").json()["version"].as_u64();
    assert_eq!(holder.wait_for_exit().code(), Some(124));
    eventually("a free lock", || Some(node.get("/locks/a").json()).filter(|all| all["holder"].is_null()).ok_or("held"));
    waiter.signal("CONT"); // it reads that it holds the lock, which is stale
    assert!(waiter.wait_for_exit().success());
    assert!(waiter.out.event("acquired")["token"].as_u64() > lost);
}

#[test]
#[ignore = "slow"]
fn holder_and_waiter_outlast_a_leader_that_hangs() {
    let cluster = Cluster::of_three();
    let leader = cluster.leader();
    let nodes = [0, 1, 2].map(|offset| cluster.addr((leader + offset) % 3));
    let (mut holder, mut stdin) = Process::start_with_stdin(lock(&nodes, "a --ttl 20s --json", "read line"));
    holder.out.event("command_started");
    let mut waiter = contender(&nodes, "a --ttl 20s", "true", "waiting");
    let other = cluster.node((leader + 1) % 3);
    let place = other.get("/locks/a").json()["waiters"][0]["token"].clone();
    let clock = grant(other, "15s");
    cluster.node(leader).process.signal("STOP");
    let has_ended = || other.get(&format!("/leases/{clock}")).status == 404;
    eventually("more time than a command has without keep-alives", || has_ended().ok_or("not yet"));
    stdin.write_all(b"\n").unwrap();
    assert!(holder.wait_for_exit().success() && waiter.wait_for_exit().success());
    assert_eq!(waiter.out.event("acquired")["token"], place);
}

#[tokio::test]
async fn library_lock_is_released_on_drop_and_lost_before_its_lease_ends() {
    let (node, _dir) = one_node();
    let firewall = Firewall::open();
    let mut options = LockOptions::default();
    let [client, cut_off] =
        [node.addr, firewall.before(node.addr)].map(|at| netbelt::client::Client::new([at.to_string()]));
    options.ttl = Duration::from_secs(3600);
    options.wait = Some(Duration::ZERO);
    let first = client.lock_with("a", &options).await.unwrap().unwrap();
    assert!(client.lock_with("a", &options).await.unwrap().is_none());
    drop(first);
    options.ttl = Duration::from_secs(5);
    options.wait = Some(WAIT_TIMEOUT);
    let second = cut_off.lock_with("a", &options).await.unwrap().unwrap();
    firewall.close();
    tokio::select! {
        biased;
        () = second.lost() => {}
        _ = client.lock("a") => panic!("two holders"),
    }
}

/// Sends a request until it has a definite response. A write must be idempotent.
fn definite(client: &mut Client, method: &str, path: &str, body: &str) -> http::Response {
    eventually("a definite response", || match client.request(method, &format!("{path}?timeout=2s"), &[], body) {
        Ok(response) if response.status < 500 => Ok(response),
        other => Err(format!("{other:?}")),
    })
}

/// Increments the counter under the lock, and writes the key `done/TOKEN` with it. `fault` is a signal that raft-ctl gets between the read
/// and the write. Returns true if the write was acknowledged.
fn increment(nodes: &[SocketAddr], fault: impl FnOnce() -> Option<&'static str>) -> bool {
    let mut process = Process::start(lock(nodes, "count --ttl 4s --timeout 4s --json", ""));
    let held = eventually("the lock", || {
        let events = process.out.events();
        let last = events.iter().find(|event| event["event"] == "acquired" || event["event"] == "error");
        last.cloned().ok_or_else(|| process.err.text())
    });
    let Some(key) = held["key"].as_str() else { return false }; // no leader has granted a lease
    let mut client = Client::new(nodes.to_vec(), 0);
    let mut read = |key: &str| http::value_in(&definite(&mut client, "GET", &format!("/kv/{key}"), ""));
    let count: u64 = read("counter").map_or(0, |count| count.parse().unwrap());
    let fault = fault();
    if let Some(name) = fault {
        process.signal(name);
        eventually("the next holder", || read(key).map_or(Ok(()), Err));
    }
    let done = format!("done/{}", held["token"]);
    let txn = json!({
        "if": [{ "key": key, "created": held["token"] }, { "key": done, "exists": false }],
        "then": [{ "put": { "key": "counter", "value": (count + 1).to_string() } }, { "put": { "key": done, "value": "" } }],
    });
    let succeeded = definite(&mut client, "POST", "/txn", &txn.to_string()).expect(200).json()["succeeded"] == true;
    assert!(!(succeeded && fault.is_some()), "a write passed the fence after {fault:?}");
    for name in ["CONT", "TERM"] {
        process.signal(name);
    }
    process.wait_for_exit();
    succeeded
}

#[test]
#[ignore = "slow"]
fn ten_contenders_lose_no_update_through_kills_pauses_and_cuts() {
    let mut cluster = Cluster::of_three_not_started().with_timeout("1s..2s");
    for number in 0..3 {
        cluster.restart_with(number, &["--cut"]);
    }
    cluster.leader();
    let addrs = cluster.addrs();
    let stops = AtomicBool::new(false);
    let turns = AtomicUsize::new(0);
    let acknowledged = AtomicUsize::new(0);
    let progress = || {
        let goal = acknowledged.load(Ordering::Relaxed) + 5;
        eventually("increments", || (acknowledged.load(Ordering::Relaxed) >= goal).ok_or("too few"));
    };
    std::thread::scope(|scope| {
        for number in 0..10 {
            let nodes = [0, 1, 2].map(|offset| addrs[(number + offset) % 3]);
            let stops = &stops;
            let turns = &turns;
            let acknowledged = &acknowledged;
            let fault = || {
                [None, None, Some("KILL"), None, Some("STOP")].get(turns.fetch_add(1, Ordering::Relaxed)).copied()?
            };
            scope.spawn(move || {
                while !stops.load(Ordering::Relaxed) {
                    acknowledged.fetch_add(usize::from(increment(&nodes, fault)), Ordering::Relaxed);
                }
            });
        }
        let _stop = StopOnDrop(&stops);
        progress();
        let leader = cluster.leader();
        cluster.kill(leader);
        progress();
        cluster.restart_with(leader, &["--cut"]);
        let leader = cluster.node(cluster.leader());
        leader.process.signal("STOP");
        progress();
        leader.process.signal("CONT");
        let leader = cluster.node(cluster.leader());
        let others: Vec<_> = (0..3).map(Cluster::id).filter(|id| *id != leader.id).collect();
        leader.request("POST", "/cut", &json!({ "peers": others }).to_string()).expect(200);
        progress();
        leader.request("POST", "/cut", r#"{"peers":[]}"#).expect(200);
    });
    let data = http::listing(cluster.addr(cluster.leader()), "").unwrap();
    let done = data.keys().filter(|key| key.starts_with("done/")).count();
    assert_eq!(data["counter"].0, done.to_string());
    assert!(done >= acknowledged.into_inner());
}

/// Ends the contenders also if the test fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
