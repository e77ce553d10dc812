//! The requests with which load balancers and orchestrators check a node. HAProxy sends `OPTIONS` by default, and to `/` if it has no path.

use hyper::body::Incoming;
use hyper::header::ACCESS_CONTROL_REQUEST_METHOD;
use hyper::{Method, Request, Uri};

/// The paths whose status code is their answer.
pub(super) const PATHS: [&str; 5] = ["/health", "/livez", "/readyz", "/leader", "/replica"];
/// The path that `OPTIONS /` stands for.
const DEFAULT_PATH: &str = "/readyz";

/// Returns true if a browser sends this request to ask whether it may send another one.
pub(super) fn is_preflight<B>(request: &Request<B>) -> bool {
    request.method() == Method::OPTIONS && request.headers().contains_key(ACCESS_CONTROL_REQUEST_METHOD)
}

/// Turns a probe with `OPTIONS` into the `GET` that it stands for. Leaves all other requests unchanged.
pub(super) fn options_to_get(request: &mut Request<Incoming>) {
    if request.method() != Method::OPTIONS || is_preflight(request) {
        return;
    }
    if request.uri().path() == "/" {
        *request.uri_mut() = Uri::from_static(DEFAULT_PATH);
    }
    if PATHS.contains(&request.uri().path()) {
        *request.method_mut() = Method::GET;
    }
}
