//! The faults that a server injects for testing clients: delays, stalls, resets, dropped messages and a limit of bandwidth.

use std::num::NonZeroU64;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use netbelt_base::codec::{FrameCodec, Framing};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use tokio::time::Instant;

use super::connection::ConnectionError;

/// With a limit of bandwidth, one read takes the data of this time.
const PACE_STEP: Duration = Duration::from_millis(10);
/// With a limit of bandwidth, a connection can make up for this much lost time, such as that of a late timer.
const PACE_CREDIT: Duration = Duration::from_millis(20);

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

impl Faults {
    pub(super) const NONE: Self = Self { delay: Duration::ZERO, drop: 0.0, reset: 0.0, seed: 0 };
}

/// A fault that stops the replies of a connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cutoff {
    /// Number of bytes that pass. The next byte triggers the fault.
    pub(crate) after: usize,
    /// Whether the connection is reset. Otherwise it stalls.
    pub(crate) resets: bool,
}

/// The delay of each reply.
#[derive(Default)]
pub(super) struct Delay {
    mean: Duration,
    jitter: Option<(Duration, Box<ChaCha8Rng>)>,
}

impl Delay {
    pub(super) fn new(faults: Faults, jitter: Option<Duration>, connection: u64) -> Self {
        Self {
            mean: faults.delay,
            jitter: jitter.map(|jitter| (jitter, Box::new(generator(faults.seed, !connection)))),
        }
    }

    pub(super) fn longest(&self) -> Duration {
        self.jitter.as_ref().map_or(self.mean, |(jitter, _)| self.mean.saturating_add(*jitter))
    }

    pub(super) fn draw(&mut self) -> Duration {
        const STEPS: u32 = 1000;
        let Some((jitter, random)) = &mut self.jitter else { return self.mean };
        let offset = (*jitter / STEPS).saturating_mul(random.next_u32() % (2 * STEPS + 1));
        self.mean.saturating_add(offset).saturating_sub(*jitter)
    }
}

fn generator(seed: u64, stream: u64) -> ChaCha8Rng {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    random.set_stream(stream);
    random
}

/// Divides the data of a client into messages, and decides for each whether to pass it, drop it or reset the connection.
pub(super) struct Filter {
    codec: FrameCodec,
    is_raw: bool,
    faults: Faults,
    random: ChaCha8Rng,
    /// Received data that does not form a complete frame yet.
    partial: BytesMut,
}

impl Filter {
    /// Returns `None` if the data would pass unchanged.
    pub(super) fn new(framing: Framing, max_frame: usize, faults: Faults, connection: u64) -> Option<Self> {
        (framing != Framing::Raw || faults.drop > 0.0 || faults.reset > 0.0).then(|| {
            let random = generator(faults.seed, connection);
            let is_raw = framing == Framing::Raw;
            Self { codec: FrameCodec::new(framing, max_frame), is_raw, faults, random, partial: BytesMut::new() }
        })
    }

    pub(super) fn buffered(&self) -> usize {
        self.partial.len()
    }

    /// Returns the messages that `read` completes and that pass, and their number. An empty `read` is the end of the input, where a last
    /// line needs no newline.
    pub(super) fn apply(&mut self, read: Bytes, is_faulty: bool) -> Result<(Bytes, u64), ConnectionError> {
        let is_end = read.is_empty();
        if self.is_raw && !is_end {
            // The read is the message, so it needs no copy.
            return Ok(if self.passes(is_faulty)? { (read, 1) } else { (Bytes::new(), 0) });
        }
        let mut passed = Vec::new();
        let mut frames = 0;
        self.partial.extend_from_slice(&read);
        while let Some(frame) = self.codec.split_frame(&mut self.partial, is_end)? {
            if self.passes(is_faulty)? {
                passed.extend_from_slice(&frame);
                frames += 1;
            }
        }
        if self.partial.is_empty() {
            self.partial = BytesMut::new(); // an idle connection has no buffer
        } else if is_end {
            return Err(ConnectionError::HalfFrame(self.partial.len()));
        }
        passed.shrink_to_fit();
        Ok((passed.into(), frames))
    }

    /// Returns false if the next message is dropped, and fails if it resets the connection.
    fn passes(&mut self, is_faulty: bool) -> Result<bool, ConnectionError> {
        // Always draw both random numbers, so that enabling one fault does not change which messages the other fault affects.
        let [is_reset, is_dropped] =
            [self.faults.reset, self.faults.drop].map(|part| self.draw_with_probability(part) && is_faulty);
        if is_reset { Err(ConnectionError::Reset) } else { Ok(!is_dropped) }
    }

    fn draw_with_probability(&mut self, part: f64) -> bool {
        ((self.random.next_u64() >> 11) as f64) < part * (1u64 << 53) as f64
    }
}

/// Spaces reads to limit the bandwidth. The excess then waits in the sender, and not in a buffer of the server.
pub(super) struct Pace {
    bytes_per_second: f64,
    next_read: Instant,
}

impl Pace {
    pub(super) fn new(bytes_per_second: NonZeroU64) -> Self {
        Self { bytes_per_second: bytes_per_second.get() as f64, next_read: Instant::now() }
    }

    pub(super) fn read_size(&self) -> usize {
        (self.bytes_per_second * PACE_STEP.as_secs_f64()).ceil() as usize
    }

    /// Returns the time until the next read is allowed.
    pub(super) fn wait(&self) -> Duration {
        self.next_read.saturating_duration_since(Instant::now())
    }

    pub(super) fn count(&mut self, bytes: usize) {
        let unused = self.next_read.elapsed().saturating_sub(PACE_CREDIT);
        self.next_read += unused + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second);
    }
}
