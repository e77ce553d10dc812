//! How messages cross the two kinds of connection.
//!
//! On TCP, they are encrypted, and the kernel detects a dead link. A tunnel is already private, but sshd may keep it open for hours after
//! the link has died, so its ends send heartbeats.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use netbelt_base::noise::{Noise, SessionError};
use netbelt_wire::{Wire, envelope};
use snow::StatelessTransportState;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::timeout;

use crate::engine::MAX_MESSAGE;

const HEARTBEAT: Duration = Duration::from_secs(3);
const MAX_SILENCE: Duration = Duration::from_secs(15);

/// One direction of a connection.
pub(super) enum Framing {
    Noise(Noise),
    /// Plain envelopes. An empty one is a heartbeat.
    Tunnel,
}

impl Framing {
    pub(super) fn noise(state: Arc<StatelessTransportState>) -> Self {
        Self::Noise(Noise::new(state, MAX_MESSAGE + 1))
    }

    pub(super) fn seal(&mut self, frames: &mut BytesMut, message: &impl Wire) {
        match self {
            Self::Noise(session) => session.seal(frames, message),
            Self::Tunnel => envelope::put(frames, |out| message.encode(out)),
        }
    }

    /// Removes the first message from `arrived`. Returns `None` if it is incomplete.
    pub(super) fn open(&mut self, arrived: &mut BytesMut) -> Result<Option<Bytes>, SessionError> {
        match self {
            Self::Noise(session) => session.open(arrived),
            Self::Tunnel => loop {
                let message = envelope::take(arrived, MAX_MESSAGE + 1)?;
                if !message.as_ref().is_some_and(Bytes::is_empty) {
                    return Ok(message);
                }
            },
        }
    }

    /// Waits for the next item of `queue`, and keeps a tunnel alive meanwhile.
    pub(super) async fn with_heartbeats<T>(
        &self,
        stream: &mut (impl AsyncWrite + Unpin),
        queue: &mut UnboundedReceiver<T>,
    ) -> io::Result<Option<T>> {
        let Self::Tunnel = self else { return Ok(queue.recv().await) };
        loop {
            if let Ok(next) = timeout(HEARTBEAT, queue.recv()).await {
                return Ok(next);
            }
            let mut heartbeat = BytesMut::new();
            envelope::put(&mut heartbeat, |_| {});
            stream.write_all(&heartbeat).await?;
        }
    }

    /// Runs `read`, and fails with `TimedOut` if a tunnel stays silent.
    pub(super) async fn unless_silent(&self, read: impl Future<Output = io::Result<usize>>) -> io::Result<usize> {
        match self {
            Self::Noise(_) => read.await,
            Self::Tunnel => timeout(MAX_SILENCE, read).await?,
        }
    }
}
