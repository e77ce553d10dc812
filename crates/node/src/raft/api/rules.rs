//! What each route of the node's own API needs of its caller. `raft::etcd::routes` has the same for etcd's methods.

use hyper::Method;
use netbelt_protocols::kv::rights::Need;
use netbelt_wire::mutant;

use crate::http::monitoring::{openapi, probe};
use crate::peering::upgrade;

/// Returns `None` for a route that needs no login. A route without a rule of its own is for root.
pub(super) fn need_of(method: &Method, path: &str) -> Option<Need<'static>> {
    let reads = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
    match path {
        // The store checks the keys of these requests.
        _ if matches!(path.split('/').nth(1), Some("kv" | "txn" | "leases" | "locks" | "watch")) => Some(Need::Login),
        _ if probe::is_check(path) || path == upgrade::PATH => None,
        "/version" | "/metrics" if reads => None,
        // A node without a key joins here, at an address that root has added.
        "/members" if method == Method::POST => None,
        "/" | "/status" | "/events" | "/leader" | "/members" | openapi::PATH if reads => Some(Need::Login),
        "/debug" if mutant!("users_debug_for_all") => Some(Need::Login),
        _ if reads => Some(Need::Inspect),
        _ => Some(Need::Administer),
    }
}
