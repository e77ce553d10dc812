//! Packs many writes into one request for `POST /txn`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::Method;
use serde_json::Value;

use netbelt_client::request::Request;
use netbelt_protocols::defaults::MAX_LIST_LIMIT;
use netbelt_protocols::kv::txn::MAX_OPERATIONS;

/// Maximum number of writes in a transaction. A node runs few transactions with more at once.
pub(super) const MAX_WRITES: usize = MAX_LIST_LIMIT;

pub(super) fn put(key: &[u8], value: &[u8]) -> String {
    format!(r#"{{"put":{{{},{}}}}}"#, field("key", key), field("value", value))
}

pub(super) fn delete(key: &[u8]) -> String {
    format!(r#"{{"delete":{{{}}}}}"#, field("key", key))
}

/// Chooses the shorter of text and base64.
fn field(name: &str, bytes: &[u8]) -> String {
    let text = str::from_utf8(bytes).ok().map(|text| Value::from(text).to_string());
    match text.filter(|text| text.len() <= bytes.len() / 3 * 4 + "_base64".len() + 6) {
        Some(text) => format!(r#""{name}":{text}"#),
        None => format!(r#""{name}_base64":"{}""#, BASE64_STANDARD.encode(bytes)),
    }
}

/// Takes up to [`MAX_WRITES`] operations. They exceed the limit of one branch, so they are nested.
pub(super) fn transaction(operations: &[String]) -> Request {
    let branch = |operations: &[String]| format!(r#"{{"then":[{}]}}"#, operations.join(","));
    let nested = operations.chunks(MAX_OPERATIONS / 2).map(|part| format!(r#"{{"txn":{}}}"#, branch(part)));
    Request { body: branch(&nested.collect::<Vec<_>>()).into(), ..Request::new(Method::POST, "/txn") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_is_never_much_longer_than_base64() {
        assert_eq!(field("a", "ä\n".as_bytes()), r#""a":"ä\n""#);
        assert_eq!(field("a", b"\xff"), r#""a_base64":"/w==""#);
        assert_eq!(field("a", &[0; 6]), r#""a_base64":"AAAAAAAA""#);
    }
}
