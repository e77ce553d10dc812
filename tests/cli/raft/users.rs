//! Users through the tools. The node's own tests try each route, and `tests/etcd` has etcd's clients.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use super::etcd_command::{ANY, etcd, reserved, tool};
use super::etcd_tls::issue;
use crate::common::cluster::Cluster;
use crate::common::{Process, ProcessResult, TestNode, data_dir, eventually, has, http, node_in, run, run_with};

const ROOT: &str = "--credentials root.credentials";
const APP: &str = "--credentials app.credentials";
const KEY: &str = "--key-file belt.key";

/// Runs `raft-ctl` in a directory.
struct Ctl<'a> {
    dir: &'a Path,
    nodes: String,
}

impl<'a> Ctl<'a> {
    fn new(dir: &'a Path, addrs: &[SocketAddr]) -> Self {
        Self { dir, nodes: Vec::from_iter(addrs.iter().map(ToString::to_string)).join(",") }
    }

    fn command(&self, login: &str, line: &str) -> Command {
        let mut command = tool("raft-ctl", self.dir, &format!("--nodes {} --timeout 60s {login} {line}", self.nodes));
        command.env("XDG_STATE_HOME", self.dir);
        command
    }

    fn run(&self, login: &str, line: &str) -> ProcessResult {
        run(self.command(login, line))
    }

    #[track_caller]
    fn succeed(&self, login: &str, lines: &[&str]) {
        for line in lines {
            self.run(login, line).expect(0);
        }
    }

    #[track_caller]
    fn refuse(&self, login: &str, line: &str, code: &str) {
        assert_eq!(self.run(login, line).expect(5).json()["code"], code, "{line}");
    }

    fn enable_root_and_app(&self) {
        self.succeed("", &["user add root", "user add app", "user enable"]);
    }
}

#[test]
fn application_stays_under_its_prefix() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    // The second node is down, which must not hide a refusal.
    let ctl = Ctl::new(dir.path(), &[node.addr, reserved()]);
    ctl.run("", "user add app --prefix=").expect(2);
    let added = ctl.run("", "user add app --prefix app/* --read-prefix shared/").expect(0).json();
    assert_eq!(added, json!({ "name": "app", "enabled": false, "file": "app.credentials" }));
    assert_eq!(fs::metadata(dir.path().join("app.credentials")).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(node.get("/status").json()["dataFormat"], 5);
    ctl.run("", "user enable").expect(1).expect_stderr(&["user add root"]);
    ctl.run("", "user add app --out other").expect(1);
    assert!(!dir.path().join("other").exists());
    ctl.succeed("", &["set shared/a 1", "user add root", "user enable"]);

    ctl.refuse("", "get shared/a", "no_login");
    ctl.succeed(APP, &["set app/a 1 --ttl 1h", "get shared/a", "lock app/x -- true", "once app/x -- true"]);
    ctl.succeed(
        APP,
        &["get app/once/x", "list app/", "members", "bench --prefix app/ --clients 1 --duration 100ms --warm-up 0s"],
    );
    for line in ["set shared/a 2", "get other", "list", "lock x -- true", "once x -- true", "watch", "user list"] {
        ctl.refuse(APP, line, "no_permission");
    }
    ctl.run(APP, "get other").expect_stderr(&["as the user app"]);
    let listed = ctl.run(ROOT, "user list").expect(0).stdout;
    assert!(
        listed.contains(r#"[{"access":"readwrite","prefix":"app/"},{"access":"read","prefix":"shared/"}]"#),
        "{listed}"
    );
    ctl.succeed(ROOT, &["user remove app"]);
    ctl.refuse(APP, "get app/a", "no_login");
    ctl.run(ROOT, "user remove root").expect(1);
}

#[test]
fn password_replaces_the_key_only_while_users_are_enabled() {
    let dir = data_dir();
    for line in ["keygen --out belt.key", "keygen --read-only belt.key --out monitor.key"] {
        run(tool("raft-node", dir.path(), line)).expect(0);
    }
    let mut command = node_in(dir.path(), "n1");
    command.args(KEY.split(' ')).current_dir(&dir);
    let node = TestNode::start(command);
    let ctl = Ctl::new(dir.path(), &[node.addr]);
    let text = |name| fs::read_to_string(dir.path().join(name)).unwrap();
    ctl.succeed(KEY, &["user add app", "set other 1"]);
    let token = text("belt.key").lines().rev().nth(1).unwrap().to_owned();
    assert!(!text("app.credentials").contains(&token) && !text("app.credentials").contains("PRIVATE"));
    ctl.refuse(APP, "get other", "no_login");

    ctl.succeed(KEY, &["user enable", "set other 2"]);
    ctl.succeed(APP, &["set app/a 1"]);
    ctl.refuse(APP, "get other", "no_permission");
    ctl.succeed("--key-file monitor.key", &["get other", "snapshot --out whole.backup"]);
    assert_ne!(ctl.run("--key-file monitor.key", "user disable").code, Some(0));

    fs::copy(dir.path().join("app.credentials"), dir.path().join("old")).unwrap();
    ctl.succeed(KEY, &["user passwd app"]);
    ctl.refuse("--credentials old", "get app/a", "no_login");
    let mut watch = Process::start(ctl.command(APP, "watch app/ --after 1"));
    watch.out.line_with("app/a");
    ctl.succeed(KEY, &["user disable", "set app/later 1"]);
    assert_eq!(watch.wait_for_exit().code(), Some(5));
    assert!(!watch.out.text().contains("later"));
    ctl.refuse(APP, "get app/a", "no_login");
}

#[test]
fn common_name_of_a_certificate_is_its_user() {
    if !has(&["openssl"]) {
        return;
    }
    let dir = data_dir();
    issue(dir.path());
    let addr = reserved();
    let flags = "--cert-file a --key-file key --trusted-ca-file ca --client-cert-auth ETCD_ROOT_PASSWORD=first";
    let line = format!("--data-dir data --listen-client-urls https://{addr} --listen-peer-urls {ANY} {flags}");
    let _node = TestNode::start(etcd(dir.path(), &line));
    let ctl = Ctl::new(dir.path(), &[addr]);
    let certified = |name| format!("--cacert ca --key key --cert {name}");
    let root = "NETBELT_USER=root NETBELT_PASSWORD=first";
    ctl.succeed(&format!("{root} {}", certified("c")), &["user add b"]);
    ctl.succeed(&certified("b"), &["set b/1 1"]);
    ctl.refuse(&certified("b"), "get other", "no_permission");
    ctl.refuse(&certified("c"), "get b/1", "no_permission");
    let uncertified = run(tool("raft-ctl", dir.path(), &format!("--nodes {addr} {root} --cacert ca get b/1")));
    assert_ne!(uncertified.code, Some(0), "a password replaces no certificate");
}

#[test]
fn root_password_enables_users_at_each_start() {
    let dir = data_dir();
    let addr = reserved();
    let start = |setting| {
        let line = format!("--data-dir data --listen-client-urls http://{addr} --listen-peer-urls {ANY} {setting}");
        let node = TestNode::start(etcd(dir.path(), &line));
        assert_eq!(http::get(addr, "/kv/a?consistency=stale").unwrap().status / 100, 4, "{setting}");
        node
    };
    let ctl = Ctl::new(dir.path(), &[addr]);
    let root = "NETBELT_USER=root NETBELT_PASSWORD=first";
    fs::write(dir.path().join("password"), "first\n").unwrap();
    let mut node = start("ETCD_ROOT_PASSWORD_FILE=password");
    ctl.succeed(root, &["set a 1", "user disable"]);
    ctl.succeed("", &["get a"]);
    assert!(node.stop().success());

    let node = start("ETCD_ROOT_PASSWORD=second");
    node.process.err.line_with("root has another one");
    ctl.succeed(root, &["get a"]);
    ctl.refuse("NETBELT_USER=root NETBELT_PASSWORD=second", "get a", "no_login");
}

#[test]
fn member_with_a_root_password_serves_only_probes_until_users_are_enabled() {
    let dir = data_dir();
    let [addr, own, absent] = [(); 3].map(|()| reserved());
    let line = format!(
        "--name a --data-dir data --listen-client-urls http://{addr} --listen-peer-urls http://{own} \
         --initial-cluster a=http://{own},b=http://{absent} ETCD_ROOT_PASSWORD=first"
    );
    let _node = TestNode::start(etcd(dir.path(), &line));
    for (path, status) in [("/livez", 200), ("/readyz", 503), ("/status", 503), ("/debug", 503)] {
        http::get(addr, path).unwrap().expect(status);
    }
}

#[test]
fn first_user_waits_for_all_members_and_survives_the_leader() {
    let mut cluster = Cluster::of_three();
    let dir = data_dir();
    let ctl = Ctl::new(dir.path(), &cluster.addrs());
    let leader = cluster.leader();
    let absent = (leader + 1) % 3;
    cluster.kill(absent);
    let wait_for_links = |cluster: &Cluster, count| {
        eventually("the links of the leader", || {
            let members = cluster.node(leader).get("/members").json();
            let connected = members["members"].as_array().unwrap().iter().filter(|member| member["connected"] == true);
            (connected.count() == count).ok_or(members)
        });
    };
    wait_for_links(&cluster, 1);
    let at_leader = Ctl::new(dir.path(), &[cluster.addr(leader)]);
    at_leader.run("", "user add root").expect(5).expect_stderr(&[&format!("{} is not connected", Cluster::id(absent))]);
    assert_eq!(cluster.node(leader).get("/status").json()["dataFormat"], 4);

    cluster.restart(absent);
    wait_for_links(&cluster, 2);
    at_leader.enable_root_and_app();
    ctl.succeed(APP, &["set app/a 1"]);
    at_leader.succeed(ROOT, &["snapshot"]);
    cluster.kill(leader);
    ctl.succeed(APP, &["set app/a 2"]);
    cluster.restart(leader);
    at_leader.refuse("", "get app/a --stale", "no_login");
    assert_eq!(at_leader.run(APP, "get app/a").expect(0).json()["value"], "2");
}

#[test]
fn node_without_a_key_joins_only_after_root_has_added_it() {
    let dir = data_dir();
    let first = TestNode::alone(dir.path());
    let ctl = Ctl::new(dir.path(), &[first.addr]);
    first.set("other", "1");
    ctl.enable_root_and_app();
    let impostor = json!({ "id": "n1", "addr": first.addr, "incarnation": "00000000000000aa" }).to_string();
    let mut connection = http::Http::connect(first.addr).unwrap();
    connection.request("POST", "/members", &["netbelt-applies: 5"], impostor.as_bytes()).unwrap().expect(409);
    let addr = reserved();
    let join =
        || tool("raft-node", dir.path(), &format!("--id n2 --listen {addr} --data-dir n2 --join {}", first.addr));
    Process::start(join()).err.line_with("root must add n2 first");
    assert_eq!(ctl.run(ROOT, "members").expect(0).stdout.lines().count(), 1);

    ctl.succeed(ROOT, &[&format!("members add n2={addr}")]);
    let _second = TestNode::start(join());
    eventually("the users at the new member", || {
        let response = http::get(addr, "/kv/other?consistency=stale").unwrap();
        assert!(matches!(response.status, 401 | 503), "{response:?}");
        (response.status == 401).ok_or(response.status)
    });
    Ctl::new(dir.path(), &[addr]).succeed(APP, &["set app/a 1"]);
}

#[test]
fn only_a_new_cluster_takes_the_users_of_a_backup() {
    let dir = data_dir();
    let first = TestNode::alone(dir.path());
    let ctl = Ctl::new(dir.path(), &[first.addr]);
    ctl.succeed("", &["set app/a 1", "snapshot --out open.backup"]);
    ctl.enable_root_and_app();
    ctl.succeed(ROOT, &["snapshot --out closed.backup", "user remove app"]);
    assert_eq!(ctl.run("", "verify closed.backup").expect(0).json()["users"], 2);
    for backup in ["open", "closed"] {
        ctl.succeed(ROOT, &[&format!("restore --force {backup}.backup")]);
        ctl.refuse("", "get app/a", "no_login");
        ctl.refuse(APP, "get app/a", "no_login");
    }

    run(tool("raft-node", dir.path(), "restore closed.backup --id new --data-dir new")).expect(0);
    let new = TestNode::start(node_in(dir.path(), "new"));
    let ctl = Ctl::new(dir.path(), &[new.addr]);
    ctl.succeed(APP, &["get app/a"]);
    ctl.refuse("", "get app/a", "no_login");
}

#[test]
fn local_cluster_with_users_starts_again_with_a_login() {
    let dir = data_dir();
    let addr = reserved();
    let cluster = |line: &str| run(tool("cluster", dir.path(), &format!("--dir cluster {line}")));
    cluster(&format!("up 1 --port {}", addr.port())).expect(0);
    Ctl::new(dir.path(), &[addr]).succeed("", &["user add root", "user enable"]);
    let results = ["leader", "down", &format!("{ROOT} up"), "destroy"].map(cluster);
    assert_eq!(results.each_ref().map(|result| result.code), [5, 0, 0, 0].map(Some), "{results:?}");
    assert!(results[0].stderr.contains("--credentials"));
}

#[test]
fn password_and_credentials_are_read_as_people_save_them() {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    let ctl = Ctl::new(dir.path(), &[node.addr]);
    let add = |password: &str| run_with(ctl.command("", "user add root --password-stdin"), password);
    add("two\nlines").expect(2);
    assert_ne!(add(&"x".repeat(73)).expect_stderr(&["72 bytes"]).code, Some(0));
    add("\u{feff}grün: 1\r\n").expect(0);
    ctl.succeed("", &["user enable"]);

    let path = dir.path().join("root.credentials");
    fs::write(&path, "\u{feff}user: root\r\npassword: grün: 1\r\n").unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    ctl.succeed(ROOT, &["user list"]);
    ctl.run("NETBELT_USER=root", "user list").expect(2).expect_stderr(&["NETBELT_PASSWORD"]);
}
