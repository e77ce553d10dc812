//! Serves one connection of the echo server.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::net::Shutdown;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use netbelt_os::splice::{self, Lost, Passed};
use netbelt_wire::defaults::{ECHO_READ, MAX_HELD};
use netbelt_wire::frame::{FrameError, Framing, Scanner};
use rustix::io::ioctl_fionread;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;

use super::registry::Watched;

/// Maximum time to wait for a connection to end cleanly before it is dropped.
pub(super) const LINGER: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("the client closed the connection in the middle of a frame, after {0} bytes of it")]
    HalfFrame(usize),
    #[error("all {MAX_HELD} bytes for incomplete frames and slow clients are in use: try again later")]
    Full,
    #[error("reset on purpose")]
    Reset,
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// The reason why a connection ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Done {
    /// The client closed the connection.
    Closed,
    /// The server is shutting down.
    Stopped,
}

/// Total number of bytes buffered by all connections of a server. The total is limited, so that clients cannot exhaust the memory by
/// sending incomplete frames or by not reading.
#[derive(Debug, Default)]
pub(super) struct BufferedBytes(AtomicUsize);

/// One connection's part of the `BufferedBytes` total. Dropping this value subtracts that part from the total.
#[derive(Debug)]
pub(super) struct Share<'a> {
    total: &'a BufferedBytes,
    bytes: usize,
}

impl<'a> Share<'a> {
    pub(super) const fn of(total: &'a BufferedBytes) -> Self {
        Self { total, bytes: 0 }
    }

    /// Returns the number of bytes that all connections buffer.
    pub(super) fn total(&self) -> usize {
        self.total.0.load(Ordering::Relaxed)
    }

    /// Sets the number of bytes that this connection buffers. Fails if an increase takes the server's total above `MAX_HELD`.
    pub(super) fn set(&mut self, bytes: usize) -> Result<(), ConnectionError> {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes == before {
            return Ok(());
        }
        self.total.0.fetch_sub(before, Ordering::Relaxed);
        let others = self.total.0.fetch_add(bytes, Ordering::Relaxed);
        if bytes > before && others + bytes > MAX_HELD { Err(ConnectionError::Full) } else { Ok(()) }
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        self.total.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

thread_local! {
    /// Read buffer that all connections of a thread share. Data is copied out only if it cannot be echoed immediately.
    pub(super) static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; ECHO_READ]);
}

/// A connection that echoes complete frames. When the client closes the connection, an unterminated last line is echoed too.
pub(super) struct Echo<'a> {
    input: &'a mut OwnedReadHalf,
    watched: &'a Watched,
    framing: Framing,
    /// Finds the frames in the shared read buffer, which are echoed with one write. A `Decoder` would need a buffer per connection.
    scanner: Scanner,
    /// Received data that is not echoed yet: complete frames, followed by the start of the next frame.
    pending: BytesMut,
    /// Number of bytes at the start of `pending` that belong to complete frames.
    sendable: usize,
    share: Share<'a>,
    /// Whether the stream is raw and each of its last two reads was large. One small read is often the tail of a large message.
    were_large: [bool; 2],
    /// Number of frames echoed.
    pub(super) frames: u64,
}

impl<'a> Echo<'a> {
    pub(super) fn new(
        input: &'a mut OwnedReadHalf,
        watched: &'a Watched,
        framing: Framing,
        max_frame: usize,
        held: &'a BufferedBytes,
    ) -> Self {
        Self {
            input,
            watched,
            framing,
            scanner: Scanner::new(framing, max_frame),
            pending: BytesMut::new(),
            sendable: 0,
            share: Share::of(held),
            were_large: [false; 2],
            frames: 0,
        }
    }

    /// Echoes until the client closes the connection or the server stops. After a stop, the data that has already arrived is still echoed.
    pub(super) async fn run(&mut self) -> Result<Done, ConnectionError> {
        let watched = self.watched;
        let mut stopping = pin!(watched.stopping());
        let mut left = None::<u64>; // bytes that remain to be read after the server stops
        while left != Some(0) {
            let turn = poll_fn(|cx| match self.poll_read(cx) {
                Poll::Pending if left.is_none() => stopping.as_mut().poll(cx).map(|()| Ok(None)),
                read => read.map(|read| read.map(Some)),
            });
            let read = turn.await?;
            if read == Some(0) {
                return self.finish().await.map(|()| Done::Closed);
            }
            if let Some(read) = read {
                self.were_large = [self.were_large[1], self.framing == Framing::Raw && read >= splice::BULK];
            }
            // Backpressure: read no more until the client has accepted the pending replies.
            self.flush().await?;
            if !self.pending.is_empty() {
                self.scanner.first(&self.pending)?; // fails if the next frame is too large
            }
            left = match left {
                Some(left) => Some(left.saturating_sub(read.unwrap_or_default() as u64)),
                None if watched.is_stopping() => Some(ioctl_fionread(watched.stream()).map_err(io::Error::from)?),
                None => None,
            };
        }
        Ok(Done::Stopped)
    }

    /// Handles the end of the input. A last line without a newline is echoed, but an incomplete length-prefixed frame is an error.
    async fn finish(&mut self) -> Result<(), ConnectionError> {
        match self.framing {
            Framing::Raw | Framing::Lines => {
                self.sendable = self.pending.len();
                self.frames += u64::from(self.sendable > 0);
                self.flush().await
            }
            Framing::Length if self.pending.is_empty() => Ok(()),
            Framing::Length => Err(ConnectionError::HalfFrame(self.pending.len())),
        }
    }

    /// Reads the available data and echoes as much as the socket accepts without blocking. Returns the number of bytes read.
    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<usize, ConnectionError>> {
        if self.were_large.contains(&true) {
            let stream = self.watched.stream();
            ready!(stream.poll_read_ready(cx))?;
            let passed = splice::pass(stream, stream, ECHO_READ);
            if let Some(Passed { read, rest }) =
                passed.map_err(|(Lost::Source(error) | Lost::Destination(error))| error)?
            {
                self.watched.count_read(read);
                self.watched.count_written(read - rest.len());
                self.frames += 1;
                self.pending.extend_from_slice(&rest);
                self.sendable = rest.len();
                return Poll::Ready(self.update_share().map(|()| read));
            }
        }
        SCRATCH.with_borrow_mut(|scratch| {
            let mut buffer = ReadBuf::new(scratch);
            ready!(Pin::new(&mut *self.input).poll_read(cx, &mut buffer))?;
            let read = buffer.filled();
            self.watched.count_read(read.len());
            self.process_input(read)?;
            Poll::Ready(Ok(read.len()))
        })
    }

    fn process_input(&mut self, read: &[u8]) -> Result<(), ConnectionError> {
        if self.pending.is_empty() {
            let (whole, frames) = self.scanner.whole(read)?;
            self.frames += frames;
            let sent = write(self.watched, &read[..whole])?;
            self.pending.extend_from_slice(&read[sent..]);
            self.sendable = whole - sent;
        } else {
            self.pending.extend_from_slice(read);
            let (whole, frames) = self.scanner.whole(&self.pending)?;
            self.frames += frames;
            self.sendable = whole;
            self.write_sendable()?;
        }
        self.update_share()
    }

    /// Waits until all complete frames are written.
    async fn flush(&mut self) -> Result<(), ConnectionError> {
        while self.sendable > 0 {
            self.watched.stream().writable().await?;
            self.write_sendable()?;
            self.update_share()?;
        }
        Ok(())
    }

    fn write_sendable(&mut self) -> io::Result<()> {
        let sent = write(self.watched, &self.pending[..self.sendable])?;
        self.pending.advance(sent);
        self.sendable -= sent;
        Ok(())
    }

    /// Updates the server's count of buffered bytes, and frees this connection's buffer if it is empty.
    fn update_share(&mut self) -> Result<(), ConnectionError> {
        if self.pending.is_empty() && self.pending.capacity() > 0 {
            self.pending = BytesMut::new();
        }
        self.share.set(self.pending.len())
    }
}

/// Reads once and discards the data. Returns the number of bytes read, or 0 if the peer has closed the connection.
pub(super) async fn discard(input: &mut OwnedReadHalf, watched: &Watched) -> io::Result<usize> {
    let stream = input.as_ref();
    let discard = || SCRATCH.with_borrow_mut(|scratch| netbelt_os::tcp::discard(stream, scratch));
    stream.async_io(Interest::READABLE, discard).await.inspect(|read| watched.count_read(*read))
}

fn write(watched: &Watched, bytes: &[u8]) -> io::Result<usize> {
    try_write(watched.stream(), bytes).inspect(|sent| watched.count_written(*sent))
}

/// Writes as much as the socket accepts without blocking. Returns the number of bytes written.
pub(super) fn try_write(stream: &TcpStream, bytes: &[u8]) -> io::Result<usize> {
    if bytes.is_empty() {
        return Ok(0);
    }
    match stream.try_write(bytes) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
        result => result,
    }
}

pub(super) async fn send(watched: &Watched, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        watched.stream().writable().await?;
        bytes = &bytes[write(watched, bytes)?..];
    }
    Ok(())
}

/// Sets whether closing `stream` resets the connection. That also applies if the process is killed.
pub(super) fn reset_on_close(stream: &TcpStream, resets: bool) {
    let _ = SockRef::from(stream).set_linger(resets.then_some(Duration::ZERO)); // the peer may have disconnected already
}

/// Sends the final message `last`, shuts down the write half, and discards input until the client closes. Closing a socket with unread
/// input would reset the connection, and the client could lose the message.
pub(super) async fn close_gracefully(input: &mut OwnedReadHalf, watched: &Watched, last: &[u8]) {
    let close = async {
        send(watched, last).await?;
        SockRef::from(watched.stream()).shutdown(Shutdown::Write)?;
        let mut unread = vec![0; 4096]; // a heap buffer keeps the future of every connection small
        while input.read(&mut unread).await? > 0 {}
        io::Result::Ok(())
    };
    let _ = tokio::time::timeout(LINGER, close).await; // stops waiting if the client does not close
}
