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

use super::connection::{Broken, Done, Share, send};
use super::registry::Watched;
use crate::defaults::{ECHO_MAX_LATE, ECHO_READ};
use crate::wire::frame::{Framing, Scanner};

/// The faults to inject. The fate of a message depends only on the seed, the connection number and the message number.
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
    framing: Framing,
    scanner: Scanner,
    faults: Faults,
    random: ChaCha8Rng,
    /// Received data that does not form a complete frame yet.
    arrived: BytesMut,
    /// Replies that wait for their delay, oldest first.
    late: VecDeque<Answer>,
    late_bytes: usize,
    share: Share<'a>,
    /// Number of frames echoed.
    pub(super) frames: u64,
}

/// The reply to the messages of one read, without the dropped messages.
struct Answer {
    came: Instant,
    bytes: BytesMut,
    frames: u64,
}

impl Answer {
    /// Returns the memory usage including the struct itself, which matters if there are many small replies.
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
        let scanner = Scanner::new(framing, max_frame);
        let (arrived, late) = (BytesMut::new(), VecDeque::new());
        Self { watched, framing, scanner, faults, random, arrived, late, late_bytes: 0, share, frames: 0 }
    }

    /// Runs until the client closes the connection or the server stops, and then sends the remaining replies.
    pub(super) async fn run(&mut self, input: &mut OwnedReadHalf) -> Result<Done, Broken> {
        let watched = self.watched;
        let mut stopping = pin!(watched.stopping());
        let mut done = None;
        while done.is_none() || !self.late.is_empty() {
            watched.set_waiting(self.late.is_empty()); // a client that waits for a delayed reply is not idle
            let wait = self.late.front().map(|answer| self.faults.delay.saturating_sub(answer.came.elapsed()));
            let has_room = self.late_bytes < ECHO_MAX_LATE;
            self.arrived.reserve(ECHO_READ);
            tokio::select! {
                () = after(wait) => self.answer().await?,
                read = input.read_buf(&mut self.arrived), if done.is_none() && has_room => {
                    let read = read?;
                    watched.count_read(read);
                    self.take_in(read == 0)?;
                    done = (read == 0).then_some(Done::Closed);
                }
                () = &mut stopping, if done.is_none() => {
                    match watched.stream().try_read_buf(&mut self.arrived) {
                        Ok(_) => self.take_in(false)?,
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
    fn take_in(&mut self, is_end: bool) -> Result<(), Broken> {
        let mut answer = Answer { came: Instant::now(), bytes: BytesMut::new(), frames: 0 };
        while !self.arrived.is_empty() {
            let len = match self.scanner.first(&self.arrived)? {
                Some(len) => len,
                None if !is_end => break,
                None if self.framing == Framing::Length => return Err(Broken::HalfFrame(self.arrived.len())),
                None => self.arrived.len(),
            };
            let frame = self.arrived.split_to(len);
            // Both random numbers are drawn for every message, so that enabling one fault does not change which messages the other hits.
            let [is_reset, is_dropped] = [self.faults.reset, self.faults.drop].map(|part| self.is_drawn(part));
            if is_reset {
                return Err(Broken::Reset);
            }
            if !is_dropped {
                answer.bytes.extend_from_slice(&frame);
                answer.frames += 1;
            }
        }
        if answer.frames > 0 {
            self.late_bytes += answer.size();
            self.late.push_back(answer);
        }
        self.share.set(self.arrived.len() + self.late_bytes)
    }

    fn is_drawn(&mut self, part: f64) -> bool {
        ((self.random.next_u64() >> 11) as f64) < part * (1u64 << 53) as f64
    }

    /// Sends the oldest delayed reply.
    async fn answer(&mut self) -> Result<(), Broken> {
        let Some(answer) = self.late.pop_front() else { return Ok(()) };
        self.watched.set_waiting(true); // the idle timeout applies if the client does not read the reply
        send(self.watched, &answer.bytes).await?;
        self.frames += answer.frames;
        self.late_bytes -= answer.size();
        self.share.set(self.arrived.len() + self.late_bytes)
    }
}

async fn after(wait: Option<Duration>) {
    match wait {
        Some(Duration::ZERO) => {} // tokio's timer would take a millisecond
        Some(wait) => tokio::time::sleep(wait).await,
        None => pending().await,
    }
}
