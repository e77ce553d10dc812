//! Writes output to stdout or a file on a dedicated thread. The listener can then keep draining the kernel's small receive buffer while the
//! disk or the reader stalls.

use std::io::{self, Write};
use std::sync::Arc;

use netbelt_base::threads;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// Maximum bytes of output that a listener queues for a slow disk or reader. This is one second at 300,000 datagrams per second.
pub(super) const UDP_QUEUE_BYTES: usize = 64 << 20;

/// Output for a batch of datagrams: their lines and their pcap records.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    pub(super) lines: Vec<u8>,
    pub(super) packets: Vec<u8>,
}

impl Chunk {
    /// Returns the length of the longer of the two buffers.
    pub(super) fn len(&self) -> usize {
        self.lines.len().max(self.packets.len())
    }

    /// Moves the contents of `other` to the end of this chunk.
    pub(super) fn append(&mut self, other: &mut Self) {
        self.lines.append(&mut other.lines);
        self.packets.append(&mut other.packets);
    }
}

/// The writer threads: one for the text or JSON output, and optionally one for the pcap file.
#[derive(Debug)]
pub struct Writers {
    pub lines: Writer,
    pub packets: Option<Writer>,
}

impl Writers {
    /// Waits for space in the queues and moves the contents of `chunk` into them. Cancelling the future loses no data.
    pub(super) async fn write(&self, chunk: &mut Chunk) {
        let packets = async {
            if let Some(writer) = &self.packets {
                writer.write(&mut chunk.packets).await;
            }
        };
        tokio::join!(self.lines.write(&mut chunk.lines), packets);
    }

    pub(super) async fn failed(&self) {
        tokio::select! {
            () = self.lines.failed() => {}
            () = async { self.packets.as_ref().expect("it is there").failed().await }, if self.packets.is_some() => {}
        }
    }

    /// Waits until all output is written. Returns the results of the line writer and of the pcap writer.
    pub async fn finish(self) -> (io::Result<()>, io::Result<()>) {
        let packets = async {
            match self.packets {
                Some(writer) => writer.finish().await,
                None => Ok(()),
            }
        };
        tokio::join!(self.lines.finish(), packets)
    }
}

/// Handle to a writer thread and its queue.
#[derive(Debug)]
pub struct Writer {
    chunks: mpsc::UnboundedSender<(Vec<u8>, OwnedSemaphorePermit)>,
    /// Limits the size of the queue, with one permit per byte.
    capacity: Arc<Semaphore>,
    result: oneshot::Receiver<io::Result<()>>,
}

impl Writer {
    pub fn start(mut out: impl Write + Send + 'static) -> io::Result<Self> {
        let (chunks, mut queue) = mpsc::unbounded_channel::<(Vec<u8>, OwnedSemaphorePermit)>();
        let capacity = Arc::new(Semaphore::new(UDP_QUEUE_BYTES));
        let (end, ended) = oneshot::channel();
        let space = Arc::clone(&capacity);
        threads::spawn("writer", move || {
            let mut write = || {
                while let Some((chunk, _room)) = queue.blocking_recv() {
                    out.write_all(&chunk)?;
                    out.flush()?;
                }
                Ok(())
            };
            let result = write();
            space.close();
            let _ = end.send(result); // the receiver may be dropped if the process is exiting
        })?;
        Ok(Self { chunks, capacity, result: ended })
    }

    /// Waits for space in the queue and moves the contents of `lines` into it. If the future is cancelled, nothing is queued. If the thread
    /// has failed, the data is discarded.
    pub async fn write(&self, lines: &mut Vec<u8>) {
        if lines.is_empty() {
            return;
        }
        // A chunk that is larger than the queue takes all permits.
        let size = lines.len().min(UDP_QUEUE_BYTES) as u32;
        let room = Arc::clone(&self.capacity).acquire_many_owned(size).await;
        let lines = std::mem::take(lines);
        if let Ok(room) = room {
            let _ = self.chunks.send((lines, room)); // if the thread has stopped, the method `failed` reports the error
        }
    }

    async fn failed(&self) {
        self.chunks.closed().await;
    }

    /// Waits until all queued data is written, and returns the result of the thread.
    async fn finish(self) -> io::Result<()> {
        drop(self.chunks);
        self.result.await.unwrap_or_else(|_| Err(io::Error::other("the thread that writes the output has stopped")))
    }
}
