//! The requests with which load balancers and orchestrators check a node. HAProxy sends `OPTIONS` by default, and to `/` if it has no path.

use hyper::body::Incoming;
use hyper::header::ACCESS_CONTROL_REQUEST_METHOD;
use hyper::http::uri::PathAndQuery;
use hyper::{Method, Request, Uri};

/// The path that `OPTIONS /` stands for.
const DEFAULT_PATH: &str = "/readyz";

/// Returns true for the paths that report the health of a node. They need no token. Only the store has the sub-paths.
pub(crate) fn is_check(path: &str) -> bool {
    match path.strip_prefix("/readyz/") {
        Some(name) => matches!(name, "linearizable_read" | "serializable_read" | "data_corruption" | "non_learner"),
        None => matches!(path, "/health" | "/livez" | "/livez/serializable_read" | "/readyz"),
    }
}

pub(crate) fn is_check_or_metrics(path: &str) -> bool {
    is_check(path) || path == "/metrics"
}

/// Returns true for the paths whose status code is their answer.
pub(crate) fn is_probe(path: &str) -> bool {
    is_check(path) || matches!(path, "/leader" | "/replica")
}

/// Returns true if a browser sends this request to ask whether it may send another one.
pub(crate) fn is_preflight<B>(request: &Request<B>) -> bool {
    request.method() == Method::OPTIONS && request.headers().contains_key(ACCESS_CONTROL_REQUEST_METHOD)
}

/// Turns a probe with `OPTIONS` into the `GET` that it stands for. Leaves all other requests unchanged.
pub(crate) fn options_to_get(request: &mut Request<Incoming>) {
    if request.method() != Method::OPTIONS || is_preflight(request) {
        return;
    }
    if request.uri().path() == "/" {
        let mut parts = request.uri().clone().into_parts(); // in HTTP/2, they have the host
        parts.path_and_query = Some(PathAndQuery::from_static(DEFAULT_PATH));
        *request.uri_mut() = Uri::from_parts(parts).unwrap_or_else(|_| Uri::from_static(DEFAULT_PATH));
    }
    if is_probe(request.uri().path()) {
        *request.method_mut() = Method::GET;
    }
}
