//! Passes the data that clients send to a thread that stores it. A slow destination slows the clients down, and loses nothing.

use std::io;

use bytes::Bytes;
use netbelt_base::threads;
use tokio::sync::{mpsc, oneshot};

/// Number of reads that may wait for the thread.
const QUEUE: usize = 16;

#[derive(Clone, Debug)]
pub(crate) struct Capture(mpsc::Sender<Item>);

#[derive(Debug)]
enum Item {
    Data { connection: u64, bytes: Bytes },
    Flush(oneshot::Sender<()>),
}

impl Capture {
    /// Starts a thread that calls `store` with a connection's number and its data, which is empty at the end.
    /// The channel receives the error that ends the thread.
    pub(crate) fn start<E: Send + 'static>(
        mut store: impl FnMut(u64, &[u8]) -> Result<(), E> + Send + 'static,
    ) -> io::Result<(Self, oneshot::Receiver<E>)> {
        let (queue, mut items) = mpsc::channel(QUEUE);
        let (fail, failed) = oneshot::channel();
        threads::spawn("capture", move || {
            while let Some(item) = items.blocking_recv() {
                match item {
                    Item::Data { connection, bytes } => {
                        if let Err(error) = store(connection, &bytes) {
                            return drop(fail.send(error)); // the server may have ended
                        }
                    }
                    Item::Flush(flushed) => flushed.send(()).unwrap_or_default(), // the connection may have ended
                }
            }
        })?;
        Ok((Self(queue), failed))
    }

    pub(super) async fn put(&self, connection: u64, bytes: Bytes) -> io::Result<()> {
        self.0.send(Item::Data { connection, bytes }).await.map_err(|_| ended())
    }

    /// Marks the end of a connection's data, and waits until it is stored.
    pub(super) async fn finish(&self, connection: u64) -> io::Result<()> {
        self.put(connection, Bytes::new()).await?;
        self.flush().await
    }

    /// Waits until all earlier data is stored.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        let (flushed, wait) = oneshot::channel();
        self.0.send(Item::Flush(flushed)).await.map_err(|_| ended())?;
        wait.await.map_err(|_| ended())
    }
}

fn ended() -> io::Error {
    io::Error::other("the server cannot store the data")
}
