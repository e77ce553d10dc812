//! The clients of a benchmark. Each client has one connection at a time, and reconnects after a failure.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use netbelt_base::helpers::nanoseconds;
use netbelt_base::tcp;
use netbelt_base::tcp_info::TcpInfo;
use netbelt_os::lock::Mutex;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::sync::{Barrier, Semaphore};
use tokio::time::Instant;

use super::load::{Exchange, Load, Tally};
use super::meter::{Meter, Reading};
use super::schedule::Schedule;
use crate::registry::{Registry, Watched};
use crate::route::Route;
use crate::{NOTICE, connection, one_way};

/// Delay after an error. Without it, the benchmark would measure how fast requests fail.
const BENCH_PAUSE: Duration = Duration::from_millis(20);

/// State that all clients of a benchmark share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) load: Load,
    pub(super) message: Bytes,
    /// Copies of the test message, one for each message that may be in flight.
    pub(super) block: Vec<u8>,
    /// The results of each worker thread, kept separately to avoid lock contention.
    pub(super) tallies: Vec<Mutex<Tally>>,
    pub(super) started: Instant,
    /// For each client, the scheduled send time of its oldest unanswered message, in nanoseconds since the start. 0 means none.
    pub(super) oldest_pending: Vec<AtomicU64>,
    pub(super) measuring: AtomicBool,
    /// False once a source address in 127.0.0.0/8 has proved missing.
    pub(super) has_loopback_net: AtomicBool,
    /// Number of retransmitted segments on connections that are already closed.
    pub(super) retransmits: AtomicU64,
    /// Bytes that the server has reported as read during the measurement.
    pub(super) reported_bytes: AtomicU64,
    pub(super) registry: Registry,
    pub(super) connecting: Semaphore,
    /// One-way traffic starts after the first connection attempt of every client. On a slow link, it would delay the other handshakes.
    pub(super) connected: Barrier,
    pub(super) meter: Mutex<Meter>,
}

impl Shared {
    pub(super) fn read_meter(&self) -> Reading {
        self.meter.lock().read(self.measuring.load(Ordering::Relaxed))
    }
}

#[derive(Debug, Error)]
enum ClientError {
    #[error("cannot connect: {}{}", .0, local_limit(.0))]
    Connect(io::Error),
    #[error("the connection failed: {0}")]
    Io(#[source] io::Error),
    #[error("the server closed the connection")]
    Closed,
    #[error("no reply within {}", humantime::format_duration(*.0))]
    TimedOut(Duration),
    #[error("the server read nothing for {}", humantime::format_duration(*.0))]
    WriteTimedOut(Duration),
    #[error(
        "the server sent a reply, but --one-way requires a server that sends none, such as tcp-echo serve --discard"
    )]
    UnexpectedReply,
    #[error(
        "the server does not support --reverse and --server-result, which require tcp-echo serve --discard without --out"
    )]
    Unsupported,
    #[error("the server sent nothing for {}", humantime::format_duration(*.0))]
    ReadTimedOut(Duration),
    #[error("the server rejected the client: {0:?}")]
    Rejected(String),
    #[error("the reply differs from the message: {0:?}")]
    Different(String),
}

fn local_limit(error: &io::Error) -> &'static str {
    let lacks_port = matches!(error.kind(), io::ErrorKind::AddrNotAvailable | io::ErrorKind::AddrInUse);
    if lacks_port { "; this machine has no free source port, so lower --rate or --conns" } else { "" }
}

impl From<io::Error> for ClientError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::UnexpectedEof { Self::Closed } else { Self::Io(error) }
    }
}

/// A client of the benchmark, with one connection at a time.
pub(super) struct Client {
    pub(super) number: usize,
    pub(super) shared: Arc<Shared>,
}

impl Client {
    pub(super) async fn run(self) {
        let schedule = self.shared.load.rate.map(|rate| Schedule::new(rate, self.shared.load.connections, self.number));
        let mut schedule = match schedule.transpose() {
            Ok(schedule) => schedule,
            Err(error) => {
                self.record_error(&error.into());
                self.shared.connected.wait().await;
                return;
            }
        };
        let mut barrier = Some(&self.shared.connected);
        loop {
            let result = match self.shared.load.exchange {
                Exchange::Echo => self.run_echo(schedule.as_mut()).await,
                Exchange::Reconnect => self.echo_on_new_connection(schedule.as_mut()).await,
                Exchange::OneWay | Exchange::Counted | Exchange::Reverse => {
                    Box::pin(self.run_one_way(schedule.as_mut(), barrier.take())).await
                }
            };
            if let Err(failure) = result
                && !self.is_starved(&failure)
            {
                self.record_error(&failure);
                tokio::time::sleep(BENCH_PAUSE).await;
            }
        }
    }

    /// Returns true if a one-way connection has timed out while others transfer data. The kernel gives up on a connection whose packets
    /// find the queue of a slow link full for some seconds.
    fn is_starved(&self, error: &ClientError) -> bool {
        let is_timeout = matches!(error, ClientError::TimedOut(_))
            || matches!(error, ClientError::Io(error) | ClientError::Connect(error) if error.kind() == io::ErrorKind::TimedOut);
        is_timeout && self.shared.read_meter().last.is_some_and(|last| last.elapsed() < self.shared.load.timeout)
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.shared.tallies[self.number % self.shared.tallies.len()].lock()
    }

    fn record_error(&self, error: &ClientError) {
        let measuring = self.shared.measuring.load(Ordering::Relaxed);
        let mut tally = self.tally();
        tally.errors += u64::from(measuring);
        tally.first_error.get_or_insert_with(|| error.to_string());
    }

    fn record_latency(&self, due: Instant, now: Instant) {
        if self.shared.measuring.load(Ordering::Relaxed) {
            let mut tally = self.tally();
            tally.latency.saturating_record(nanoseconds(now.duration_since(due)));
            tally.last = Some(now);
        }
    }

    /// Records the scheduled send time of this client's oldest unanswered message.
    fn set_oldest_pending(&self, due: Option<Instant>) {
        let since = due.map_or(0, |due| nanoseconds(due.duration_since(self.shared.started)).max(1));
        self.shared.oldest_pending[self.number].store(since, Ordering::Relaxed);
    }

    /// Sets the send time of the oldest unanswered message to `due`. Keeps an existing time, so that a reconnect does not reset it.
    fn set_oldest_pending_if_unset(&self, due: Instant) {
        if self.shared.oldest_pending[self.number].load(Ordering::Relaxed) == 0 {
            self.set_oldest_pending(Some(due));
        }
    }

    async fn connect(&self) -> Result<TcpStream, ClientError> {
        let Load { route, timeout, .. } = &self.shared.load;
        let _turn = self.shared.connecting.acquire().await.expect("it is never closed");
        let connected = tokio::time::timeout(*timeout, route.connect()).await;
        connected.map_err(|_| ClientError::TimedOut(*timeout))?.map_err(ClientError::Connect)
    }

    /// Adds a connection's TCP retransmits to the total, and removes the connection from the set of open connections.
    fn unregister(&self, watched: &Watched) {
        let retransmits = TcpInfo::of(watched.stream()).map_or(0, |info| info.retransmits);
        self.shared.retransmits.fetch_add(retransmits, Ordering::Relaxed);
        self.shared.registry.remove(watched);
    }

    /// Connects, and requests reports of the bytes that the server has read.
    async fn connect_counted(&self) -> Result<TcpStream, ClientError> {
        let mut stream = self.connect().await?;
        stream.write_all(one_way::COUNT).await?;
        let confirmed = tokio::time::timeout(self.shared.load.timeout, read_confirmation(&mut stream)).await;
        match confirmed {
            Ok(confirmed) => confirmed.map(|()| stream),
            Err(_) if self.shared.read_meter().total > 0 => Err(ClientError::TimedOut(self.shared.load.timeout)),
            Err(_) => Err(ClientError::Unsupported),
        }
    }

    /// Opens a connection and transfers data in one direction, until the connection fails.
    async fn run_one_way(&self, schedule: Option<&mut Schedule>, barrier: Option<&Barrier>) -> Result<(), ClientError> {
        let Shared { load, registry, meter, measuring, .. } = &*self.shared;
        let stream =
            if load.exchange == Exchange::Counted { self.connect_counted().await } else { self.connect().await };
        if let Some(barrier) = barrier {
            barrier.wait().await;
        }
        let (mut input, output) = stream?.into_split();
        let watched = registry.add(output);
        let result = if load.exchange == Exchange::Reverse {
            self.receive_only(&mut input, &watched).await
        } else {
            self.send_only(&mut input, &watched, schedule).await
        };
        meter.lock().remove(&watched, measuring.load(Ordering::Relaxed));
        self.unregister(&watched);
        match result {
            Err(ClientError::Unsupported) => result,
            _ if !watched.timed_out() => result,
            _ if load.exchange == Exchange::Reverse => Err(ClientError::ReadTimedOut(load.timeout)),
            _ => Err(ClientError::WriteTimedOut(load.timeout)),
        }
    }

    async fn receive_only(&self, input: &mut OwnedReadHalf, watched: &Arc<Watched>) -> Result<(), ClientError> {
        connection::send(watched, one_way::SEND).await?;
        // The idle timeout limits this wait, because the confirmation queues behind the data of the other connections.
        let confirmed = read_confirmation(input).await;
        confirmed.map_err(|error| if watched.timed_out() { ClientError::Unsupported } else { error })?;
        self.shared.meter.lock().add(watched, 0);
        while connection::discard(input, watched).await? > 0 {}
        Err(ClientError::Closed)
    }

    /// Adds up the server's reports of how many bytes it has read, until the connection fails.
    async fn read_reports(&self, input: &mut OwnedReadHalf) -> ClientError {
        let mut before = 0;
        loop {
            let total = match input.read_u64().await {
                Ok(total) => total,
                Err(error) => return error.into(),
            };
            if self.shared.measuring.load(Ordering::Relaxed) {
                self.shared.reported_bytes.fetch_add(total.saturating_sub(before), Ordering::Relaxed);
            }
            before = total;
        }
    }

    async fn send_only(
        &self,
        input: &mut OwnedReadHalf,
        watched: &Arc<Watched>,
        mut schedule: Option<&mut Schedule>,
    ) -> Result<(), ClientError> {
        let Shared { load, message, meter, .. } = &*self.shared;
        let is_counted = load.exchange == Exchange::Counted;
        // After a normal close, the rest of the send buffer would keep a slow link busy, and distort the next run. The server
        // reports a reset as an error unless it recognizes the benchmark.
        connection::reset_on_close(watched.stream(), is_counted || one_way::is_bench_data(message));
        meter.lock().add(watched, if is_counted { one_way::COUNT.len() } else { 0 });
        let write = async {
            loop {
                if let Some(schedule) = &mut schedule {
                    watched.set_waiting(false);
                    schedule.next().await?;
                    watched.set_waiting(true);
                }
                connection::send(watched, message).await?;
                tokio::task::coop::consume_budget().await; // yields, so that this loop cannot starve other clients
            }
        };
        let read = async {
            if is_counted {
                return Err(self.read_reports(input).await);
            }
            let mut reply = [0; 100];
            match input.read(&mut reply).await? {
                0 => Err(ClientError::Closed),
                read if reply.starts_with(NOTICE.as_bytes()) => Err(different(&reply[..read])),
                _ => Err(ClientError::UnexpectedReply),
            }
        };
        tokio::select! {
            biased; // if both fail, prefer the read error, which is more informative
            result = read => result,
            result = write => result,
        }
    }

    /// Sends messages and checks their echoes on one connection, until the connection fails.
    async fn run_echo(&self, schedule: Option<&mut Schedule>) -> Result<(), ClientError> {
        let Shared { load, message, block, registry, .. } = &*self.shared;
        let (mut input, output) = self.connect().await?.into_split();
        let watched = registry.add(output);
        let mut flow = Flow {
            client: self,
            watched: &watched,
            block,
            message_len: message.len(),
            due: VecDeque::with_capacity(load.window),
            unsent: 0,
            write_offset: 0,
            read_offset: 0,
            schedule,
        };
        let result = poll_fn(|cx| flow.poll(&mut input, cx)).await;
        self.unregister(&watched);
        self.set_oldest_pending_if_unset(Instant::now()); // the time spent reconnecting counts as waiting for a reply
        if watched.timed_out() { Err(ClientError::TimedOut(load.timeout)) } else { result }
    }

    /// Opens a new connection, exchanges one message, and closes the connection.
    async fn echo_on_new_connection(&self, schedule: Option<&mut Schedule>) -> Result<(), ClientError> {
        let Shared { load, message, .. } = &*self.shared;
        let due = match schedule {
            Some(schedule) => schedule.next().await?,
            None => Instant::now(),
        };
        self.set_oldest_pending_if_unset(due);
        let exchange = async {
            let mut stream = self.reconnect().await.map_err(ClientError::Connect)?;
            let (input, mut output) = stream.split();
            let read = async {
                let mut reply = Vec::with_capacity(message.len());
                input.take(message.len() as u64).read_to_end(&mut reply).await?;
                match message.strip_prefix(&reply[..]) {
                    Some([]) => Ok(()),
                    Some(_) => Err(ClientError::Closed),
                    None => Err(different(&reply)),
                }
            };
            // A message that exceeds the socket buffers can be written only while its echo is read.
            tokio::try_join!(async { Ok(output.write_all(message).await?) }, read).map(drop)
        };
        let result = tokio::time::timeout(load.timeout, exchange).await;
        result.map_err(|_| ClientError::TimedOut(load.timeout))??;
        self.set_oldest_pending(None);
        self.record_latency(due, Instant::now());
        Ok(())
    }

    /// Opens a connection for a single message. A local port stays blocked for one second after use, so one source address can open only
    /// about 14,000 connections per second to one server. On loopback, each client therefore uses its own source address,
    /// if the system has more than 127.0.0.1.
    async fn reconnect(&self) -> io::Result<TcpStream> {
        let route = &self.shared.load.route;
        let Route::Tcp { to, from: None, keep_alive: None } = route else { return route.connect().await };
        if matches!(to[..], [SocketAddr::V4(server)] if server.ip().is_loopback())
            && self.shared.has_loopback_net.load(Ordering::Relaxed)
        {
            let [_, _, high, low] = u32::try_from(self.number % 60_000 + 256).unwrap_or_default().to_be_bytes();
            let from = (Ipv4Addr::new(127, 0, high, low), 0).into();
            match tcp::connect_from(from, to).await {
                // A lack of ports has the same error.
                Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable && UdpSocket::bind(from).is_err() => {
                    self.shared.has_loopback_net.store(false, Ordering::Relaxed);
                }
                connected => return connected,
            }
        }
        route.connect().await
    }
}

/// Waits until the server confirms a request of [`one_way`].
async fn read_confirmation(input: &mut (impl AsyncRead + Unpin)) -> Result<(), ClientError> {
    let mut reply = [0; one_way::ACCEPTED.len()];
    input.read_exact(&mut reply).await?;
    if NOTICE.as_bytes().starts_with(&reply) {
        let mut notice = reply.to_vec();
        input.take(100).read_buf(&mut notice).await?;
        // An echo of the request begins in the same way.
        if notice.starts_with(NOTICE.as_bytes()) {
            return Err(different(&notice));
        }
    }
    if reply == one_way::ACCEPTED { Ok(()) } else { Err(ClientError::Unsupported) }
}

fn different(reply: &[u8]) -> ClientError {
    let start = &reply[..reply.len().min(100)];
    let text = String::from_utf8_lossy(start).trim_end().to_owned();
    match text.split_once(NOTICE) {
        Some((_, why)) => ClientError::Rejected(why.to_owned()),
        None => ClientError::Different(text),
    }
}

/// The state of the messages in flight on one connection.
struct Flow<'a> {
    client: &'a Client,
    watched: &'a Watched,
    /// Copies of the test message, one for each message that may be in flight.
    block: &'a [u8],
    /// Size of one message in bytes, including its framing.
    message_len: usize,
    /// Scheduled send times of the unanswered messages, oldest first.
    due: VecDeque<Instant>,
    /// Number of bytes that are queued for sending but not written to the socket yet.
    unsent: usize,
    /// Offset in `block` of the next byte to write.
    write_offset: usize,
    /// Offset in `block` of the next byte that the server must echo.
    read_offset: usize,
    schedule: Option<&'a mut Schedule>,
}

impl Flow<'_> {
    /// Sends messages and reads replies until both would block. The task is woken when the socket is ready or the next message is due.
    fn poll(&mut self, input: &mut OwnedReadHalf, cx: &mut Context<'_>) -> Poll<Result<(), ClientError>> {
        loop {
            self.fill_window(cx)?;
            self.watched.set_waiting(!self.due.is_empty());
            self.client.set_oldest_pending(self.due.front().copied());
            self.write(cx)?;
            let has_read = connection::SCRATCH.with_borrow_mut(|scratch| {
                let mut buffer = ReadBuf::new(scratch);
                match Pin::new(&mut *input).poll_read(cx, &mut buffer) {
                    Poll::Ready(Ok(())) => self.process_reply(buffer.filled()).map(|()| true),
                    Poll::Ready(Err(error)) => Err(error.into()),
                    Poll::Pending => Ok(false),
                }
            })?;
            if !has_read {
                return Poll::Pending;
            }
        }
    }

    /// Queues each message whose send time has come, up to the limit of messages in flight.
    fn fill_window(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let free_slots = self.client.shared.load.window - self.due.len();
        let before = self.due.len();
        match &mut self.schedule {
            Some(schedule) => {
                for _ in 0..free_slots {
                    match schedule.poll_next(cx) {
                        Poll::Ready(due) => self.due.push_back(due?),
                        Poll::Pending => break,
                    }
                }
            }
            None if free_slots > 0 => {
                let now = Instant::now();
                self.due.extend(std::iter::repeat_n(now, free_slots));
            }
            None => {}
        }
        self.unsent += (self.due.len() - before) * self.message_len;
        Ok(())
    }

    /// Writes as many of the unsent bytes as the socket accepts.
    fn write(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        while self.unsent > 0 {
            let end = (self.write_offset + self.unsent).min(self.block.len());
            match self.watched.stream().try_write(&self.block[self.write_offset..end]) {
                Ok(written) => {
                    self.watched.count_written(written);
                    self.unsent -= written;
                    self.write_offset = (self.write_offset + written) % self.block.len();
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    match self.watched.stream().poll_write_ready(cx)? {
                        Poll::Ready(()) => {}
                        Poll::Pending => return Ok(()),
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Checks that the received bytes match the sent bytes, and records the latency of each complete reply.
    fn process_reply(&mut self, mut bytes: &[u8]) -> Result<(), ClientError> {
        if bytes.is_empty() {
            return Err(ClientError::Closed);
        }
        self.watched.count_read(bytes.len());
        let now = Instant::now();
        while !bytes.is_empty() {
            let into = self.read_offset % self.message_len;
            let len = bytes.len().min(self.message_len - into);
            if self.due.is_empty() || bytes[..len] != self.block[self.read_offset..self.read_offset + len] {
                return Err(different(bytes));
            }
            bytes = &bytes[len..];
            self.read_offset = (self.read_offset + len) % self.block.len();
            if into + len == self.message_len {
                let due = self.due.pop_front().expect("one was due");
                self.client.record_latency(due, now);
            }
        }
        Ok(())
    }
}
