//! The text protocols, HTTP/1.1 and RESP, with one write in flight on a connection.

use std::io::Write as _;

use crate::{Message, Protocol, Result};

pub(crate) enum Text {
    /// `PUT /key/KEY` of replica-node.
    Replica,
    /// `POST /kv` of raft-node.
    Raft,
    /// `SET`.
    Redis,
    /// `SET` and `WAIT 1`, in one round trip.
    RedisWait,
}

impl Protocol for Text {
    fn request(&mut self, key: &str, value: &str, out: &mut Vec<u8>) -> Result<Option<u32>> {
        match self {
            Self::Replica => http_request(&format!("PUT /key/{key}"), &format!("\"{value}\""), out)?,
            Self::Raft => http_request("POST /kv", &format!(r#"{{"key":"{key}","value":"{value}"}}"#), out)?,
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
            Self::Replica | Self::Raft => http_response(input)?,
            Self::Redis => redis_response(input, b"+OK\r\n")?,
            Self::RedisWait => redis_response(input, b"+OK\r\n:1\r\n")?,
        };
        Ok(len.map(|len| Message { len, acknowledges: Some(0) }))
    }
}

fn http_request(target: &str, body: &str, out: &mut Vec<u8>) -> Result<()> {
    let headers = "host: localhost\r\ncontent-type: application/json";
    Ok(write!(out, "{target} HTTP/1.1\r\n{headers}\r\ncontent-length: {}\r\n\r\n{body}", body.len())?)
}

/// Returns the length of the response if it is complete. Fails unless its status is 200.
fn http_response(input: &[u8]) -> Result<Option<usize>> {
    let Some(head_len) = input.windows(4).position(|four| four == b"\r\n\r\n") else { return Ok(None) };
    let head = str::from_utf8(&input[..head_len])?;
    if !head.starts_with("HTTP/1.1 200") {
        return Err(String::from_utf8_lossy(input).into());
    }
    let mut headers = head.lines().filter_map(|line| line.split_once(": "));
    let (_, body_len) = headers.find(|(name, _)| name.eq_ignore_ascii_case("content-length")).ok_or(head)?;
    let len = head_len + 4 + body_len.parse::<usize>()?;
    Ok((input.len() >= len).then_some(len))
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
