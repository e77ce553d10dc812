//! The CORS policy (WHATWG Fetch, "HTTP-CORS protocol"). Only the origins in `--allow-origin` may read and write. `http::access::origin`
//! rejects the requests of other pages before they are executed.

use hyper::Request;
use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_METHOD, ALLOW, HeaderValue, ORIGIN,
    VARY,
};

use crate::http::access::origin::Origin;
use crate::reply::{Refusal, Reply, no_content};

/// How long a browser may cache a preflight response, in seconds.
const MAX_AGE: &str = "600";

/// Returns true if the request comes from a page whose origin is in `allowed`, where `*` stands for all.
pub(super) fn permits<B>(request: &Request<B>, allowed: &[String]) -> bool {
    let mut origins = request.headers().get_all(ORIGIN).iter();
    let Some(origin) = origins.next() else { return false };
    if origins.next().is_some() {
        return false;
    }
    allowed.iter().any(|allowed| allowed == "*" || is_same_origin(origin.as_bytes(), allowed.as_bytes()))
}

fn is_same_origin(one: &[u8], other: &[u8]) -> bool {
    match (Origin::parse(one), Origin::parse(other)) {
        (Some(one), Some(other)) => one == other,
        (None, _) | (_, None) => one.eq_ignore_ascii_case(other),
    }
}

/// Adds the headers that let a cross-origin page read the response.
pub(super) fn add_headers(reply: &mut Reply) {
    let headers = reply.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("etag, retry-after, netbelt-current"));
    headers.insert(VARY, HeaderValue::from_static("origin"));
}

/// Responds to a preflight or a plain `OPTIONS` request for a path that supports `methods`.
pub(super) fn options<B>(request: &Request<B>, methods: &'static str) -> Result<Reply, Refusal> {
    if let Some(method) = request.headers().get(ACCESS_CONTROL_REQUEST_METHOD)
        && !methods.split(", ").any(|one| method == one)
    {
        let method: String = String::from_utf8_lossy(method.as_bytes()).chars().take(20).collect();
        return Err(Refusal::method(methods, &format!("this path does not support {method:?}")));
    }
    let mut reply = no_content();
    let headers = reply.headers_mut();
    headers.insert(ALLOW, HeaderValue::from_static(methods));
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static(methods));
    headers.insert(
        ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static("content-type, if-match, if-none-match, last-event-id, authorization"),
    );
    headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static(MAX_AGE));
    Ok(reply)
}
