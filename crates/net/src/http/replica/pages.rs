//! `GET /rejected?after=&limit=` returns one page of the writes that this node rolled back, oldest first. The body is
//! `{"files","writes":[..],"more","next"}`. To get the following page, set the parameter `after` to the value of the field `next`.

use std::io::ErrorKind;

use hyper::body::Incoming;
use hyper::{Request, StatusCode};

use super::node::ReplicaApi;
use super::rejected::{Cursor, InvalidCursor};
use crate::http::kv::keys::limit_of;
use crate::http::reply::{Refusal, Reply, json};
use crate::http::request::Parameters;
use crate::threads;
use netbelt_protocols::defaults::LIST_LIMIT;

pub(super) async fn list(node: &ReplicaApi, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["after", "limit"])?;
    let limit = if parameters.get("limit").is_some() { limit_of(&parameters)? } else { LIST_LIMIT };
    let after: Option<Cursor> = match parameters.get("after") {
        None => None,
        Some(text) => {
            let bad = |InvalidCursor| {
                Refusal::new(StatusCode::BAD_REQUEST, "after must be the value of next in an earlier answer")
            };
            Some(text.parse().map_err(bad)?)
        }
    };
    let files = node.info.rejected.clone();
    let page = threads::blocking("rejected", move || files.page(after.as_ref(), limit)).await;
    match page {
        Ok(page) => Ok(json(StatusCode::OK, &page)),
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            let message =
                format!("{error}: after is not the value of next in an earlier answer, or a file was changed");
            Err(Refusal::new(StatusCode::BAD_REQUEST, &message))
        }
        Err(error) => {
            let message = format!("cannot read the rejected writes: {error}");
            Err(Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, &message))
        }
    }
}
