//! Runs the requests of one call on the store, and translates their errors. Clients recognise etcd's errors by their texts.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, FutureExt};
use netbelt_protocols::kv::request::{OpResult, Rejection, Reply, Request};
use netbelt_protocols::kv::txn::Txn;

use super::call::Call;
use super::messages::ResponseHeader;
use super::shared::Etcd;
use super::status::{Code, Status};
use crate::http::gate::Stranger;
use crate::http::raft::Call as StoreCall;
use crate::http::share::Share;

#[derive(Clone)]
pub(super) struct Context {
    pub(super) etcd: Arc<Etcd>,
    pub(super) timeout: Duration,
    /// The time that the client waits.
    pub(super) deadline: Option<Duration>,
    /// The memory of the call's connection.
    pub(super) share: Arc<Share>,
    pub(super) stranger: Option<Stranger>,
    is_read_only: bool,
}

/// A transaction that has run.
pub(super) struct Executed {
    pub(super) version: u64,
    pub(super) succeeded: bool,
    pub(super) results: Vec<OpResult>,
}

impl Context {
    pub(super) fn new(etcd: &Arc<Etcd>, call: &Call) -> Self {
        Self {
            etcd: Arc::clone(etcd),
            timeout: call.timeout(),
            deadline: call.deadline(),
            share: call.share(),
            stranger: call.stranger,
            is_read_only: call.is_read_only(),
        }
    }

    pub(super) fn header(&self, version: u64) -> Option<ResponseHeader> {
        Some(self.etcd.header(version))
    }

    pub(super) fn require_writer(&self) -> Result<(), Status> {
        if self.is_read_only {
            Err(Status::new(Code::PermissionDenied, "etcdserver: permission denied"))
        } else {
            Ok(())
        }
    }

    /// Never returns [`Reply::Rejected`].
    pub(super) fn execute(&self, request: Request, stale: bool) -> impl Future<Output = Result<Reply, Status>> {
        if let Err(status) = self.require_writer()
            && !request.is_read()
        {
            return Either::Left(std::future::ready(Err(status)));
        }
        let executing = self.etcd.node.execute(request, StoreCall { stale, ..StoreCall::within(self.timeout) });
        Either::Right(executing.map(|reply| match reply? {
            Reply::Rejected { why, .. } => Err(why.into()),
            reply => Ok(reply),
        }))
    }

    pub(super) fn transact(&self, txn: Txn, stale: bool) -> impl Future<Output = Result<Executed, Status>> {
        self.execute(Request::Txn(txn), stale).map(|reply| match reply? {
            Reply::Txn { version, succeeded, results: Some(results) } => Ok(Executed { version, succeeded, results }),
            _ => Err(results_lost()),
        })
    }

    /// Runs a request without a result, and returns the version of the store.
    pub(super) async fn complete(&self, request: Request) -> Result<u64, Status> {
        self.execute(request, false).await?.version().ok_or_else(results_lost)
    }
}

pub(super) fn results_lost() -> Status {
    Status::new(Code::Unknown, "the request was carried out, but this node does not have its results")
}

pub(super) fn no_leader() -> Status {
    Status::new(Code::Unavailable, "etcdserver: no leader")
}

pub(super) fn invalid(message: &'static str) -> Status {
    Status::new(Code::InvalidArgument, message)
}

impl From<Rejection> for Status {
    fn from(why: Rejection) -> Self {
        let (code, message) = match why {
            Rejection::KeySize => return Self::new(Code::InvalidArgument, why.to_string()),
            Rejection::NotSwitched => return Self::new(Code::Unavailable, why.to_string()),
            Rejection::ValueSize | Rejection::RequestSize => {
                (Code::InvalidArgument, "etcdserver: request is too large")
            }
            Rejection::TooManyOperations => (Code::InvalidArgument, "etcdserver: too many operations in txn request"),
            Rejection::DuplicateKey => (Code::InvalidArgument, "etcdserver: duplicate key given in txn request"),
            Rejection::NoKey => (Code::InvalidArgument, "etcdserver: key not found"),
            Rejection::TtlRange => (Code::OutOfRange, "etcdserver: too large lease TTL"),
            Rejection::NoLease => (Code::NotFound, "etcdserver: requested lease not found"),
            Rejection::LeaseExists => (Code::FailedPrecondition, "etcdserver: lease already exists"),
            Rejection::Compacted => (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted"),
            Rejection::Future => (Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision"),
        };
        Self::new(code, message)
    }
}
