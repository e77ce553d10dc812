//! `POST /version` `{"min":N}` raises the version of the store to at least N, see [`versions`](netbelt_protocols::kv::versions).
//!
//! An older netbelt stops at the log entry of such a skip. Each node therefore announces in the handshake that it can apply one. The route
//! requires this of all members, and a node whose log has held a skip opens no link to an older node.

use std::sync::Arc;

use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use serde::{Deserialize, Serialize};

use super::members_table::Members;
use super::store::StoreApi;
use crate::http::reply::{Refusal, Reply, json};
use crate::http::request::{Parameters, from_json};
use crate::net::driver::Handle;
use netbelt_protocols::kv::versions::MAX_SKIP;
use netbelt_protocols::kv::{Operation, Outcome, SessionRequest};
use netbelt_protocols::raft::{Index, Payload, Position};
use netbelt_protocols::replicated::{Ask, Query, RaftKv};

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Skip {
    min: u64,
}

pub(super) async fn skip(node: &StoreApi, request: Request<Incoming>) -> Result<Reply, Refusal> {
    let (head, body) = request.into_parts();
    let parameters = Parameters::parse(head.uri.query(), &["timeout"])?;
    let Skip { min } = from_json(&node.memory.body(body).await?.0)?;
    if min > MAX_SKIP {
        return Err(Refusal::bad_request(&format!("min can be at most {MAX_SKIP}")));
    }
    // The linearizable read also brings the member list up to date.
    if node.read::<u64>(Query::Version, &parameters).await?? < min {
        check_members(&node.info.members)?;
        let skip = SessionRequest::once(Operation::skip_to(min)).encode();
        node.request::<Outcome>(Ask::Write(skip), parameters.timeout()?).await??;
    }
    Ok(json(StatusCode::OK, &Skip { min }))
}

fn check_members(members: &Members) -> Result<(), Refusal> {
    let support = members.skip_support();
    let names = |of| support.iter().filter(move |(_, can)| *can == of).map(|(id, _)| id.as_str()).collect::<Vec<_>>();
    let [old, unknown] = [Some(false), None].map(|of| names(of).join(", "));
    if !old.is_empty() {
        let why = format!("the netbelt on {old} is too old to skip versions. Upgrade it first");
        return Err(Refusal::new(StatusCode::CONFLICT, &why));
    }
    if !unknown.is_empty() {
        let why =
            format!("cannot skip versions, because the netbelt on {unknown} is unknown. Start or remove it first");
        return Err(Refusal::unavailable(&why).retry_after(1)); // another node may have met this member
    }
    Ok(())
}

/// Waits until the log holds a skip, and then excludes older nodes.
pub(super) async fn exclude_older_nodes(node: Handle<RaftKv>, members: Arc<Members>) {
    let mut scanned = Position::ORIGIN;
    let found = node.until(move |machine| {
        let log = machine.raft().log();
        let from = if log.contains(scanned) { scanned } else { log.base() };
        scanned = log.last();
        let mut new = (from.index.0 + 1..=scanned.index.0).filter_map(|index| log.get(Index(index)));
        new.any(|entry| matches!(&entry.payload, Payload::Command(command) if SessionRequest::is_skip(command)))
            .then(|| members.require_skip_support())
    });
    let _ = found.await; // fails when the driver stops
}
