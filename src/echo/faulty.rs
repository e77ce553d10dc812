//! A connection with injected faults for testing clients: delayed replies, dropped replies and resets.
//!
//! This code is separate from the normal echo path, so that it costs nothing in a server without faults.

use std::collections::VecDeque;
use std::future::pending;
use std::io;
use std::pin::pin;
use std::time::Duration;

use bytes::BytesMut;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use tokio::io::AsyncReadExt;
use tokio::net::tcp::OwnedReadHalf;
use tokio::time::Instant;

use super::connection::{ConnectionError, Done, Share, send};
use super::registry::Watched;
use crate::codec::{FrameCodec, Framing};
use crate::defaults::ECHO_READ;

/// Maximum number of bytes of delayed replies per client. At this limit, the server stops reading from the client.
const ECHO_MAX_LATE: usize = 16 << 20;

/// The faults to inject. Whether a fault affects a message depends only on the seed, the connection number and the message number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Faults {
    /// Time between the arrival of a message and its reply.
    pub delay: Duration,
    /// Probability that a message gets no reply.
    pub drop: f64,
    /// Probability that a message causes a reset of its connection.
    pub reset: f64,
    /// Seed for the random choice of the affected messages.
    pub seed: u64,
}

/// Echoes on one connection and injects the faults.
pub(super) struct Faulty<'a> {
    watched: &'a Watched,
    codec: FrameCodec,
    faults: Faults,
    random: ChaCha8Rng,
    /// Received data that does not form a complete frame yet.
    buffer: BytesMut,
    /// Replies whose delay has not expired yet, oldest first.
    delayed: VecDeque<DelayedReply>,
    delayed_bytes: usize,
    share: Share<'a>,
    /// Number of frames echoed.
    pub(super) frames: u64,
}

/// The delayed echo of the messages that arrived in one read. Dropped messages are left out.
struct DelayedReply {
    received_at: Instant,
    bytes: BytesMut,
    frames: u64,
}

impl DelayedReply {
    /// Returns the memory used by this reply. Includes the size of the struct, which is significant for small replies.
    fn size(&self) -> usize {
        size_of::<Self>() + self.bytes.capacity()
    }
}

impl<'a> Faulty<'a> {
    pub(super) fn new(
        watched: &'a Watched,
        framing: Framing,
        max_frame: usize,
        faults: Faults,
        share: Share<'a>,
    ) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(faults.seed);
        random.set_stream(watched.number());
        let codec = FrameCodec::new(framing, max_frame);
        let (buffer, delayed) = (BytesMut::new(), VecDeque::new());
        Self { watched, codec, faults, random, buffer, delayed, delayed_bytes: 0, share, frames: 0 }
    }

    /// Runs until the client closes the connection or the server stops, and then sends the remaining replies.
    pub(super) async fn run(&mut self, input: &mut OwnedReadHalf) -> Result<Done, ConnectionError> {
        let watched = self.watched;
        let mut stopping = pin!(watched.stopping());
        let mut done = None;
        while done.is_none() || !self.delayed.is_empty() {
            watched.set_waiting(self.delayed.is_empty()); // a client that waits for a delayed reply is not idle
            let wait =
                self.delayed.front().map(|answer| self.faults.delay.saturating_sub(answer.received_at.elapsed()));
            let has_room = self.delayed_bytes < ECHO_MAX_LATE;
            self.buffer.reserve(ECHO_READ);
            tokio::select! {
                () = after(wait) => self.send_next_reply().await?,
                read = input.read_buf(&mut self.buffer), if done.is_none() && has_room => {
                    let read = read?;
                    watched.count_read(read);
                    self.process_input(read == 0)?;
                    done = (read == 0).then_some(Done::Closed);
                }
                () = &mut stopping, if done.is_none() => {
                    match watched.stream().try_read_buf(&mut self.buffer) {
                        Ok(_) => self.process_input(false)?,
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                        Err(error) => return Err(error.into()),
                    }
                    done = Some(Done::Stopped);
                }
            }
        }
        Ok(done.unwrap_or(Done::Closed))
    }

    /// Decides for each buffered frame whether to echo it, drop it or reset the connection. If `is_end` is true, a last line without a
    /// newline counts as a frame.
    fn process_input(&mut self, is_end: bool) -> Result<(), ConnectionError> {
        let mut answer = DelayedReply { received_at: Instant::now(), bytes: BytesMut::new(), frames: 0 };
        while let Some(frame) = self.codec.split_frame(&mut self.buffer, is_end)? {
            // Always draw both random numbers, so that enabling one fault does not change which messages the other fault affects.
            let [is_reset, is_dropped] =
                [self.faults.reset, self.faults.drop].map(|part| self.draw_with_probability(part));
            if is_reset {
                return Err(ConnectionError::Reset);
            }
            if !is_dropped {
                answer.bytes.extend_from_slice(&frame);
                answer.frames += 1;
            }
        }
        if is_end && !self.buffer.is_empty() {
            return Err(ConnectionError::HalfFrame(self.buffer.len()));
        }
        if answer.frames > 0 {
            self.delayed_bytes += answer.size();
            self.delayed.push_back(answer);
        }
        self.share.set(self.buffer.len() + self.delayed_bytes)
    }

    fn draw_with_probability(&mut self, part: f64) -> bool {
        ((self.random.next_u64() >> 11) as f64) < part * (1u64 << 53) as f64
    }

    /// Sends the oldest delayed reply.
    async fn send_next_reply(&mut self) -> Result<(), ConnectionError> {
        let Some(answer) = self.delayed.pop_front() else { return Ok(()) };
        self.watched.set_waiting(true); // the idle timeout applies if the client does not read the reply
        send(self.watched, &answer.bytes).await?;
        self.frames += answer.frames;
        self.delayed_bytes -= answer.size();
        self.share.set(self.buffer.len() + self.delayed_bytes)
    }
}

async fn after(wait: Option<Duration>) {
    match wait {
        Some(Duration::ZERO) => {} // skip tokio's timer, which would add a millisecond
        Some(wait) => tokio::time::sleep(wait).await,
        None => pending().await,
    }
}
