//! Simulates a network partition for demos and tests. `POST /cut {"peers":["n4","n5"]}` makes this node ignore exactly the listed peers.
//! The route exists only if the node listens on loopback and was started with `--cut`.

use std::collections::BTreeSet;

use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use netbelt_wire::node_id::NodeId;
use serde::Deserialize;

use super::exchange::memory::Memory;
use crate::http::exchange::request::{from_json, node_id};
use crate::reply::{Refusal, Reply, json};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Cut {
    peers: Vec<String>,
}

/// Handles `POST /cut`, which simulates a network partition. Calls `ignore` with the peers that the request lists.
pub(crate) async fn cut(
    memory: &Memory,
    request: Request<Incoming>,
    ignore: impl FnOnce(BTreeSet<NodeId>),
) -> Result<Reply, Refusal> {
    let (body, _room) = memory.body(request.into_body()).await?;
    let Cut { peers } = from_json(&body)?;
    let peers = peers.iter().map(|peer| node_id(peer)).collect::<Result<BTreeSet<_>, _>>()?;
    let names: Vec<_> = peers.iter().map(|peer| peer.as_str().to_owned()).collect();
    tracing::warn!(
        "ignoring {} from now on, as POST /cut asks",
        if names.is_empty() { "no peer".to_owned() } else { names.join(", ") }
    );
    ignore(peers);
    Ok(json(StatusCode::OK, &serde_json::json!({ "cut": names })))
}
