//! The socket of an HTTP/2 connection, which works in turns. A turn reads a limited amount, and ends with one write.
//!
//! The crate h2 reads until the socket is empty before it hands over the first request, so a fast sender could fill the memory and keep
//! the thread. It also flushes after each larger DATA frame, which would cost several system calls per response.

use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::sync::{Arc, MutexGuard};
use std::task::{Context, Poll, ready};

use netbelt_os::lock::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::authority::AuthorityFilter;

/// A turn stops reading after this amount.
const READ_PER_TURN: usize = 16 << 10;
const WRITE_BUFFER: usize = 64 << 10;

pub(crate) struct Paced<S>(Arc<Mutex<State<S>>>);

struct State<S> {
    stream: S,
    unsent: Vec<u8>,
    needs_flush: bool,
    may_read: usize,
    filter: AuthorityFilter,
}

impl<S> Clone for Paced<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: AsyncWrite + Unpin> State<S> {
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.unsent))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                sent => drop(self.unsent.drain(..sent)),
            }
            self.needs_flush = true;
        }
        if self.needs_flush {
            ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            self.needs_flush = false;
        }
        Poll::Ready(Ok(()))
    }

    /// Returns true if the buffer is full and the socket takes nothing. The socket then wakes the task later.
    fn is_blocked(&mut self, context: &mut Context<'_>) -> io::Result<bool> {
        Ok(self.unsent.len() >= WRITE_BUFFER
            && self.poll_send(context)?.is_pending()
            && self.unsent.len() >= WRITE_BUFFER)
    }
}

impl<S: AsyncWrite + Unpin> Paced<S> {
    pub(crate) fn new(stream: S) -> Self {
        let filter = AuthorityFilter::new();
        Self(Arc::new(Mutex::new(State { stream, unsent: Vec::new(), needs_flush: false, may_read: 0, filter })))
    }

    pub(crate) fn has_seen_request(&self) -> bool {
        self.state().filter.has_seen_request
    }

    fn state(&self) -> MutexGuard<'_, State<S>> {
        self.0.lock()
    }

    /// Polls `connection`, which owns a clone of this socket, for one turn.
    pub(crate) fn turn<F: Future>(
        &self,
        connection: Pin<&mut F>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<F::Output>> {
        let mut state = self.state();
        // A client that reads nothing gets no more requests in, because their responses would pile up.
        state.may_read = if state.is_blocked(context)? { 0 } else { READ_PER_TURN };
        drop(state);
        let polled = connection.poll(context);
        let mut state = self.state();
        let _ = state.poll_send(context)?;
        if state.may_read == 0 && !state.is_blocked(context)? {
            // Unlike a plain wake-up, this lets the runtime poll the other sockets first.
            let _ = pin!(tokio::task::yield_now()).poll(context);
        }
        polled.map(Ok)
    }

    /// Frees the buffer if it is empty.
    pub(crate) fn shrink(&self) {
        self.state().unsent.shrink_to_fit();
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Paced<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut state = self.state();
        let before = into.filled().len();
        if state.may_read == 0 {
            return Poll::Pending; // `turn` arranges the wake-up
        }
        ready!(Pin::new(&mut state.stream).poll_read(context, into))?;
        state.filter.apply(&mut into.filled_mut()[before..]);
        state.may_read = state.may_read.saturating_sub(into.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Paced<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = self.state();
        if state.is_blocked(context)? {
            state.may_read = 0; // so that `turn` polls again if the socket becomes free meanwhile
            return Poll::Pending;
        }
        let taken = bytes.len().min(WRITE_BUFFER - state.unsent.len());
        state.unsent.extend_from_slice(&bytes[..taken]);
        Poll::Ready(Ok(taken))
    }

    /// The end of the turn flushes.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.state();
        ready!(state.poll_send(context))?;
        Pin::new(&mut state.stream).poll_shutdown(context)
    }
}
