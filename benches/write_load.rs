//! Load generator for `benches/replica.sh` and `benches/etcd.sh`: writes values of one size. Each client has one connection and one request
//! in flight. The same client loop runs against every kind of server, so its overhead is the same.
//!
//! `write_load SERVER ADDR CLIENTS SECONDS VALUE_BYTES` prints four tab-separated numbers: writes per second, then the median, 99th
//! percentile and maximum write latency in microseconds. The exit code is 1 if a write fails.

use std::cell::RefCell;
use std::error::Error;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hdrhistogram::Histogram;
use netbelt::http::loader::Connection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::LocalSet;
use tokio::time::Instant;

const USAGE: &str = "usage: write_load replica|raft|etcd|redis|redis-wait ADDR CLIENTS SECONDS VALUE_BYTES";
const KEYS: u64 = 10_000;
/// Initial period whose writes are not counted, because connections are still being opened. Capped at half of the benchmark's duration.
const WARM_UP: Duration = Duration::from_secs(1);
/// Request timeout, far above the latency of the slowest successful write.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
enum Server {
    /// `PUT /key/KEY` of replica-node.
    Replica,
    /// `POST /kv` of raft-node.
    Raft,
    /// `POST /v3/kv/put`, the JSON gateway of etcd.
    Etcd,
    /// The Redis command `SET`, followed by `WAIT 1` if `wait` is true.
    Redis { wait: bool },
}

impl Server {
    fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "replica" => Self::Replica,
            "raft" => Self::Raft,
            "etcd" => Self::Etcd,
            "redis" => Self::Redis { wait: false },
            "redis-wait" => Self::Redis { wait: true },
            _ => return None,
        })
    }
}

enum Client {
    Http { connection: Connection, server: Server },
    Redis { stream: TcpStream, request: Vec<u8>, answer: Vec<u8>, wait: bool },
}

impl Client {
    async fn open(server: Server, addr: &str) -> Result<Self, Box<dyn Error>> {
        if let Server::Redis { wait } = server {
            let stream = TcpStream::connect(addr).await?;
            stream.set_nodelay(true)?;
            return Ok(Self::Redis { stream, request: Vec::new(), answer: Vec::new(), wait });
        }
        let connection = Connection::open(addr, "the server", TIMEOUT).await?;
        Ok(Self::Http { connection, server })
    }

    /// Writes `value` to `key`. For etcd, `value` must already be base64-encoded.
    async fn write(&mut self, key: u64, value: &str, now: Instant) -> Result<(), Box<dyn Error>> {
        let key = format!("bench-{key}");
        match self {
            Self::Http { connection, server } => {
                let answer = match server {
                    Server::Replica => {
                        let body = format!("\"{value}\"");
                        connection.put(&format!("/key/{key}"), body.as_bytes(), now).await?
                    }
                    Server::Etcd => {
                        let body = format!(r#"{{"key":"{}","value":"{value}"}}"#, BASE64_STANDARD.encode(key));
                        connection.post("/v3/kv/put", body.as_bytes(), now).await?
                    }
                    _ => {
                        let body = format!(r#"{{"key":"{key}","value":"{value}"}}"#);
                        connection.post("/kv", body.as_bytes(), now).await?
                    }
                };
                if answer.status != 200 {
                    return Err(format!("{} {}", answer.status, String::from_utf8_lossy(answer.body)).into());
                }
            }
            Self::Redis { stream, request, answer, wait } => {
                request.clear();
                let set = format!("*3\r\n$3\r\nSET\r\n${}\r\n{key}\r\n${}\r\n{value}\r\n", key.len(), value.len());
                request.extend_from_slice(set.as_bytes());
                if *wait {
                    request.extend_from_slice(b"*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$4\r\n5000\r\n");
                }
                stream.write_all(request).await?;
                let expected: &[u8] = if *wait { b"+OK\r\n:1\r\n" } else { b"+OK\r\n" };
                answer.clear();
                while answer.len() < expected.len() {
                    if stream.read_buf(answer).await? == 0 {
                        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
                    }
                }
                if answer != expected {
                    return Err(String::from_utf8_lossy(answer).into_owned().into());
                }
            }
        }
        Ok(())
    }
}

async fn load(server: Server, addr: &str, clients: u64, seconds: f64, size: usize) -> Result<(), Box<dyn Error>> {
    let duration = Duration::from_secs_f64(seconds);
    let measure_from = Instant::now() + WARM_UP.min(duration / 2);
    let end = measure_from + duration;
    let times = Rc::new(RefCell::new(Histogram::<u64>::new_with_bounds(1000, 60_000_000_000, 3)?));
    let mut value = "x".repeat(size);
    if matches!(server, Server::Etcd) {
        value = BASE64_STANDARD.encode(value);
    }
    let tasks = LocalSet::new();
    let mut running = Vec::new();
    for number in 0..clients {
        let (addr, value, times) = (addr.to_owned(), value.clone(), Rc::clone(&times));
        running.push(tasks.spawn_local(async move {
            let mut client = Client::open(server, &addr).await.map_err(|error| error.to_string())?;
            for key in (0..).map(|write| (number + write * clients) % KEYS) {
                let started = Instant::now();
                if started >= end {
                    break;
                }
                client.write(key, &value, started).await.map_err(|error| error.to_string())?;
                if started >= measure_from {
                    times.borrow_mut().saturating_record(started.elapsed().as_nanos() as u64);
                }
            }
            Ok::<(), String>(())
        }));
    }
    tasks.await;
    for task in running {
        task.await??;
    }
    let times = times.borrow();
    let micros = |quantile| times.value_at_quantile(quantile) as f64 / 1000.0;
    let per_second = times.len() as f64 / seconds;
    let line = format!("{per_second:.0}\t{:.1}\t{:.1}\t{:.1}\n", micros(0.5), micros(0.99), micros(1.0));
    io::Write::write_all(&mut io::stdout(), line.as_bytes())?;
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    // `cargo bench` adds --bench.
    let args: Vec<String> = std::env::args().skip(1).filter(|arg| arg != "--bench").collect();
    let [server, addr, clients, seconds, size] = &args[..] else { return Err(USAGE.into()) };
    let server = Server::parse(server).ok_or(USAGE)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(load(server, addr, clients.parse()?, seconds.parse()?, size.parse()?))
}
