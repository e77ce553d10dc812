//! `GET /rejected?after=&limit=` returns one page of the writes that this node rolled back, oldest first. The body is
//! `{"files","writes":[..],"more","next"}`. To get the following page, set the parameter `after` to the value of the field `next`.

use std::io::ErrorKind;

use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use netbelt_base::threads;

use super::node::ReplicaApi;
use super::rejected::{Cursor, InvalidCursor};
use crate::http::exchange::request::Parameters;
use crate::kv::keys::limit_of;
use crate::reply::{Refusal, Reply, json};

pub(super) async fn list(node: &ReplicaApi, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["after", "limit"])?;
    let limit = limit_of(&parameters)?;
    let bad = |InvalidCursor| Refusal::bad_request("after must be the value of next in an earlier answer");
    let after = parameters.get("after").map(str::parse::<Cursor>).transpose().map_err(bad)?;
    let _turn = node.memory.turn_to_copy().await?;
    let files = node.info.rejected.clone();
    let page = threads::blocking("rejected", move || files.page(after.as_ref(), limit)).await;
    match page {
        Ok(page) => Ok(json(StatusCode::OK, &page)),
        Err(error) if error.kind() == ErrorKind::InvalidData => Err(Refusal::bad_request(&format!(
            "{error}: after is not the value of next in an earlier answer, or a file was changed"
        ))),
        Err(error) => {
            let message = format!("cannot read the rejected writes: {error}");
            Err(Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, &message))
        }
    }
}
