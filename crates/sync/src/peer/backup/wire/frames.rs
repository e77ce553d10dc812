//! Moves messages through a pipe, with compression, `--rate` and heartbeats.
//!
//! A frame has the length of its body in 4 bytes, little-endian. If the highest bit is set, the body is the length of the message in
//! 4 bytes, and then the message as a zstd frame. An empty frame is a heartbeat.

use std::io;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::backup::catalog::encoding::{Input, invalid};
use crate::peer::rate::RateLimiter;

const HEADER_BYTES: usize = 4;
const COMPRESSED: u32 = 1 << 31;
/// The listing of a directory is one message. This is enough for ten million entries.
const MAX_MESSAGE_BYTES: usize = 1 << 30;
/// Only messages of these sizes are compressed, so a small frame cannot claim much memory.
const COMPRESSED_SIZES: std::ops::RangeInclusive<usize> = 256..=16 << 20;
const LEVEL: i32 = 3;
/// The buffer for a frame grows by at most this much before the bytes have arrived.
const READ_BYTES: usize = 1 << 20;
/// The number of frames that may wait for the pipe.
const QUEUED_FRAMES: usize = 8;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
pub(in crate::peer) const MAX_SILENCE: Duration = Duration::from_secs(15);

/// `--rate` and `--compress`. Each side applies them to what it sends.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(in crate::peer) struct Pace {
    pub(in crate::peer) rate: Option<usize>,
    pub(in crate::peer) compresses: bool,
}

/// Lets several threads send messages.
#[derive(Clone)]
pub(super) struct Outbox {
    frames: mpsc::Sender<Vec<u8>>,
    compresses: bool,
}

/// The other end of an [`Outbox`].
pub(super) struct Writer {
    frames: mpsc::Receiver<Vec<u8>>,
    rate: RateLimiter,
}

pub(super) fn outbox(pace: Pace) -> (Outbox, Writer) {
    let (sender, frames) = mpsc::channel(QUEUED_FRAMES);
    let rate = RateLimiter::new(pace.rate.map(|rate| rate.max(1)));
    (Outbox { frames: sender, compresses: pace.compresses }, Writer { frames, rate })
}

pub(super) fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the connection has ended")
}

impl Outbox {
    /// Sends the message that `encode` appends. Waits while the queue is full.
    pub(super) fn send(&self, encode: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        self.frames.blocking_send(pack(encode, self.compresses)?).map_err(|_| closed())
    }

    pub(super) fn is_closed(&self) -> bool {
        self.frames.is_closed()
    }
}

pub(super) fn pack(encode: impl FnOnce(&mut Vec<u8>), compresses: bool) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; HEADER_BYTES];
    encode(&mut frame);
    let length = frame.len() - HEADER_BYTES;
    if length > MAX_MESSAGE_BYTES {
        return Err(io::Error::other("a message is too long for the connection"));
    }
    let mut header = length as u32;
    if compresses && COMPRESSED_SIZES.contains(&length) {
        let compressed = zstd::bulk::compress(&frame[HEADER_BYTES..], LEVEL)?;
        if HEADER_BYTES + compressed.len() < length {
            frame.truncate(HEADER_BYTES);
            frame.extend_from_slice(&header.to_le_bytes());
            frame.extend_from_slice(&compressed);
            header = (frame.len() - HEADER_BYTES) as u32 | COMPRESSED;
        }
    }
    frame[..HEADER_BYTES].copy_from_slice(&header.to_le_bytes());
    Ok(frame)
}

impl Writer {
    /// Returns when all outboxes are dropped, and their frames are written.
    pub(super) async fn run(mut self, to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        loop {
            let frame = match timeout(HEARTBEAT_INTERVAL, self.frames.recv()).await {
                Ok(Some(frame)) => frame,
                Ok(None) => return Ok(()),
                Err(_) => vec![0; HEADER_BYTES],
            };
            for piece in frame.chunks(self.rate.max_write_size()) {
                self.rate.take(piece.len()).await;
                to.write_all(piece).await?;
            }
        }
    }
}

/// Returns the next message. Fails with `TimedOut` after [`MAX_SILENCE`], and with `InvalidData` if the frame is invalid.
pub(super) async fn receive(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    loop {
        let header = u32::from_le_bytes(Input(&read(from, HEADER_BYTES).await?).array()?);
        let length = (header & !COMPRESSED) as usize;
        if length > MAX_MESSAGE_BYTES {
            return Err(invalid("length of a frame"));
        }
        if header != 0 {
            let body = read(from, length).await?;
            return if header & COMPRESSED == 0 { Ok(body) } else { decompress(&body) };
        }
    }
}

pub(super) fn decompress(body: &[u8]) -> io::Result<Vec<u8>> {
    let mut input = Input(body);
    let length = u32::from_le_bytes(input.array()?) as usize;
    if !COMPRESSED_SIZES.contains(&length) {
        return Err(invalid("length of a frame"));
    }
    match zstd::bulk::decompress(input.0, length) {
        Ok(message) if message.len() == length => Ok(message),
        Ok(_) | Err(_) => Err(invalid("compressed frame")),
    }
}

async fn read(from: &mut (impl AsyncRead + Unpin), length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut silent_seconds = 0;
    while bytes.len() < length {
        let missing = length - bytes.len();
        bytes.reserve(missing.min(READ_BYTES));
        // Seconds are counted singly, so that a suspension of this process is no silence of the other one.
        match timeout(Duration::from_secs(1), (&mut *from).take(missing as u64).read_buf(&mut bytes)).await {
            Ok(Ok(0)) => return Err(closed()),
            Ok(Ok(_)) => silent_seconds = 0,
            Ok(Err(error)) => return Err(error),
            Err(_) if silent_seconds + 1 < MAX_SILENCE.as_secs() => silent_seconds += 1,
            Err(_) => return Err(io::ErrorKind::TimedOut.into()),
        }
    }
    Ok(bytes)
}
