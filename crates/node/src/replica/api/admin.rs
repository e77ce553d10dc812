//! Routes for operators and load balancers. The table lists each route with its response.
//!
//! | request | response |
//! |---|---|
//! | `GET /leader` | `{"leaderId","term"}`: 200 on the leader, 503 elsewhere |
//! | `GET /replica?lag=1MiB` | 200 on a follower that has a leader and is at most `lag` bytes behind, 503 elsewhere |
//! | `POST /step-down` `{"to":"node-2"}`, or no body | transfers the leadership: `{"success","leaderId"}` |
//! | `POST /promote` `{"force":false}` | makes this node the leader: `{"success","term","mayLose"}`, or 409 if another node is ahead |
//! | `POST /verify` | compares state hashes: `{"at","hash","same","complete","followers":[{"id","same"}],"silent":[..]}` |
//!
//! In the response to `/verify`, `complete` is true if all nodes responded. `same` is true if all nodes responded with the same hash, false
//! if any hash differs, and null otherwise.

use std::time::Duration;

use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use netbelt_protocols::replica::{Answer, Ask, Replica, RoleName};
use netbelt_wire::defaults::REPLICA_LAG;
use netbelt_wire::node_id::NodeId;
use serde::Deserialize;
use serde_json::json as object;

use super::node::ReplicaApi;
use crate::http::exchange::request::{Parameters, from_json, node_id};
use crate::http::monitoring::monitor::{self, health_status};
use crate::reply::{Refusal, Reply, json};

/// Load balancers poll `/leader`, so it waits less than a read.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn leader(node: &ReplicaApi) -> Result<Reply, Refusal> {
    let is_leader = node.confirm(CONFIRM_TIMEOUT).await.unwrap_or(false);
    let (leader, term) = node.machine.inspect(|machine| (machine.leader(), machine.term())).await?;
    let is_leader = is_leader && leader == Some(node.info.id) && node.machine.halted.get().is_none();
    let leader = leader.map(|leader| leader.as_str().to_owned());
    Ok(json(health_status(is_leader), &object!({ "leaderId": leader, "term": term.0 })))
}

/// Handles `GET /replica?lag=SIZE`.
pub(super) async fn replica(node: &ReplicaApi, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["lag"])?;
    let most = parameters.get("lag").map_or(Ok(REPLICA_LAG), size)?;
    let now = node.info.clock();
    let halted = node.machine.halted.get().cloned();
    let of = move |machine: &Replica| {
        let behind = machine.lag_bytes();
        let ms = machine.lag(now.read());
        let why = match (machine.role(), machine.leader()) {
            (RoleName::Leader, _) => Some("this node is the leader".to_owned()),
            (RoleName::Follower | RoleName::Candidate, None) => Some("this node has no leader".to_owned()),
            _ if machine.differs() || machine.is_resyncing() => Some("this node is receiving a full resync".to_owned()),
            _ if machine.is_diverged() => Some("this node is saving writes that its leader does not have".to_owned()),
            _ if ms.is_none() => Some("this node has not caught up with its leader yet".to_owned()),
            _ if behind > most => {
                Some(format!("this node is {behind} bytes behind its leader, and the limit is {most}"))
            }
            _ => None,
        };
        (why, behind, ms)
    };
    let (why, bytes, ms) = node.machine.inspect(of).await?;
    let why = halted.or(why);
    let ms = ms.map(monitor::ms);
    Ok(json(health_status(why.is_none()), &object!({ "lagBytes": bytes, "lagMs": ms, "error": why })))
}

/// Parses a size such as `64KiB`.
fn size(text: &str) -> Result<u64, Refusal> {
    let refuse = |_| Refusal::bad_request(&format!("lag must be a size such as 64KiB or 1MiB, not {text:?}"));
    parse_size::parse_size(text).map_err(refuse)
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct StepDown {
    to: Option<String>,
}

pub(super) async fn step_down(node: &ReplicaApi, request: Request<Incoming>) -> Result<Reply, Refusal> {
    let (head, body) = request.into_parts();
    let parameters = Parameters::parse(head.uri.query(), &["timeout"])?;
    let (body, _room) = node.memory.body(body).await?;
    let StepDown { to } = or_default(&body)?;
    let to = to.as_deref().map(node_id).transpose()?;
    match node.request(Ask::StepDown { to }, parameters.timeout()?).await? {
        Answer::HandedOver { to } => Ok(json(StatusCode::OK, &object!({ "success": true, "leaderId": to.as_str() }))),
        other => unreachable!("each kind of request has its kind of answer, and not {other:?}"),
    }
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Promote {
    #[serde(default)]
    force: bool,
}

pub(super) async fn promote(node: &ReplicaApi, request: Request<Incoming>) -> Result<Reply, Refusal> {
    let (head, body) = request.into_parts();
    let parameters = Parameters::parse(head.uri.query(), &["timeout"])?;
    let (body, _room) = node.memory.body(body).await?;
    let Promote { force } = or_default(&body)?;
    match node.request(Ask::Promote { force }, parameters.timeout()?).await? {
        Answer::Promoted { term, may_lose, unheard } => {
            let unheard: Vec<_> = unheard.iter().map(NodeId::as_str).collect();
            let body = object!({ "success": true, "term": term.0, "mayLose": may_lose, "unheard": unheard });
            Ok(json(StatusCode::OK, &body))
        }
        other => unreachable!("each kind of request has its kind of answer, and not {other:?}"),
    }
}

fn or_default<'a, T: Default + Deserialize<'a>>(body: &'a [u8]) -> Result<T, Refusal> {
    if body.trim_ascii().is_empty() { Ok(T::default()) } else { from_json(body) }
}

pub(super) async fn verify(node: &ReplicaApi, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["timeout"])?;
    match node.request(Ask::Verify, parameters.timeout()?).await? {
        Answer::Verified { at, hash, followers } => {
            let peers = node.machine.inspect(|machine| machine.peers().map(|peer| peer.0).collect::<Vec<_>>()).await?;
            let names = peers.iter().filter(|peer| !followers.contains_key(*peer)).map(|peer| peer.as_str().to_owned());
            let silent: Vec<_> = names.chain(node.info.roster.unnamed().into_keys()).collect();
            let complete = silent.is_empty();
            let same = verdict(followers.values().copied(), silent.is_empty());
            let followers: Vec<_> =
                followers.iter().map(|(id, same)| object!({ "id": id.as_str(), "same": same })).collect();
            let hash = hash.to_string();
            let body = object!({
                "at": at.0, "hash": hash, "same": same, "complete": complete, "followers": followers, "silent": silent
            });
            Ok(json(StatusCode::OK, &body))
        }
        other => unreachable!("each kind of request has its kind of answer, and not {other:?}"),
    }
}

/// Returns whether all nodes have the same hash. Returns `None` if no hash differs but some nodes did not respond.
fn verdict(mut answers: impl Iterator<Item = bool>, is_complete: bool) -> Option<bool> {
    if answers.any(|same| !same) { Some(false) } else { is_complete.then_some(true) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn verification_passes_only_if_all_nodes_confirm_hash() {
        assert_eq!(verdict([true, true].into_iter(), true), Some(true));
        assert_eq!(verdict([true, false].into_iter(), false), Some(false));
        assert_eq!(verdict([true].into_iter(), false), None, "one is silent");
        assert_eq!(verdict([].into_iter(), false), None, "nobody was compared with");
        assert_eq!(verdict([].into_iter(), true), Some(true), "there is no other");
    }

    #[test]
    fn lag_parameter_accepts_size_units() {
        for (text, bytes) in [("0", 0), ("17", 17), ("64KiB", 65_536), ("1MiB", 1 << 20)] {
            assert_eq!(size(text).ok(), Some(bytes), "{text}");
        }
        for text in ["", "MiB", "-1", "1MB ly", "99999999999999GiB"] {
            assert!(size(text).is_err(), "{text}");
        }
    }
}
