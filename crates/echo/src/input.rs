//! Reads the messages of a client from stdin.

use std::io::{self, Read};

use bytes::{Bytes, BytesMut};
use netbelt_base::line_reader::{Line, LineReader};
use netbelt_base::stdio;
use tokio::sync::{mpsc, oneshot};

use netbelt_base::threads;
use netbelt_wire::defaults::ECHO_READ;
use netbelt_wire::frame::Framing;

/// Number of chunks that are read ahead of the network.
const STDIN_QUEUE: usize = 4;

#[derive(Debug, thiserror::Error)]
pub(crate) enum InputError {
    #[error("cannot read stdin: {0}")]
    Read(#[from] io::Error),
    #[error("line {0} of stdin is too long")]
    TooLong(u64),
}

/// Starts a thread that reads stdin to its end. With length framing, each line becomes a frame. Otherwise the data is queued unchanged. An
/// error is in the second channel before the first one closes.
pub(crate) fn start(
    framing: Framing,
    max_frame: usize,
) -> Result<(mpsc::Receiver<Bytes>, oneshot::Receiver<InputError>), InputError> {
    let ((messages, queue), (fail, failed)) = (mpsc::channel(STDIN_QUEUE), oneshot::channel());
    threads::spawn("stdin", move || {
        let send = |bytes| messages.blocking_send(bytes).is_ok();
        let read = if framing == Framing::Length { read_lines(max_frame, send) } else { read_chunks(send) };
        if let Err(error) = read {
            drop(fail.send(error)); // the client may have ended
        }
    })?;
    Ok((queue, failed))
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
