//! What an operator of etcd does after the first start: copies, restarts with stale flags, restores and changes of the members.

use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use super::etcd_command::{ANY, etcd, reserved, tool};
use crate::common::{TestNode, data_dir, eventually, has, http, run, throughout};

const EXISTING: &str = "--initial-cluster-state=existing";

/// A name and a peer port.
type Member = (&'static str, SocketAddr);

fn named<const N: usize>(names: [&'static str; N]) -> [Member; N] {
    names.map(|name| (name, reserved()))
}

fn listing(members: &[Member]) -> String {
    let items: Vec<_> = members.iter().map(|(name, addr)| format!("{name}=http://{addr}")).collect();
    format!("--initial-cluster={}", items.join(","))
}

fn command(dir: &Path, (name, addr): Member, listed: &[Member], more: &str) -> Command {
    etcd(
        dir,
        &format!(
            "--name {name} --listen-client-urls {ANY} --listen-peer-urls http://{addr} {} {more}",
            listing(listed)
        ),
    )
}

fn start(dir: &Path, member: Member, listed: &[Member], more: &str) -> TestNode {
    TestNode::start(command(dir, member, listed, more))
}

fn call(node: &TestNode, verb: &str, body: &Value) -> http::Response {
    node.request("POST", &format!("/v3/cluster/member/{verb}"), &body.to_string())
}

/// Waits for the end of an election or of another change.
fn succeed(node: &TestNode, method: &str, path: &str, body: &str) -> Value {
    eventually(path, || {
        let response = node.request(method, path, body);
        if response.status == 200 { Ok(response.json()) } else { Err(response.text()) }
    })
}

fn write(node: &TestNode, value: &str) {
    succeed(node, "POST", "/kv", &http::set_body("k", value));
}

fn read(node: &TestNode) -> Value {
    succeed(node, "GET", "/kv/k", "")["value"].clone()
}

fn members(node: &TestNode) -> Vec<Value> {
    call(node, "list", &json!({})).json()["members"].as_array().cloned().unwrap_or_default()
}

fn wait_for_voters(node: &TestNode, count: usize) {
    eventually("the voters", || {
        let all = members(node);
        let is_ready = |member: &Value| member["isLearner"] != true && member["clientURLs"].is_array();
        (all.len() == count && all.iter().all(is_ready)).ok_or(json!(all))
    });
}

fn copy(dir: &Path, from: &str, to: &str) {
    let mut command = Command::new("cp");
    command.args(["-R", from, to]).current_dir(dir);
    run(command).expect(0);
}

fn assert_refused_as_copy(dir: &Path, member: Member, copy: &str) {
    run(command(dir, member, &[], &format!("--data-dir {copy}"))).expect(6).expect_stderr(&["--moved"]);
}

/// Writes the file `backup`, in which the key has the value `saved`.
fn back_up(dir: &Path) {
    let home = data_dir();
    let node = TestNode::alone(home.path());
    write(&node, "saved");
    run(tool("raft-ctl", dir, &format!("--nodes {} --timeout=60s snapshot --out backup", node.addr))).expect(0);
}

fn restore(dir: &Path, flags: &str) -> Command {
    tool("etcdutl", dir, &format!("snapshot restore backup {flags}"))
}

#[test]
fn copy_starts_only_if_its_node_never_had_a_peer() {
    let home = data_dir();
    let [a, b] = named(["a", "b"]);
    let dir = home.path();
    fs::create_dir_all(dir.join("a.etcd/empty/inner")).unwrap();
    fs::write(dir.join("a.etcd/empty/inner/thesis"), "").unwrap();
    run(command(dir, a, &[], "")).expect(6).expect_stderr(&["other files"]);
    fs::rename(dir.join("a.etcd/empty/inner/thesis"), dir.join("a.etcd/.keep")).unwrap();
    write(&start(dir, a, &[], ""), "1");
    copy(dir, "a.etcd", "copy");
    copy(dir, "a.etcd", "old");
    run(tool("raft-node", dir, "--id a --listen 127.0.0.1:0 --data-dir copy")).expect(6).expect_stderr(&["--moved"]);
    run(command(dir, b, &[], "--data-dir copy")).expect(6).expect_stderr(&["belongs to"]);

    let first = start(dir, a, &[a, b], "--data-dir copy");
    first.process.err.line_with("repeats revisions");
    assert_eq!(read(&first), "1");
    assert!(!fs::read_to_string(dir.join("copy/member/peers.json")).unwrap().contains("unproven"));
    let second = start(dir, b, &[a, b], EXISTING);
    assert_eq!(read(&second), "1");
    wait_for_voters(&second, 2);
    write(&first, "2");
    drop(first);
    copy(dir, "copy", "grown");
    assert_refused_as_copy(dir, a, "grown");
    fs::remove_file(dir.join("grown/member/peers.json")).unwrap();
    for _ in 0..2 {
        assert_refused_as_copy(dir, a, "grown");
    }
    let old = start(dir, a, &[], "--data-dir old");
    old.process.err.line_with("serves no clients");
    old.get("/readyz").expect(503);
    drop((old, second));
    assert_refused_as_copy(dir, a, "old");
    for flags in ["--data-dir old --moved", "--data-dir old"] {
        assert_eq!(read(&start(dir, a, &[], flags)), "1");
    }
}

#[test]
fn old_copy_is_stopped_by_member_that_never_met_the_original() {
    let home = data_dir();
    let [a, b, c, late] = named(["a", "b", "c", "d"]);
    let dir = home.path();
    write(&start(dir, a, &[a], ""), "1");
    copy(dir, "a.etcd", "old");
    let first = start(dir, a, &[a], "");
    let others = [b, c].map(|member| start(dir, member, &[a, member], EXISTING));
    for other in &others {
        wait_for_voters(other, 3);
    }
    drop(first);
    write(&others[0], "2");
    let fourth = start(dir, late, &[b, late], EXISTING);
    assert_eq!(read(&fourth), "2");
    drop(others);
    let old = start(dir, a, &[a], "--data-dir old");
    old.process.err.line_with("serves no clients, because d");
    old.get("/readyz").expect(503);
}

#[test]
fn moved_members_do_not_dial_their_stored_addresses() {
    let (home, [a, b], moved) = (data_dir(), named(["a", "b"]), named(["a", "b"]));
    let dir = home.path();
    let nodes = [start(dir, a, &[a], ""), start(dir, b, &[a, b], EXISTING)];
    wait_for_voters(&nodes[1], 2);
    write(&nodes[0], "1");
    drop(nodes);
    let original = TcpListener::bind(b.1).unwrap();
    original.set_nonblocking(true).unwrap();
    for flags in ["--moved", ""] {
        let nodes = moved.map(|member| start(dir, member, &moved, flags));
        assert_eq!(read(&nodes[1]), "1");
    }
    assert!(original.accept().is_err());
}

#[test]
fn node_with_another_token_joins_only_after_member_add() {
    let home = data_dir();
    let [a, b, c, d] = named(["a", "b", "c", "d"]);
    let dir = home.path();
    let joining =
        |member, token| start(dir, member, &[a, member], &format!("{EXISTING} --initial-cluster-token={token}"));
    let first = start(dir, a, &[a], "--initial-cluster-token=production");
    write(&first, "1");
    let trial = joining(b, "trial");
    trial.process.err.line_with("another --initial-cluster-token");
    assert_eq!(members(&first).len(), 1);
    succeed(&first, "POST", "/v3/cluster/member/add", &json!({ "peerURLs": [format!("http://{}", b.1)] }).to_string());
    assert_eq!(read(&trial), "1");
    let _others = [joining(c, "production"), joining(d, "")];
    wait_for_voters(&first, 4);
}

#[test]
fn log_gets_the_address_of_a_moved_member_but_an_update_is_not_undone() {
    let home = data_dir();
    let [a, b, c, planned, actual] = named(["a", "b", "c", "c", "c"]);
    let dir = home.path();
    let [first, _second, third] = [a, b, c].map(|member| start(dir, member, &[a, b, c], ""));
    write(&first, "1");
    wait_for_voters(&first, 3);
    let urls = |(_, addr): Member| json!([format!("http://{addr}")]);
    let update = json!({ "ID": members(&first)[2]["ID"], "peerURLs": urls(planned) });
    succeed(&first, "POST", "/v3/cluster/member/update", &update.to_string());
    drop(third);
    let third = start(dir, c, &[a, b, c], "");
    write(&third, "2");
    throughout(Duration::from_millis(1200), || assert_eq!(members(&first)[2]["peerURLs"], urls(planned)));
    drop(third);
    let _third = start(dir, actual, &[a, b, actual], "");
    eventually("the new address", || {
        let member = members(&first).remove(2);
        (member["peerURLs"] == urls(actual) && member["ID"] == update["ID"]).ok_or(member)
    });
}

#[test]
fn advice_names_the_flags_of_etcd() {
    let home = data_dir();
    let [a, b, c] = named(["a", "b", "c"]);
    let dir = home.path();
    let _other = start(dir, ("c", b.1), &[], "");
    let founder = start(dir, a, &[a, b], "");
    founder.process.err.line_with("this is c, not b: check --initial-cluster of a");
    let joiner = start(dir, ("d", c.1), &[("d", c.1), ("e", reserved())], EXISTING);
    joiner.process.err.line_with("cannot join");
    for node in [founder, joiner] {
        let text = node.process.err.text() + &node.get("/status").text();
        assert!(["--peer ", "--join", "--advertise "].iter().all(|flag| !text.contains(flag)), "{text}");
    }
}

#[test]
fn stale_list_cuts_no_member_off() {
    let home = data_dir();
    let [a, b, old, c, future] = named(["a", "b", "c", "c", "d"]);
    let dir = home.path();
    let [first, second, third] = [a, b, old].map(|member| start(dir, member, &[a, b, old], ""));
    write(&first, "1");
    wait_for_voters(&first, 3);
    drop(third);
    write(&first, "2");
    start(dir, c, &[a, b, c], &format!("--data-dir wiped {EXISTING}")).process.err.line_with("etcdctl member remove");
    succeed(&first, "DELETE", "/members/c", "");
    start(dir, old, &[a, b, old], "").process.err.line_with(&format!("start it with {EXISTING} and"));
    let third = start(dir, c, &[a, b, c], &format!("--data-dir new {EXISTING}"));
    wait_for_voters(&third, 3);
    wait_for_voters(&first, 3);
    let url = format!("http://{}", second.addr);
    drop((first, second));
    let first = start(dir, a, &[b, old, future], "");
    write(&first, "3");
    assert_eq!(members(&first)[1]["clientURLs"], json!([url]), "b is down");

    drop((first, third));
    let moved @ [a, _, c] = named(["a", "b", "c"]);
    let nodes = [start(dir, a, &moved, EXISTING), start(dir, c, &moved, "--data-dir new")];
    assert_eq!(read(&nodes[1]), "3", "all addresses have changed");
}

#[test]
fn members_of_the_restore_or_else_of_the_start_become_one_cluster() {
    for is_named in [true, false] {
        let home = data_dir();
        let all = named(["a", "b", "c"]);
        let dir = home.path();
        back_up(dir);
        let nodes = [0, 1, 2].map(|number| {
            let (name, _) = all[number];
            let flags = if is_named { format!("--name {name} {}", listing(&all)) } else { format!("ETCD_NAME={name}") };
            run(restore(dir, &flags)).expect(0);
            // kubeadm lists the members that existed when it added this one.
            start(dir, all[number], if is_named { &all[..=number] } else { &all }, EXISTING)
        });
        assert_eq!(read(&nodes[2]), "saved");
        write(&nodes[0], "new");
        assert_eq!(nodes.each_ref().map(read), ["new"; 3]);
    }
}

#[test]
fn single_restored_member_serves_and_grows() {
    let home = data_dir();
    let [a, b, c] = named(["a", "b", "c"]);
    let dir = home.path();
    back_up(dir);
    assert_eq!(run(tool("etcdutl", dir, "snapshot status backup")).expect(0).json()["totalKey"], 1);
    run(restore(dir, &listing(&[a]))).expect(2).expect_stderr(&["lacks this member"]);
    run(tool("raft-node", dir, "restore backup --id a ETCD_DATA_DIR=data")).expect(0).expect_stderr(&["ETCD_DATA_DIR"]);
    let flags = "ETCD_DATA_DIR=data --skip-hash-check=true --mark-compacted --bump-revision 9 --initial-cluster-token t --wal-dir w";
    fs::create_dir_all(dir.join("data/member/snap")).unwrap();
    assert!(!run(restore(dir, flags)).expect(0).stderr.contains("ETCD_DATA_DIR"));
    run(restore(dir, flags)).expect(1).expect_stderr(&["not empty"]);
    run(command(dir, c, &[a, b], "--data-dir data")).expect(2).expect_stderr(&["lacks this node"]);
    let first = start(dir, a, &[a], "ETCD_DATA_DIR=data");
    assert_eq!(read(&start(dir, b, &[a, b], EXISTING)), "saved");
    drop(first);
    run(command(dir, c, &[a, b], "--data-dir data")).expect(6).expect_stderr(&["belongs to"]);

    run(restore(dir, &format!("--name c {}", listing(&[c])))).expect(0);
    assert_eq!(read(&start(dir, c, &[a, b, c], EXISTING)), "saved");
}

/// `tests/etcd/test_peers.py` has the other cases.
#[test]
fn peer_certificate_admits_a_member_and_client_certificate_does_not() {
    if !has(&["openssl"]) {
        return;
    }
    let home = data_dir();
    let [a, b] = named(["a", "b"]);
    let dir = home.path();
    let mut issue = Command::new("sh");
    issue.current_dir(dir).arg("-ec").arg(
        "openssl ecparam -name prime256v1 -genkey -noout -out key
        echo basicConstraints=CA:TRUE >ext
        openssl req -new -key key -subj /CN=ca | openssl x509 -req -sha256 -signkey key -extfile ext -out ca
        for usage in clientAuth clientAuth,serverAuth; do
            printf '%s\\n' subjectAltName=IP:127.0.0.1 extendedKeyUsage=$usage >ext
            openssl req -new -key key -subj /CN=any | openssl x509 -req -sha256 -CA ca -CAkey key -set_serial 1 -extfile ext -out ${usage#*,}
        done",
    );
    run(issue).expect(0);
    let flags = "--peer-key-file key --peer-trusted-ca-file ca --peer-cert-file";
    let first = start(dir, a, &[a], &format!("{flags} serverAuth"));
    write(&first, "1");
    http::get(a.1, "/status").unwrap().expect(400);
    let second = start(dir, b, &[a, b], &format!("{flags} clientAuth {EXISTING}"));
    first.process.err.line_with("wrong extended key usage");
    second.process.err.line_with("rejects this node's certificate, which has the wrong extended key usage");
    assert_eq!(members(&first).len(), 1);
    copy(dir, "clientAuth", "wrong");
    copy(dir, "serverAuth", "clientAuth");
    assert_eq!(read(&second), "1");
    assert!(!first.process.err.text().contains("same CAs reject"));
    wait_for_voters(&first, 2);
    let status = run(tool("raft-ctl", dir, &format!("--nodes {} --timeout=60s status", first.addr))).expect(0).stdout;
    assert!(status.lines().count() == 2 && !status.contains("https"), "{status}");

    let tls = "--cacert ca --key key --cert serverAuth";
    let ctl = |line: &str| run(tool("raft-ctl", dir, &format!("--nodes {} --timeout=60s {line}", a.1)));
    assert_eq!(ctl("--cacert ca members --key key --cert serverAuth").expect(0).stdout.lines().count(), 2);
    ctl("members --cert serverAuth --key key").expect(2).expect_stderr(&["--cacert"]);
    drop(second);
    let force = |flags| run(tool("raft-node", dir, &format!("--id b --data-dir b.etcd --force-new-cluster {flags}")));
    for flags in ["", "--cacert ca", "--cacert ca --key key --cert wrong"] {
        force(flags).expect(5).expect_stderr(&["a or another server runs", "--cacert"]);
    }
    copy(dir, "b.etcd", "kept");
    let forced = run(tool("raft-node", dir, &format!("--id b --data-dir kept --force-new-cluster {tls}")));
    assert!(
        matches!(forced.code, Some(0 | 1)) && forced.stderr.contains(&format!("a at {}", a.1)),
        "{}",
        forced.stderr
    );

    copy(dir, "wrong", "serverAuth");
    first.process.err.line_with("keeps the old certificates");
    write(&start(dir, b, &[a, b], &format!("{flags} clientAuth")), "2");
}

#[test]
fn added_member_keeps_its_id_and_learner_waits_for_its_promotion() {
    let home = data_dir();
    let [a, b, c, moved, absent] = named(["a", "b", "c", "b", "d"]);
    let dir = home.path();
    let urls = |(_, addr): Member| json!([format!("http://{addr}")]);
    let change = |node: &TestNode, verb: &str, body: Value| {
        succeed(node, "POST", &format!("/v3/cluster/member/{verb}"), &body.to_string())
    };
    let first = start(dir, a, &[a], "");
    write(&first, "1");
    let mut ids = vec![members(&first)[0]["ID"].clone()];
    for member in [b, c, absent] {
        ids.push(
            change(&first, "add", json!({ "peerURLs": urls(member), "isLearner": member == b }))["member"]["ID"]
                .clone(),
        );
    }
    for (wrong, why) in [
        (urls(a), "exists"),
        (urls(b), "exists"),
        (json!([]), "invalid"),
        (json!(["http://b#id=1:1"]), "invalid"),
        (json!(["https://b:1"]), "no TLS"),
    ] {
        assert!(call(&first, "add", &json!({ "peerURLs": wrong })).expect(400).error().contains(why));
    }
    assert!(call(&first, "promote", &json!({ "ID": ids[1] })).expect(400).error().contains("in sync"));
    call(&first, "promote", &json!({ "ID": 1 })).expect(404);

    let printed = [a, b, ("", c.1), ("", absent.1)];
    run(command(dir, b, &printed, "")).expect(2).expect_stderr(&["--initial-cluster"]);
    let misspelt = start(dir, moved, &[a, moved], EXISTING);
    assert!(misspelt.process.err.line_with("expects an added member").contains(&b.1.to_string()));
    drop(misspelt);
    let second = start(dir, b, &printed, EXISTING);
    assert_eq!(read(&second), "1");
    let third = start(dir, c, &[a, b, c], EXISTING);
    eventually("the vote of c", || {
        let member = members(&first).remove(2);
        (member["name"] == "c" && member["isLearner"] != true).ok_or(member)
    });
    assert_eq!(members(&first)[1]["isLearner"], true);
    for _ in 0..2 {
        assert_ne!(change(&third, "promote", json!({ "ID": ids[1] }))["members"][1]["isLearner"], true);
    }
    change(&first, "remove", json!({ "ID": ids.remove(2) }));

    // The commit needs b at its old address.
    change(&first, "update", json!({ "ID": ids[1], "peerURLs": urls(moved) }));
    assert_eq!(members(&first)[1]["peerURLs"], urls(moved));
    succeed(&second, "POST", "/snapshot", "");
    drop((second, third));
    let second = start(dir, moved, &[a, b], EXISTING);
    write(&second, "2");
    assert!(members(&second).iter().map(|member| &member["ID"]).eq(&ids));
    assert_eq!(call(&second, "list", &json!({})).json()["header"]["member_id"], ids[1]);
    change(&second, "remove", json!({ "ID": ids[2] }));
}
