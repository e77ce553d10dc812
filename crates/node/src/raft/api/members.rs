//! Routes that list and change the members of the cluster.
//!
//! | request | response |
//! |---|---|
//! | `GET /members?consistency=` | `{"members":[{"id","addr","voter","connected","matchIndex","netbelt","dataFormat"}]}` |
//! | `POST /members` `{"id","addr","incarnation"?,"service"?}` | 201, or 200 if nothing changed: `{"id","addr","voter","cluster"}` |
//! | `DELETE /members/ID` | `{"id","removed":true}`, or 404 |
//! | `POST /members/ID/vouch` | `{"id","vouched":true,"node"}`, or 404. This node (but no other) accepts the next data directory of ID |
//! | `GET /leader` | `{"leaderId","term"}`, with 200 on the leader and 503 on other nodes |
//! | `POST /leader` `{"to":ID}`, or no body | `{"leader"}`. Transfers the leadership to ID, by default to the most up-to-date follower |
//!
//! Every member accepts these requests. A node that is not in a cluster responds with 503 immediately. The member list is linearizable
//! unless `consistency` is `stale`. A new member starts as a learner, and becomes a voter when it has caught up.
//!
//! These changes fail with 409: adding a node at the address of another member, changing the address of a connected member, and removing a
//! voter if the remaining connected voters would not be a majority.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::HeaderName;
use hyper::{Method, Request, StatusCode};
use netbelt_client::documents::RaftMember;
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::raft::{Change, Configuration, Seat};
use netbelt_protocols::replicated::{Administration, Ask, RequestError};
use netbelt_wire::node_id::NodeId;
use serde::{Deserialize, Serialize};

use super::member_rows::{data_format, rows};
use super::node::{RaftApi, is_stale};
use crate::http::exchange::request::{Parameters, from_json, node_id, percent_decode};
use crate::http::monitoring::monitor::health_status;
use crate::identity::data_dir::STORE_FORMAT;
use crate::identity::random_id::{MemberAddr, RandomId};
use crate::net::header::parse_header;
use crate::net::peer_addrs::is_addr;
use crate::peering::upgrade::APPLIES;
use crate::raft::store::figures::Served;
use crate::reply::{Refusal, Reply, json};

/// The header in which a joining node sends the hash of its cluster token.
pub(crate) const TOKEN: &str = "netbelt-cluster-token";

pub(super) fn handles_path(path: &str) -> bool {
    path == "/members" || path == "/leader" || path.starts_with("/members/")
}

pub(super) async fn route(
    node: &RaftApi<impl Served>,
    caller: &Caller,
    method: &Method,
    request: Request<Incoming>,
) -> Result<Reply, Refusal> {
    let path = request.uri().path().to_owned();
    match (method, path.as_str(), path.strip_prefix("/members/")) {
        (&Method::GET, "/members", _) => list(node, &request).await,
        (&Method::POST, "/members", _) => add_member(node, caller, request).await,
        (&Method::GET, "/leader", _) => leader(node).await,
        (&Method::POST, "/leader", _) => change_leader(node, caller, request).await,
        (_, _, Some(id)) if id.ends_with("/vouch") => match *method {
            Method::POST => vouch(node, id.trim_end_matches("/vouch")),
            _ => Err(Refusal::method("POST", "POST /members/ID/vouch accepts the next start of a member")),
        },
        (&Method::DELETE, _, Some(id)) => remove_member(node, caller, &request, id).await,
        (_, "/members", _) => {
            let usage = "GET /members lists the members, POST /members {\"id\",\"addr\"} adds one, DELETE /members/ID removes one";
            Err(Refusal::method("GET, HEAD, POST", usage))
        }
        (_, "/leader", _) => {
            let usage = "POST /leader {\"to\":\"ID\"} transfers the leadership; GET /leader shows the leader";
            Err(Refusal::method("GET, HEAD, POST", usage))
        }
        (_, _, _) => Err(Refusal::method("DELETE", "DELETE /members/ID removes a member, GET /members lists them")),
    }
}

async fn leader(node: &RaftApi<impl Served>) -> Result<Reply, Refusal> {
    let (leader, term) =
        node.machine.inspect(|machine| (machine.raft().leader(), machine.raft().hard_state().current_term)).await?;
    let leader = if node.machine.halted.get().is_none() { leader } else { None };
    let body = serde_json::json!({ "leaderId": leader.as_ref().map(NodeId::as_str), "term": term.0 });
    Ok(json(health_status(leader == Some(node.info.id)), &body))
}

async fn list(node: &RaftApi<impl Served>, request: &Request<Incoming>) -> Result<Reply, Refusal> {
    let parameters = Parameters::parse(request.uri().query(), &["consistency", "timeout"])?;
    if is_stale(&parameters)? {
        node.info.stale_reads.inc();
    } else {
        require_cluster(node).await?;
        barrier(node, parameters.timeout()?).await?;
    }
    let info = node.info.clone();
    let rows = node.machine.inspect(move |machine| rows(machine, &info.members, &info.settings.addr)).await?;
    Ok(json(StatusCode::OK, &serde_json::json!({ "members": rows })))
}

async fn add_member(
    node: &RaftApi<impl Served>,
    caller: &Caller,
    request: Request<Incoming>,
) -> Result<Reply, Refusal> {
    let (head, body) = request.into_parts();
    let timeout = Parameters::parse(head.uri.query(), &["timeout"])?.timeout()?;
    let (body, _room) = node.memory.body(body).await?;
    let Addition { id, addr, incarnation, service } = from_json(&body)?;
    // A node without a key or a certificate cannot log in. It joins only at an address that root has added.
    let is_open_to_peers = node.info.settings.keyring.as_ref().is_none_or(|keys| keys.allows_plain);
    let may_be_added = incarnation.is_some() && *caller == Caller::Anonymous && is_open_to_peers;
    let check_caller = || node.info.logins.permit(caller, Need::Administer);
    if !may_be_added && check_caller().is_err() {
        barrier(node, timeout).await?; // this node may lack a new role
        check_caller()?;
    }
    // Only a node that asks for itself sends its incarnation.
    if incarnation.is_some() && service.as_deref() != node.info.settings.service {
        let own = node.info.settings.service.unwrap_or("raft-node");
        return Err(Refusal::new(StatusCode::CONFLICT, &format!("this is a cluster of another program, {own}")));
    }
    let id = node_id(&id)?;
    checked_addr(&addr)?;
    let tokens = head.headers.get(TOKEN).zip(node.info.settings.token.as_ref());
    let is_stranger = tokens.is_some_and(|(theirs, own)| theirs != own);
    if incarnation.is_some()
        && let Some(claims) = node.info.members.claims.as_ref()
    {
        claims.withdraw(id);
    }
    let backup = incarnation.and(node.info.members.beginning().0);
    if let Some(founders) = node.info.members.founders_with(id)
        && incarnation.is_some()
    {
        let why = format!("{} was restored from a backup, and waits for all its peers", node.info.id);
        let body = serde_json::json!({ "error": why, "founders": founders, "backup": backup });
        return Err(Refusal::with_body(StatusCode::SERVICE_UNAVAILABLE, &body));
    }
    require_cluster(node).await?;
    // This node's configuration may be stale, so perform a linearizable read first.
    barrier(node, timeout).await?;
    let format = node.machine.inspect(data_format).await?.max(STORE_FORMAT);
    if incarnation.is_some() && parse_header(&head.headers, &HeaderName::from_static(APPLIES)) < Some(format) {
        return Err(Refusal::new(StatusCode::CONFLICT, &format!("the netbelt on {id} is too old. Upgrade it")));
    }
    let info = node.info.clone();
    let known = node.info.members.known_peers();
    let (configuration, cluster, rows) = node
        .machine
        .inspect(move |machine| {
            let cluster = machine.application().cluster().map(RandomId);
            (machine.raft().configuration().clone(), cluster, rows(machine, &info.members, &info.settings.addr))
        })
        .await?;
    let member = configuration.members().get(&id);
    let has = member.map(|member| MemberAddr::of(&member.addr));
    let voter = member.is_some_and(|member| member.voter);
    let wanted = match &has {
        None => MemberAddr { addr, incarnation },
        Some(has) => {
            let is_other = match (has.incarnation, incarnation) {
                (Some(current), Some(requested)) => current != requested,
                (None, Some(requested)) if id == node.info.id => requested != known.incarnation(),
                (None, Some(requested)) => !known.may_take_name(id.as_str(), requested),
                (_, None) => false,
            };
            if is_other {
                let why = known.rejection_message(&known.other_incarnation(id.as_str()));
                return Err(Refusal::new(StatusCode::CONFLICT, &why));
            }
            MemberAddr { addr, incarnation: incarnation.or(has.incarnation) }
        }
    };
    let mut at_addr = configuration.members().values().filter(|other| Seat::strip(&other.addr) == wanted.addr);
    let reserved = if member.is_none() { at_addr.find_map(|other| Seat::vacant(&other.addr)) } else { None };
    let was_added = reserved.is_some() || has.as_ref().is_some_and(|has| has.addr == wanted.addr);
    match check_caller() {
        Err(_) if may_be_added && was_added => {}
        Err(denial) if may_be_added => {
            let addr = &wanted.addr;
            let why = format!(
                "this cluster has users, so root must add {id} first: raft-ctl members add {id}={addr}, or etcdctl member add"
            );
            return Err(Refusal::denied(denial, &why));
        }
        checked => checked?,
    }
    if reserved.is_none() && member.is_none() && is_stranger {
        let why = format!(
            "{id} has another --initial-cluster-token than {}, and was not added. Correct its --initial-cluster, or to join this \
             cluster run etcdctl member add first",
            node.info.id
        );
        return Err(Refusal::new(StatusCode::CONFLICT, &why));
    }
    if reserved.is_none()
        && let Some(why) = address_conflict(&configuration, &rows, id, &wanted.addr)
    {
        return Err(Refusal::new(StatusCode::CONFLICT, &why));
    }
    // Otherwise a learner with a misspelt address would vote without its promotion.
    if reserved.is_none()
        && member.is_none()
        && incarnation.is_some()
        && let Some(why) = seat_mismatch(&configuration, id, &wanted.addr)
    {
        return Err(Refusal::new(StatusCode::CONFLICT, &why));
    }
    let replaced = incarnation.map_or_default(|_| node.info.members.replaced_addrs());
    let added = Added { id: id.as_str(), addr: &wanted.addr, voter, cluster, backup, replaced };
    if has.as_ref() == Some(&wanted) {
        return Ok(json(StatusCode::OK, &added));
    }
    let seat = reserved.map(|seat| Seat { is_vacant: false, ..seat }).or_else(|| Seat::of(&member?.addr));
    let addr = wanted.to_string();
    let change = Change::Add { node: id, addr: seat.map(|seat| seat.attach(&addr)).unwrap_or(addr) };
    administer(node, Administration::Change(change), timeout).await?;
    Ok(json(if has.is_none() { StatusCode::CREATED } else { StatusCode::OK }, &added))
}

/// Returns the reason to refuse a joiner without a seat, if an added member has not started.
fn seat_mismatch(configuration: &Configuration, id: NodeId, addr: &str) -> Option<String> {
    let vacant = configuration.members().values().filter(|member| Seat::vacant(&member.addr).is_some());
    let added: Vec<_> = vacant.map(|member| Seat::strip(&member.addr)).collect();
    (!added.is_empty()).then(|| {
        format!(
            "{id} has the peer address {addr}, but the cluster expects an added member at {}. Use the same spelling, or run \
             etcdctl member update, add or remove",
            added.join(" or ")
        )
    })
}

async fn remove_member(
    node: &RaftApi<impl Served>,
    caller: &Caller,
    request: &Request<Incoming>,
    id: &str,
) -> Result<Reply, Refusal> {
    let timeout = Parameters::parse(request.uri().query(), &["timeout"])?.timeout()?;
    let id = id_in_path(id)?;
    remove(node, caller, id, timeout).await?;
    Ok(json(StatusCode::OK, &serde_json::json!({ "id": id.as_str(), "removed": true })))
}

pub(in crate::raft) async fn remove(
    node: &RaftApi<impl Served>,
    caller: &Caller,
    id: NodeId,
    timeout: Duration,
) -> Result<(), Refusal> {
    require_cluster(node).await?;
    barrier(node, timeout).await?;
    node.info.logins.permit(caller, Need::Administer)?;
    let info = node.info.clone();
    let needed = node
        .machine
        .inspect(move |machine| removal_conflict(&rows(machine, &info.members, &info.settings.addr), id))
        .await?;
    if let Some(why) = needed {
        return Err(Refusal::new(StatusCode::CONFLICT, &why).retry_after(1));
    }
    administer(node, Administration::Change(Change::Remove { node: id }), timeout).await
}

/// Makes this node accept the next peer that connects as `id`, without checking the identity of the peer's data directory. The request
/// needs no leader, because the cluster may be unable to elect a leader until that peer is accepted.
fn vouch(node: &RaftApi<impl Served>, id: &str) -> Result<Reply, Refusal> {
    let id = id_in_path(id)?;
    match node.info.members.known_peers().vouch(id.as_str()) {
        Ok(true) => {
            tracing::warn!("accepting the next start of {id}, as POST /members/{id}/vouch asks");
            let vouched = serde_json::json!({ "id": id.as_str(), "vouched": true, "node": node.info.id.as_str() });
            Ok(json(StatusCode::OK, &vouched))
        }
        Ok(false) => {
            let why = format!("{} knows no member {id}", node.info.id);
            Err(Refusal::new(StatusCode::NOT_FOUND, &why))
        }
        Err(why) => Err(Refusal::unavailable(&why.to_string())),
    }
}

async fn change_leader(
    node: &RaftApi<impl Served>,
    caller: &Caller,
    request: Request<Incoming>,
) -> Result<Reply, Refusal> {
    let (head, body) = request.into_parts();
    let timeout = Parameters::parse(head.uri.query(), &["timeout"])?.timeout()?;
    let (body, _room) = node.memory.body(body).await?;
    let Transfer { to } = if body.is_empty() { Transfer { to: None } } else { from_json(&body)? };
    let to = to.map(|to| node_id(&to)).transpose()?;
    require_cluster(node).await?;
    transfer(node, caller, to, timeout).await?;
    // Look up the new leader. The lookup fails if this node is stopping. The transfer has succeeded, so report success in that case too.
    let leader = node.machine.inspect(|machine| machine.raft().leader()).await.unwrap_or(to);
    let leader = leader.as_ref().map(NodeId::as_str);
    Ok(json(StatusCode::OK, &serde_json::json!({ "leader": leader, "leaderId": leader })))
}

pub(in crate::raft) async fn transfer(
    node: &RaftApi<impl Served>,
    caller: &Caller,
    to: Option<NodeId>,
    timeout: Duration,
) -> Result<(), Refusal> {
    // A transfer has no entry in which the log could check its caller.
    if *caller != Caller::Root && node.info.logins.users().have_existed() {
        barrier(node, timeout).await?;
        node.info.logins.permit(caller, Need::Administer)?;
    }
    administer(node, Administration::Transfer(to), timeout).await
}

/// Asks the leader to change the membership or to transfer its leadership.
pub(in crate::raft) async fn administer(
    node: &RaftApi<impl Served>,
    what: Administration,
    timeout: Duration,
) -> Result<(), Refusal> {
    node.request(Ask::Administer(what), timeout).await?.map(drop).map_err(|error| refusal(node, error))
}

/// Waits until this node has applied all entries that were committed before the call.
pub(super) async fn barrier(node: &RaftApi<impl Served>, timeout: Duration) -> Result<(), Refusal> {
    node.request(Ask::Version, timeout).await?.map(drop).map_err(|error| refusal(node, error))
}

/// Converts `error` into a response. A "no leader" error includes any known cause, for example that this node was removed.
pub(super) fn refusal(node: &RaftApi<impl Served>, error: RequestError) -> Refusal {
    match (error, node.info.members.known_peers().refusal()) {
        (RequestError::NoLeader, Some(why)) => Refusal::unavailable(&format!("no leader: {why}")).retry_after(1),
        (error, _) => error.into(),
    }
}

/// Fails immediately if this node is not in a cluster, because waiting for a leader would be pointless.
async fn require_cluster(node: &RaftApi<impl Served>) -> Result<(), Refusal> {
    let info = node.info.clone();
    match node.machine.inspect(move |machine| info.outside(machine)).await? {
        Some(why) => Err(Refusal::unavailable(&why).retry_after(1)),
        None => Ok(()),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Addition {
    id: String,
    addr: String,
    incarnation: Option<RandomId>,
    service: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Transfer {
    to: Option<String>,
}

#[derive(Serialize)]
struct Added<'a> {
    id: &'a str,
    addr: &'a str,
    voter: bool,
    cluster: Option<RandomId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backup: Option<RandomId>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    replaced: BTreeMap<String, Vec<String>>,
}

/// Returns an error message if another member has the address `addr`, or if `id` is a connected member at a different address.
fn address_conflict(configuration: &Configuration, rows: &[RaftMember], id: NodeId, addr: &str) -> Option<String> {
    let is_anywhere = |addr: &str| addr.parse::<SocketAddr>().is_ok_and(|addr| addr.ip().is_unspecified());
    let addrs = configuration.members().iter().map(|(id, member)| (id.as_str(), MemberAddr::of(&member.addr).addr));
    let places = addrs.chain(rows.iter().map(|row| (row.id.as_str(), row.addr.clone())));
    if let Some((other, _)) = places.into_iter().find(|(other, at)| *other != id.as_str() && at == addr) {
        return Some(format!(
            "{addr} is the address of {other}. Give {id} another address; if {other} has moved, first raft-ctl members add \
             {other}=HOST:PORT, and if it is gone, raft-ctl members remove {other}"
        ));
    }
    let row = rows.iter().find(|row| row.id == id.as_str())?;
    let is_there = row.connected != Some(false) && !is_anywhere(&row.addr);
    (row.addr != addr && is_there).then(|| {
        format!(
            "{id} is a member, and connected at {}. To add another node, give it another name; to move {id}, start it at {addr}",
            row.addr
        )
    })
}

/// Returns an error message if, after removing `id`, fewer than a majority of the voters would be connected. The cluster could then commit
/// nothing, not even a change that undoes the removal.
fn removal_conflict(rows: &[RaftMember], id: NodeId) -> Option<String> {
    let (stay, go): (Vec<_>, Vec<_>) = rows.iter().filter(|row| row.voter).partition(|row| row.id != id.as_str());
    let away: Vec<_> = stay.iter().filter(|row| row.connected == Some(false)).map(|row| row.id.as_str()).collect();
    let is_majority = 2 * (stay.len() - away.len()) > stay.len();
    (!go.is_empty() && !away.is_empty() && !is_majority).then(|| {
        let all = stay.len();
        let away = away.join(", ");
        format!(
            "without {id} the cluster would lose its majority, because {away} of the other {all} voters is not connected. Start or \
             remove that node first"
        )
    })
}

fn id_in_path(id: &str) -> Result<NodeId, Refusal> {
    node_id(&percent_decode("the name", id)?)
}

fn checked_addr(addr: &str) -> Result<(), Refusal> {
    if is_addr(addr) {
        return Ok(());
    }
    let addr: String = addr.chars().take(80).collect();
    Err(Refusal::bad_request(&format!("{addr:?} is not an address: write HOST:PORT")))
}
