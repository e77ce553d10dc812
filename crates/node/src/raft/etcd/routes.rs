//! Routes the paths of gRPC and of the gateway to the services.

use std::sync::Arc;

use futures_util::TryFutureExt;
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::rights::Need;
use serde_json::json;

use super::answer::Answer;
use super::call::{Call, Unary};
use super::context::Context;
use super::maintenance::ETCD_VERSION;
use super::shared::Etcd;
use super::streams::{Receiver, Sender};
use super::wire::Message;
use super::{auth, cluster, health, kv, lease, lock, maintenance, streams, watch};
use crate::http::access::gate::{self, Stranger};
use crate::http::connection::share::Share;
use crate::http::exchange::memory::discard_body;
use crate::http::grpc::meter::{self, Calls};
use crate::http::grpc::status::{Code, Status};
use crate::reply;
use crate::reply::{BoxedReply, Reply};

#[derive(Clone, Copy)]
enum Handler {
    Unary(Unary),
    Streaming(fn(Context, Call) -> Reply),
}

macro_rules! unary {
    ($serve:path) => {
        Handler::Unary(|context, encoding, bytes| {
            Ok(Box::pin($serve(context, streams::decode(encoding, bytes)?).map_ok(Answer::from)))
        })
    };
}

macro_rules! streaming {
    ($serve:path) => {
        Handler::Streaming(|context, call| stream(context, call, $serve))
    };
}

/// What a method needs before its request is read. The store then checks the keys.
type Rule = Option<Need<'static>>;

const PUBLIC: Rule = None;
const USER: Rule = Some(Need::Login);
const INSPECT: Rule = Some(Need::Inspect);
const ADMINISTER: Rule = Some(Need::Administer);

/// The path in gRPC, the paths in the gateway after `/v3/`, the rule and the handler. Frequent methods come first.
const METHODS: &[(&str, &[&str], Rule, Handler)] = &[
    ("/etcdserverpb.KV/Range", &["kv/range"], USER, unary!(kv::range)),
    ("/etcdserverpb.KV/Put", &["kv/put"], USER, unary!(kv::put)),
    ("/etcdserverpb.KV/Txn", &["kv/txn"], USER, unary!(kv::txn)),
    ("/etcdserverpb.KV/DeleteRange", &["kv/deleterange"], USER, unary!(kv::delete_range)),
    ("/etcdserverpb.KV/Compact", &["kv/compaction"], ADMINISTER, unary!(kv::compact)),
    ("/etcdserverpb.Watch/Watch", &["watch"], USER, Handler::Streaming(|context, call| watch::serve(&context, call))),
    ("/etcdserverpb.Lease/LeaseGrant", &["lease/grant"], USER, unary!(lease::grant)),
    ("/etcdserverpb.Lease/LeaseRevoke", &["lease/revoke", "kv/lease/revoke"], USER, unary!(lease::revoke)),
    ("/etcdserverpb.Lease/LeaseKeepAlive", &["lease/keepalive"], USER, streaming!(lease::keep_alive)),
    (
        "/etcdserverpb.Lease/LeaseTimeToLive",
        &["lease/timetolive", "kv/lease/timetolive"],
        USER,
        unary!(lease::time_to_live),
    ),
    ("/etcdserverpb.Lease/LeaseLeases", &["lease/leases", "kv/lease/leases"], USER, unary!(lease::list)),
    ("/v3lockpb.Lock/Lock", &["lock/lock"], USER, unary!(lock::lock)),
    ("/v3lockpb.Lock/Unlock", &["lock/unlock"], USER, unary!(lock::unlock)),
    ("/v3electionpb.Election/Campaign", &["election/campaign"], USER, unary!(lock::campaign)),
    ("/v3electionpb.Election/Proclaim", &["election/proclaim"], USER, unary!(lock::proclaim)),
    ("/v3electionpb.Election/Leader", &["election/leader"], USER, unary!(lock::leader)),
    ("/v3electionpb.Election/Observe", &["election/observe"], USER, streaming!(lock::observe)),
    ("/v3electionpb.Election/Resign", &["election/resign"], USER, unary!(lock::resign)),
    ("/etcdserverpb.Cluster/MemberList", &["cluster/member/list"], PUBLIC, unary!(cluster::list)),
    ("/etcdserverpb.Cluster/MemberAdd", &["cluster/member/add"], ADMINISTER, unary!(cluster::add)),
    ("/etcdserverpb.Cluster/MemberPromote", &["cluster/member/promote"], ADMINISTER, unary!(cluster::promote)),
    ("/etcdserverpb.Cluster/MemberUpdate", &["cluster/member/update"], ADMINISTER, unary!(cluster::update)),
    ("/etcdserverpb.Cluster/MemberRemove", &["cluster/member/remove"], ADMINISTER, unary!(cluster::remove)),
    ("/etcdserverpb.Maintenance/Status", &["maintenance/status"], USER, unary!(maintenance::status)),
    ("/etcdserverpb.Maintenance/Alarm", &["maintenance/alarm"], USER, unary!(maintenance::alarm)),
    ("/etcdserverpb.Maintenance/Hash", &["maintenance/hash"], INSPECT, unary!(maintenance::hash)),
    ("/etcdserverpb.Maintenance/HashKV", &["maintenance/hashkv"], INSPECT, unary!(maintenance::hash_kv)),
    ("/etcdserverpb.Maintenance/Defragment", &["maintenance/defragment"], INSPECT, unary!(maintenance::defragment)),
    ("/etcdserverpb.Maintenance/Snapshot", &["maintenance/snapshot"], INSPECT, streaming!(maintenance::snapshot)),
    (
        "/etcdserverpb.Maintenance/MoveLeader",
        &["maintenance/transfer-leadership"],
        ADMINISTER,
        unary!(maintenance::move_leader),
    ),
    ("/etcdserverpb.Auth/Authenticate", &["auth/authenticate"], PUBLIC, unary!(auth::authenticate)),
    ("/etcdserverpb.Auth/AuthStatus", &["auth/status"], INSPECT, unary!(auth::status)),
    ("/etcdserverpb.Auth/AuthEnable", &["auth/enable"], ADMINISTER, unary!(auth::enable)),
    ("/etcdserverpb.Auth/AuthDisable", &["auth/disable"], ADMINISTER, unary!(auth::disable)),
    ("/etcdserverpb.Auth/UserAdd", &["auth/user/add"], ADMINISTER, unary!(auth::add_user)),
    ("/etcdserverpb.Auth/UserGet", &["auth/user/get"], USER, unary!(auth::get_user)),
    ("/etcdserverpb.Auth/UserList", &["auth/user/list"], INSPECT, unary!(auth::list_users)),
    ("/etcdserverpb.Auth/UserDelete", &["auth/user/delete"], ADMINISTER, unary!(auth::delete_user)),
    ("/etcdserverpb.Auth/UserChangePassword", &["auth/user/changepw"], ADMINISTER, unary!(auth::change_password)),
    ("/etcdserverpb.Auth/UserGrantRole", &["auth/user/grant"], ADMINISTER, unary!(auth::grant_role)),
    ("/etcdserverpb.Auth/UserRevokeRole", &["auth/user/revoke"], ADMINISTER, unary!(auth::revoke_role)),
    ("/etcdserverpb.Auth/RoleAdd", &["auth/role/add"], ADMINISTER, unary!(auth::add_role)),
    ("/etcdserverpb.Auth/RoleGet", &["auth/role/get"], USER, unary!(auth::get_role)),
    ("/etcdserverpb.Auth/RoleList", &["auth/role/list"], INSPECT, unary!(auth::list_roles)),
    ("/etcdserverpb.Auth/RoleDelete", &["auth/role/delete"], ADMINISTER, unary!(auth::delete_role)),
    ("/etcdserverpb.Auth/RoleGrantPermission", &["auth/role/grant"], ADMINISTER, unary!(auth::grant_permission)),
    ("/etcdserverpb.Auth/RoleRevokePermission", &["auth/role/revoke"], ADMINISTER, unary!(auth::revoke_permission)),
    ("/grpc.health.v1.Health/Check", &[], PUBLIC, unary!(health::check)),
    ("/grpc.health.v1.Health/Watch", &[], PUBLIC, streaming!(health::watch)),
];

/// Returns the counters of [`METHODS`], in the same order.
pub(super) fn calls() -> &'static [Calls] {
    meter::TABLE.get_or_init(|| {
        METHODS.iter().map(|(path, _, _, handler)| Calls::new(path, matches!(handler, Handler::Unary(_)))).collect()
    })
}

pub(in crate::raft) fn handles<B>(request: &Request<B>) -> bool {
    gate::is_etcd_path(request.uri().path()) || gate::speaks_grpc(request)
}

/// Answers a call of any service, also of one that does not exist. Only a connection of HTTP/2 has a `share`.
pub(in crate::raft) fn answer(
    etcd: &Arc<Etcd>,
    mut request: Request<Incoming>,
    share: Option<Arc<Share>>,
) -> BoxedReply {
    let index = find(request.method(), request.uri().path());
    let need = index.as_ref().map_or(USER, |index| METHODS[*index].2);
    let visitor = match etcd.node.admit_at_once(&mut request, need) {
        Ok(caller) => return dispatch(etcd, request, share, index, Ok(caller)),
        Err(visitor) => visitor,
    };
    let etcd = Arc::clone(etcd);
    Box::pin(async move {
        let caller = etcd.node.admit(visitor, need).await.map_err(Status::from);
        if caller.is_err() {
            discard_body(&mut request).await;
        }
        // An admitted call must not stay in the small memory for strangers.
        let was_stranger = need.is_some() && caller.is_ok() && request.extensions_mut().remove::<Stranger>().is_some();
        dispatch(&etcd, request, if was_stranger { None } else { share }, index, caller).await
    })
}

fn dispatch(
    etcd: &Arc<Etcd>,
    request: Request<Incoming>,
    share: Option<Arc<Share>>,
    index: Result<usize, String>,
    caller: Result<Caller, Status>,
) -> BoxedReply {
    let mut call = Call::new(request, share, &etcd.node.memory);
    call.meter = index.as_ref().ok().map(|index| calls()[*index].start(call.deadline()));
    let caller = match caller {
        Ok(caller) => caller,
        Err(status) => return ready(call.fail(status)),
    };
    let is_for_operator = |index: &usize| {
        [".Maintenance/", ".Cluster/", ".Auth/", ".Health/"].iter().any(|service| METHODS[*index].0.contains(service))
    };
    if let Some(refusal) = etcd.node.contradiction()
        && !index.as_ref().is_ok_and(is_for_operator)
    {
        return ready(call.fail(refusal.into()));
    }
    let handler = index.map(|index| METHODS[index].3);
    // A client gives up a stream that fails for want of a leader, and reopens its streams just when the leader's death causes an election.
    let may_wait = matches!(handler, Ok(Handler::Streaming(_))) && !etcd.node.outages.is_reported();
    match handler {
        Ok(_) if call.requires_leader() && !etcd.has_leader() && !may_wait => ready(call.fail(Status::no_leader())),
        Ok(Handler::Unary(serve)) => {
            let context = Context::new(etcd, &call, caller);
            call.unary(context, serve)
        }
        Ok(Handler::Streaming(serve)) => ready(serve(Context::new(etcd, &call, caller), call)),
        Err(why) => ready(call.fail(Status::new(Code::Unimplemented, why))),
    }
}

/// Returns the path of each method in the gateway.
#[cfg(test)]
pub(in crate::raft) fn gateway_paths() -> impl Iterator<Item = &'static str> {
    METHODS.iter().flat_map(|(_, paths, ..)| paths.first().copied())
}

/// Answers `GET /version`.
pub(in crate::raft) fn version() -> Reply {
    reply::json(StatusCode::OK, &json!({ "etcdserver": ETCD_VERSION, "etcdcluster": "3.5.0" }))
}

/// Returns an index of [`METHODS`].
fn find(method: &Method, path: &str) -> Result<usize, String> {
    let in_gateway = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"));
    let found =
        METHODS.iter().position(|(grpc, gateway, ..)| in_gateway.map_or(*grpc == path, |path| gateway.contains(&path)));
    match found {
        Some(index) if method == Method::POST => Ok(index),
        Some(_) => Err(format!("method not allowed: use POST {path}")),
        None => Err(format!("raft-node does not implement {path}")),
    }
}

fn ready(reply: Reply) -> BoxedReply {
    Box::pin(std::future::ready(reply))
}

/// Serves a streaming call in a task of its own.
fn stream<Req: Message, Resp: Message, F: Future<Output = Result<(), Status>> + Send + 'static>(
    context: Context,
    call: Call,
    serve: fn(Context, Receiver<Req>, Sender<Resp>) -> F,
) -> Reply {
    let (reply, requests, responses) = call.stream();
    let serving = serve(context, requests, responses.clone());
    tokio::spawn(async move {
        tokio::select! {
            result = serving => responses.finish(result.err().unwrap_or(Status::OK)),
            () = responses.closed() => {}
        }
    });
    reply
}
