//! The payloads to send: a repeated text, generated data with a sequence number, or the lines of stdin.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;

use netbelt_base::line_reader::{Line, LineReader};
use netbelt_base::{stdio, threads};
use netbelt_wire::defaults::UDP_SEND_BATCH;
use netbelt_wire::hex;
use tokio::sync::mpsc;

use crate::stamp::Stamp;

#[derive(Debug, thiserror::Error)]
pub enum InputError {
    #[error("cannot read stdin: {0}")]
    Read(#[from] io::Error),
    #[error("line {0} of stdin: {1}")]
    Line(u64, String),
    #[error("{0}")]
    Hex(String),
    #[error("nothing to send, because stdin is empty or closed")]
    Empty,
}

/// Receives the lines of stdin from the reader thread.
pub type Feeder = mpsc::Receiver<Result<Vec<u8>, InputError>>;

/// The payloads that are ready to be sent.
#[derive(Debug)]
pub enum Payloads {
    /// One payload that is sent repeatedly.
    Same(Vec<u8>),
    /// Generated payloads for one batch of datagrams. Each starts with a sequence number (from 1) or a [`Stamp`], and is padded with
    /// dots.
    Filler(Vec<Vec<u8>>),
    /// Lines from stdin that are not sent yet.
    Lines(VecDeque<Vec<u8>>),
}

impl Payloads {
    /// Creates a repeated payload from `words`, joined by spaces.
    pub fn words(words: &[OsString], is_hex: bool) -> Result<Self, InputError> {
        let words: Vec<_> = words.iter().map(|word| word.as_bytes()).collect();
        let text = words.join(&b' ');
        Ok(Self::Same(if is_hex { hex::parse(&text).map_err(InputError::Hex)? } else { text }))
    }

    pub fn filler(size: usize) -> Self {
        Self::Filler(vec![vec![b'.'; size]; UDP_SEND_BATCH])
    }

    /// Returns the size of each payload, or `None` if the sizes can differ.
    pub fn size(&self) -> Option<usize> {
        match self {
            Self::Same(bytes) => Some(bytes.len()),
            Self::Filler(buffers) => Some(buffers[0].len()),
            Self::Lines(_) => None,
        }
    }

    /// Queues a line from stdin.
    pub(super) fn add(&mut self, line: Vec<u8>) {
        if let Self::Lines(lines) = self {
            lines.push_back(line);
        }
    }

    /// Returns the number of payloads that are ready to be sent.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Same(_) | Self::Filler(_) => UDP_SEND_BATCH,
            Self::Lines(lines) => lines.len(),
        }
    }

    /// Returns the next payloads, no more than `at_most`. Generated payloads are numbered from `sent + 1`. If a `stamp` is given, each
    /// generated payload starts with it.
    pub(super) fn next(&mut self, sent: u64, at_most: usize, stamp: Option<Stamp>) -> Vec<&[u8]> {
        match self {
            Self::Same(bytes) => vec![bytes; at_most.min(UDP_SEND_BATCH)],
            Self::Filler(buffers) => {
                let mut number = sent;
                for buffer in buffers.iter_mut().take(at_most) {
                    number += 1;
                    let mut start = &mut buffer[..];
                    // The number is truncated if the buffer is too short.
                    let _ = match stamp {
                        Some(stamp) => start.write(&Stamp { number, ..stamp }.bytes()).map(drop),
                        None => write!(start, "{number}"),
                    };
                }
                buffers.iter().take(at_most).map(|buffer| &buffer[..]).collect()
            }
            Self::Lines(lines) => lines.iter().take(at_most).map(|line| &line[..]).collect(),
        }
    }

    /// Marks the first `count` payloads from [`next`](Self::next) as sent. Returns their total size in bytes.
    pub(super) fn mark_sent(&mut self, count: usize) -> u64 {
        match self {
            Self::Lines(lines) => lines.drain(..count).map(|line| line.len() as u64).sum(),
            alike => (alike.size().unwrap_or_default() * count) as u64,
        }
    }
}

/// Starts a thread that reads the lines of stdin. The thread blocks while its queue is full.
///
/// A line is an error if it has more than `longest` bytes, or if `is_hex` is true and the line is not hexadecimal or has a lone CR.
pub fn stdin_lines(longest: usize, is_hex: bool) -> io::Result<Feeder> {
    let (lines, queue) = mpsc::channel(4 * UDP_SEND_BATCH);
    threads::spawn("stdin", move || {
        // In hexadecimal, each byte needs two digits and an optional space.
        for (number, line) in (1..).zip(LineReader::new(stdio::stdin(), if is_hex { 3 * longest } else { longest })) {
            let too_long = || format!("it is too long: a datagram to this address can have at most {longest} bytes");
            let parse = |line| match line {
                // `hex::parse` skips a CR, and would join the lines of a file that has no LF.
                Line::Whole(line) | Line::Unterminated(line) | Line::TooLong(line)
                    if is_hex && line.trim_ascii().contains(&b'\r') =>
                {
                    Err(r"it contains a carriage return: convert the line ends with tr -s '\r' '\n'".to_owned())
                }
                Line::Whole(line) | Line::Unterminated(line) => {
                    let line = if is_hex { hex::parse(&line)? } else { line };
                    if line.len() > longest { Err(too_long()) } else { Ok(line) }
                }
                Line::TooLong(_) => Err(too_long()),
            };
            let line = line
                .map_err(InputError::Read)
                .and_then(|line| parse(line).map_err(|why| InputError::Line(number, why)));
            let last = line.is_err();
            if lines.blocking_send(line).is_err() || last {
                return;
            }
        }
    })?;
    Ok(queue)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(payloads: &mut Payloads, sent: u64, at_most: usize) -> Vec<String> {
        payloads
            .next(sent, at_most, None)
            .into_iter()
            .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
            .collect()
    }

    #[test]
    fn text_arguments_are_joined_into_one_payload() {
        let mut payloads = Payloads::words(&["hello".into(), "there".into()], false).unwrap();
        assert_eq!(shown(&mut payloads, 7, 2), ["hello there", "hello there"]);
        assert_eq!(payloads.mark_sent(2), 22);
        assert_eq!(shown(&mut Payloads::words(&["68".into(), "69".into()], true).unwrap(), 0, 1), ["hi"]);
        assert!(Payloads::words(&["6".into()], true).unwrap_err().to_string().contains("half a byte"));
    }

    #[test]
    fn generated_payload_starts_with_sequence_number() {
        let mut payloads = Payloads::filler(4);
        assert_eq!(shown(&mut payloads, 0, 3), ["1...", "2...", "3..."]);
        assert_eq!(shown(&mut payloads, 99_998, 2), ["9999", "1000"]);
        assert_eq!(shown(&mut payloads, 0, 1000).len(), UDP_SEND_BATCH);
        assert_eq!(shown(&mut Payloads::filler(0), 0, 1), [""]);
    }

    #[test]
    fn stdin_line_leaves_queue_after_it_is_sent() {
        let mut payloads = Payloads::Lines([b"a".to_vec(), b"bc".to_vec()].into());
        assert_eq!(shown(&mut payloads, 0, 9), ["a", "bc"]);
        assert_eq!(payloads.mark_sent(1), 1);
        assert_eq!((shown(&mut payloads, 1, 9), payloads.len()), (vec!["bc".to_owned()], 1));
    }
}
