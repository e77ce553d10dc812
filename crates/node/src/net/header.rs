//! Reads a typed value from an HTTP header.

use std::str::FromStr;

use hyper::header::{HeaderMap, HeaderName};

/// Returns `None` if the header is absent or invalid.
pub(crate) fn parse_header<T: FromStr>(headers: &HeaderMap, header: &HeaderName) -> Option<T> {
    headers.get(header)?.to_str().ok()?.parse().ok()
}
