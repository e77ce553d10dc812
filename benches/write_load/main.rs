//! Load generator of the benchmarks: writes values of one size to 10,000 keys. Each client has one write in flight. The same loop runs
//! against every kind of server, and each protocol does the least work that its server accepts, because both share the processors.
//!
//! `write_load SERVER ADDR CLIENTS SECONDS VALUE_BYTES` prints four tab-separated numbers: writes per second, then the median, 99th
//! percentile and maximum write latency in microseconds. The exit code is 1 if a write fails.
//!
//! Each client has its own connection, except with `etcd-shared` and `etcd-read`, where all clients share one. The kinds with `read` make
//! linearizable reads of those keys. The module `bulk` has further commands for etcd's API.
//!
//! If `LOAD_CERTS` names a directory with `ca.crt`, `client.crt` and `client.key`, gRPC runs over TLS. If `LOAD_PIDS` lists the
//! processes of the servers, two more numbers follow: their processor time per call, and that of this program, in microseconds.
//!
//! With `LOAD_CALLS`, it makes exactly that many calls and prints nothing. SECONDS is then a time limit.

#![expect(clippy::disallowed_methods, reason = "a benchmark reads the real clock")]

mod bulk;
mod floor;
mod grpc;
mod processor;
mod socket;
mod text;

use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::error::Error;
use std::io::{self, Write as _};
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::{JoinSet, LocalSet};

use crate::grpc::{Etcd, PUT, RANGE};
use crate::socket::{Connector, Socket};
use crate::text::Text;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const USAGE: &str = "usage: write_load replica[-read]|raft[-read]|etcd|etcd-shared|etcd-read|etcd-read-each|redis|redis-wait \
    ADDR CLIENTS SECONDS VALUE_BYTES, or watch ADDR CONNECTIONS WATCHERS_EACH VALUE_BYTES, or fill|list ADDR KEYS VALUE_BYTES, \
    or floor ADDR VALUE_BYTES";
const KEYS: u64 = 10_000;
/// Initial period whose writes are not counted, because the connections are new. Capped at half of the benchmark's duration.
const WARM_UP: Duration = Duration::from_secs(1);
/// Time that a connection may take to open, and the last writes after the end of the benchmark.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The client's side of one connection, without I/O.
trait Protocol {
    /// Appends a write to `out`, and returns its id. Returns `None` if flow control blocks the write.
    fn request(&mut self, key: &str, value: &str, out: &mut Vec<u8>) -> Result<Option<u32>>;

    /// Parses the first message of `input`, and appends any reply to `out`. Returns `None` if the message is incomplete.
    fn parse(&mut self, input: &[u8], out: &mut Vec<u8>) -> Result<Option<Message>>;
}

struct Message {
    len: usize,
    /// Id of the write that this message acknowledges.
    acknowledges: Option<u32>,
}

/// The state that all connections share.
struct Load {
    value: String,
    measured: Range<Instant>,
    next_key: u64,
    /// The calls that may still begin.
    calls_left: usize,
    nanos: Histogram<u64>,
}

fn protocol(server: &str, scheme: &'static str, addr: &str) -> Result<Box<dyn Protocol>> {
    Ok(match server {
        "replica" => Box::new(Text::Replica(addr.to_owned())),
        "raft" => Box::new(Text::Raft(addr.to_owned())),
        "raft-read" => Box::new(Text::Read("/kv/", addr.to_owned())),
        "replica-read" => Box::new(Text::Read("/key/", addr.to_owned())),
        "redis" => Box::new(Text::Redis),
        "redis-wait" => Box::new(Text::RedisWait),
        "etcd" | "etcd-shared" => Box::new(Etcd::new(scheme, addr, PUT)),
        "etcd-read" | "etcd-read-each" => Box::new(Etcd::new(scheme, addr, RANGE)),
        _ => return Err(USAGE.into()),
    })
}

/// Runs `clients` clients on one connection, until the measurement ends and their last writes are acknowledged.
async fn connection(
    mut stream: Socket,
    mut protocol: Box<dyn Protocol>,
    clients: usize,
    load: Rc<RefCell<Load>>,
) -> Result<()> {
    // Both collections hold the times at which the clients began their writes.
    let mut unsent = VecDeque::from(vec![Instant::now(); clients]);
    let mut in_flight = HashMap::new();
    let mut input = Vec::with_capacity(4096 + 128 * clients);
    let mut out = Vec::new();
    while !(unsent.is_empty() && in_flight.is_empty()) {
        while let Some(&began) = unsent.front() {
            let mut load = load.borrow_mut();
            let Some(id) = protocol.request(&format!("bench-{}", load.next_key), &load.value, &mut out)? else { break };
            load.next_key = (load.next_key + 1) % KEYS;
            in_flight.insert(id, began);
            unsent.pop_front();
        }
        stream.write_all(&out).await?;
        stream.flush().await?;
        out.clear();
        if stream.read_buf(&mut input).await? == 0 {
            return Err("the server closed the connection".into());
        }
        let now = Instant::now();
        let mut load = load.borrow_mut();
        let mut parsed = 0;
        while let Some(message) = protocol.parse(&input[parsed..], &mut out)? {
            parsed += message.len;
            let Some(id) = message.acknowledges else { continue };
            let began = in_flight.remove(&id).ok_or("the server acknowledged an unknown write")?;
            if load.measured.contains(&now) {
                load.nanos.saturating_record((now - began).as_nanos() as u64);
            }
            if now < load.measured.end && load.calls_left > 0 {
                load.calls_left -= 1;
                unsent.push_back(now);
            }
        }
        input.drain(..parsed);
    }
    Ok(())
}

async fn run(server: &str, addr: &str, clients: usize, seconds: f64, size: usize) -> Result<()> {
    let duration = Duration::try_from_secs_f64(seconds)?;
    let (connections, clients_each) =
        if matches!(server, "etcd-shared" | "etcd-read") { (1, clients) } else { (clients, 1) };
    let connector = Connector::from_env()?;
    let mut opened = Vec::new();
    for _ in 0..connections {
        let protocol = protocol(server, connector.scheme(), addr)?;
        opened.push((protocol, tokio::time::timeout(TIMEOUT, connector.connect(addr)).await??));
    }
    let calls: Option<usize> = std::env::var("LOAD_CALLS").ok().map(|calls| calls.parse()).transpose()?;
    let start = Instant::now() + WARM_UP.min(duration / 2);
    let load = Rc::new(RefCell::new(Load {
        value: "x".repeat(size),
        measured: start..start + duration,
        next_key: 0,
        calls_left: calls.unwrap_or(usize::MAX).checked_sub(clients).ok_or("LOAD_CALLS is less than CLIENTS")?,
        nanos: Histogram::new_with_bounds(1000, 60_000_000_000, 3)?,
    }));
    let mut running = JoinSet::new();
    for (protocol, stream) in opened {
        running.spawn_local(connection(stream, protocol, clients_each, Rc::clone(&load)));
    }
    let mut processor_times = Vec::new();
    if let Ok(pids) = std::env::var("LOAD_PIDS") {
        let measured = load.borrow().measured.clone();
        let (servers, own) =
            tokio::join!(processor::time_during(&pids, &measured), processor::time_during("self", &measured));
        processor_times = vec![servers?, own?];
    }
    let deadline = (start + duration + TIMEOUT).into();
    while let Some(result) = tokio::time::timeout_at(deadline, running.join_next()).await? {
        result??;
    }
    if calls.is_some() {
        return if load.borrow().calls_left == 0 { Ok(()) } else { Err("the calls did not end in time".into()) };
    }
    let nanos = &load.borrow().nanos;
    let micros = |quantile| nanos.value_at_quantile(quantile) as f64 / 1000.0;
    let per_second = nanos.len() as f64 / seconds;
    write!(io::stdout(), "{per_second:.0}\t{:.1}\t{:.1}\t{:.1}", micros(0.5), micros(0.99), micros(1.0))?;
    for time in processor_times {
        write!(io::stdout(), "\t{:.1}", time.as_micros() as f64 / nanos.len() as f64)?;
    }
    Ok(writeln!(io::stdout())?)
}

fn main() -> Result<()> {
    // `cargo bench` adds --bench.
    let args: Vec<String> = std::env::args().skip(1).filter(|arg| arg != "--bench").collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["watch", addr, connections, each, size] => {
            bulk::watch(addr, connections.parse()?, each.parse()?, size.parse()?)
        }
        ["fill", addr, keys, size] => bulk::fill(addr, keys.parse()?, size.parse()?),
        ["list", addr, keys, size] => bulk::list(addr, keys.parse()?, size.parse()?),
        ["floor", addr, size] => LocalSet::new().block_on(&runtime, floor::serve(addr, size.parse()?)),
        [server, addr, clients, seconds, size] => {
            LocalSet::new().block_on(&runtime, run(server, addr, clients.parse()?, seconds.parse()?, size.parse()?))
        }
        _ => Err(USAGE.into()),
    }
}
