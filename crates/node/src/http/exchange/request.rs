//! Parses query parameters and JSON request bodies.

use std::fmt::Display;
use std::time::Duration;

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use netbelt_wire::defaults::{MAX_REQUEST_TIMEOUT, REQUEST_TIMEOUT};
use netbelt_wire::node_id::{InvalidNodeId, NodeId};
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use super::json_scan;
use crate::reply::Refusal;

/// Maximum size of the request line and headers of an HTTP request.
pub(crate) const MAX_HEADER_BYTES: usize = 16 << 10;

/// Shortest timeout that a request may specify. Neither a disk nor a majority of nodes can respond faster.
const MIN_REQUEST_TIMEOUT: Duration = Duration::from_millis(1);

/// Like `headers.get(name)`, but faster for the few headers of a gRPC call, because it hashes nothing.
#[inline]
pub(crate) fn header<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a HeaderValue> {
    headers.iter().find(|(own, _)| *own == name).map(|(_, value)| value)
}

/// Decoded query parameters.
pub(crate) struct Parameters<'a>(Vec<(&'a str, Vec<u8>)>);

impl<'a> Parameters<'a> {
    pub(crate) fn parse(query: Option<&str>, known: &[&'a str]) -> Result<Self, Refusal> {
        Self::parse_binary(query, known, &[])
    }

    /// Like `parse`, but the parameters in `binary` need not be UTF-8.
    pub(crate) fn parse_binary(query: Option<&str>, known: &[&'a str], binary: &[&str]) -> Result<Self, Refusal> {
        let mut parameters = Vec::new();
        for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let Some(name) = known.iter().find(|known| **known == name) else {
                let message = format!("unknown parameter {name:?}: this request accepts {}", known.join(", "));
                return Err(Refusal::bad_request(&message));
            };
            if parameters.iter().any(|(given, _)| given == name) {
                return Err(Refusal::bad_request(&format!("the parameter {name} is there twice")));
            }
            let value = value.replace('+', " ");
            let value =
                if binary.contains(name) { percent_bytes(name, &value)? } else { percent_decode(name, &value)?.into() };
            parameters.push((*name, value));
        }
        Ok(Self(parameters))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.bytes(name)?).ok()
    }

    pub(crate) fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| &value[..])
    }

    pub(crate) fn timeout(&self) -> Result<Duration, Refusal> {
        let Some(text) = self.get("timeout") else { return Ok(REQUEST_TIMEOUT) };
        match netbelt_base::duration::parse(text) {
            Some(timeout) if (MIN_REQUEST_TIMEOUT..=MAX_REQUEST_TIMEOUT).contains(&timeout) => Ok(timeout),
            Some(_) | None => {
                let message = format!(
                    "timeout must be a duration such as 500ms, at least {MIN_REQUEST_TIMEOUT:?} and at most {MAX_REQUEST_TIMEOUT:?}"
                );
                Err(Refusal::bad_request(&message))
            }
        }
    }
}

/// Decodes percent-encoded text from a path or query. `what` names the text in error messages.
pub(crate) fn percent_decode(what: &str, encoded: &str) -> Result<String, Refusal> {
    String::from_utf8(percent_bytes(what, encoded)?).map_err(|_| Refusal::bad_request(&format!("{what} is not UTF-8")))
}

pub(crate) fn percent_bytes(what: &str, encoded: &str) -> Result<Vec<u8>, Refusal> {
    let refuse = |why: &str| Refusal::bad_request(&format!("{what} {why}"));
    let is_byte = |after: &str| after.len() >= 2 && after.bytes().take(2).all(|digit| digit.is_ascii_hexdigit());
    if let Some((at, _)) = encoded.bytes().enumerate().find(|(at, byte)| *byte == b'%' && !is_byte(&encoded[at + 1..]))
    {
        let wrong: String = encoded[at..].chars().take(3).collect();
        return Err(refuse(&format!(
            "contains {wrong:?}, which is not a valid percent code. Write a percent sign as %25"
        )));
    }
    let mut bytes = Vec::with_capacity(encoded.len());
    bytes.extend(percent_decode_str(encoded));
    Ok(bytes)
}

pub(crate) fn node_id(text: &str) -> Result<NodeId, Refusal> {
    text.parse().map_err(|error: InvalidNodeId| Refusal::bad_request(&error.to_string()))
}

/// Parses `body` as a JSON object.
pub(crate) fn from_json<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, Refusal> {
    let refuse = |why: &dyn Display| Refusal::bad_request(&format!("bad JSON: {why}"));
    // Reject arrays explicitly, because serde would accept an array as the fields of a struct.
    if body.trim_ascii_start().first() == Some(&b'[') {
        return Err(refuse(&"expected an object, but this is an array"));
    }
    json_scan::check_size(body).map_err(|why| refuse(&why))?;
    serde_json::from_slice(body).map_err(|error| refuse(&error))
}

/// Like [`from_json`], with an `example` in the error.
pub(crate) fn from_json_like<'a, T: Deserialize<'a>>(body: &'a [u8], example: &str) -> Result<T, Refusal> {
    from_json(body).map_err(|refusal| Refusal::bad_request(&format!("{}. Send {example}", refusal.into_parts().1)))
}
