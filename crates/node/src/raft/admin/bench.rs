//! Measures the throughput and latency of writes and reads. The keys are not deleted afterwards.
//!
//! The load is a closed loop: each client has one connection and one request in flight. A stall therefore delays only one request per
//! client, and appears only in the maximum latency. To show stalls of the whole cluster, such as an election or a slow disk, the report
//! includes the longest time without any response.

use std::cell::RefCell;
use std::fmt::Write as _;
use std::rc::Rc;
use std::time::Duration;

use hdrhistogram::Histogram;
use hyper::StatusCode;
use netbelt_client::http::connection::ClientError;
use netbelt_client::request::encoded;
use netbelt_client::{Client, Error, Status};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::loader::Connection;

#[derive(Clone, Debug)]
pub struct Load {
    pub clients: u32,
    /// Share of reads among the requests, from 0 to 1.
    pub reads: f64,
    pub value_bytes: usize,
    pub keys: u32,
    pub prefix: String,
    /// The leader's address, if only the leader is to receive requests.
    pub leader: Option<String>,
}

/// Delay after an error, so that a client does not flood the cluster with requests that fail quickly.
const ERROR_DELAY: Duration = Duration::from_millis(20);

/// The combined measurements of all clients.
#[derive(Default)]
pub struct Tally {
    pub writes: ResponseStats,
    pub reads: ResponseStats,
    pub errors: u64,
    pub first_error: Option<String>,
    /// True if a request was rejected because the store is full, or for its user.
    pub is_rejected: bool,
    measuring: bool,
}

/// Measurements for one kind of request: reads or writes.
pub struct ResponseStats {
    /// Latencies in nanoseconds.
    pub times: Histogram<u64>,
    /// Time of the latest response to any client.
    latest: Instant,
    /// Longest time without a response to any client.
    pub longest_pause: Duration,
}

impl Default for ResponseStats {
    fn default() -> Self {
        // The histogram's unit is the nanosecond. It covers 1 microsecond to 2 minutes, with three significant digits.
        let times = Histogram::new_with_bounds(1000, 120_000_000_000, 3).expect("the bounds are valid");
        Self { times, latest: Instant::now(), longest_pause: Duration::ZERO }
    }
}

impl ResponseStats {
    fn record(&mut self, started: Instant, finished: Instant) {
        self.times.saturating_record(finished.duration_since(started).as_nanos() as u64);
        self.end_pause(finished);
    }

    fn end_pause(&mut self, now: Instant) {
        self.longest_pause = self.longest_pause.max(now.saturating_duration_since(self.latest));
        self.latest = now;
    }
}

impl Tally {
    pub fn measure(&mut self, measuring: bool) {
        self.measuring = measuring;
        for answers in [&mut self.writes, &mut self.reads] {
            if measuring {
                answers.latest = Instant::now();
            } else {
                answers.end_pause(Instant::now());
            }
        }
    }

    pub fn operations(&self) -> u64 {
        self.writes.times.len() + self.reads.times.len()
    }

    fn error(&mut self, error: String) {
        self.errors += u64::from(self.measuring);
        self.first_error.get_or_insert(error);
    }
}

impl Load {
    /// Starts the clients as local tasks, which run until the result is dropped. Fails at once if a node cannot be reached.
    pub async fn start(&self, client: &Client, tally: &Rc<RefCell<Tally>>) -> Result<JoinSet<()>, Error> {
        let nodes = self.leader.clone().map_or_else(|| client.nodes().to_vec(), |leader| vec![leader]);
        for node in &nodes {
            open(client, node).await?;
        }
        let mut clients = JoinSet::new();
        for number in 0..self.clients {
            let value = "x".repeat(self.value_bytes);
            let rng = ChaCha8Rng::seed_from_u64(number.into());
            let one = BenchClient { load: self.clone(), value, rng, tally: Rc::clone(tally) };
            clients.spawn_local(one.run(client.clone(), nodes.clone(), number as usize));
        }
        Ok(clients)
    }
}

async fn open(client: &Client, node: &str) -> Result<Connection, ClientError> {
    Connection::open(node, client.server, client.timeout, client.keyring.as_deref(), client.login.as_ref()).await
}

struct BenchClient {
    load: Load,
    value: String,
    rng: ChaCha8Rng,
    tally: Rc<RefCell<Tally>>,
}

impl BenchClient {
    /// Sends requests until cancelled. After a connection error, a 503 or a 504, connects to the next node.
    async fn run(mut self, client: Client, mut nodes: Vec<String>, mut next: usize) {
        loop {
            let failure = match open(&client, &nodes[next % nodes.len()]).await {
                Ok(mut connection) => self.send_requests(&mut connection).await,
                Err(error) => error.to_string(),
            };
            next += 1;
            self.tally.borrow_mut().error(failure);
            tokio::time::sleep(ERROR_DELAY).await;
            if self.load.leader.is_some()
                && let Some(Status { leader_addr: Some(addr), .. }) =
                    Status::with_newest_leader(&client.statuses().await)
            {
                nodes = vec![addr.clone()]; // the leader may have changed
            }
        }
    }

    /// Sends requests until the node fails, and returns the reason. The end time of a request is the start time of the next, which saves a
    /// clock read.
    async fn send_requests(&mut self, connection: &mut Connection) -> String {
        let mut path = String::new();
        let mut body = String::new();
        let in_path = encoded(&self.load.prefix).to_string();
        let quoted = serde_json::Value::from(&*self.load.prefix).to_string();
        let in_body = &quoted[1..quoted.len() - 1];
        let mut started = Instant::now();
        loop {
            let key = self.rng.next_u64() % u64::from(self.load.keys);
            let is_read = (self.rng.next_u32() as f64) < self.load.reads * f64::from(u32::MAX);
            let result = if is_read {
                path.clear();
                let _ = write!(path, "/kv/{in_path}{key}"); // writing to a `String` cannot fail
                connection.get(&path, started).await
            } else {
                body.clear();
                let _ = write!(body, r#"{{"key":"{in_body}{key}","value":"{}"}}"#, self.value);
                connection.post("/kv", body.as_bytes(), started).await
            };
            let answer = match result {
                Ok(answer) => answer,
                Err(error) => return error.to_string(),
            };
            let finished = Instant::now();
            let good = answer.status == StatusCode::OK || (is_read && answer.status == StatusCode::NOT_FOUND);
            if !good {
                let error = format!("{}: {}", answer.status, String::from_utf8_lossy(answer.body).trim_end());
                if matches!(answer.status, 503 | 504) {
                    return error;
                }
                self.tally.borrow_mut().is_rejected |= matches!(answer.status, 401 | 403 | 507);
                self.tally.borrow_mut().error(error);
                tokio::time::sleep(ERROR_DELAY).await;
                started = Instant::now();
                continue;
            }
            let mut tally = self.tally.borrow_mut();
            if tally.measuring {
                let answers = if is_read { &mut tally.reads } else { &mut tally.writes };
                answers.record(started, finished);
            }
            started = finished;
        }
    }
}
