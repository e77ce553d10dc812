//! Keeps a cache from a list and a watch of etcd's API, as Kubernetes does, while the store is restarted, restored and imported.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;

use proptest::prelude::*;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::http::{Http, send_request};
use crate::common::{TestNode, data_dir, raft_ctl, raft_node, run};

/// The keys a to d, and the key that marks the end of the events, in base64.
const KEYS: [&str; 4] = ["YQ==", "Yg==", "Yw==", "ZA=="];
const MARK: &str = "ZQ==";

#[derive(Clone, Copy, Debug)]
enum Step {
    Put(usize),
    PutWithLease(usize),
    Delete(usize),
    PutUnwatched,
    BackUp,
    Restart,
    Kill,
    RestoreOnline,
    RestoreOffline,
    Import(usize),
}

/// Each step has a flag for whether the cache catches up after it.
fn steps(count: usize) -> impl Strategy<Value = Vec<(Step, bool)>> {
    use Step::{BackUp, Kill, PutUnwatched, Restart, RestoreOffline, RestoreOnline};
    let key = || 0..KEYS.len();
    let step = prop_oneof![
        4 => key().prop_map(Step::Put),
        1 => key().prop_map(Step::PutWithLease),
        2 => key().prop_map(Step::Delete),
        1 => key().prop_map(Step::Import),
        7 => prop::sample::select(vec![PutUnwatched, BackUp, Restart, Kill, RestoreOnline, RestoreOnline, RestoreOffline]),
    ];
    prop::collection::vec((step, prop::bool::weighted(0.7)), count)
}

fn call(addr: SocketAddr, method: &str, body: &Value) -> Value {
    send_request(addr, "POST", &format!("/v3/{method}"), &body.to_string()).unwrap().expect(200).json()
}

fn number(field: &Value) -> u64 {
    field.as_str().map_or(0, |text| text.parse().unwrap())
}

fn watched_range() -> Value {
    json!({ "key": KEYS[0], "range_end": "Zg==" })
}

#[derive(Default)]
struct Cache {
    items: BTreeMap<String, Value>,
    revision: u64,
    watch: Option<Http>,
}

impl Cache {
    fn list(addr: SocketAddr) -> Self {
        let list = call(addr, "kv/range", &watched_range());
        let items = list["kvs"].as_array().into_iter().flatten().map(|kv| (kv["key"].to_string(), kv.clone()));
        Self { items: items.collect(), revision: number(&list["header"]["revision"]), watch: None }
    }

    fn open_watch(&self, addr: SocketAddr) -> Http {
        let mut request = watched_range();
        request["start_revision"] = json!(self.revision + 1);
        request["prev_kv"] = json!(true);
        let body = json!({ "create_request": request }).to_string();
        let mut watch = Http::connect(addr).unwrap();
        watch.send(format!("POST /v3/watch HTTP/1.0\r\ncontent-length: {}\r\n\r\n{body}", body.len())).unwrap();
        while !watch.line().unwrap().contains(r#""created":true"#) {}
        watch
    }

    /// Returns true if the cache had to list again.
    fn catch_up(&mut self, addr: SocketAddr, revision: u64) -> bool {
        let mut has_listed = false;
        while self.revision < revision || self.watch.is_none() {
            let Some(watch) = &mut self.watch else {
                self.watch = Some(self.open_watch(addr));
                continue;
            };
            let line = watch.line().inspect_err(|error| assert_ne!(error.kind(), std::io::ErrorKind::WouldBlock));
            let message: Value = serde_json::from_str(&line.unwrap_or_default()).unwrap_or_default();
            let result = &message["result"];
            if result.is_null() {
                self.watch = None;
            } else if result["canceled"] == true {
                assert!(number(&result["compact_revision"]) > self.revision, "{result}");
                self.replace(Self::list(addr));
                has_listed = true;
            } else {
                let before = self.revision;
                for event in result["events"].as_array().expect("a response that was not requested has events") {
                    self.apply(event, before);
                }
            }
        }
        has_listed
    }

    fn replace(&mut self, listed: Self) {
        for (key, kv) in &listed.items {
            let is_newer = number(&kv["mod_revision"]) > self.revision;
            assert!(is_newer || self.items.get(key) == Some(kv), "{kv} has changed in the past");
        }
        *self = listed;
    }

    /// `before` is the revision of the previous response.
    fn apply(&mut self, event: &Value, before: u64) {
        let kv = &event["kv"];
        let revision = number(&kv["mod_revision"]);
        let old = self.items.remove(&kv["key"].to_string());
        assert!(revision > before && revision >= self.revision, "{event} is out of order");
        assert_eq!(event.get("prev_kv"), old.as_ref());
        self.revision = revision;
        if event["type"] == "DELETE" {
            return assert!(old.is_some(), "{event} deletes no key");
        }
        let expected = old.map_or([revision, 1], |old| [number(&old["create_revision"]), number(&old["version"]) + 1]);
        assert_eq!([&kv["create_revision"], &kv["version"]].map(number), expected, "etcd cannot send {event}");
        self.items.insert(kv["key"].to_string(), kv.clone());
    }
}

struct World {
    node: TestNode,
    /// Takes the place of etcd in an import.
    source: TestNode,
    dir: TempDir,
    latest_revision: u64,
}

impl World {
    fn put(&mut self, key: &str, lease: &Value) {
        let value = format!("{:020}", self.latest_revision); // 20 digits are valid base64
        let response = call(self.node.addr, "kv/put", &json!({ "key": key, "value": value, "lease": lease }));
        let revision = number(&response["header"]["revision"]);
        assert!(revision > self.latest_revision, "revision {revision} was handed out before");
        assert!(revision < 10_u64.pow(14), "Lua rounds revision {revision}");
        self.latest_revision = revision;
    }

    fn ctl(&self, arguments: &[&str]) {
        let mut command = raft_ctl();
        command
            .current_dir(&self.dir)
            .args(["--nodes", &self.node.addr.to_string(), "--timeout", "60s"])
            .args(arguments);
        run(command).expect(0);
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Put(key) => self.put(KEYS[key], &json!(0)),
            Step::PutWithLease(key) => {
                self.put(KEYS[key], &call(self.node.addr, "lease/grant", &json!({ "TTL": 3600 }))["ID"]);
            }
            Step::Delete(key) => drop(call(self.node.addr, "kv/deleterange", &json!({ "key": KEYS[key] }))),
            Step::PutUnwatched => self.put("eg==", &json!(0)),
            Step::BackUp => self.ctl(&["snapshot", "--force", "--out", "backup"]),
            Step::Restart => {
                self.take(Step::PutUnwatched);
                self.node.stop();
            }
            Step::Kill => self.node.process.kill(),
            Step::RestoreOnline => self.ctl(&["restore", "--force", "backup"]),
            Step::RestoreOffline => {
                self.node.process.kill();
                fs::remove_dir_all(self.dir.path().join("n1")).unwrap();
                let mut command = raft_node();
                command.current_dir(&self.dir).args(["restore", "backup", "--id=n1", "--data-dir=n1"]);
                run(command).expect(0);
            }
            Step::Import(key) => {
                call(self.source.addr, "kv/put", &json!({ "key": KEYS[key] }));
                self.ctl(&["import", "--force", &self.source.addr.to_string()]);
            }
        }
        if matches!(step, Step::Restart | Step::Kill | Step::RestoreOffline) {
            self.node = TestNode::alone(self.dir.path());
        }
    }
}

fn check(steps: Vec<(Step, bool)>) {
    let dir = data_dir();
    let node = TestNode::alone(dir.path());
    let source = TestNode::alone(&dir.path().join("source"));
    let mut world = World { node, source, dir, latest_revision: 0 };
    let mut cache = Cache::list(world.node.addr);
    let mut may_list = false;
    let start = [(Step::Put(0), true), (Step::BackUp, false)];
    for (step, catches_up) in start.into_iter().chain(steps).chain([(Step::PutUnwatched, true)]) {
        world.take(step);
        may_list |= matches!(step, Step::RestoreOnline | Step::RestoreOffline | Step::Import(_));
        if catches_up {
            world.put(MARK, &json!(0));
            let has_listed = cache.catch_up(world.node.addr, world.latest_revision);
            assert!(std::mem::take(&mut may_list) || !has_listed, "a restart has cancelled the watch");
            assert_eq!(cache.items, Cache::list(world.node.addr).items);
        }
    }
}

fn config(cases: u32) -> ProptestConfig {
    ProptestConfig { cases, max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() }
}

#[test]
fn cache_converges_and_gets_only_events_that_etcd_could_send() {
    proptest!(config(1), |(steps in steps(30))| check(steps));
}

#[test]
#[ignore = "slow"]
fn cache_converges_in_many_histories() {
    proptest!(config(20), |(steps in steps(50))| check(steps));
}
