//! Passes the packets of a connection to the engine in groups.
//!
//! A batch of events waits briefly for the contents that follow it. Otherwise the engine would plan each file twice, and could not build
//! a new directory in one piece.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

use super::engine_thread::Input;
use crate::engine::{Message, Packet};
use crate::merge::DeviceId;

/// Maximum total size of the received packets that the engine has not processed yet. It holds the window of a download.
pub(super) const MAX_BYTES: usize = 10 << 20;
/// The engine has room for this many contents whenever it takes a group.
const MAX_GROUP: usize = 2000;
const MAX_GROUP_BYTES: usize = MAX_BYTES / 10 * 9;
const PATIENCE: Duration = Duration::from_millis(100);

pub(super) struct Inbox {
    peer: DeviceId,
    connection: u64,
    to_engine: Sender<Input>,
    memory: Arc<Semaphore>,
    packets: Vec<Packet>,
    permit: Option<OwnedSemaphorePermit>,
    /// End of the wait for the contents of a batch.
    until: Option<Instant>,
}

impl Inbox {
    pub(super) const fn new(peer: DeviceId, connection: u64, to_engine: Sender<Input>, memory: Arc<Semaphore>) -> Self {
        Self { peer, connection, to_engine, memory, packets: Vec::new(), permit: None, until: None }
    }

    pub(super) async fn push(&mut self, packet: Packet) -> io::Result<()> {
        let is_small =
            matches!(packet, Packet::Plain(Message::Batch { contents_follow: true, .. } | Message::Content(_)));
        // Contents count twice, because the engine holds the previous group until it has written it.
        let size = (packet.size() * if is_small { 2 } else { 1 }).min(MAX_BYTES) as u32;
        let permit = self.wait(Arc::clone(&self.memory).acquire_many_owned(size)).await?.map_err(io::Error::other)?;
        match &mut self.permit {
            Some(all) => all.merge(permit),
            None => self.permit = Some(permit),
        }
        if matches!(packet, Packet::Plain(Message::Batch { contents_follow: true, .. })) {
            self.until.get_or_insert(Instant::now() + PATIENCE);
        }
        self.packets.push(packet);
        let has_room = self.packets.len() < MAX_GROUP
            && self.permit.as_ref().is_some_and(|all| all.num_permits() < MAX_GROUP_BYTES);
        if is_small && has_room { Ok(()) } else { self.flush() }
    }

    /// Waits for `next`. Passes the group on if that takes too long.
    pub(super) async fn wait<T>(&mut self, next: impl Future<Output = T>) -> io::Result<T> {
        tokio::pin!(next);
        tokio::select! {
            biased;
            result = &mut next => return Ok(result),
            () = async { if let Some(until) = self.until { sleep_until(until).await } } => {}
        }
        self.flush()?;
        Ok(next.await)
    }

    /// Fails if the engine has stopped.
    fn flush(&mut self) -> io::Result<()> {
        self.until = None;
        let Some(permit) = self.permit.take() else { return Ok(()) };
        let peer = self.peer;
        let connection = self.connection;
        let packets = std::mem::take(&mut self.packets);
        self.to_engine
            .send(Input::Received { peer, connection, packets, permit })
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        let _ = self.flush();
    }
}
