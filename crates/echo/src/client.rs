//! An echo client, which sends messages and returns the replies.

use std::cell::Cell;
use std::convert::Infallible;
use std::io;
use std::net::Shutdown;
use std::pin::pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use socket2::SockRef;
use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{Notify, mpsc};
use tokio::time::error::Elapsed;

use super::delivery;
use netbelt_base::codec::{self, FrameCodec, FrameError, Framing};
use netbelt_wire::defaults::ECHO_READ;

/// Maximum time to wait for a connection to end cleanly before it is dropped.
pub(super) const LINGER: Duration = Duration::from_secs(1);

/// A silent server is noticed up to one check late.
const CHECKS_PER_TIMEOUT: u32 = 8;

/// The reason why the server did not echo all data.
#[derive(Debug, Error)]
pub enum EchoError {
    /// The server closed the connection.
    #[error("the server echoed {received} of {sent} {unit}, then the connection was closed{}", format_cause(.source.as_ref()))]
    Closed {
        received: u64,
        sent: u64,
        /// Unit of `received` and `sent`: "bytes", "lines" or "frames".
        unit: &'static str,
        /// The I/O error, if the connection failed.
        source: Option<io::Error>,
    },
    /// The server sent nothing within the timeout.
    #[error("the server echoed {received} of {sent} {unit}, then sent nothing for {}", humantime::format_duration(*.after))]
    TimedOut {
        received: u64,
        sent: u64,
        /// Unit of `received` and `sent`: "bytes", "lines" or "frames".
        unit: &'static str,
        after: Duration,
    },
    /// The reply is not a valid frame.
    #[error("invalid reply: {0}")]
    Frame(#[from] FrameError),
}

/// The reason why data did not reach a server that does not echo.
#[derive(Debug, Error)]
pub(crate) enum DeliveryError {
    #[error("the connection failed: {0}")]
    Broken(#[from] codec::Error),
    #[error("the server read nothing for {}", humantime::format_duration(*.0))]
    TimedOut(Duration),
    #[error("the reply ends in the middle of a frame")]
    HalfFrame,
}

/// How [`Client::deliver`] ended, after the server had acknowledged all data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Delivered {
    Closed,
    Silent,
}

/// The state of the sending side in [`Client::deliver`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    WaitingForInput,
    Sending,
    Delivered,
}

fn format_cause(source: Option<&io::Error>) -> String {
    source.map_or_else(String::new, |source| format!(" ({source})"))
}

#[derive(Debug)]
pub struct Client {
    framing: Framing,
    timeout: Duration,
    input: Input,
    output: OwnedWriteHalf,
    sent: Cell<Sum>,
}

/// The read half of the connection, with its buffer.
#[derive(Debug)]
struct Input {
    stream: OwnedReadHalf,
    codec: FrameCodec,
    buffer: BytesMut,
    received: Sum,
    /// Whether the server closed the connection in the middle of a frame.
    is_cut: bool,
}

/// Size and checksum of the data in one direction of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sum {
    /// Bytes on the wire.
    pub bytes: u64,
    /// Number of frames. In a raw stream, each read counts as a frame.
    pub frames: u64,
    /// CRC-32C of the bytes.
    pub crc: u32,
}

impl Sum {
    fn add(&mut self, bytes: &[u8]) {
        self.bytes += bytes.len() as u64;
        self.crc = crc32c::crc32c_append(self.crc, bytes);
    }

    /// Returns the amount of data, in bytes for a raw stream and in frames otherwise.
    const fn units(&self, framing: Framing) -> u64 {
        match framing {
            Framing::Raw => self.bytes,
            Framing::Lines | Framing::Length => self.frames,
        }
    }
}

impl Input {
    /// Returns the payload of the next frame, or `None` if the server has closed the connection. A last line without a newline counts as a
    /// frame.
    async fn next(&mut self) -> Result<Option<Bytes>, codec::Error> {
        let mut is_end = false;
        loop {
            let payload = self.take(is_end)?;
            if payload.is_some() || is_end {
                return Ok(payload);
            }
            self.buffer.reserve(ECHO_READ);
            is_end = self.stream.read_buf(&mut self.buffer).await? == 0;
        }
    }

    /// Removes the next frame from the buffer, and returns its payload.
    fn take(&mut self, is_end: bool) -> Result<Option<Bytes>, codec::Error> {
        // `Decoder::decode` would omit the prefix or newline, which the checksum covers.
        if let Some(frame) = self.codec.split_frame(&mut self.buffer, is_end)? {
            self.received.add(&frame);
            self.received.frames += u64::from(!is_end);
            return Ok(Some(self.codec.payload(frame)));
        }
        if is_end {
            self.is_cut |= !self.buffer.is_empty();
            self.received.add(&self.buffer.split());
        }
        Ok(None)
    }
}

impl Client {
    /// Creates a client that accepts replies of up to `max_frame` bytes. `timeout` limits each wait for more data of a reply.
    pub fn new(stream: TcpStream, framing: Framing, max_frame: usize, timeout: Duration) -> Self {
        let (input, output) = stream.into_split();
        let codec = FrameCodec::new(framing, max_frame);
        let input = Input { stream: input, codec, buffer: BytesMut::new(), received: Sum::default(), is_cut: false };
        Self { framing, timeout, input, output, sent: Cell::default() }
    }

    pub const fn sent(&self) -> Sum {
        self.sent.get()
    }

    pub const fn received(&self) -> Sum {
        self.input.received
    }

    /// Sends one message and returns its echo. If `last` is true, closes the write half after sending, so that the server does not wait for
    /// the end of an unfinished line.
    ///
    /// # Errors
    /// Fails if the server does not echo the whole message.
    pub async fn ask(&mut self, message: &[u8], last: bool) -> Result<Bytes, EchoError> {
        let Self { framing, timeout, input, output, sent } = self;
        let frame = framing.frame(message);
        let sent = sent.get_mut();
        sent.add(&frame);
        sent.frames += 1;
        let before = input.received.units(*framing);
        let expected = before + if *framing == Framing::Raw { frame.len() as u64 } else { 1 };
        let write = async {
            // Ignore write errors. If the connection is closed, the concurrent read of the reply reports that.
            if output.write_all(&frame).await.is_ok() && last {
                let _ = output.shutdown().await;
            }
            Ok::<(), EchoError>(())
        };
        let read = async {
            let mut reply = BytesMut::new();
            // Count only data that arrives after this request. Earlier data, such as the server's greeting, is not the reply.
            while input.received.units(*framing) < expected {
                let result = tokio::time::timeout(*timeout, input.next()).await;
                reply.extend_from_slice(&payload_or_error(result, *framing, *timeout, input.received, *sent)?);
            }
            Ok(reply.freeze())
        };
        let (reply, ()) = tokio::try_join!(read, write)?;
        Ok(reply)
    }

    /// Sends all data from `messages`, and calls `reply` for each payload that arrives. Returns when `messages` has ended and the server
    /// has closed the connection.
    ///
    /// With length framing, each item of `messages` must be a whole frame. Lines and raw data can be split anywhere.
    ///
    /// # Errors
    /// Fails if the server does not echo all data. Also passes on any error that `reply` returns.
    pub async fn stream<E: From<EchoError>>(
        &mut self,
        mut messages: mpsc::Receiver<Bytes>,
        mut reply: impl FnMut(Bytes) -> Result<(), E>,
    ) -> Result<(), E> {
        let Self { framing, timeout, input, output, sent } = self;
        let (framing, timeout) = (*framing, *timeout);
        let (sent, ended, progress) = (&*sent, Cell::new(false), Notify::new());
        let write = async {
            while let Some(bytes) = messages.recv().await {
                let mut sum = sent.get();
                sum.add(&bytes);
                sum.frames += match framing {
                    Framing::Lines => memchr::memchr_iter(b'\n', &bytes).count() as u64,
                    Framing::Raw | Framing::Length => 1,
                };
                sent.set(sum);
                progress.notify_one();
                if output.write_all(&bytes).await.is_err() {
                    break; // the `read` future reports the closed connection
                }
            }
            ended.set(true);
            progress.notify_one();
            let _ = output.shutdown().await;
            std::future::pending::<Infallible>().await
        };
        let read = async {
            loop {
                let next = tokio::time::timeout(timeout, input.next()).await;
                let is_all_echoed = input.received.units(framing) >= sent.get().units(framing);
                match next {
                    Err(_) if is_all_echoed && ended.get() => return Ok(()), // all data was echoed, but the server has not closed
                    Err(_) if is_all_echoed => continue, // no reply is pending, so wait for more input
                    Ok(Ok(None) | Err(codec::Error::Io(_))) if is_all_echoed => {
                        // The server has echoed everything and closed the connection. Wait briefly to see whether `messages` has more
                        // input. More input would be an error, because the server can no longer echo it.
                        if ended.get() || tokio::time::timeout(LINGER, progress.notified()).await.is_err() {
                            return Ok(());
                        }
                    }
                    next => reply(payload_or_error(next, framing, timeout, input.received, sent.get())?)?,
                }
            }
        };
        tokio::select! {
            result = read => result,
            never = write => match never {},
        }
    }

    /// Like [`Client::stream`], for a server that does not echo. Succeeds when the server has acknowledged all data, and has then closed the
    /// connection or stayed silent for the timeout.
    pub(crate) async fn deliver<E: From<DeliveryError>>(
        &mut self,
        mut messages: mpsc::Receiver<Bytes>,
        mut reply: impl FnMut(Bytes) -> Result<(), E>,
    ) -> Result<Delivered, E> {
        let Self { timeout, input, output, sent, .. } = self;
        let stream: &TcpStream = output.as_ref();
        let phase = Cell::new(Phase::WaitingForInput);
        let steps = Cell::new(0u64); // counts the reads and writes
        let write = async {
            while let Some(bytes) = messages.recv().await {
                phase.set(Phase::Sending);
                sent.get_mut().add(&bytes);
                let mut rest = &bytes[..];
                while !rest.is_empty() {
                    steps.update(|steps| steps + 1);
                    stream.writable().await?;
                    match stream.try_write(rest) {
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                        written => rest = &rest[written?..],
                    }
                }
                phase.set(Phase::WaitingForInput);
            }
            phase.set(Phase::Sending);
            steps.update(|steps| steps + 1);
            let _ = SockRef::from(stream).shutdown(Shutdown::Write); // `complete` has the better error
            delivery::complete(stream).await?;
            phase.set(Phase::Delivered);
            io::Result::Ok(())
        };
        let read = async {
            while let Some(payload) = input.next().await.map_err(DeliveryError::Broken)? {
                steps.update(|steps| steps + 1);
                reply(payload)?;
            }
            Ok::<(), E>(())
        };
        let exchange = async {
            let mut read = pin!(read);
            let mut write = pin!(write);
            let written = tokio::select! {
                result = &mut read => result.map(|()| None)?,
                written = &mut write => Some(written),
            };
            let written = match written {
                Some(written) => read.await.map(|()| written)?, // also after a failed write, because the reply may have the reason
                None => write.await,
            };
            written.map_err(|error| E::from(DeliveryError::Broken(error.into())))
        };
        let silence = async {
            let progress = || (steps.get(), delivery::progress(stream));
            let mut silent_checks = 0;
            while silent_checks < CHECKS_PER_TIMEOUT {
                let before = progress();
                tokio::time::sleep(*timeout / CHECKS_PER_TIMEOUT).await;
                let is_silent = progress() == before && phase.get() != Phase::WaitingForInput;
                silent_checks = if is_silent { silent_checks + 1 } else { 0 };
            }
        };
        let end = tokio::select! {
            biased;
            result = exchange => result.map(|()| Delivered::Closed)?,
            () = silence => Delivered::Silent,
        };
        if let Some(last_line) = input.take(true).map_err(DeliveryError::Broken)? {
            reply(last_line)?;
        }
        match phase.get() {
            Phase::Delivered if input.is_cut => Err(DeliveryError::HalfFrame.into()),
            Phase::Delivered => Ok(end),
            Phase::WaitingForInput | Phase::Sending => Err(DeliveryError::TimedOut(*timeout).into()),
        }
    }
}

/// Returns the payload of a successful read, or converts a failed read into an `EchoError`.
fn payload_or_error(
    result: Result<Result<Option<Bytes>, codec::Error>, Elapsed>,
    framing: Framing,
    after: Duration,
    received: Sum,
    sent: Sum,
) -> Result<Bytes, EchoError> {
    let (received, sent) = (received.units(framing), sent.units(framing));
    let unit = match framing {
        Framing::Raw => "bytes",
        Framing::Lines => "lines",
        Framing::Length => "frames",
    };
    match result {
        Ok(Ok(Some(payload))) => Ok(payload),
        Ok(Ok(None)) => Err(EchoError::Closed { received, sent, unit, source: None }),
        Ok(Err(codec::Error::Io(error))) => Err(EchoError::Closed { received, sent, unit, source: Some(error) }),
        Ok(Err(codec::Error::Frame(error))) => Err(error.into()),
        Ok(Err(error)) => Err(EchoError::Closed { received, sent, unit, source: Some(io::Error::other(error)) }),
        Err(_) => Err(EchoError::TimedOut { received, sent, unit, after }),
    }
}
