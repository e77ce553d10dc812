//! `POST /replace {"id":3}` makes this node accept peer 3 again, after that peer has lost its data and has an empty data directory.

use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use serde::Deserialize;
use serde_json::Value;

use super::exchange::memory::Memory;
use crate::http::exchange::request::from_json;
use crate::identity::known_peers::KnownPeers;
use crate::reply::{Refusal, Reply, json};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Replace {
    id: Value,
}

/// Handles `POST /replace`. `known` holds the peers' identities. It is `None` in a cluster that chooses its leader without voting. The
/// callback `is_alive` takes the name of a peer, and returns true if that peer is running.
pub(crate) async fn replace(
    memory: &Memory,
    request: Request<Incoming>,
    known: Option<&KnownPeers>,
    is_alive: impl AsyncFnOnce(String) -> Result<bool, Refusal>,
) -> Result<Reply, Refusal> {
    let (body, _room) = memory.body(request.into_body()).await?;
    let Replace { id } = from_json(&body)?;
    let name = match &id {
        Value::String(name) => name.clone(),
        Value::Number(number) => number.to_string(),
        _ => return Err(Refusal::bad_request("id must be the ID of a node")),
    };
    let Some(known) = known else {
        let why = "no node votes here: start the node with an empty data directory";
        return Err(Refusal::new(StatusCode::CONFLICT, why));
    };
    if is_alive(name.clone()).await? {
        return Err(Refusal::new(StatusCode::CONFLICT, &format!("{name} is running: stop it first")));
    }
    match known.replace(&name) {
        Ok(true) => {
            tracing::warn!("accepting {name} with an empty data directory, as POST /replace asks");
            Ok(json(StatusCode::OK, &serde_json::json!({ "id": id, "replaced": true })))
        }
        Ok(false) => Err(Refusal::new(StatusCode::NOT_FOUND, &format!("this node has never met {name}"))),
        Err(why) => Err(Refusal::unavailable(&why.to_string())),
    }
}
