//! The text protocols, HTTP/1.1 and RESP, with one write in flight on a connection.

use std::io::Write as _;

use crate::{Message, Protocol, Result};

/// The HTTP kinds have the value of the header `Host`.
pub(crate) enum Text {
    /// `PUT /key/KEY` of replica-node.
    Replica(String),
    /// `POST /kv` of raft-node.
    Raft(String),
    /// `GET` of a key below this path.
    Read(&'static str, String),
    /// `SET`.
    Redis,
    /// `SET` and `WAIT 1`, in one round trip.
    RedisWait,
}

impl Protocol for Text {
    fn request(&mut self, key: &str, value: &str, out: &mut Vec<u8>) -> Result<Option<u32>> {
        match self {
            Self::Replica(host) => http_request(["PUT /key/", key], host, &["\"", value, "\""], out)?,
            Self::Raft(host) => {
                http_request(["POST /kv", ""], host, &[r#"{"key":""#, key, r#"","value":""#, value, r#""}"#], out)?;
            }
            Self::Read(path, host) => write!(out, "GET {path}{key} HTTP/1.1\r\nhost: {host}\r\n\r\n")?,
            Self::Redis => redis_command(&["SET", key, value], out)?,
            Self::RedisWait => {
                redis_command(&["SET", key, value], out)?;
                redis_command(&["WAIT", "1", "5000"], out)?;
            }
        }
        Ok(Some(0))
    }

    fn parse(&mut self, input: &[u8], _: &mut Vec<u8>) -> Result<Option<Message>> {
        let len = match self {
            Self::Replica(_) | Self::Raft(_) | Self::Read(..) => http_response(input)?,
            Self::Redis => redis_response(input, b"+OK\r\n")?,
            Self::RedisWait => {
                redis_response(input, b"+OK\r\n:1\r\n").or_else(|_| redis_response(input, b"+OK\r\n:2\r\n"))?
            }
        };
        Ok(len.map(|len| Message { len, acknowledges: Some(0) }))
    }
}

fn http_request([route, key]: [&str; 2], host: &str, body: &[&str], out: &mut Vec<u8>) -> Result<()> {
    let len: usize = body.iter().map(|part| part.len()).sum();
    write!(
        out,
        "{route}{key} HTTP/1.1\r\nhost: {host}\r\ncontent-type: application/json\r\ncontent-length: {len}\r\n\r\n"
    )?;
    Ok(body.iter().try_for_each(|part| out.write_all(part.as_bytes()))?)
}

/// Returns the length of the response if it is complete. Fails unless its status is 200.
fn http_response(input: &[u8]) -> Result<Option<usize>> {
    let mut body_len = None;
    for line in memchr::memchr_iter(b'\n', input).map(|end| &input[end + 1..]) {
        if let Some(rest) = line.strip_prefix(b"content-length: ") {
            let digits = rest.iter().take_while(|byte| byte.is_ascii_digit());
            body_len = Some(digits.fold(0, |len, digit| 10 * len + usize::from(digit - b'0')));
        } else if let Some(body) = line.strip_prefix(b"\r\n") {
            let len = match body_len {
                Some(len) if input.starts_with(b"HTTP/1.1 200") => len,
                _ => return Err(String::from_utf8_lossy(input).into()),
            };
            return Ok((body.len() >= len).then_some(input.len() - body.len() + len));
        }
    }
    Ok(None)
}

fn redis_command(words: &[&str], out: &mut Vec<u8>) -> Result<()> {
    write!(out, "*{}\r\n", words.len())?;
    Ok(words.iter().try_for_each(|word| write!(out, "${}\r\n{word}\r\n", word.len()))?)
}

/// Returns the length of the response if it is complete. Fails unless it equals `expected`.
fn redis_response(input: &[u8], expected: &[u8]) -> Result<Option<usize>> {
    if !expected.starts_with(input) {
        return Err(String::from_utf8_lossy(input).into());
    }
    Ok((input == expected).then_some(input.len()))
}
