//! The load generator of `benches/dht.sh`, and the servers that are compared with `dht-node`.
//!
//! Three commands start servers and print their ports. `load echo BYTES` only sends fixed responses in batches. `load mainline NODE..` runs
//! a node of the `mainline` crate. `load neighbours` runs sixteen nodes, which fill the routing table of the node under test. The other
//! commands put load on a local node and print one line of JSON:
//!
//! - `load find PORT PID SECONDS` waits until the node knows eight contacts, then measures `find_node` responses per CPU second.
//! - `load answers PORT PID SECONDS` does the same without waiting. `load put PORT PID SECONDS` measures puts of signed items.
//! - `load flood PORT SECONDS RATE` sends `RATE` puts per second, all with invalid tokens, and measures the ping latency.
//! - `load fill ADDR COUNT` stores `COUNT` values, each from a different source address.

use std::error::Error;
use std::io::{IoSlice, IoSliceMut, Write, stdout};
use std::net::{Ipv4Addr, SocketAddrV4, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use mainline::{Dht, SigningKey};
use nix::errno::Errno;
use nix::libc::{in_addr, in_pktinfo};
use nix::sys::socket::{
    ControlMessage, MsgFlags, MultiHeaders, SockaddrIn, recvmmsg, sendmmsg, sendmsg, setsockopt, sockopt,
};
use serde_json::json;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// Maximum number of datagrams per system call.
const BATCH: usize = 64;
/// Maximum number of queries in flight.
const WINDOW: usize = 512;
const WARM_UP: Duration = Duration::from_millis(500);
/// Time after which a query without a response counts as lost.
const LOST: Duration = Duration::from_millis(200);

fn main() -> Result<()> {
    let args: Vec<_> = env::args().skip(1).collect();
    let args: Vec<_> = args.iter().map(String::as_str).collect();
    match args[..] {
        ["echo", bytes] => echo(bytes.parse()?),
        ["mainline", ref others @ ..] => mainline(others),
        ["neighbours"] => neighbours(),
        ["answers", port, pid, seconds] => load(port.parse()?, pid, seconds.parse()?, find_node),
        ["find", port, pid, seconds] => {
            knows_eight(port.parse()?)?;
            load(port.parse()?, pid, seconds.parse()?, |number, out| find_node(number, out))
        }
        ["put", port, pid, seconds] => {
            let mut puts = Puts::new(port.parse()?)?;
            load(port.parse()?, pid, seconds.parse()?, |number, out| puts.next(number, out))
        }
        ["flood", port, seconds, rate] => flood(port.parse()?, seconds.parse()?, rate.parse()?),
        ["fill", node, count] => fill(node.parse()?, count.parse()?),
        _ => Err("see the top of load.rs".into()),
    }
}

/// A socket that sends and receives in batches.
struct Socket {
    socket: UdpSocket,
    buffers: Vec<[u8; 2048]>,
}

impl Socket {
    fn bind() -> Result<Self> {
        Self::bind_at(Ipv4Addr::LOCALHOST)
    }

    fn bind_at(addr: Ipv4Addr) -> Result<Self> {
        let socket = UdpSocket::bind((addr, 0))?;
        let _ = setsockopt(&socket, sockopt::RcvBufForce, &(16 << 20));
        socket.set_nonblocking(true)?;
        Ok(Self { socket, buffers: vec![[0; 2048]; BATCH] })
    }

    fn port(&self) -> Result<u16> {
        Ok(self.socket.local_addr()?.port())
    }

    /// Receives up to `BATCH` datagrams without blocking, and calls `each` for each datagram. Returns their number.
    fn receive(&mut self, mut each: impl FnMut(&[u8], SockaddrIn)) -> Result<usize> {
        let mut headers = MultiHeaders::<SockaddrIn>::preallocate(BATCH, None);
        let mut slices: Vec<_> = self.buffers.iter_mut().map(|buffer| [IoSliceMut::new(buffer)]).collect();
        let received = recvmmsg(self.socket.as_raw_fd(), &mut headers, slices.iter_mut(), MsgFlags::MSG_DONTWAIT, None);
        match received {
            Ok(received) => {
                Ok(received.map(|one| each(one.iovs().next().unwrap_or(&[]), one.address.unwrap())).count())
            }
            Err(Errno::EAGAIN | Errno::ECONNREFUSED) => Ok(0),
            Err(error) => Err(error.into()),
        }
    }

    fn send<'a>(&self, datagrams: &[&'a [u8]], to: &[Option<SockaddrIn>]) -> Result<usize> {
        let slices: Vec<_> = datagrams.iter().map(|bytes| [IoSlice::new(bytes)]).collect();
        let mut headers = MultiHeaders::<SockaddrIn>::preallocate(slices.len(), None);
        let nothing_else: [ControlMessage<'_>; 0] = [];
        let flags = MsgFlags::MSG_DONTWAIT;
        match sendmmsg(self.socket.as_raw_fd(), &mut headers, &slices, to, nothing_else, flags) {
            Ok(sent) => Ok(sent.count()),
            Err(Errno::EAGAIN | Errno::ECONNREFUSED) => Ok(0),
            Err(error) => Err(error.into()),
        }
    }

    /// Blocks until a datagram arrives or `at_most` has passed.
    fn wait(&self, at_most: Duration) -> Result<()> {
        self.socket.set_nonblocking(false)?;
        self.socket.set_read_timeout(Some(at_most))?;
        let _ = self.socket.peek_from(&mut [0]);
        Ok(self.socket.set_nonblocking(true)?)
    }
}

fn at(port: u16) -> SockaddrIn {
    SocketAddrV4::new(Ipv4Addr::LOCALHOST, port).into()
}

/// Responds to every datagram with a fixed payload of length `bytes`. No real DHT node can exceed the throughput of this server.
fn echo(bytes: usize) -> Result<()> {
    let mut socket = Socket::bind()?;
    say(&json!({ "port": socket.port()? }))?;
    let answer = vec![b'x'; bytes];
    let mut to = Vec::with_capacity(BATCH);
    loop {
        to.clear();
        if socket.receive(|_, from| to.push(Some(from)))? == 0 {
            socket.wait(Duration::from_secs(1))?;
            continue;
        }
        socket.send(&vec![&answer[..]; to.len()], &to)?;
    }
}

#[expect(deprecated, reason = "the replacement needs a runtime")]
fn mainline(bootstrap: &[&str]) -> Result<()> {
    let dht = Dht::builder().server_mode().bind_address(Ipv4Addr::LOCALHOST).port(0).bootstrap(bootstrap).build()?;
    say(&json!({ "port": dht.info().local_addr().port() }))?;
    loop {
        thread::park();
    }
}

fn say(what: &serde_json::Value) -> Result<()> {
    writeln!(stdout(), "{what}")?;
    Ok(stdout().flush()?)
}

/// Appends a DHT query to `out`. `args` holds the bencoded arguments other than the sender's node id.
fn query(transaction: u32, method: &str, id: &[u8; 20], args: &[u8], read_only: bool, out: &mut Vec<u8>) {
    out.extend_from_slice(b"d1:ad2:id20:");
    out.extend_from_slice(id);
    out.extend_from_slice(args);
    let ro = if read_only { "2:roi1e" } else { "" };
    out.extend_from_slice(format!("e1:q{}:{method}{ro}1:t4:", method.len()).as_bytes());
    out.extend_from_slice(&transaction.to_be_bytes());
    out.extend_from_slice(b"1:v4:LOAD1:y1:qe");
}

/// Derives a pseudo-random id from `number`.
fn id(number: u64) -> [u8; 20] {
    let mut id = [0; 20];
    let mut state = number;
    for chunk in id.chunks_mut(8) {
        // splitmix64 (Steele, Lea and Flood 2014)
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        chunk.copy_from_slice(&(mixed ^ (mixed >> 31)).to_be_bytes()[..chunk.len()]);
    }
    id
}

fn find_node(number: u64, out: &mut Vec<u8>) {
    let target = [&b"6:target20:"[..], &id(number)].concat();
    query(number as u32, "find_node", &id(0), &target, true, out);
}

/// Returns the bencoded string that follows the first occurrence of `key` in `message`.
fn string<'a>(message: &'a [u8], key: &[u8]) -> Option<&'a [u8]> {
    let start = message.windows(key.len()).position(|window| window == key)? + key.len();
    let colon = message[start..].iter().position(|byte| *byte == b':')? + start;
    let length: usize = std::str::from_utf8(&message[start..colon]).ok()?.parse().ok()?;
    message.get(colon + 1..colon + 1 + length)
}

/// Runs sixteen DHT nodes that respond to every query. They fill the routing table of the node under test.
fn neighbours() -> Result<()> {
    let mut sockets = (0..16).map(|_| Socket::bind()).collect::<Result<Vec<_>>>()?;
    let ports = sockets.iter().map(Socket::port).collect::<Result<Vec<_>>>()?;
    say(&json!({ "ports": ports }))?;
    thread::scope(|scope| {
        for (number, socket) in sockets.iter_mut().enumerate() {
            scope.spawn(move || -> std::result::Result<(), String> {
                answer(socket, &id(number as u64 + 1)).map_err(|error| error.to_string())
            });
        }
    });
    Ok(())
}

fn answer(socket: &mut Socket, id: &[u8; 20]) -> Result<()> {
    loop {
        socket.wait(Duration::from_secs(1))?;
        let mut asked = Vec::new();
        socket.receive(|message, from| asked.extend(string(message, b"1:t").map(|t| (t.to_vec(), from))))?;
        for (t, from) in asked {
            let t = [format!("1:t{}:", t.len()).as_bytes(), &t].concat();
            let answer = [&b"d1:rd2:id20:"[..], id, b"5:nodes0:e", &t, b"1:y1:re"].concat();
            socket.send(&[&answer], &[Some(from)])?;
        }
    }
}

/// Waits until the node at `port` lists eight contacts in a `find_node` response.
fn knows_eight(port: u16) -> Result<()> {
    let mut socket = Socket::bind()?;
    let deadline = Instant::now() + Duration::from_secs(60);
    for number in 0.. {
        let mut ask = Vec::new();
        find_node(number, &mut ask);
        socket.send(&[&ask], &[Some(at(port))])?;
        socket.wait(LOST)?;
        let mut tells = false;
        socket.receive(|message, _| tells |= string(message, b"5:nodes").is_some_and(|nodes| nodes.len() >= 8 * 26))?;
        if tells {
            return Ok(());
        }
        if Instant::now() > deadline {
            break;
        }
    }
    Err("it does not tell of eight nodes".into())
}

/// Returns the CPU time of a process in nanoseconds, summed over `/proc/PID/task/TID/schedstat`.
fn processor(pid: &str) -> Result<u64> {
    let mut sum = 0;
    for task in fs::read_dir(format!("/proc/{pid}/task"))? {
        let stat = fs::read_to_string(task?.path().join("schedstat"))?;
        sum += stat.split(' ').next().ok_or("an empty schedstat")?.parse::<u64>()?;
    }
    Ok(sum)
}

/// Keeps `WINDOW` queries in flight for `seconds`, and prints the rate of successful responses.
fn load(port: u16, pid: &str, seconds: f64, mut write: impl FnMut(u64, &mut Vec<u8>)) -> Result<()> {
    let mut socket = Socket::bind()?;
    let mut number = 0;
    let mut open = 0;
    let mut heard = Instant::now();
    let mut answers = 0_u64;
    let mut errors = 0_u64;
    let mut asked_bytes = 0;
    let mut answer_bytes = 0;
    let mut queries = vec![Vec::new(); BATCH];
    let begun = Instant::now();
    let mut measured: Option<(Instant, u64)> = None;
    loop {
        if measured.is_none() && begun.elapsed() > WARM_UP {
            measured = Some((Instant::now(), processor(pid)?));
            (answers, errors) = (0, 0);
        }
        if let Some((since, before)) = measured
            && since.elapsed().as_secs_f64() >= seconds
        {
            let used = (processor(pid)? - before) as f64 / 1e9;
            let took = since.elapsed().as_secs_f64();
            return say(&json!({
                "per_processor_second": (answers as f64 / used).round(),
                "per_second": (answers as f64 / took).round(),
                "processor": (used / took * 100.).round() / 100.,
                "errors": errors,
                "query_bytes": asked_bytes,
                "answer_bytes": answer_bytes,
            }));
        }
        if open + BATCH <= WINDOW {
            for query in &mut queries {
                query.clear();
                write(number, query);
                number += 1;
            }
            asked_bytes = queries[0].len();
            let datagrams: Vec<_> = queries.iter().map(Vec::as_slice).collect();
            open += socket.send(&datagrams, &[Some(at(port)); BATCH])?;
        }
        let came = socket.receive(|message, _| {
            if message.starts_with(b"d1:el") {
                errors += 1;
            } else {
                (answers, answer_bytes) = (answers + 1, message.len());
            }
        })?;
        if came > 0 {
            (open, heard) = (open.saturating_sub(came), Instant::now());
        } else if heard.elapsed() > LOST {
            (open, heard) = (0, Instant::now());
        } else if open + BATCH > WINDOW {
            socket.wait(LOST)?;
        }
    }
}

/// Generates puts of signed items. Each put has a higher sequence number than the stored item.
struct Puts {
    key: SigningKey,
    /// The node's write token for each item. The items differ only in their salt.
    tokens: Vec<Vec<u8>>,
}

impl Puts {
    const ITEMS: u64 = 1000;

    fn new(port: u16) -> Result<Self> {
        let key = SigningKey::from_bytes(&[5; 32]);
        Ok(Self { key, tokens: Vec::new() }).and_then(|mut puts| {
            let mut socket = Socket::bind()?;
            for number in 0..Self::ITEMS {
                puts.tokens.push(token(&mut socket, port, &puts.target(number))?);
            }
            Ok(puts)
        })
    }

    fn target(&self, number: u64) -> [u8; 20] {
        let salt = (number % Self::ITEMS).to_string();
        *mainline::MutableItem::target_from_key(self.key.verifying_key().as_bytes(), Some(salt.as_bytes())).as_bytes()
    }

    fn next(&mut self, number: u64, out: &mut Vec<u8>) {
        let salt = (number % Self::ITEMS).to_string();
        let value = [b'v'; 100];
        let item = mainline::MutableItem::new(
            self.key.clone(),
            &value,
            (number / Self::ITEMS) as i64 + 1,
            Some(salt.as_bytes()),
        );
        let token = &self.tokens[(number % Self::ITEMS) as usize];
        let mut args = Vec::with_capacity(400);
        args.extend_from_slice(b"1:k32:");
        args.extend_from_slice(item.key());
        args.extend_from_slice(format!("4:salt{}:{salt}3:seqi{}e3:sig64:", salt.len(), item.seq()).as_bytes());
        args.extend_from_slice(item.signature());
        args.extend_from_slice(b"6:target20:");
        args.extend_from_slice(item.target().as_bytes());
        args.extend_from_slice(format!("5:token{}:", token.len()).as_bytes());
        args.extend_from_slice(token);
        args.extend_from_slice(b"1:v100:");
        args.extend_from_slice(&value);
        query(number as u32, "put", &id(0), &args, true, out);
    }
}

/// Requests a write token for `target` from the node at `port`.
fn token(socket: &mut Socket, port: u16, target: &[u8; 20]) -> Result<Vec<u8>> {
    let mut get = Vec::new();
    query(0, "get", &id(0), &[&b"6:target20:"[..], target].concat(), true, &mut get);
    for _ in 0..100 {
        socket.send(&[&get], &[Some(at(port))])?;
        socket.wait(LOST)?;
        let mut found = None;
        socket.receive(|message, _| found = string(message, b"5:token").map(<[u8]>::to_vec))?;
        if let Some(token) = found {
            return Ok(token);
        }
    }
    Err("it gives no token".into())
}

/// Floods a node with puts that have invalid tokens, and measures its ping latency during the flood.
fn flood(port: u16, seconds: f64, rate: u64) -> Result<()> {
    let duration = Duration::from_secs_f64(seconds);
    let flooder = thread::spawn(move || -> std::result::Result<u64, String> {
        let mut socket = Socket::bind().map_err(|error| error.to_string())?;
        let mut put = Vec::new();
        let args = [&b"6:target20:"[..], &id(1), b"5:token8:whatever1:v100:", &[b'v'; 100]].concat();
        query(0, "put", &id(0), &args, true, &mut put);
        let begun = Instant::now();
        let mut sent = 0_u64;
        while begun.elapsed() < duration {
            let due = (begun.elapsed().as_secs_f64() * rate as f64) as u64;
            let batch = (due - sent).min(BATCH as u64) as usize;
            if batch > 0 {
                let went = socket.send(&vec![&put[..]; batch], &vec![Some(at(port)); batch]);
                sent += went.map_err(|error| error.to_string())? as u64;
            } else {
                thread::sleep(Duration::from_micros(200));
            }
            while socket.receive(|_, _| {}).map_err(|error| error.to_string())? > 0 {}
        }
        Ok(sent)
    });
    let mut socket = Socket::bind()?;
    let begun = Instant::now();
    let mut took = Vec::new();
    let mut lost = 0;
    while begun.elapsed() < duration {
        let mut ping = Vec::new();
        let number = took.len() as u32 + lost;
        query(number, "ping", &id(0), b"", true, &mut ping);
        let asked = Instant::now();
        socket.send(&[&ping], &[Some(at(port))])?;
        let mut answered = false;
        while !answered && asked.elapsed() < LOST {
            socket.wait(LOST)?;
            socket.receive(|message, _| answered |= string(message, b"1:t") == Some(&number.to_be_bytes()))?;
        }
        if answered {
            took.push(asked.elapsed().as_micros());
        } else {
            lost += 1;
        }
        thread::sleep(Duration::from_millis(1));
    }
    let sent = flooder.join().unwrap()?;
    took.sort_unstable();
    let share = |part: f64| took[(took.len() as f64 * part) as usize];
    say(&json!({
        "puts_per_second": (sent as f64 / seconds).round(),
        "pings": took.len(),
        "lost": lost,
        "p50_us": share(0.5),
        "p99_us": share(0.99),
    }))
}

/// Stores `count` values of 900 bytes, each from a different address in the node's /8 network. All these addresses must be local.
fn fill(node: SocketAddrV4, count: u32) -> Result<()> {
    const PUT: u32 = 1 << 31;
    let mut socket = Socket::bind_at(Ipv4Addr::UNSPECIFIED)?;
    let fd = socket.socket.as_raw_fd();
    let to = SockaddrIn::from(node);
    let send = |number: u32, message: &[u8]| {
        let source = (u32::from(*node.ip()) & 0xff00_0000) + 0x100 + number;
        let nobody = in_addr { s_addr: 0 };
        let source = in_pktinfo { ipi_ifindex: 0, ipi_spec_dst: in_addr { s_addr: source.to_be() }, ipi_addr: nobody };
        let source = [ControlMessage::Ipv4PacketInfo(&source)];
        sendmsg(fd, &[IoSlice::new(message)], &source, MsgFlags::MSG_DONTWAIT, Some(&to))
    };
    let mut next = 0;
    let mut open = 0;
    let mut heard = Instant::now();
    let mut stored = 0;
    let mut refused = 0;
    let mut lost = 0;
    let mut came = Vec::new();
    while next < count || open > 0 {
        while open < WINDOW as u32 / 2 && next < count {
            let value = format!("900:{next:0900}");
            let target = sha1_smol::Sha1::from(value).digest().bytes();
            let mut get = Vec::new();
            query(next, "get", &id(next.into()), &[&b"6:target20:"[..], &target].concat(), true, &mut get);
            send(next, &get)?;
            (next, open) = (next + 1, open + 1);
        }
        socket.wait(LOST)?;
        socket.receive(|message, _| {
            let number = string(message, b"1:t").and_then(|t| t.try_into().ok()).map(u32::from_be_bytes);
            came.extend(number.map(|number| {
                (number, string(message, b"5:token").map(<[u8]>::to_vec), !message.starts_with(b"d1:el"))
            }));
        })?;
        if !came.is_empty() {
            heard = Instant::now();
        } else if heard.elapsed() > LOST {
            (lost, open, heard) = (lost + open, 0, Instant::now());
        }
        for (number, token, is_reply) in came.drain(..) {
            match token {
                Some(token) if number & PUT == 0 => {
                    let value = format!("900:{number:0900}");
                    let target = sha1_smol::Sha1::from(&value).digest().bytes();
                    let length = token.len().to_string();
                    let args = [
                        b"6:target20:",
                        &target[..],
                        b"5:token",
                        length.as_bytes(),
                        b":",
                        &token,
                        b"1:v",
                        value.as_bytes(),
                    ];
                    let mut put = Vec::new();
                    query(number | PUT, "put", &id(number.into()), &args.concat(), true, &mut put);
                    send(number, &put)?;
                }
                _ => {
                    open = open.saturating_sub(1);
                    if is_reply && number & PUT != 0 { stored += 1 } else { refused += 1 }
                }
            }
        }
    }
    say(&json!({ "stored": stored, "refused": refused, "lost": lost }))
}
