//! The responses of a node that is still loading its data directory.

use hyper::{Request, StatusCode};
use serde_json::json;

use super::monitor::HEALTHY;
use super::reply::{self, Refusal, Reply};
use super::upgrade;

const LOADING: &str = "this node is loading its data directory";

pub(crate) async fn answer<B>(request: &Request<B>) -> Reply {
    match request.uri().path() {
        "/livez" => reply::json(StatusCode::OK, &json!({ "status": HEALTHY })),
        "/health" | "/readyz" => reply::json(StatusCode::SERVICE_UNAVAILABLE, &json!({ "status": LOADING })),
        // A peer would take a response for a rejection. Without one, it dials again.
        upgrade::PATH => std::future::pending().await,
        _ => Refusal::unavailable(LOADING).retry_after(1).into_reply(),
    }
}
