//! The routes of a user's state machine: `POST /command` and `POST /query`.

use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, StatusCode};
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::replicated::Ask;
use netbelt_protocols::replicated::json::InJson;
use netbelt_protocols::state_machine::JsonMachine;
use netbelt_wire::node_id::NodeId;
use serde_json::value::RawValue;

use super::node::RaftApi;
use super::{members, routes};
use crate::http::connection::server::AsyncHandler;
use crate::http::exchange::request::Parameters;
use crate::http::monitoring::welcome;
use crate::reply::{Refusal, Reply, json};

pub(crate) struct ServiceApi<S: JsonMachine>(pub(crate) Arc<RaftApi<InJson<S>>>);

impl<S: JsonMachine> Clone for ServiceApi<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: JsonMachine> ServiceApi<S> {
    /// Returns the JSON of the result, unless that is too large or has no form in JSON.
    pub(crate) async fn call(&self, ask: Ask<InJson<S>>, timeout: Duration) -> Result<Option<Bytes>, Refusal> {
        Ok(self.0.call(ask, timeout).await?.map_err(|error| members::refusal(&self.0, error))?.0)
    }

    /// Returns once the leader has answered this node.
    pub(crate) async fn reach_leader(&self, timeout: Duration) -> Result<(), Refusal> {
        members::barrier(&self.0, timeout).await
    }

    pub(crate) async fn remove_member(&self, id: NodeId, timeout: Duration) -> Result<(), Refusal> {
        members::remove(&self.0, &Caller::Root, id, timeout).await
    }

    async fn route(&self, request: Request<Incoming>, on_loopback: bool) -> Result<Reply, Refusal> {
        self.0.check_origin(&request, on_loopback)?;
        let is_command = match (request.method(), request.uri().path()) {
            (&Method::POST, path @ ("/command" | "/query")) => path == "/command",
            (_, path @ ("/command" | "/query")) => return Err(Refusal::method("POST", &format!("use POST {path}"))),
            (_, "/") => return welcome::SERVICE.answer(&request, self.0.info.id, &self.0.info.settings.addr, None),
            // A service has no users, and the gate has checked the key.
            _ => return routes::route(&self.0, &Caller::Root, request).await,
        };
        let timeout = Parameters::parse(request.uri().query(), &["timeout"])?.timeout()?;
        let (body, reservation) = self.0.memory.body(request.into_body()).await?;
        let ask = if is_command {
            InJson::<S>::command(&body).map(Ask::Write)
        } else {
            InJson::<S>::query(body).map(Ask::Read)
        };
        let ask = ask.map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, &error.to_string()))?;
        let result = self.call(ask, timeout).await?.unwrap_or_default();
        let result: &RawValue = serde_json::from_slice(&result).map_err(|_| {
            Refusal::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                "the request was carried out, but its result is too large or not JSON",
            )
        })?;
        Ok(self.0.memory.reserve_or_reuse(reservation, json(StatusCode::OK, &result)))
    }
}

impl<S: JsonMachine> AsyncHandler for ServiceApi<S> {
    async fn answer(&self, request: Request<Incoming>, on_loopback: bool) -> Reply {
        self.route(request, on_loopback).await.unwrap_or_else(Refusal::into_reply)
    }
}
