//! Compresses the contents of a restore as one zstd stream. Small texts shrink far more that way than file by file.

use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use zstd::stream::raw::{Decoder, Operation};

const LEVEL: i32 = 3;
/// The output is passed on when it has this size.
const OUTPUT_BYTES: usize = 256 << 10;
/// Likewise after this much input, so that the receiver of a long hole does not time out.
const INPUT_BYTES: usize = 16 << 20;

pub(super) struct Sender<W> {
    to: W,
    stage: Stage,
    unflushed: usize,
}

enum Stage {
    Plain(Vec<u8>),
    Compressed(zstd::Encoder<'static, Vec<u8>>),
}

impl Stage {
    fn output(&mut self) -> &mut Vec<u8> {
        match self {
            Self::Plain(output) => output,
            Self::Compressed(encoder) => encoder.get_mut(),
        }
    }

    fn input(&mut self) -> &mut dyn Write {
        match self {
            Self::Plain(output) => output,
            Self::Compressed(encoder) => encoder,
        }
    }
}

impl<W: AsyncWrite + Unpin> Sender<W> {
    pub(super) fn new(to: W, compresses: bool) -> io::Result<Self> {
        let stage = if compresses {
            Stage::Compressed(zstd::Encoder::new(Vec::new(), LEVEL)?)
        } else {
            Stage::Plain(Vec::new())
        };
        Ok(Self { to, stage, unflushed: 0 })
    }

    pub(super) async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stage.input().write_all(bytes)?;
        self.unflushed += bytes.len();
        if self.stage.output().len() >= OUTPUT_BYTES || self.unflushed >= INPUT_BYTES {
            self.flush().await
        } else {
            Ok(())
        }
    }

    /// Counts `bytes` that the stream omits as input.
    pub(super) fn count_omitted(&mut self, bytes: usize) {
        self.unflushed += bytes;
    }

    /// The stream needs no end, because the receiver knows its length.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        self.stage.input().flush()?;
        self.to.write_all(self.stage.output()).await?;
        self.stage.output().clear();
        self.unflushed = 0;
        self.to.flush().await
    }
}

pub(super) struct Decompressing<R> {
    from: R,
    decoder: Decoder<'static>,
    /// True if the decoder may have output without further input. zstd fails after a few calls without progress.
    has_filled: bool,
}

impl<R> Decompressing<R> {
    pub(super) fn new(from: R) -> io::Result<Self> {
        Ok(Self { from, decoder: Decoder::new()?, has_filled: false })
    }
}

impl<R: AsyncBufRead + Unpin> AsyncRead for Decompressing<R> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { from, decoder, has_filled } = self.get_mut();
        let mut written = 0;
        if into.remaining() > 0 && std::mem::take(has_filled) {
            written = decoder.run_on_buffers(&[], into.initialize_unfilled())?.bytes_written;
        }
        while written == 0 && into.remaining() > 0 {
            let input = ready!(Pin::new(&mut *from).poll_fill_buf(context))?;
            if input.is_empty() {
                break;
            }
            let status = decoder.run_on_buffers(input, into.initialize_unfilled())?;
            Pin::new(&mut *from).consume(status.bytes_read);
            written = status.bytes_written;
        }
        into.advance(written);
        *has_filled |= written > 0 && into.remaining() == 0;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, BufReader};

    use super::*;

    #[tokio::test]
    async fn stream_arrives_whole_through_a_narrow_pipe_that_stays_open() {
        let text: Vec<u8> =
            (0..100_000_u32).flat_map(|number| number.wrapping_mul(2_654_435_761).to_le_bytes()).collect();
        let sent = [&text[..], &vec![0; INPUT_BYTES], b"end"].concat();
        let (near, far) = tokio::io::duplex(100);
        let mut sender = Sender::new(near, true).unwrap();
        let mut receiver = Decompressing::new(BufReader::new(far)).unwrap();
        let mut received = vec![1; sent.len()];
        let send = async {
            for piece in sent.chunks(70_000) {
                sender.write(piece).await?;
            }
            sender.flush().await
        };
        tokio::try_join!(send, receiver.read_exact(&mut received)).unwrap();
        assert!(received == sent);
    }
}
