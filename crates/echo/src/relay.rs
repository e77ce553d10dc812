//! Connects a client to the target of a relay.
//!
//! Each side sees the connection end as the other side ended it: a half-close stays a half-close, and every other end becomes a reset. So
//! a stream that was cut never looks complete.

use std::future::pending;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netbelt_base::address::resolve;
use netbelt_base::tcp::{self, ConnectError};
use rustix::io::ioctl_fionread;
use socket2::SockRef;
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;

use super::connection::{BufferedBytes, ConnectionError, Done, LINGER, Share, reset_on_close};
use super::delivery;
use super::pump::{Direction, Pump, PumpError, Stages};
use super::registry::Watched;
use super::route::Route;

/// After one side has failed, its remaining data is dropped if the other side takes none for this time.
const STALL: Duration = Duration::from_secs(5);

/// The service behind a relay.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// `HOST:PORT`, which is resolved for each client, or the name of `socket` in messages.
    pub(crate) addr: String,
    pub(crate) socket: Option<PathBuf>,
    pub(crate) connect_timeout: Duration,
    pub(crate) keep_alive: Option<Duration>,
}

impl Target {
    /// Connects for a client that has reached the relay at `own`.
    async fn connect(&self, own: Option<SocketAddr>) -> Result<TcpStream, ConnectError> {
        let failed = |source| tcp::failed(&self.addr, self.connect_timeout, source);
        let attempt = async {
            let route = match &self.socket {
                Some(path) => Route::Unix(path.clone()),
                None => {
                    let to = resolve(&self.addr).await?;
                    if own.is_some_and(|own| leads_to(&to, own)) {
                        return Err(failed(io::Error::other("it is the address of this relay")));
                    }
                    Route::Tcp { to, from: None, keep_alive: self.keep_alive }
                }
            };
            route.connect().await.map_err(failed)
        };
        tokio::time::timeout(self.connect_timeout, attempt).await.map_err(|_| failed(ErrorKind::TimedOut.into()))?
    }
}

/// Returns true if a connection to one of `targets` is known to arrive at a listener on `own`.
pub(crate) fn leads_to(targets: &[SocketAddr], own: SocketAddr) -> bool {
    let own_ip = own.ip().to_canonical();
    targets.iter().filter(|target| target.port() == own.port()).any(|target| {
        let ip = match target.ip().to_canonical() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
            ip => ip,
        };
        ip == own_ip || (own_ip.is_unspecified() && ip.is_loopback() && (own_ip.is_ipv6() || ip.is_ipv4()))
    })
}

pub(super) struct Relay<'a> {
    pub(super) target: &'a Target,
    pub(super) client: &'a Watched,
    pub(super) buffered: &'a BufferedBytes,
    pub(super) requests: Stages<'a>,
    pub(super) replies: Stages<'a>,
}

impl Relay<'_> {
    /// Relays until both sides have closed. Sets `frames` to the number of messages that were forwarded. Unless the result is
    /// [`Done::Closed`], the caller must reset the client. If the target is unreachable, the I/O error contains a [`ConnectError`].
    pub(super) async fn run(self, input: &mut OwnedReadHalf, frames: &mut u64) -> Result<Done, ConnectionError> {
        let Self { target, client, buffered, requests, replies } = self;
        // Two relays that forward to each other would otherwise connect for ever, one step ahead of the reset.
        if let Some(error) = client.stream().take_error()? {
            return Err(error.into());
        }
        client.set_waiting(false);
        let stream = tokio::select! {
            stream = Box::pin(target.connect(client.stream().local_addr().ok())) => stream.map_err(io::Error::other)?,
            () = client.shut_down() => return Err(aborted()),
        };
        client.set_waiting(true);
        let (mut target_input, target_output) = stream.into_split();
        let stream = target_output.as_ref();
        reset_on_close(stream, true);
        let link = Link {
            client,
            target: stream,
            delay: replies.delay.longest(),
            has_data: Default::default(),
            is_broken: AtomicBool::new(false),
        };
        let [has_requests, has_replies] = &link.has_data;
        let mut up = Pump::new(input, Direction::ClientToTarget(stream), client, requests, Share::of(buffered));
        let mut down = Pump::new(&mut target_input, Direction::TargetToClient, client, replies, Share::of(buffered));
        let name_target = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", target.addr));
        let up_result = async {
            link.carry(&mut up, has_requests, stream).await.map_err(|error| match error {
                PumpError::Write(error) => PumpError::Write(name_target(error)),
                PumpError::Read(_) | PumpError::Stage(_) => error,
            })
        };
        let down_result = async {
            link.carry(&mut down, has_replies, client.stream()).await.map_err(|error| match error {
                PumpError::Read(error) => PumpError::Read(name_target(error)),
                PumpError::Write(_) | PumpError::Stage(_) => error,
            })
        };
        let result = tokio::select! {
            biased; // after a shutdown, the pump would take the end of its input for the client's half-close
            () = client.shut_down() => Err(aborted()),
            result = link.join(up_result, down_result) => result.map(|()| Done::Closed),
            error = link.stalled_after_reset(client.stream()) => Err(error.into()),
            error = link.stalled_after_reset(stream) => Err(name_target(error).into()),
            () = link.finished_after_stop() => Ok(Done::Stopped),
        };
        *frames = up.frames;
        drop(up);
        if matches!(result, Ok(Done::Closed)) {
            reset_on_close(stream, false);
        } else {
            target_output.forget(); // dropping it would send a FIN before the reset
        }
        result
    }
}

fn aborted() -> ConnectionError {
    io::Error::from(ErrorKind::ConnectionAborted).into()
}

/// The state that both directions share.
struct Link<'a> {
    client: &'a Watched,
    target: &'a TcpStream,
    delay: Duration,
    /// Whether each pump holds data.
    has_data: [AtomicBool; 2],
    /// A socket reports a reset only once. If a write has taken the error, the next read looks like a half-close.
    is_broken: AtomicBool,
}

impl Link<'_> {
    /// Runs one direction to its end, and passes a half-close on to `output`.
    async fn carry(&self, pump: &mut Pump<'_>, has_data: &AtomicBool, output: &TcpStream) -> Result<(), PumpError> {
        let result = match pump.run(pending(), has_data).await {
            Ok(_) if !self.is_broken.load(Ordering::Relaxed) => {
                let _ = SockRef::from(output).shutdown(Shutdown::Write); // the other direction reports a broken socket
                return Ok(());
            }
            result => result.map(drop),
        };
        self.is_broken.store(true, Ordering::Relaxed);
        if let Ok(()) | Err(PumpError::Read(_)) = result {
            // The reset that follows would discard the send buffer.
            tokio::select! {
                _ = Box::pin(delivery::complete(output)) => {}
                () = self.quiet(STALL) => {}
            }
        }
        result
    }

    /// Waits for both directions, and returns the first error.
    async fn join(
        &self,
        up: impl Future<Output = Result<(), PumpError>>,
        down: impl Future<Output = Result<(), PumpError>>,
    ) -> Result<(), ConnectionError> {
        let mut up = pin!(up);
        let mut down = pin!(down);
        tokio::select! {
            first = &mut up => self.finish(first, down).await,
            first = &mut down => self.finish(first, up).await,
        }
    }

    async fn finish(
        &self,
        first: Result<(), PumpError>,
        other: impl Future<Output = Result<(), PumpError>>,
    ) -> Result<(), ConnectionError> {
        match first {
            Ok(()) => Ok(other.await?),
            // A side that no longer reads may have sent its last words, such as an HTTP error.
            Err(PumpError::Write(error)) => {
                tokio::select! {
                    _ = other => {}
                    () = self.quiet(STALL) => {}
                }
                Err(error.into())
            }
            Err(error @ (PumpError::Read(_) | PumpError::Stage(_))) => Err(error.into()),
        }
    }

    /// Waits until `side` has failed and no data moves. A pump that waits for its destination does not read, so it cannot notice that.
    async fn stalled_after_reset(&self, side: &TcpStream) -> io::Error {
        let _ = side.ready(Interest::ERROR).await; // fails only if the runtime ends
        self.quiet(STALL).await;
        side.take_error().ok().flatten().unwrap_or_else(|| ErrorKind::ConnectionReset.into())
    }

    /// Waits until the server stops and the connection has no work.
    async fn finished_after_stop(&self) {
        self.client.stopping().await;
        self.quiet(LINGER).await;
        while self.has_work() {
            self.quiet(LINGER).await;
        }
    }

    /// Returns true if the client waits for a reply, or if a pump or a socket holds data.
    fn has_work(&self) -> bool {
        let holds_data =
            |side| netbelt_os::tcp::is_pending(side) || ioctl_fionread(side).is_ok_and(|unread| unread > 0);
        self.client.has_sent_last()
            || self.has_data.iter().any(|has_data| has_data.load(Ordering::Relaxed))
            || self.sides().into_iter().any(holds_data)
    }

    fn sides(&self) -> [&TcpStream; 2] {
        [self.client.stream(), self.target]
    }

    /// Waits until no data has moved for `time` plus the delay.
    async fn quiet(&self, time: Duration) {
        let progress = || (self.client.total_bytes(), self.sides().map(netbelt_os::tcp::progress));
        loop {
            let before = progress();
            Box::pin(tokio::time::sleep(time.saturating_add(self.delay))).await;
            if progress() == before {
                return;
            }
        }
    }
}
