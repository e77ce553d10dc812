//! Answers `GET /peer`: runs the checks that precede the handshake, and records what an accepted peer has stated.

use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{HOST, HeaderMap, HeaderValue};
use hyper::{Request, StatusCode};
use netbelt_wire::node_id::NodeId;
use tokio::time::timeout;

use super::node::RaftApi;
use super::status::NodeInfo;
use crate::net::header::parse_header;
use crate::peering::hello::{ClientAddrs, USERS, hello_in, introduce};
use crate::peering::{peers, upgrade};
use crate::raft::membership::copies;
use crate::raft::membership::endpoint::QUESTION;
use crate::raft::membership::peers::FORWARDED;
use crate::raft::store::figures::Served;
use crate::reply::{Refusal, Reply, json};

/// How long a step may hold a dial. This is half of the dialler's timeout.
const PATIENCE: Duration = Duration::from_secs(1);

pub(super) async fn answer(node: &RaftApi<impl Served>, request: Request<Incoming>) -> Result<Reply, Refusal> {
    let NodeInfo { members, settings, .. } = &node.info;
    let headers = request.headers();
    let accept = |request| peers::accept(request, &node.endpoint, &node.peer_streams, &node.machine.handle);
    let Some(from) = upgrade::dialler(&request) else { return Ok(accept(request)) };
    let is_for_this =
        upgrade::callee(headers) == Some(node.info.id) && upgrade::is_from_peer(&request, settings.protocol());
    if headers.contains_key(QUESTION) {
        return answer_question(node, from, is_for_this);
    }
    members.wait_for_join_response().await;
    if let Some(why) =
        members.record_claim(from, headers, settings.has_client_ports).or_else(|| members.check_backup(from, headers))
    {
        return Err(Refusal::new(StatusCode::CONFLICT, &why));
    }
    if is_for_this {
        check_for_copy(node, from, headers).await?;
    }
    let client_addrs = ClientAddrs::in_headers(headers);
    let is_main = !peers::is_urgent(headers);
    let dialled = parse_header::<String>(headers, &HOST);
    let users_epoch = parse_header(headers, &USERS);
    let mut reply = accept(request);
    if let Some(epoch) = users_epoch
        && reply.status() == StatusCode::SWITCHING_PROTOCOLS
    {
        node.info.logins.await_epoch(epoch);
    }
    members.beginning().introduce(reply.headers_mut());
    // A founder may have received its peers' calls without having dialled them.
    if !reply.status().is_client_error() && hello_in(reply.headers()).is_some() {
        members.known_peers().set_client_urls(from.as_str(), &client_addrs.urls);
        members.record_client_addrs(from, client_addrs);
    }
    if is_main && reply.status() == StatusCode::SWITCHING_PROTOCOLS {
        dialled.inspect(|addr| members.record_call(from, addr, &settings.addr));
        let highest = node.machine.handle.configure(move |machine| machine.on_peer_accepted(from));
        if let Ok(Ok(Some(id))) = timeout(PATIENCE, highest).await {
            reply.headers_mut().insert(FORWARDED, HeaderValue::from(id.0));
        }
    }
    Ok(reply)
}

/// A halted node stores nothing any more, so a copy of its directory may replace it.
fn answer_question(node: &RaftApi<impl Served>, from: NodeId, is_for_this: bool) -> Result<Reply, Refusal> {
    if !is_for_this || node.machine.halted.get().is_some() {
        return Err(Refusal::new(StatusCode::MISDIRECTED_REQUEST, "that member does not run here"));
    }
    let mut reply = json(StatusCode::OK, &serde_json::json!({ "nodeId": node.info.id.as_str() }));
    introduce(&node.info.members.known_peers().hello(from.as_str(), None), reply.headers_mut());
    Ok(reply)
}

async fn check_for_copy(node: &RaftApi<impl Served>, from: NodeId, headers: &HeaderMap) -> Result<(), Refusal> {
    let is_unchecked = |hello: &_| !copies::addrs_to_ask(&node.endpoint, from, hello).is_empty();
    let Some(hello) = hello_in(headers).filter(is_unchecked) else { return Ok(()) };
    timeout(PATIENCE, copies::check(&node.endpoint, from, hello, None)).await.map_err(|_| {
        Refusal::unavailable(&format!("{} is checking that the previous process of {from} has ended", node.info.id))
    })
}
