//! Reads the messages of a client from stdin.

use std::fs::{File, Metadata};
use std::io::{self, Read, Seek};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;

use bytes::{Bytes, BytesMut};
use netbelt_base::line_reader::{Line, LineReader};
use netbelt_base::{stdio, threads};
use netbelt_wire::defaults::ECHO_READ;
use netbelt_wire::frame::Framing;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};

use super::half_close::MAX_FIRST_LINE;

/// Number of chunks that are read ahead of the network.
const STDIN_QUEUE: usize = 4;

/// The end of a file is copied. It exceeds a receiver's buffer, so no page of the file is in use once all data is acknowledged.
const COPIED_TAIL: u64 = 64 << 20;
/// Limits the time in which no reply is read.
const MAX_DIRECT_BYTES: u64 = 4 << 20;

/// The start of a large file on stdin, which the kernel sends without a copy. The thread reads the rest once this is dropped.
#[derive(Debug)]
pub(crate) struct Head {
    file: File,
    left: u64,
    /// A copy of the first bytes.
    pub(crate) start: Vec<u8>,
    _holds_thread: oneshot::Sender<()>,
}

impl Head {
    fn of_stdin(holds_thread: oneshot::Sender<()>) -> Option<Self> {
        let mut file = File::from(io::stdin().as_fd().try_clone_to_owned().ok()?);
        let size = file.metadata().ok().filter(Metadata::is_file)?.len();
        let position = file.stream_position().ok()?;
        let left = size.checked_sub(position + COPIED_TAIL)?;
        let mut start = vec![0; MAX_FIRST_LINE];
        file.read_exact_at(&mut start, position).ok()?;
        Some(Self { file, left, start, _holds_thread: holds_thread })
    }

    /// Returns the number of bytes that were sent, or 0 at the end. Cancel safe.
    pub(crate) async fn send(&mut self, to: &TcpStream) -> io::Result<usize> {
        let sent = netbelt_os::splice::send_file(&self.file, to, self.left.min(MAX_DIRECT_BYTES) as usize).await?;
        self.left -= sent as u64;
        Ok(sent)
    }
}

pub(crate) struct Input {
    pub(crate) head: Option<Head>,
    pub(crate) queue: mpsc::Receiver<Bytes>,
    /// Has an error before `queue` closes.
    pub(crate) failed: oneshot::Receiver<InputError>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum InputError {
    #[error("cannot read stdin: {0}")]
    Read(#[from] io::Error),
    #[error("line {0} of stdin is too long")]
    TooLong(u64),
}

/// Starts a thread that reads stdin to its end. With length framing, each line becomes a frame. Otherwise the data is queued unchanged.
/// `is_opaque` is true if the client need not see the data.
pub(crate) fn start(framing: Framing, max_frame: usize, is_opaque: bool) -> Result<Input, InputError> {
    let (messages, queue) = mpsc::channel(STDIN_QUEUE);
    let (fail, failed) = oneshot::channel();
    let (holds_thread, held) = oneshot::channel();
    let head = is_opaque.then_some(holds_thread).and_then(Head::of_stdin);
    threads::spawn("stdin", move || {
        drop(held.blocking_recv());
        let send = |bytes| messages.blocking_send(bytes).is_ok();
        let read = if framing == Framing::Length { read_lines(max_frame, send) } else { read_chunks(send) };
        if let Err(error) = read {
            drop(fail.send(error)); // the client may have ended
        }
    })?;
    Ok(Input { head, queue, failed })
}

fn read_lines(max_frame: usize, send: impl Fn(Bytes) -> bool) -> Result<(), InputError> {
    for (number, line) in (1..).zip(LineReader::new(stdio::stdin(), max_frame)) {
        let (Line::Whole(line) | Line::Unterminated(line)) = line? else { return Err(InputError::TooLong(number)) };
        if !send(Framing::Length.frame(&line)) {
            break;
        }
    }
    Ok(())
}

fn read_chunks(send: impl Fn(Bytes) -> bool) -> Result<(), InputError> {
    let mut stdin = stdio::stdin();
    loop {
        let mut bytes = BytesMut::zeroed(ECHO_READ);
        match stdin.read(&mut bytes) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            read => bytes.truncate(read?),
        }
        if bytes.is_empty() || !send(bytes.freeze()) {
            return Ok(());
        }
    }
}
