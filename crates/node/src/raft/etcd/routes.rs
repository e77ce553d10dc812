//! Routes the paths of gRPC and of the gateway to the services.

use std::sync::Arc;

use futures_util::TryFutureExt;
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};
use serde_json::json;

use super::answer::Answer;
use super::call::{Call, Unary};
use super::context::Context;
use super::maintenance::ETCD_VERSION;
use super::shared::Etcd;
use super::streams::{Receiver, Sender};
use super::wire::Message;
use super::{auth, cluster, health, kv, lease, lock, maintenance, streams, watch};
use crate::http::access::gate;
use crate::http::connection::share::Share;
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

/// The path in gRPC, the paths in the gateway after `/v3/`, and the handler. Frequent methods come first.
const METHODS: &[(&str, &[&str], Handler)] = &[
    ("/etcdserverpb.KV/Range", &["kv/range"], unary!(kv::range)),
    ("/etcdserverpb.KV/Put", &["kv/put"], unary!(kv::put)),
    ("/etcdserverpb.KV/Txn", &["kv/txn"], unary!(kv::txn)),
    ("/etcdserverpb.KV/DeleteRange", &["kv/deleterange"], unary!(kv::delete_range)),
    ("/etcdserverpb.KV/Compact", &["kv/compaction"], unary!(kv::compact)),
    ("/etcdserverpb.Watch/Watch", &["watch"], Handler::Streaming(|context, call| watch::serve(&context.etcd, call))),
    ("/etcdserverpb.Lease/LeaseGrant", &["lease/grant"], unary!(lease::grant)),
    ("/etcdserverpb.Lease/LeaseRevoke", &["lease/revoke", "kv/lease/revoke"], unary!(lease::revoke)),
    ("/etcdserverpb.Lease/LeaseKeepAlive", &["lease/keepalive"], streaming!(lease::keep_alive)),
    ("/etcdserverpb.Lease/LeaseTimeToLive", &["lease/timetolive", "kv/lease/timetolive"], unary!(lease::time_to_live)),
    ("/etcdserverpb.Lease/LeaseLeases", &["lease/leases", "kv/lease/leases"], unary!(lease::list)),
    ("/v3lockpb.Lock/Lock", &["lock/lock"], unary!(lock::lock)),
    ("/v3lockpb.Lock/Unlock", &["lock/unlock"], unary!(lock::unlock)),
    ("/v3electionpb.Election/Campaign", &["election/campaign"], unary!(lock::campaign)),
    ("/v3electionpb.Election/Proclaim", &["election/proclaim"], unary!(lock::proclaim)),
    ("/v3electionpb.Election/Leader", &["election/leader"], unary!(lock::leader)),
    ("/v3electionpb.Election/Observe", &["election/observe"], streaming!(lock::observe)),
    ("/v3electionpb.Election/Resign", &["election/resign"], unary!(lock::resign)),
    ("/etcdserverpb.Cluster/MemberList", &["cluster/member/list"], unary!(cluster::list)),
    ("/etcdserverpb.Cluster/MemberAdd", &["cluster/member/add"], unary!(cluster::add)),
    ("/etcdserverpb.Cluster/MemberPromote", &["cluster/member/promote"], unary!(cluster::promote)),
    ("/etcdserverpb.Cluster/MemberUpdate", &["cluster/member/update"], unary!(cluster::update)),
    ("/etcdserverpb.Cluster/MemberRemove", &["cluster/member/remove"], unary!(cluster::remove)),
    ("/etcdserverpb.Maintenance/Status", &["maintenance/status"], unary!(maintenance::status)),
    ("/etcdserverpb.Maintenance/Alarm", &["maintenance/alarm"], unary!(maintenance::alarm)),
    ("/etcdserverpb.Maintenance/Hash", &["maintenance/hash"], unary!(maintenance::hash)),
    ("/etcdserverpb.Maintenance/HashKV", &["maintenance/hashkv"], unary!(maintenance::hash_kv)),
    ("/etcdserverpb.Maintenance/Defragment", &["maintenance/defragment"], unary!(maintenance::defragment)),
    ("/etcdserverpb.Maintenance/Snapshot", &["maintenance/snapshot"], streaming!(maintenance::snapshot)),
    ("/etcdserverpb.Maintenance/MoveLeader", &["maintenance/transfer-leadership"], unary!(maintenance::move_leader)),
    ("/etcdserverpb.Auth/Authenticate", &["auth/authenticate"], unary!(auth::authenticate)),
    ("/etcdserverpb.Auth/AuthStatus", &["auth/status"], unary!(auth::status)),
    ("/grpc.health.v1.Health/Check", &[], unary!(health::check)),
    ("/grpc.health.v1.Health/Watch", &[], streaming!(health::watch)),
];

/// Returns the counters of [`METHODS`], in the same order.
pub(super) fn calls() -> &'static [Calls] {
    meter::TABLE.get_or_init(|| {
        METHODS.iter().map(|(path, _, handler)| Calls::new(path, matches!(handler, Handler::Unary(_)))).collect()
    })
}

pub(in crate::raft) fn handles<B>(request: &Request<B>) -> bool {
    gate::is_etcd_path(request.uri().path()) || gate::speaks_grpc(request)
}

/// Answers a call of any service, also of one that does not exist. Only a connection of HTTP/2 has a `share`.
pub(in crate::raft) fn answer(etcd: &Arc<Etcd>, request: Request<Incoming>, share: Option<Arc<Share>>) -> BoxedReply {
    let index = find(request.method(), request.uri().path());
    let mut call = Call::new(request, share, &etcd.node.memory);
    call.meter = index.as_ref().ok().map(|index| calls()[*index].start(call.deadline()));
    let is_for_operator = |index: &usize| {
        [".Maintenance/", ".Cluster/", ".Auth/", ".Health/"].iter().any(|service| METHODS[*index].0.contains(service))
    };
    if let Some(refusal) = etcd.node.contradiction()
        && !index.as_ref().is_ok_and(is_for_operator)
    {
        return ready(call.fail(refusal.into()));
    }
    let handler = index.map(|index| METHODS[index].2);
    // A client gives up a stream that fails for want of a leader, and reopens its streams just when the leader's death causes an election.
    let may_wait = matches!(handler, Ok(Handler::Streaming(_))) && !etcd.node.outages.is_reported();
    match handler {
        Ok(_) if call.requires_leader() && !etcd.has_leader() && !may_wait => ready(call.fail(Status::no_leader())),
        Ok(Handler::Unary(serve)) => {
            let context = Context::new(etcd, &call);
            call.unary(context, serve)
        }
        Ok(Handler::Streaming(serve)) => ready(serve(Context::new(etcd, &call), call)),
        Err(why) => ready(call.fail(Status::new(Code::Unimplemented, why))),
    }
}

/// Answers `GET /version`.
pub(in crate::raft) fn version() -> Reply {
    reply::json(StatusCode::OK, &json!({ "etcdserver": ETCD_VERSION, "etcdcluster": "3.5.0" }))
}

/// Returns an index of [`METHODS`].
fn find(method: &Method, path: &str) -> Result<usize, String> {
    let in_gateway = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"));
    let found =
        METHODS.iter().position(|(grpc, gateway, _)| in_gateway.map_or(*grpc == path, |path| gateway.contains(&path)));
    match found {
        Some(index) if method == Method::POST => Ok(index),
        Some(_) => Err(format!("method not allowed: use POST {path}")),
        None if path.contains(".Auth/") || path.contains("/auth/") => {
            Err("raft-node has no users and roles. Demand client certificates with --trusted-ca-file; see docs/etcd.md"
                .to_owned())
        }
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
