//! A loop that receives datagrams, passes them to a [`Sink`], and hands its output to writer threads.

use std::io::{self, ErrorKind};
use std::pin::pin;
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::time::Instant;

use crate::receiver::{Datagram, Receiver};
use crate::stamp::Stamp;

mod sink;
mod sources;
mod writer;

pub use sink::{Replier, Shortfall, Sink, Totals};
pub use sources::{Sources, Table};
use writer::{Chunk, UDP_QUEUE_BYTES};
pub use writer::{Writer, Writers};

/// Under load, a listener passes output to its writer thread in chunks of this size, because each handover costs a thread switch.
const UDP_CHUNK_BYTES: usize = 64 << 10;
/// Time limit for emptying the socket buffer at shutdown. The time is enough for any buffer size, unless datagrams keep arriving quickly.
const UDP_DRAIN: Duration = Duration::from_millis(500);

pub struct Listener<F> {
    pub socket: UdpSocket,
    pub sink: Sink<F>,
    receiver: Receiver,
    /// Maximum number of datagrams.
    count: u64,
    /// Output that is not in the writers' queues yet.
    pending: Chunk,
}

impl<F: FnMut(&Datagram<'_>, Option<&Stamp>, &mut Vec<u8>)> Listener<F> {
    pub fn new(socket: UdpSocket, receiver: Receiver, sink: Sink<F>, count: Option<u64>) -> Self {
        Self { socket, sink, receiver, count: count.unwrap_or(u64::MAX), pending: Chunk::default() }
    }

    /// Receives datagrams until `interrupt` ends, and returns its result. Returns `None` if the count is reached or a writer has failed.
    pub async fn listen<T>(&mut self, writers: &Writers, interrupt: impl Future<Output = T>) -> io::Result<Option<T>> {
        let mut interrupt = pin!(interrupt);
        let mut failed = pin!(writers.failed());
        let mut chunk = Chunk::default();
        while let left @ 1.. = self.remaining() {
            tokio::select! {
                biased;
                result = &mut interrupt => return Ok(Some(result)),
                () = &mut failed => break,
                // Receiving has priority. Output goes to the writer thread only if `pending` is full or no datagram is waiting.
                received = self.receiver.receive(&self.socket, left, |datagram| {
                    self.sink.handle(&self.socket, &datagram, &mut chunk);
                }), if self.pending.len() < UDP_CHUNK_BYTES => {
                    received?;
                    // Kernel timestamps slow down receiving, so enable them only once a datagram from `udp-send --stamp` has arrived.
                    if !self.sink.runs.all().is_empty() {
                        self.receiver.ask_for_times(&self.socket)?;
                    }
                    self.pending.append(&mut chunk);
                }
                () = writers.write(&mut self.pending), if self.pending.len() > 0 => {}
            }
        }
        Ok(None)
    }

    fn remaining(&self) -> usize {
        usize::try_from(self.count - self.sink.totals.packets).unwrap_or(usize::MAX)
    }

    /// Queues a line behind the lines of the datagrams. If the output is blocked, the line is delayed or dropped, but receiving continues.
    pub fn queue_line(&mut self, line: &str) {
        if self.pending.lines.len() < UDP_QUEUE_BYTES {
            self.pending.lines.extend(line.bytes().chain(*b"\n"));
        }
    }

    /// Passes all output to the writers. With `drain`, also receives the datagrams that have already arrived.
    pub async fn flush(&mut self, writers: &Writers, drain: bool) -> io::Result<()> {
        writers.write(&mut self.pending).await;
        let enough = Instant::now() + UDP_DRAIN;
        while let left @ 1.. = self.remaining()
            && drain
            && Instant::now() < enough
        {
            let each = |datagram: Datagram<'_>| self.sink.handle(&self.socket, &datagram, &mut self.pending);
            match self.receiver.take(&self.socket, left, each) {
                Ok(_) => writers.write(&mut self.pending).await,
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
