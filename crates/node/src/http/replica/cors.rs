//! The CORS policy (WHATWG Fetch, "HTTP-CORS protocol"). Any origin may read, but only origins in `--allow-origin` may write.
//! `http::access::origin` rejects other cross-origin writes before they are executed.

use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_METHOD, ALLOW, HeaderMap,
    HeaderValue, ORIGIN, VARY,
};
use hyper::{Method, Request, StatusCode};

use crate::http::reply::{Refusal, Reply, no_content};

/// The methods that any origin may use.
const READ: [&str; 3] = ["GET", "HEAD", "OPTIONS"];
/// How long a browser may cache a preflight response, in seconds.
const MAX_AGE: &str = "600";

/// Returns true if the request is a read, or if its origin is in `allowed`.
pub(super) fn permits<B>(request: &Request<B>, allowed: &[String]) -> bool {
    matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS) || is_allowed(request.headers(), allowed)
}

fn is_allowed(headers: &HeaderMap, allowed: &[String]) -> bool {
    let mut origins = headers.get_all(ORIGIN).iter();
    let origin = origins.next().filter(|_| origins.next().is_none());
    origin
        .is_some_and(|origin| allowed.iter().any(|allowed| origin.as_bytes().eq_ignore_ascii_case(allowed.as_bytes())))
}

/// Adds the headers that let a cross-origin page read the response.
pub(super) fn add_headers(reply: &mut Reply) {
    let headers = reply.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("etag, retry-after"));
}

/// Responds to a preflight or a plain `OPTIONS` request for a path that supports `methods`.
pub(super) fn options<B>(request: &Request<B>, allowed: &[String], methods: &'static str) -> Result<Reply, Refusal> {
    let is_named = is_allowed(request.headers(), allowed);
    let may: Vec<_> = methods.split(", ").filter(|method| is_named || READ.contains(method)).collect();
    if let Some(method) = request.headers().get(ACCESS_CONTROL_REQUEST_METHOD)
        && !may.iter().any(|may| method == may)
    {
        let method: String = String::from_utf8_lossy(method.as_bytes()).chars().take(20).collect();
        if !methods.split(", ").any(|one| one == method) {
            return Err(Refusal::method(methods, &format!("this path does not support {method:?}")));
        }
        let why = format!(
            "a web page of another host can only read, and {method:?} writes: allow its origin with --allow-origin"
        );
        return Err(Refusal::new(StatusCode::FORBIDDEN, &why));
    }
    let may = HeaderValue::try_from(may.join(", ")).expect("methods are a header's value");
    let mut reply = no_content();
    let headers = reply.headers_mut();
    headers.insert(ALLOW, HeaderValue::from_static(methods));
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, may);
    headers.insert(
        ACCESS_CONTROL_ALLOW_HEADERS,
        HeaderValue::from_static("content-type, if-match, if-none-match, last-event-id, authorization"),
    );
    headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static(MAX_AGE));
    headers.insert(VARY, HeaderValue::from_static("origin"));
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: &str, origin: &str, requested_method: Option<&str>) -> Request<()> {
        let mut request = Request::builder().method(method).header(ORIGIN, origin);
        if let Some(requested_method) = requested_method {
            request = request.header(ACCESS_CONTROL_REQUEST_METHOD, requested_method);
        }
        request.body(()).unwrap()
    }

    #[test]
    fn only_allowed_origins_may_write() {
        let named = ["http://app.example:3000".to_owned()];
        let (page, other) = ("http://app.example:3000", "http://other.example");
        assert!(permits(&request("GET", other, None), &named) && permits(&request("PUT", page, None), &named));
        assert!(!permits(&request("PUT", other, None), &named) && !permits(&request("PUT", page, None), &[]));
        let key = "DELETE, GET, HEAD, OPTIONS, PUT";
        let preflight = |origin, method, path| options(&request("OPTIONS", origin, Some(method)), &named, path).ok();
        assert!(preflight(other, "GET", key).is_some() && preflight(other, "PUT", key).is_none());
        let reply = preflight(page, "PUT", key).unwrap();
        assert!(reply.headers()[ACCESS_CONTROL_ALLOW_METHODS] == key && reply.headers()[ALLOW] == key);
        let reply = preflight(other, "GET", key).unwrap();
        assert_eq!(reply.headers()[ACCESS_CONTROL_ALLOW_METHODS], "GET, HEAD, OPTIONS");
        assert!(preflight(page, "PUT", "OPTIONS, POST").is_none(), "there is no PUT");
    }
}
