//! `POST /version` `{"min":N}` raises the version of the store to at least N, see [`versions`](netbelt_wire::versions).
//!
//! Format 2 has no log entry for such a skip, so the store must have [switched](super::switch).

use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use netbelt_protocols::kv::EncodedRequest;
use netbelt_protocols::kv::caller::Caller;
use netbelt_wire::versions::MAX_SKIP;
use serde::{Deserialize, Serialize};

use super::store::StoreApi;
use super::switch;
use crate::http::exchange::request::{Parameters, from_json};
use crate::reply::{Refusal, Reply, json};

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Skip {
    min: u64,
}

pub(super) async fn skip(node: &StoreApi, caller: &Caller, request: Request<Incoming>) -> Result<Reply, Refusal> {
    let (head, body) = request.into_parts();
    let parameters = Parameters::parse(head.uri.query(), &["timeout"])?;
    let Skip { min } = from_json(&node.memory.body(body).await?.0)?;
    if min > MAX_SKIP {
        return Err(Refusal::bad_request(&format!("min can be at most {MAX_SKIP}")));
    }
    if node.latest_version(parameters.timeout()?).await? < min {
        switch::wait(node, 3, parameters.timeout()?).await?;
        node.write(EncodedRequest::skip_to(min), caller, parameters.timeout()?).await?;
    }
    Ok(json(StatusCode::OK, &Skip { min }))
}
