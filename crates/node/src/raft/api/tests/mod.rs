//! Tests the HTTP layer with three real nodes in one process. A request that was rejected, for any reason, must not have taken effect.

mod users;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use netbelt_client::http::IDEMPOTENCY_KEY;
use netbelt_client::http::connection::{Client, Response};
use netbelt_protocols::kv::StoreNode;
use netbelt_protocols::kv::changes::Step;
use netbelt_protocols::kv::request::Reply;
use netbelt_protocols::raft::{Config, Configuration};
use netbelt_protocols::replicated::{Ask, Command, Event, RequestId};
use netbelt_wire::defaults::MAX_REQUESTS;
use netbelt_wire::node_id::NodeId;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

use super::{Api, Listeners, NodeInfo, RaftApi};
use crate::disk::{Log, Options};
use crate::http::connection::server;
use crate::http::exchange::machine::Halted;
use crate::http::exchange::memory::{MAX_ANSWER_MEMORY, MAX_BODY_MEMORY};
use crate::identity::boot_history::BootHistory;
use crate::identity::known_peers::KnownPeers;
use crate::identity::random_id::RandomId;
use crate::net::advertise::ServerAddress;
use crate::net::driver::{Driver, Handle};
use crate::net::link::Outbox;
use crate::net::writer::{DiskMetrics, Writer};
use crate::raft::membership::{AddressBook, Beginning, Endpoint, Members, Settings, peers};

const TIMEOUT: Duration = Duration::from_secs(20);

struct TestNode {
    id: NodeId,
    addr: SocketAddr,
    api: Api,
    handle: Handle<StoreNode>,
    members: Arc<Members>,
    halted: Halted,
    subscribers: Listeners<Reply>,
    stop: CancellationToken,
    _dir: TempDir,
}

impl TestNode {
    fn start(number: u64, listener: TcpListener, addrs: &BTreeMap<NodeId, SocketAddr>) -> Self {
        let id = NodeId::numbered(number as usize);
        let dir = tempfile::tempdir().unwrap();
        let config = Config {
            election_timeout: Duration::from_millis(300)..=Duration::from_millis(600),
            ..Config::new(id, number, addrs.keys().copied())
        };
        let initial: Configuration = config.initial.clone();
        let (log, _) = Log::open(&dir.path().join("log"), Options::new(number)).unwrap().finish().unwrap();
        let machine = StoreNode::recover(config, u64::MAX, []).unwrap();
        let writer = Writer::start(log, DiskMetrics::default(), crate::raft::start::RECORDS).unwrap();
        let starts = BootHistory::begin(dir.path(), RandomId(number)).unwrap();
        let known = Arc::new(KnownPeers::open(dir.path(), id.as_str(), RandomId(number), starts).unwrap());
        let subscribers = Listeners::default();
        let halted = Halted::default();
        let others = addrs.iter().filter(|(other, _)| **other != id).map(|(other, at)| (*other, at.to_string()));
        let book = AddressBook::open(known.addrs(), &others.collect(), &BTreeMap::new(), &initial, Default::default());
        let members = Arc::new(Members::new(id, initial, book, known, Beginning(None), None).unwrap());
        let event_subscribers = subscribers.clone();
        let event_members = members.clone();
        let on_event = move |event| {
            if let Event::MembersChanged(configuration) = &event {
                event_members.set_configuration(configuration.clone()).unwrap();
            }
            event_subscribers.on_event(event);
        };
        let (mut driver, handle) =
            Driver::new(machine, number, Duration::ZERO, writer, members.links().clone(), on_event);
        let settings = Arc::new(Settings {
            id,
            addr: addrs[&id].to_string(),
            place: ServerAddress::Listening(addrs[&id]),
            host_names: Vec::new(),
            service: None,
            keyring: None,
            certificates: Vec::new(),
            has_client_ports: false,
            is_etcd: false,
            token: None,
            may_cut: true,
        });
        let endpoint = Arc::new(Endpoint {
            settings,
            members: members.clone(),
            quota: None,
            next_request: Arc::new(1.into()),
            logins: Arc::default(),
        });
        let info = NodeInfo::new(&endpoint, DiskMetrics::default(), Default::default());
        drop(info.first_contact.hold());
        let api = RaftApi::new(handle.clone(), info, &subscribers, Arc::clone(&endpoint), halted.clone());
        let api = Api::of_store(Arc::new(api), &subscribers, None);
        let stop = CancellationToken::new();
        tokio::spawn(server::serve(listener, api.clone(), CancellationToken::new()));
        let driver_stop = stop.clone();
        let driver_subscribers = subscribers.clone();
        tokio::spawn(async move {
            driver.run(driver_stop).await.unwrap();
            driver_subscribers.give_up();
        });
        let started = handle.clone();
        tokio::spawn(async move { started.start().await.unwrap() });
        tokio::spawn(async move {
            let keep_up = |to: NodeId, addr: String, outbox: Arc<Outbox>| {
                let endpoint = endpoint.clone();
                async move { peers::keep_up(&addr, &endpoint, to, &outbox).await }
            };
            endpoint.members.follow(keep_up).await;
        });
        Self { id, addr: addrs[&id], api, handle, members, halted, subscribers, stop, _dir: dir }
    }

    async fn cluster(size: u64) -> Vec<Self> {
        let mut listeners = Vec::new();
        for _ in 0..size {
            listeners.push(TcpListener::bind("127.0.0.1:0").await.unwrap());
        }
        let places = listeners.iter().enumerate();
        let addrs = places.map(|(at, l)| (NodeId::numbered(at + 1), l.local_addr().unwrap())).collect();
        let nodes: Vec<_> = listeners.into_iter().zip(1..).map(|(l, number)| Self::start(number, l, &addrs)).collect();
        for node in &nodes {
            node.request_until_ok(Method::GET, "/kv", "").await;
        }
        nodes
    }

    async fn request(&self, method: Method, path: &str, body: &str, name: Option<&str>) -> Option<Response> {
        let mut client = Client::connect(&self.addr.to_string(), "raft-node", None).await.ok()?;
        let name: Vec<_> = name.map(|name| (IDEMPOTENCY_KEY, name.to_owned())).into_iter().collect();
        client.ask(method, path, Bytes::from(body.to_owned()), &name, TIMEOUT).await.ok()
    }

    /// Repeats the request until it succeeds, and returns the JSON body.
    async fn request_until_ok(&self, method: Method, path: &str, body: &str) -> Value {
        let result = tokio::time::timeout(TIMEOUT, async {
            loop {
                match self.request(method.clone(), path, body, None).await {
                    Some(answer) if answer.status.is_success() => {
                        return serde_json::from_slice(&answer.body).unwrap();
                    }
                    Some(_) | None => tokio::task::yield_now().await,
                }
            }
        });
        result.await.unwrap_or_else(|_| panic!("{method} {path} at {} has no good answer", self.id))
    }

    /// Disconnects this node from `peers`, and reconnects it to all other nodes.
    fn cut(&self, peers: impl IntoIterator<Item = NodeId>) {
        self.members.cut(peers.into_iter().collect());
    }

    /// Uses up the node's memory budget for either responses or request bodies.
    fn exhaust(&self, memory: Memory) -> Option<OwnedSemaphorePermit> {
        let (bodies, answers) = self.api.0.memory.budgets();
        let (all, size) = match memory {
            Memory::Answers => (answers, MAX_ANSWER_MEMORY),
            Memory::Bodies => (bodies, MAX_BODY_MEMORY),
        };
        let left = all.available_permits().min(size);
        all.try_acquire_many_owned(left as u32).ok()
    }
}

#[derive(Clone, Copy, Debug)]
enum Memory {
    Answers,
    Bodies,
}

/// A write request with a unique number, by which the test can check whether the write took effect.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TestWrite {
    Set(u64),
    Delete(u64),
    AddMember(u64),
}

/// An HTTP request and the response to each attempt to send it.
#[derive(Debug)]
struct RequestLog {
    method: Method,
    path: String,
    body: String,
    idempotency_key: Option<String>,
    responses: Vec<Option<Response>>,
}

#[derive(Debug)]
struct Change {
    version: u64,
    key: Bytes,
    /// `None` if the key was deleted.
    value: Option<Bytes>,
}

/// The applied changes and the member list of a cluster, collected from all its nodes.
#[derive(Default)]
struct History {
    changes: BTreeMap<u64, Change>,
    members: BTreeSet<NodeId>,
}

impl History {
    /// Adds the changes that `node` has applied to this history, and replaces the member list with that of `node`.
    async fn gather(&mut self, node: &TestNode) {
        let seen = node.handle.inspect(|machine| {
            let changes = machine.changes();
            let change = |step: Step<'_>| Change {
                version: step.version(),
                key: Bytes::copy_from_slice(step.key()),
                value: step.record().map(|record| record.current.value),
            };
            // A node that installed a snapshot lacks the changes before that snapshot. The test collects those from another node.
            let all: Vec<_> = changes.steps_after(0).into_iter().flatten().map(change).collect();
            (all, machine.raft().configuration().members().keys().copied().collect::<Vec<_>>())
        });
        let Ok((page, members)) = seen.await else { return };
        self.changes.extend(page.into_iter().map(|change| (change.version, change)));
        self.members = members.into_iter().collect();
    }

    fn count(&self, write: &TestWrite) -> usize {
        let sets = |number: u64, change: &Change| {
            change.value.as_ref().is_some_and(|value| value.starts_with(format!("{number}:").as_bytes()))
        };
        match write {
            TestWrite::Set(number) => self.changes.values().filter(|change| sets(*number, change)).count(),
            TestWrite::Delete(number) => {
                let key = format!("d{number}");
                self.changes.values().filter(|change| change.key == key.as_bytes() && change.value.is_none()).count()
            }
            TestWrite::AddMember(number) => usize::from(self.members.contains(&format!("m{number}").parse().unwrap())),
        }
    }
}

fn is_acknowledged(answer: &Response) -> bool {
    answer.status.is_success()
}

/// Returns true if the response guarantees that the request had no effect and never will.
fn is_rejected(answer: &Response) -> bool {
    !is_acknowledged(answer) && answer.status != StatusCode::GATEWAY_TIMEOUT
}

/// Sends random requests to a cluster with injected faults, and records the responses.
struct Chaos {
    nodes: Vec<TestNode>,
    rng: ChaCha8Rng,
    requests: BTreeMap<TestWrite, RequestLog>,
    /// The distinct kinds of responses so far. A kind is the status code plus the first two words of the error message.
    kinds: BTreeSet<String>,
    next: u64,
}

impl Chaos {
    async fn new(seed: u64) -> Self {
        let nodes = TestNode::cluster(3).await;
        Self { nodes, rng: ChaCha8Rng::seed_from_u64(seed), requests: BTreeMap::new(), kinds: BTreeSet::new(), next: 0 }
    }

    fn below(&mut self, end: usize) -> usize {
        self.rng.next_u32() as usize % end
    }

    /// Generates a new, unique request.
    fn fresh(&mut self) -> (TestWrite, RequestLog) {
        let number = self.next;
        self.next += 1;
        let timeout = ["1ms", "20ms", "200ms", "1s"][self.below(4)];
        let name = (self.below(3) == 0).then(|| format!("client-{number}:1"));
        let new_log = |method, path: &str, body: Value| {
            let body = if body.is_null() { String::new() } else { body.to_string() };
            RequestLog {
                method,
                path: format!("{path}?timeout={timeout}"),
                body,
                idempotency_key: name.clone(),
                responses: Vec::new(),
            }
        };
        if number.is_multiple_of(16) {
            let body = json!({ "id": format!("m{number}"), "addr": format!("127.0.0.1:{}", number + 1) });
            return (TestWrite::AddMember(number), new_log(Method::POST, "/members", body));
        }
        if number.is_multiple_of(4) {
            return (TestWrite::Delete(number), new_log(Method::DELETE, &format!("/kv/d{number}"), Value::Null));
        }
        // Vary the value size to cover small bodies, bodies that need a memory reservation, and large responses.
        let value = format!("{number}:{}", "\u{1}".repeat([1, 5 << 10, 40 << 10][self.below(3)]));
        let mut body = json!({ "key": format!("k{}", self.below(3)), "value": value });
        match self.below(5) {
            0 => body["if_value"] = Value::Null,
            1 => body["if_value"] = json!("what nobody has set"),
            2 => body["value"] = json!("v".repeat(2 << 20)),
            _ => {}
        }
        (TestWrite::Set(number), new_log(Method::POST, "/kv", body))
    }

    /// Sends a few concurrent requests to random nodes. Some of the requests are retries.
    async fn send_batch(&mut self) {
        let mut batch = Vec::new();
        for _ in 0..4 {
            let known: Vec<_> = self.requests.keys().cloned().collect();
            let write = if !known.is_empty() && self.below(4) == 0 {
                known[self.below(known.len())].clone() // retry an earlier write; without an idempotency key, it may be applied twice
            } else {
                let (write, log) = self.fresh();
                if let TestWrite::Delete(number) = write {
                    let body = json!({ "key": format!("d{number}"), "value": "x" }).to_string();
                    self.nodes[0].request(Method::POST, "/kv?timeout=2s", &body, None).await;
                }
                self.requests.insert(write.clone(), log);
                write
            };
            if !batch.iter().any(|(other, _)| *other == write) {
                batch.push((write, self.below(self.nodes.len())));
            }
        }
        let ask = batch.iter().map(|(write, at)| {
            let RequestLog { method, path, body, idempotency_key, .. } = &self.requests[write];
            self.nodes[*at].request(method.clone(), path, body, idempotency_key.as_deref())
        });
        let answers = join_all(ask).await;
        for ((write, _), answer) in batch.into_iter().zip(answers) {
            if let Some(answer) = &answer {
                self.record_kind(answer);
            }
            self.requests.get_mut(&write).unwrap().responses.push(answer);
        }
    }

    /// Sends a POST request to node `at`. The response is counted in `kinds` but not checked.
    async fn send_untracked(&mut self, at: usize, path: &str, body: &str) {
        let answer = self.nodes[at].request(Method::POST, path, body, None).await.expect("an answer");
        self.record_kind(&answer);
    }

    /// Provokes the "out of memory" and "too large" errors, which random requests do not always hit.
    async fn trigger_memory_errors(&mut self) {
        let set = |value: &str, more: Value| {
            let mut body = json!({ "key": "large", "value": value });
            body.as_object_mut().unwrap().extend(more.as_object().cloned().unwrap_or_default());
            body.to_string()
        };
        let number = self.next;
        self.next += 1;
        let large = format!("{number}:{}", "\u{1}".repeat(40 << 10));
        self.nodes[0].request_until_ok(Method::GET, "/kv", "").await;
        let answers = self.nodes[0].exhaust(Memory::Answers);
        // This write is applied even though no memory is free for responses. Its response must therefore not report a failure.
        let method = Method::POST;
        let path = "/kv?timeout=5s".to_owned();
        let body = set(&large, Value::Null);
        let responses = vec![self.nodes[0].request(method.clone(), &path, &body, None).await];
        self.requests
            .insert(TestWrite::Set(number), RequestLog { method, path, body, idempotency_key: None, responses });
        self.send_untracked(0, "/kv", &set("other", json!({ "if_value": null }))).await;
        drop(answers);
        self.send_untracked(0, "/kv", &set("other", json!({ "if_value": null }))).await;
        let bodies = self.nodes[0].exhaust(Memory::Bodies);
        self.send_untracked(0, "/kv", &set(&large, Value::Null)).await;
        drop(bodies);
        self.send_untracked(0, "/kv", &set(&"v".repeat(2 << 20), Value::Null)).await;
    }

    fn record_kind(&mut self, answer: &Response) {
        let body: Value = serde_json::from_slice(&answer.body).unwrap();
        let error = body["error"].as_str().unwrap_or_default();
        let omitted = if body["omitted"] == json!(true) { ", omitted" } else { "" };
        let words: Vec<_> = error.split([' ', ':']).take(2).collect();
        self.kinds.insert(format!("{} {}{omitted}", answer.status.as_u16(), words.join(" ")));
    }

    /// Checks that all recorded responses are consistent with `history`.
    fn check(&self, history: &History) {
        for (write, log) in &self.requests {
            let RequestLog { path, idempotency_key, responses, .. } = log;
            let received = responses.iter().flatten();
            let times = history.count(write);
            let bodies: Vec<_> =
                received.clone().map(|answer| String::from_utf8_lossy(&answer.body).into_owned()).collect();
            let bodies = bodies.iter().map(|body| body.chars().take(200).collect::<String>()).collect::<Vec<_>>();
            let about = format!(
                "{write:?} by {} {path} ({idempotency_key:?}) is {times} times in the history; answers: {bodies:#?}",
                log.method
            );
            if received.clone().count() == responses.len() && received.clone().all(is_rejected) {
                assert_eq!(times, 0, "refused, and done: {about}");
            }
            let is_deletion_of_nothing = matches!(write, TestWrite::Delete(_));
            if received.clone().any(is_acknowledged) && !is_deletion_of_nothing {
                assert!(times > 0, "acknowledged, and not done: {about}");
            }
            if idempotency_key.is_some() || responses.len() == 1 {
                assert!(times <= 1, "done more than once: {about}");
            }
        }
    }
}

/// Runs all `futures` concurrently and returns their outputs.
async fn join_all<F: Future>(futures: impl Iterator<Item = F>) -> Vec<F::Output> {
    let mut futures: Vec<_> = futures.map(|future| (Box::pin(future), None)).collect();
    std::future::poll_fn(|context| {
        for (future, output) in futures.iter_mut().filter(|(_, output)| output.is_none()) {
            if let std::task::Poll::Ready(ready) = future.as_mut().poll(context) {
                *output = Some(ready);
            }
        }
        if futures.iter().all(|(_, output)| output.is_some()) {
            std::task::Poll::Ready(())
        } else {
            std::task::Poll::Pending
        }
    })
    .await;
    futures.into_iter().filter_map(|(_, output)| output).collect()
}

#[tokio::test]
async fn api_serves_all_kinds_of_request() {
    let nodes = TestNode::cluster(3).await;
    for node in &nodes {
        node.handle.until(|machine| machine.state().is_switched().then_some(())).await.unwrap();
    }
    for node in &nodes {
        let call = async |method, path: &str, body: Value| {
            let body = if body.is_null() { String::new() } else { body.to_string() };
            let answer = node.request(method, path, &body, None).await.expect("an answer");
            (answer.status.as_u16(), serde_json::from_slice::<Value>(&answer.body).unwrap_or_default())
        };
        let get = async |path: &str| call(Method::GET, path, Value::Null).await;
        let (_, plain) = call(Method::POST, "/kv", json!({ "key": "a", "value": "1" })).await;
        let (_, leased) = call(Method::POST, "/kv", json!({ "key": "b", "value": "2", "ttl": "1h" })).await;
        assert!(plain["version"].is_u64() && leased["lease"].is_string(), "{plain} {leased}");
        assert_eq!(get("/kv/a").await, (200, plain.clone()));
        assert_eq!(get("/kv/b").await, (200, leased.clone()));
        assert_eq!(get("/kv/b?consistency=stale").await, (200, leased.clone()));
        assert_eq!(get("/kv").await.1["items"], json!([plain, leased]));
        assert_eq!((get("/kv/c").await.0, get("/snapshot").await.0, get("/members").await.0), (404, 200, 200));
        let (status, failed) = call(Method::POST, "/kv", json!({ "key": "a", "value": "3", "if_value": "0" })).await;
        assert_eq!((status, &failed["value"]), (412, &json!("1")));
        assert_eq!(call(Method::DELETE, "/kv?prefix=a", Value::Null).await.1["deleted"], 1);
    }
    nodes[0].stop.cancel();
    assert!(
        nodes[0].api.0.machine.handle.until(|_| None::<()>).await.is_err(),
        "the API notices the end of the driver"
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn rejected_writes_never_take_effect() {
    const SEED: u64 = 9_002;
    let mut chaos = Chaos::new(SEED).await;
    let ids: Vec<_> = chaos.nodes.iter().map(|node| node.id).collect();
    for _ in 0..30 {
        let mut held = Vec::new();
        for at in 0..3 {
            for memory in [Memory::Answers, Memory::Bodies] {
                if chaos.below(3) == 0 {
                    held.extend(chaos.nodes[at].exhaust(memory));
                }
            }
        }
        let isolated = (chaos.below(4) == 0).then(|| chaos.below(3));
        for (at, node) in chaos.nodes.iter().enumerate() {
            let can_reach = |other: usize| Some(at) != isolated && Some(other) != isolated;
            node.cut((0..3).filter(|other| *other != at && !can_reach(*other)).map(|other| ids[other]));
        }
        if chaos.below(6) == 0 {
            let at = chaos.below(3);
            let to = chaos.below(3);
            let body = json!({ "to": ids[to].as_str() }).to_string();
            chaos.nodes[at].request(Method::POST, "/leader?timeout=200ms", &body, None).await;
        }
        chaos.send_batch().await;
    }
    for node in &chaos.nodes {
        node.cut([]);
    }

    chaos.trigger_memory_errors().await;

    // Overload a node, so that it rejects requests.
    let overloaded = &chaos.nodes[0];
    overloaded.cut([ids[1], ids[2]]);
    wait_until(overloaded, |machine| machine.raft().leader().is_none()).await;
    chaos.send_untracked(0, "/kv?timeout=1ms", &json!({ "key": "a", "value": "1" }).to_string()).await;
    let overloaded = &chaos.nodes[0];
    for number in 0..MAX_REQUESTS as u64 {
        let id = RequestId(u64::MAX - number);
        let command = Command { id, ask: Ask::Version, timeout: Duration::from_secs(2) };
        overloaded.handle.request(command).await.unwrap();
    }
    chaos.send_batch().await;
    chaos.send_batch().await;
    chaos.nodes[0].cut([]);

    // Provoke more rejections: halt one node as if its disk were full, and stop another node during a batch.
    chaos.nodes[1].halted.set("no space".to_owned()).unwrap();
    chaos.send_batch().await;
    chaos.send_batch().await;
    let leader = chaos.nodes[2].request_until_ok(Method::GET, "/kv", "").await;
    assert!(leader["items"].is_array());
    let stop = chaos.nodes[2].stop.clone();
    let subscribers = chaos.nodes[2].subscribers.clone();
    let stopping = async {
        tokio::task::yield_now().await;
        stop.cancel();
        subscribers.give_up();
    };
    tokio::join!(chaos.send_batch(), stopping);
    chaos.send_batch().await;

    let mut history = History::default();
    for node in &chaos.nodes[..2] {
        node.request_until_ok(Method::GET, "/status", "").await;
    }
    chaos.nodes[0].request_until_ok(Method::GET, "/kv", "").await;
    history.gather(&chaos.nodes[1]).await;
    history.gather(&chaos.nodes[0]).await;
    let latest = chaos.nodes[0].handle.inspect(|machine| machine.store().version()).await.unwrap();
    assert_eq!(history.changes.keys().copied().collect::<Vec<_>>(), (1..=latest).collect::<Vec<_>>(), "all is known");
    chaos.check(&history);

    let kinds: Vec<_> = chaos.kinds.iter().map(String::as_str).collect();
    for wanted in [
        "200 ",
        "201 ",
        "412 condition failed",
        "412 condition failed, omitted",
        "413 a value",
        "503 no leader",
        "503 overloaded",
        "503 no space",
        "504 outcome unknown",
    ] {
        assert!(kinds.contains(&wanted), "no {wanted} among {kinds:?}");
    }
}

async fn wait_until(node: &TestNode, condition: impl Fn(&StoreNode) -> bool + Clone + Send + 'static) {
    let waiting = tokio::time::timeout(TIMEOUT, async {
        while !node.handle.inspect(condition.clone()).await.unwrap() {
            tokio::task::yield_now().await;
        }
    });
    waiting.await.expect("it comes about in time");
}
