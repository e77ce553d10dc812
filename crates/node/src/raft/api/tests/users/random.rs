//! Sends random requests of a user whose permissions change, and compares each decision with a model that lists keys.

use std::collections::BTreeMap;

use hyper::{Method, StatusCode};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use serde_json::{Value, json};

use super::{APP, Attempt, TestNode, base64, grant, node_with_users};

/// The bounds of all ranges, in order. `a0` is the end of the prefix `a/`.
const BOUNDS: [&str; 8] = ["a", "a/", "a/1", "a0", "b", "b/", "b/1", "b0"];
const READ: u8 = 1;
const WRITE: u8 = 2;
const STEPS: u64 = 250;

/// A range in etcd's form: the end is empty for one key, and a zero byte if there is none.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Range(String, String);

impl Range {
    fn key(key: &str) -> Self {
        Self(key.to_owned(), String::new())
    }

    fn under(name: &str) -> Self {
        Self(format!("{name}/"), format!("{name}0"))
    }

    fn contains(&self, key: &str) -> bool {
        match &*self.1 {
            "" => key == self.0,
            "\0" => *key >= *self.0,
            end => *key >= *self.0 && key < end,
        }
    }

    fn for_etcd(&self) -> Value {
        json!({ "key": base64(&self.0), "range_end": base64(&self.1) })
    }

    fn for_txn(&self) -> Value {
        match &*self.1 {
            "" => json!({ "key": self.0 }),
            "\0" => json!({ "from": self.0 }),
            end => json!({ "from": self.0, "to": end }),
        }
    }
}

type Needs = Vec<(u8, Range)>;

fn with(mut object: Value, name: &str, value: impl Into<Value>) -> Value {
    object[name] = value.into();
    object
}

struct Run {
    node: TestNode,
    random: ChaCha8Rng,
    /// The access that each of the user's two roles has to a range.
    permissions: BTreeMap<(&'static str, Range), u8>,
}

impl Run {
    fn below(&mut self, limit: usize) -> usize {
        self.random.next_u32() as usize % limit
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    fn range(&mut self) -> Range {
        let start = self.below(BOUNDS.len());
        let end = match self.below(6) {
            0 => "",
            1 => "\0",
            length => BOUNDS.get(start + length - 1).unwrap_or(&"\0"),
        };
        Range(BOUNDS[start].to_owned(), end.to_owned())
    }

    /// Each bound and its successor stand for all keys up to the next bound.
    fn permits(&self, (access, range): &(u8, Range)) -> bool {
        let keys = BOUNDS.iter().flat_map(|bound| [(*bound).to_owned(), format!("{bound}\0")]);
        keys.filter(|key| range.contains(key)).all(|key| {
            let granted = self.permissions.iter().filter(|((_, range), _)| range.contains(&key));
            granted.fold(0, |all, (_, access)| all | access) & access == *access
        })
    }

    async fn change_permissions(&mut self) {
        if self.permissions.len() > 2 + self.below(4) {
            let index = self.below(self.permissions.len());
            let (role, range) = self.permissions.keys().nth(index).unwrap().clone();
            Attempt::etcd("auth/role/revoke", &with(range.for_etcd(), "role", role)).administer(&self.node).await;
            self.permissions.remove(&(role, range));
        } else {
            let role = self.pick(&["app", "second"]);
            let range = self.range();
            let (access, name) = self.pick(&[(READ, "READ"), (WRITE, "WRITE"), (READ | WRITE, "READWRITE")]);
            let body = json!({ "name": role, "perm": with(range.for_etcd(), "permType", name) });
            Attempt::etcd("auth/role/grant", &body).administer(&self.node).await;
            self.permissions.insert((role, range), access);
        }
    }

    /// Returns a transaction with one compare or operation at a random place, for the node's own API and for etcd's.
    fn transaction(&mut self) -> ([Value; 2], Needs) {
        let range = self.range();
        let previous = self.pick(&[false, true]);
        let access = if previous { READ | WRITE } else { WRITE };
        let (own, etcd, needs) = match self.below(5) {
            0 => {
                let compares =
                    [json!({ "if": [with(range.for_txn(), "version", 1)] }), json!({ "compare": [range.for_etcd()] })];
                return (compares, vec![(READ, range)]);
            }
            1 => (json!({ "get": range.for_txn() }), json!({ "request_range": range.for_etcd() }), vec![(READ, range)]),
            2 => (
                json!({ "delete": with(range.for_txn(), "previous", previous) }),
                json!({ "request_delete_range": with(range.for_etcd(), "prev_kv", previous) }),
                vec![(access, range)],
            ),
            3 => (
                json!({ "put": { "key": range.0, "value": "new", "previous": previous } }),
                json!({ "request_put": { "key": base64(&range.0), "prev_kv": previous } }),
                vec![(access, Range::key(&range.0))],
            ),
            _ => {
                let ([own, etcd], needs) = self.transaction();
                (json!({ "txn": own }), json!({ "request_txn": etcd }), needs)
            }
        };
        let branches = self.pick(&[["then", "success"], ["else", "failure"]]);
        ([json!({ branches[0]: [own] }), json!({ branches[1]: [etcd] })], needs)
    }

    fn use_of_keys(&mut self) -> (Attempt, Needs) {
        let range = self.range();
        let key = range.0.clone();
        let one = Range::key(&key);
        let name = self.pick(&["a", "b"]);
        let under = Range::under(name);
        let set = Attempt::post("/kv", &json!({ "key": key, "value": "new" }));
        let delete = Attempt::new(Method::DELETE, format!("/kv/{key}"));
        let on = |header, value: &str, attempt| Attempt { headers: vec![(header, value.to_owned())], ..attempt };
        let choices = [
            (Attempt::get(format!("/kv/{key}")), READ, &one),
            (Attempt::get(format!("/kv/{key}?consistency=stale")), READ, &one),
            (Attempt::get(format!("/kv/{key}?version=2")), READ, &one),
            (Attempt::get(format!("/kv?prefix={name}/")), READ, &under),
            (Attempt::get(format!("/watch?prefix={name}/")), READ, &under),
            (Attempt::get(format!("/locks/{name}")), READ, &under),
            (on("if-none-match", "*", set.clone()), READ | WRITE, &one),
            (on("if-match", "\"1\"", delete.clone()), READ | WRITE, &one),
            (set, WRITE, &one),
            (delete, WRITE, &one),
            (Attempt::new(Method::DELETE, format!("/kv?prefix={name}/")), WRITE, &under),
            (Attempt::etcd("kv/range", &range.for_etcd()), READ, &range),
            (Attempt::etcd("kv/range", &with(range.for_etcd(), "count_only", true)), READ, &range),
            (Attempt::etcd("watch", &json!({ "create_request": range.for_etcd() })), READ, &range),
            (Attempt::etcd("election/leader", &json!({ "name": base64(name) })), READ, &under),
            (Attempt::etcd("kv/put", &json!({ "key": base64(&key) })), WRITE, &one),
            (Attempt::etcd("kv/put", &json!({ "key": base64(&key), "prev_kv": true })), READ | WRITE, &one),
            (Attempt::etcd("kv/deleterange", &range.for_etcd()), WRITE, &range),
            (Attempt::etcd("kv/deleterange", &with(range.for_etcd(), "prev_kv", true)), READ | WRITE, &range),
        ];
        let (attempt, access, range) = choices[self.below(choices.len())].clone();
        (attempt, vec![(access, range.clone())])
    }

    /// Lets root create a lease with one key.
    async fn use_of_lease(&mut self) -> (Attempt, Needs) {
        let (decimal, hex) = grant(&self.node).await;
        let leased = self.pick(&BOUNDS);
        Attempt::post("/kv", &json!({ "key": leased, "value": "old", "lease": hex })).administer(&self.node).await;
        let key = self.pick(&BOUNDS);
        let choices = [
            (Attempt::get(format!("/leases/{hex}")), READ, leased),
            (Attempt::new(Method::POST, format!("/leases/{hex}/keep-alive")), WRITE, leased),
            (Attempt::new(Method::DELETE, format!("/leases/{hex}")), WRITE, leased),
            (Attempt::post("/kv", &json!({ "key": key, "value": "new", "lease": hex })), WRITE, key),
            (Attempt::etcd("lease/timetolive", &json!({ "ID": decimal, "keys": true })), READ, leased),
            (Attempt::etcd("lease/keepalive", &json!({ "ID": decimal })), WRITE, leased),
            (Attempt::etcd("lease/revoke", &json!({ "ID": decimal })), WRITE, leased),
            (Attempt::etcd("kv/put", &json!({ "key": base64(key), "lease": decimal })), WRITE, key),
        ];
        let (attempt, access, key) = choices[self.below(choices.len())].clone();
        (attempt, vec![(access, Range::key(leased)), (access, Range::key(key))])
    }

    /// Returns whether the request was permitted.
    async fn step(&mut self, seed: u64) -> bool {
        let (attempt, needs) = match self.below(8) {
            0 => self.use_of_lease().await,
            1..4 => {
                let ([own, etcd], needs) = self.transaction();
                (
                    if self.pick(&[false, true]) {
                        Attempt::post("/txn", &own)
                    } else {
                        Attempt::etcd("kv/txn", &etcd)
                    },
                    needs,
                )
            }
            _ => self.use_of_keys(),
        };
        let attempt = attempt.by(APP);
        let version = async || Attempt::get("/kv?limit=1").administer(&self.node).await["version"].as_u64().unwrap();
        let before = version().await;
        let (is_denied, response) = if attempt.path.contains("/watch") {
            let response = attempt.open(&self.node).await.until(&["\nid: ", "}}\n", "denied"]).await.to_owned();
            (response.contains("permission denied"), response)
        } else {
            let (status, body) = attempt.send(&self.node).await;
            assert!(
                status != StatusCode::BAD_REQUEST || body.contains("revision") || body.contains("future"),
                "{attempt:?}: {body}"
            );
            (status == StatusCode::FORBIDDEN || body.contains("permission denied"), body)
        };
        let is_permitted = needs.iter().all(|need| self.permits(need));
        assert_eq!(
            !is_denied, is_permitted,
            "{attempt:?} with {:?}: {response} (users, seed {seed})",
            self.permissions
        );
        assert!(is_permitted || version().await == before, "the denied {attempt:?} has an effect (users, seed {seed})");
        is_permitted
    }
}

async fn run(seed: u64) {
    let node = node_with_users(&[]).await;
    Attempt::etcd("auth/role/add", &json!({ "name": "second" })).administer(&node).await;
    Attempt::etcd("auth/user/grant", &json!({ "user": "app", "role": "second" })).administer(&node).await;
    let mut run = Run { node, random: ChaCha8Rng::seed_from_u64(seed), permissions: BTreeMap::new() };
    let mut permitted = 0;
    for step in 0..STEPS {
        if step < 4 || step % 4 == 0 {
            run.change_permissions().await;
        }
        permitted += u64::from(run.step(seed).await);
    }
    assert!((1..STEPS).contains(&permitted), "{permitted} requests were permitted (users, seed {seed})");
    run.node.stop.cancel();
}

#[tokio::test]
async fn user_may_do_exactly_what_its_permissions_cover() {
    let seeds = std::env::var("NETBELT_SEEDS").map_or(1, |count| count.parse().unwrap());
    for seed in 1..=seeds {
        run(seed).await;
    }
}
