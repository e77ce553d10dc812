//! `GET /openapi.json`.

use hyper::body::Bytes;
use hyper::{Method, Request, StatusCode};

use super::monitor::method_of;
use crate::reply::{Refusal, Reply, of_type};

pub(crate) const PATH: &str = "/openapi.json";

/// The OpenAPI document of a node. The tools supply it from `schemas/`, so a node that another program embeds has none.
pub(crate) type Document = Option<&'static str>;

pub(crate) fn answer<B>(request: &Request<B>, document: Document) -> Result<Reply, Refusal> {
    let document = document.ok_or_else(|| Refusal::new(StatusCode::NOT_FOUND, "not found"))?;
    if method_of(request) != Method::GET {
        return Err(Refusal::method("GET, HEAD", &format!("use GET {PATH}")));
    }
    Ok(of_type("application/json", Bytes::from_static(document.as_bytes()).into()))
}
