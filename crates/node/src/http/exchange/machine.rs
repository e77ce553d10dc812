//! Sends requests to a node's state machine and inspects its state, with timeouts.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper::StatusCode;
use netbelt_protocols::protocol::Protocol;
use netbelt_wire::defaults::REQUEST_TIMEOUT;
use tokio::time::Instant;

use super::pending::{ANSWER_GRACE, PendingRequests};
use crate::net::driver::{Handle, Stopped};
use crate::net::writer::DiskMetrics;
use crate::reply::Refusal;

/// The error that halted the node, if any. The process keeps running after such an error, so that it can report the error.
pub type Halted = Arc<OnceLock<String>>;

/// The effect that a request may have had even if it got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SideEffect {
    /// The request only reads.
    ReadOnly,
    /// The request writes to this node's disk only, so it has no effect if the disk is full.
    DiskWrite,
    /// The request changes the state of this node or of other nodes.
    StateChange,
}

/// A handle to a running state machine whose responses have type `A`.
pub(crate) struct Machine<P: Protocol, A> {
    pub(crate) handle: Handle<P>,
    pub(crate) halted: Halted,
    pending: Arc<PendingRequests<A>>,
    next_id: Arc<AtomicU64>,
    disk: DiskMetrics,
}

impl<P: Protocol + 'static, A: Send + 'static> Machine<P, A> {
    /// Wraps `handle`. The caller must pass the machine's responses to `pending`. `next_id` must exceed all request ids of earlier runs.
    pub(crate) fn new(
        handle: Handle<P>,
        pending: Arc<PendingRequests<A>>,
        next_id: Arc<AtomicU64>,
        halted: Halted,
        disk: DiskMetrics,
    ) -> Self {
        pending.spawn_expiry_task();
        Self { handle, halted, pending, next_id, disk }
    }

    /// Sends a command to the state machine and waits slightly longer than `timeout` for the response. The closure `command` builds the
    /// command from a request id, which is unique across restarts.
    ///
    /// The command is sent by the call, not by the future. An `async fn` would keep two copies of its arguments, and each caller's future
    /// too. Hundreds of such futures do not fit into the processor's cache.
    pub(crate) fn request<C: FnOnce(u64) -> P::Command>(
        &self,
        command: C,
        side_effect: SideEffect,
        timeout: Duration,
    ) -> impl Future<Output = Result<A, Refusal>> {
        // Wait a little longer, so that the state machine's own error arrives first. That error is more specific than a plain timeout.
        let until = Instant::now() + timeout + ANSWER_GRACE;
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        // In this order, a halt on the machine's thread either shows here, or abandons the request.
        let waiting = self.pending.register(id, until);
        let mut sent = if let Some(why) = self.halted.get() {
            Err(why)
        } else {
            Ok((waiting, self.handle.try_request(command(id)).map(|command| Box::pin(self.handle.request(command)))))
        };
        async move {
            let (waiting, sending) = sent.as_mut().map_err(|why| Refusal::unavailable(why).retry_after(5))?;
            if let Some(sending) = sending {
                sending.await?;
            }
            (&mut waiting.answer).await.map_err(|_| self.no_response_error(side_effect, until))
        }
    }

    fn no_response_error(&self, side_effect: SideEffect, until: Instant) -> Refusal {
        let unknown = |why| Refusal::new(StatusCode::GATEWAY_TIMEOUT, &format!("outcome unknown: {why}"));
        if until <= Instant::now() {
            let why = self.disk.stall_reason().unwrap_or_else(|| "this node is busy, or its disk is slow".to_owned());
            return match side_effect {
                SideEffect::ReadOnly => Refusal::unavailable(&format!("no answer in time: {why}")).retry_after(1),
                SideEffect::DiskWrite | SideEffect::StateChange => unknown(why),
            };
        }
        match (self.halted.get(), side_effect) {
            (Some(why), SideEffect::StateChange) => unknown(why.clone()),
            // The node halted because its disk rejects writes. This request only reads or only writes to that disk, so it had no effect.
            (Some(why), SideEffect::ReadOnly | SideEffect::DiskWrite) => Refusal::unavailable(why),
            (None, SideEffect::DiskWrite | SideEffect::StateChange) => Refusal::outcome_unknown(),
            (None, SideEffect::ReadOnly) => Refusal::from(Stopped),
        }
    }

    /// Sends a command that writes a snapshot. Returns false if the caller must try again.
    pub(crate) async fn compact(
        &self,
        command: impl FnOnce(u64) -> P::Command,
        is_done: fn(&A) -> bool,
    ) -> Result<bool, Stopped> {
        match self.request(command, SideEffect::DiskWrite, REQUEST_TIMEOUT).await {
            Ok(answer) => Ok(is_done(&answer)),
            Err(_) if self.halted.get().is_some() => Err(Stopped),
            Err(_) => self.handle.inspect(|_| false).await, // timed out, but the snapshot may still be written
        }
    }

    /// Runs a closure on the state machine. See [`inspect_with_timeout`].
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&P) -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        inspect_with_timeout(&self.handle, read).await
    }
}

/// Runs a closure on the state machine. The call has a timeout, so status requests do not hang if the state machine stalls.
pub(crate) async fn inspect_with_timeout<P: Protocol, T: Send + 'static>(
    handle: &Handle<P>,
    read: impl FnOnce(&P) -> T + Send + 'static,
) -> Result<T, Refusal> {
    let result = tokio::time::timeout(REQUEST_TIMEOUT, handle.inspect(read)).await;
    Ok(result.map_err(|_| Refusal::from(Stopped))??)
}
