//! The subset of server-sent events (WHATWG HTML, "Server-sent events") that netbelt uses: `id`, `event` and one line of `data`. Lines are
//! UTF-8 and end with `\n`.

use std::fmt::Display;

use bytes::{Buf, BufMut, BytesMut};
use serde::Serialize;
use thiserror::Error;

/// The header in which a reconnecting client sends the last event id that it received.
pub const LAST_EVENT_ID: &str = "last-event-id";

/// The server sends this event id if a stream cannot be resumed, because the events that the client missed are not available any more. A
/// browser reconnects automatically and sends the id back. The server then responds with 204, which stops further reconnects.
pub const GONE: &str = "gone";

/// Appends an event with `data` encoded as single-line JSON.
pub fn put(out: &mut BytesMut, id: Option<u64>, event: &str, data: &impl Serialize) {
    if let Some(id) = id {
        out.put_slice(format!("id: {id}\n").as_bytes());
    }
    out.put_slice(format!("event: {event}\ndata: ").as_bytes());
    serde_json::to_writer(out.writer(), data).expect("events have string keys, and memory takes all");
    out.put_slice(b"\n\n");
}

/// Appends a message that has only an `id` field to `out`. A client that reconnects later resumes the stream after this id.
pub fn put_id(out: &mut BytesMut, id: impl Display) {
    out.put_slice(format!("id: {id}\n\n").as_bytes());
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// The event id. A client that reconnects resumes after this id.
    pub id: Option<u64>,
    pub event: String,
    /// Empty if the message has only an id.
    pub data: String,
}

/// A fatal error in an event stream.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SseError {
    #[error("a line of more than {0} bytes")]
    TooLong(usize),
    #[error("a line that is not UTF-8")]
    Text,
    #[error("the id is not a number")]
    Id,
}

/// An incremental parser for an event stream. It buffers incomplete lines and messages.
#[derive(Debug)]
pub struct Parser {
    buffer: BytesMut,
    /// Number of bytes at the start of `buffer` that are known to contain no newline.
    searched: usize,
    message: Message,
    max_line: usize,
}

impl Parser {
    /// Creates a parser that accepts lines of at most `max_line` bytes.
    pub fn new(max_line: usize) -> Self {
        Self { buffer: BytesMut::new(), searched: 0, message: Message::default(), max_line }
    }

    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.put_slice(bytes);
    }

    /// Returns the next complete message, or `None` if more input is needed.
    ///
    /// # Errors
    /// If the stream is malformed. The parser must not be used after an error.
    pub fn next_message(&mut self) -> Result<Option<Message>, SseError> {
        while let Some(end) = memchr::memchr(b'\n', &self.buffer[self.searched..]) {
            let end = self.searched + end;
            if end > self.max_line {
                return Err(SseError::TooLong(self.max_line));
            }
            let line = self.buffer.split_to(end);
            self.buffer.advance(1);
            self.searched = 0;
            let line = std::str::from_utf8(&line).map_err(|_| SseError::Text)?;
            if line.is_empty() {
                let message = std::mem::take(&mut self.message);
                if message != Message::default() {
                    return Ok(Some(message));
                }
                continue;
            }
            let (field, value) = line.split_once(':').unwrap_or((line, ""));
            let value = value.trim_prefix(' ');
            match field {
                "id" if value == GONE => {} // the event `gone` precedes this id
                "id" => self.message.id = Some(value.parse().map_err(|_| SseError::Id)?),
                "event" => value.clone_into(&mut self.message.event),
                "data" => value.clone_into(&mut self.message.data),
                _ => {} // ignore comments, and fields that a newer node may add
            }
        }
        self.searched = self.buffer.len();
        if self.searched > self.max_line { Err(SseError::TooLong(self.max_line)) } else { Ok(None) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn messages(parser: &mut Parser) -> Vec<Message> {
        std::iter::from_fn(|| parser.next_message().unwrap()).collect()
    }

    proptest! {
        #[test]
        fn messages_can_arrive_in_pieces_of_any_size(
            sent in proptest::collection::vec((any::<u64>(), proptest::option::of(".*")), 0..10),
            split in 1usize..50,
        ) {
            let mut stream = BytesMut::new();
            let mut expected = Vec::new();
            for (id, text) in sent {
                stream.put_slice(b": a comment\n\n");
                match text {
                    None => {
                        put_id(&mut stream, id);
                        expected.push(Message { id: Some(id), ..Message::default() });
                    }
                    Some(text) => {
                        put(&mut stream, Some(id), "set", &text);
                        let data = serde_json::to_string(&text).unwrap();
                        expected.push(Message { id: Some(id), event: "set".to_owned(), data });
                    }
                }
            }
            let mut parser = Parser::new(10_000);
            let mut arrived = Vec::new();
            for part in stream.chunks(split) {
                parser.push(part);
                arrived.extend(messages(&mut parser));
            }
            prop_assert_eq!(arrived, expected);
        }

        #[test]
        fn parser_does_not_panic_on_random_input(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let mut parser = Parser::new(100);
            parser.push(&bytes);
            while let Ok(Some(_)) = parser.next_message() {}
        }
    }

    #[test]
    fn stream_that_ends_with_gone_is_no_error() {
        let mut parser = Parser::new(100);
        parser.push(b"event: gone\ndata: {}\n\nid: gone\n\n");
        assert_eq!(messages(&mut parser), [Message { id: None, event: GONE.to_owned(), data: "{}".to_owned() }]);
    }

    #[test]
    fn incomplete_line_is_rejected_if_too_long() {
        let mut parser = Parser::new(100);
        parser.push(&[b'x'; 100]);
        assert_eq!(parser.next_message(), Ok(None));
        parser.push(b"x");
        assert_eq!(parser.next_message(), Err(SseError::TooLong(100)));
    }
}
