//! Determines how long a client waits before it half-closes. Many servers stop sending at a half-close, and others reply only after one.

use std::time::Duration;

/// The silence after which the server probably waits for the end of the data.
const SHORT_SILENCE: Duration = Duration::from_millis(100);
/// The same for a download, which can pause for a disk or a backend.
const LONG_SILENCE: Duration = Duration::from_secs(1);
/// A reply of this size counts as a download.
const DOWNLOAD_BYTES: u64 = 64 << 10;
/// The limit of nginx and Apache for a request line.
pub(crate) const MAX_FIRST_LINE: usize = 8 << 10;

/// Returns true for a complete line such as `GET / HTTP/1.1`.
pub(crate) fn is_request_line(line: &[u8]) -> bool {
    let Some(line) = line.strip_suffix(b"\n") else { return false };
    let Some(space) = memchr::memchr(b' ', line) else { return false };
    let method = &line[..space];
    let rest = line[space + 1..].trim_ascii_end();
    method.iter().all(u8::is_ascii_uppercase) && (rest.ends_with(b" HTTP/1.0") || rest.ends_with(b" HTTP/1.1"))
}

/// The first line that a client has sent, however its input was split.
#[derive(Debug, Default)]
pub(crate) struct FirstLine(Vec<u8>);

impl FirstLine {
    pub(crate) fn push(&mut self, sent: &[u8]) {
        if self.0.ends_with(b"\n") {
            return;
        }
        let fitting = &sent[..sent.len().min(MAX_FIRST_LINE - self.0.len())];
        let end = memchr::memchr(b'\n', fitting).map_or(fitting.len(), |newline| newline + 1);
        self.0.extend_from_slice(&fitting[..end]);
    }

    pub(crate) fn is_http(&self) -> bool {
        is_request_line(&self.0)
    }

    /// Returns how long the server must be silent after `received` bytes. Returns `None` before an HTTP reply, which can take any time.
    pub(crate) fn required_silence(&self, received: u64) -> Option<Duration> {
        if self.is_http() {
            (received > 0).then_some(LONG_SILENCE)
        } else if self.0.is_empty() || received >= DOWNLOAD_BYTES {
            Some(LONG_SILENCE)
        } else {
            Some(SHORT_SILENCE)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_depends_on_request_and_reply_but_not_on_chunks() {
        let long_line = format!("GET /{} HTTP/1.1\r\n", "a".repeat(MAX_FIRST_LINE));
        for (sent, received, wanted) in [
            ("", 0, Some(LONG_SILENCE)),
            ("PING\r\n", 0, Some(SHORT_SILENCE)),
            ("GET key\r\n", DOWNLOAD_BYTES - 1, Some(SHORT_SILENCE)),
            ("GET key\r\n", DOWNLOAD_BYTES, Some(LONG_SILENCE)),
            ("GET / HTTP/1.0\n\n", 0, None),
            ("POST /a HTTP/1.1\r\nHost: h\r\n\r\n", 0, None),
            ("GET / HTTP/1.1\r\n\r\n", 1, Some(LONG_SILENCE)),
            ("12:00 GET / HTTP/1.1\n", 0, Some(SHORT_SILENCE)),
            ("log\nGET / HTTP/1.1\n", 0, Some(SHORT_SILENCE)),
            (&long_line, 0, Some(SHORT_SILENCE)),
        ] {
            for size in [1, 3, usize::MAX] {
                let mut line = FirstLine::default();
                for chunk in sent.as_bytes().chunks(size) {
                    line.push(chunk);
                }
                assert_eq!(line.required_silence(received), wanted, "{sent}");
            }
        }
    }
}
