//! Finds the ends of the HTTP/1 messages on a connection (RFC 9112, section 6.3). Stores one line for each direction, and no bodies.

use std::collections::VecDeque;

use super::half_close::{MAX_FIRST_LINE, is_request_line};

/// Maximum number of pipelined requests whose methods are stored.
const MAX_UNANSWERED: usize = 1 << 20;
const VERSION: &[u8] = b"HTTP/1.";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Head,
    Connect,
    Other,
}

/// How the end of a body is marked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Body {
    /// There is no body, whatever the headers say.
    Absent,
    Length(u64),
    Chunked,
    UntilClose,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// Before the end of a message's first line.
    #[default]
    Start,
    Headers(Body),
    /// This many bytes of the body remain.
    Content(u64),
    ChunkSize,
    /// This many bytes of the chunk remain, with its CRLF.
    Chunk(u64),
    Trailers,
    UntilClose,
    /// The rest is not HTTP, or cannot be followed.
    Opaque,
}

impl State {
    /// Returns the state after a header `line`.
    fn after_header(body: Body, line: &[u8]) -> Self {
        if line.trim_ascii().is_empty() {
            return match body {
                Body::Absent | Body::Length(0) => Self::Start,
                Body::Length(length) => Self::Content(length),
                Body::Chunked => Self::ChunkSize,
                Body::UntilClose => Self::UntilClose,
            };
        }
        let line = String::from_utf8_lossy(line).to_ascii_lowercase();
        Self::Headers(match line.split_once(':') {
            _ if matches!(body, Body::Absent | Body::Chunked) => body,
            Some(("transfer-encoding", codings)) if codings.trim_end().ends_with("chunked") => Body::Chunked,
            Some(("content-length", length)) => length.trim().parse().map_or(body, Body::Length),
            Some(_) | None => body,
        })
    }

    fn after_chunk_size(line: &[u8]) -> Self {
        match httparse::parse_chunk_size(line) {
            Ok(httparse::Status::Complete((_, 0))) => Self::Trailers,
            Ok(httparse::Status::Complete((_, size))) => Self::Chunk(size.saturating_add(2)),
            Ok(httparse::Status::Partial) | Err(_) => Self::Opaque,
        }
    }
}

/// One direction of the connection.
#[derive(Debug, Default)]
struct Messages {
    state: State,
    /// The start of the current line.
    line: Vec<u8>,
}

impl Messages {
    /// Consumes `data`. `begin` returns the state after the first line of a message.
    fn push(&mut self, mut data: &[u8], mut begin: impl FnMut(&[u8]) -> State) {
        while !data.is_empty() {
            let state = self.state;
            self.state = match state {
                State::UntilClose | State::Opaque => return,
                State::Content(left) => skip(&mut data, left).map_or(State::Start, State::Content),
                State::Chunk(left) => skip(&mut data, left).map_or(State::ChunkSize, State::Chunk),
                _ if !self.read_line(&mut data) => return,
                State::Start => begin(&std::mem::take(&mut self.line)),
                State::Headers(body) => State::after_header(body, &std::mem::take(&mut self.line)),
                State::ChunkSize => State::after_chunk_size(&std::mem::take(&mut self.line)),
                State::Trailers if std::mem::take(&mut self.line).trim_ascii().is_empty() => State::Start,
                State::Trailers => State::Trailers,
            };
        }
    }

    /// Consumes `data` up to the next newline. Returns false if there is none.
    fn read_line(&mut self, data: &mut &[u8]) -> bool {
        let newline = memchr::memchr(b'\n', data);
        let (part, rest) = data.split_at(newline.map_or(data.len(), |at| at + 1));
        self.line.extend_from_slice(&part[..part.len().min(MAX_FIRST_LINE - self.line.len())]);
        *data = rest;
        newline.is_some()
    }
}

/// Consumes up to `count` bytes of `data`. Returns how many are missing, or `None` if it had them all.
fn skip(data: &mut &[u8], count: u64) -> Option<u64> {
    let skipped = count.min(data.len() as u64);
    *data = &data[skipped as usize..];
    (skipped < count).then_some(count - skipped)
}

/// The requests and replies of one connection.
#[derive(Debug, Default)]
pub(crate) struct Exchange {
    requests: Messages,
    replies: Messages,
    /// The requests whose final reply has not begun.
    unanswered: VecDeque<Method>,
}

impl Exchange {
    pub(crate) fn send(&mut self, data: &[u8]) {
        self.requests.push(data, |line| {
            if line.trim_ascii().is_empty() {
                return State::Start;
            }
            if !is_request_line(line) || self.unanswered.len() == MAX_UNANSWERED {
                return State::Opaque;
            }
            self.unanswered.push_back(match line.split(|byte| *byte == b' ').next() {
                Some(b"HEAD") => Method::Head,
                Some(b"CONNECT") => Method::Connect,
                Some(_) | None => Method::Other,
            });
            State::Headers(Body::Length(0))
        });
    }

    /// Ignores all further requests, because some data is sent unseen.
    pub(crate) const fn skip_requests(&mut self) {
        self.requests.state = State::Opaque;
    }

    pub(crate) fn receive(&mut self, data: &[u8]) {
        self.replies.push(data, |line| begin_reply(line, &mut self.unanswered));
        // Another protocol may never send a newline.
        let Messages { state, line } = &mut self.replies;
        if *state == State::Start && !line.starts_with(VERSION) && !VERSION.starts_with(line) {
            *state = State::Opaque;
        }
    }

    /// Returns true if a request lacks its reply, or a part of it.
    pub(crate) fn is_unfinished(&self) -> bool {
        match self.replies.state {
            State::Opaque => false,
            State::Start => !self.unanswered.is_empty(),
            State::Headers(_) | State::UntilClose => true,
            State::Content(_) | State::ChunkSize | State::Chunk(_) | State::Trailers => true,
        }
    }

    /// Returns true if the last reply has announced more content than has arrived.
    pub(crate) const fn lacks_content(&self) -> bool {
        matches!(self.replies.state, State::Content(_) | State::ChunkSize | State::Chunk(_))
    }
}

/// Returns the state after the status line `line`. A final reply removes its request from `unanswered`.
fn begin_reply(line: &[u8], unanswered: &mut VecDeque<Method>) -> State {
    let mut reply = httparse::Response::new(&mut []);
    let (Ok(_), Some(code)) = (reply.parse(line), reply.code) else { return State::Opaque };
    if matches!(code, 100 | 102..200) && !unanswered.is_empty() {
        return State::Headers(Body::Absent);
    }
    match (unanswered.pop_front(), code) {
        (None, _) | (_, 101) | (Some(Method::Connect), 200..300) => State::Opaque,
        (Some(Method::Head), _) | (_, 204 | 304) => State::Headers(Body::Absent),
        (Some(Method::Connect | Method::Other), _) => State::Headers(Body::UntilClose),
    }
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha8Rng;
    use rand_chacha::rand_core::{Rng, SeedableRng};

    use super::*;

    const GET: &str = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
    const SIZED: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n";

    /// Requests with their complete replies.
    const PAIRS: [(&str, &str); 7] = [
        (GET, "HTTP/1.1 200 OK\r\ncontent-LENGTH:5\r\n\r\na\r\n\r\n"),
        (GET, "HTTP/1.1 204\n\n"),
        (GET, "HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\n"),
        ("HEAD / HTTP/1.1\r\n\r\n", SIZED),
        (GET, "HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, Chunked\r\n\r\n5;a=b\r\n0\r\n\r\n\r\n0\r\nSum: 1\r\n\r\n"),
        (
            "PUT / HTTP/1.1\r\nContent-Length: 16\r\n\r\nHEAD / HTTP/1.1\n\r\n",
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Hints\r\n\r\nHTTP/1.1 201 Ok\r\nContent-Length: 0\r\n\r\n",
        ),
        ("PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n", "HTTP/1.1 204 Ok\r\n\r\n"),
    ];

    #[test]
    fn pipelined_replies_finish_with_their_last_byte() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut below = |limit: usize| rng.next_u32() as usize % limit;
        for _ in 0..500 {
            let count = 1 + below(4);
            let (requests, replies): (String, String) = (0..count).map(|_| PAIRS[below(PAIRS.len())]).unzip();
            let mut exchange = Exchange::default();
            for part in requests.as_bytes().chunks(1 + below(50)) {
                exchange.send(part);
            }
            for part in replies.as_bytes().chunks(1 + below(50)) {
                assert!(exchange.is_unfinished(), "{requests}{replies}");
                exchange.receive(part);
            }
            assert!(!exchange.is_unfinished() && exchange.replies.state == State::Start, "{requests}{replies}");
        }
    }

    #[test]
    fn only_http_is_unfinished() {
        let long_header = format!("HTTP/1.1 200 OK\r\nA: {}\r\nContent-Length: 1\r\n\r\n", "a".repeat(100_000));
        for (request, reply, is_unfinished) in [
            (GET, "HTTP/1.0 200 OK\r\n\r\nbody", true),
            (GET, &long_header, true),
            (GET, &format!("{long_header}a"), false),
            (GET, GET, false),
            (GET, "no", false),
            (GET, "\n", false),
            (GET, "HTTP/1.1 is not spoken here\n", false),
            (GET, "HTTP/1.1 101 Switching Protocols\r\n\r\n", false),
            (GET, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nno size\r\n", false),
            ("CONNECT a:1 HTTP/1.1\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n", false),
            (SIZED, SIZED, false),
        ] {
            let mut exchange = Exchange::default();
            exchange.send(request.as_bytes());
            exchange.receive(reply.as_bytes());
            assert_eq!(exchange.is_unfinished(), is_unfinished, "{request}{reply}");
        }
    }
}
