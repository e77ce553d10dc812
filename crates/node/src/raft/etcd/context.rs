//! Runs the requests of one call on the store, and translates their errors. Clients recognise etcd's errors by their texts.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{self, Poll};
use std::time::Duration;

use futures_util::future::{Either, FutureExt};
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::request::{OpResult, Rejection, Reply, Request, UserError};
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::txn::Txn;
use netbelt_wire::defaults::REQUEST_TIMEOUT;
use tokio::time::{Instant, sleep};

use super::messages::ResponseHeader;
use super::shared::Etcd;
use crate::http::access::gate::Stranger;
use crate::http::connection::share::{self, Charge, Share};
use crate::http::grpc::status::{Code, Status};
use crate::raft::api::Call as StoreCall;
use crate::raft::api::outage::{Kind, Outage};
use crate::reply::Refusal;

/// A read fails after this time, as in etcd, so that its client tries the next endpoint.
const READ_TIMEOUT: Duration = Duration::from_secs(7);

pub(super) struct Context {
    pub(super) etcd: Arc<Etcd>,
    pub(super) timeout: Duration,
    /// The time that the client waits.
    pub(super) deadline: Option<Duration>,
    /// The memory of the call's connection.
    pub(super) share: Arc<Share>,
    pub(super) stranger: Option<Stranger>,
    pub(super) fatal_outage: Kind,
    pub(super) caller: Caller,
    pub(super) is_admitted: AtomicBool,
    pub(super) has_written: AtomicBool,
}

/// A transaction that has run.
pub(super) struct Executed {
    pub(super) version: u64,
    pub(super) succeeded: bool,
    pub(super) results: Vec<OpResult>,
}

pin_project_lite::pin_project! {
    /// A `select!` of two futures, which would hold the first one twice.
    struct Submitted<E, O> {
        #[pin]
        executing: E,
        #[pin]
        outage: O,
        may_give_up: bool,
    }
}

impl<E: Future<Output = Result<Reply, Refusal>>, O: Future<Output = Outage>> Future for Submitted<E, O> {
    type Output = Result<Reply, Refusal>;

    fn poll(self: Pin<&mut Self>, context: &mut task::Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        match this.executing.poll(context) {
            Poll::Pending if *this.may_give_up => this.outage.poll(context).map(|outage| Err(outage.into())),
            polled => polled,
        }
    }
}

impl Context {
    /// Records that the call has been given room, and need not wait again.
    pub(super) fn admit(&self) {
        self.is_admitted.store(true, Relaxed);
    }

    /// Returns true once the store has applied a write of this call.
    pub(super) fn has_written(&self) -> bool {
        self.has_written.load(Relaxed)
    }

    pub(super) fn may_overdraw(&self) -> bool {
        self.is_admitted.load(Relaxed) || self.has_written()
    }

    pub(super) fn charge(&self, bytes: usize) -> Result<Charge, Status> {
        let mut charge = self.share.open(share::Kind::Message);
        charge.grow_to(bytes, self.may_overdraw()).then_some(charge).ok_or_else(|| Status::lacking(bytes))
    }

    pub(super) fn header(&self, version: u64) -> Option<ResponseHeader> {
        Some(self.etcd.header(version))
    }

    /// Returns the header of a response that has not read the store.
    pub(super) fn local_header(&self) -> Option<ResponseHeader> {
        self.header(self.etcd.node.watchers.published_version())
    }

    pub(super) async fn permit(&self, need: Need<'_>) -> Result<(), Status> {
        Ok(self.etcd.node.permit(&self.caller, need).await?)
    }

    /// Waits for the end of an election, and returns the rest of the timeout. Fails during an outage.
    ///
    /// A write waits here and not in the machine, so that the error can promise that it had no effect.
    pub(super) async fn wait_for_leader(&self) -> Result<Duration, Status> {
        self.wait_for_leader_within(self.timeout).await
    }

    async fn wait_for_leader_within(&self, timeout: Duration) -> Result<Duration, Status> {
        let node = &self.etcd.node;
        let start = Instant::now();
        if let Some(outage) = node.outage(Kind::CutOff).await {
            return Err(outage.into());
        }
        // The peers of a starting node may be starting too. The client needs a part of its time for another node.
        let starting = async {
            sleep(self.deadline.map_or(REQUEST_TIMEOUT, |deadline| REQUEST_TIMEOUT.min(deadline / 2))).await;
            node.outages.next(Kind::Starting).await
        };
        tokio::select! {
            // If the node has stopped or halted, the request fails with the reason.
            _ = node.machine.handle.until(|machine| machine.raft().leader()) => Ok(timeout.saturating_sub(start.elapsed())),
            outage = node.outages.next(Kind::CutOff) => Err(outage.into()),
            outage = starting => Err(outage.into()),
            () = sleep(timeout) => Err(Status::no_leader()),
        }
    }

    /// Never returns [`Reply::Rejected`].
    pub(super) fn execute(&self, request: Request, stale: bool) -> impl Future<Output = Result<Reply, Status>> {
        self.execute_as(&self.caller, request, stale)
    }

    /// Waits until this node has applied all writes that were acknowledged before. Needs no login.
    pub(super) async fn catch_up(&self) -> Result<(), Status> {
        self.execute_as(&Caller::Root, Request::Txn(Txn::default()), false).await.map(drop)
    }

    fn execute_as<'a>(
        &'a self,
        caller: &'a Caller,
        request: Request,
        stale: bool,
    ) -> impl Future<Output = Result<Reply, Status>> {
        let is_read = request.is_read();
        let stale = stale && is_read;
        let timeout = if is_read { self.timeout.min(READ_TIMEOUT) } else { self.timeout };
        if self.etcd.has_leader() && !self.etcd.node.outages.is_reported() {
            return Either::Left(self.submit(
                request,
                StoreCall { stale, ..StoreCall::within(caller, timeout) },
                is_read,
            ));
        }
        Either::Right(Box::pin(async move {
            if !is_read {
                self.permit(Need::Request(&request)).await?; // the read-only token need not wait for a leader
            }
            if let Some(removal) = self.etcd.node.outage(Kind::Removed).await {
                return Err(removal.into());
            }
            let timeout = if stale { timeout } else { self.wait_for_leader_within(timeout).await? };
            self.submit(request, StoreCall { stale, ..StoreCall::within(caller, timeout) }, is_read).await
        }))
    }

    /// An outage ends a linearizable read. A write may still take effect, so it waits for its outcome.
    fn submit<'a>(
        &'a self,
        request: Request,
        call: StoreCall<'a>,
        is_read: bool,
    ) -> impl Future<Output = Result<Reply, Status>> {
        let node = &self.etcd.node;
        let may_give_up = is_read && !call.stale;
        Submitted { executing: node.execute(request, call), outage: node.outages.next(Kind::CutOff), may_give_up }.map(
            move |reply| match reply? {
                Reply::Rejected { why, .. } => Err(Status::from(why)),
                reply => {
                    self.has_written.fetch_or(!is_read, Relaxed);
                    Ok(reply)
                }
            },
        )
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

pub(super) fn invalid(message: &'static str) -> Status {
    Status::new(Code::InvalidArgument, message)
}

impl From<Outage> for Status {
    fn from(outage: Outage) -> Self {
        Refusal::from(outage).into()
    }
}

impl From<Rejection> for Status {
    fn from(why: Rejection) -> Self {
        let (code, message) = match why {
            Rejection::KeySize | Rejection::NotEmpty | Rejection::NoRestore | Rejection::BadRestore => {
                return Self::new(Code::InvalidArgument, why.to_string());
            }
            Rejection::Denied(denial) => return denial.into(),
            Rejection::Users(error) => return error.into(),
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

impl From<UserError> for Status {
    fn from(error: UserError) -> Self {
        let (code, message) = match error {
            UserError::NameSize => return Self::new(Code::InvalidArgument, error.to_string()),
            UserError::TooMany => return Self::new(Code::ResourceExhausted, error.to_string()),
            UserError::EmptyUser => (Code::InvalidArgument, "etcdserver: user name is empty"),
            UserError::EmptyRole => (Code::InvalidArgument, "etcdserver: role name is empty"),
            UserError::BadRange | UserError::RootNeeded => {
                (Code::InvalidArgument, "etcdserver: invalid auth management")
            }
            UserError::UserExists => (Code::FailedPrecondition, "etcdserver: user name already exists"),
            UserError::RoleExists => (Code::FailedPrecondition, "etcdserver: role name already exists"),
            UserError::NoUser => (Code::FailedPrecondition, "etcdserver: user name not found"),
            UserError::NoRole => (Code::FailedPrecondition, "etcdserver: role name not found"),
            UserError::RoleNotGranted => (Code::FailedPrecondition, "etcdserver: role is not granted to the user"),
            UserError::PermissionNotGranted => {
                (Code::FailedPrecondition, "etcdserver: permission is not granted to the role")
            }
            UserError::NoRootUser => (Code::FailedPrecondition, "etcdserver: root user does not exist"),
            UserError::NoRootRole => (Code::FailedPrecondition, "etcdserver: root user does not have root role"),
        };
        Self::new(code, message)
    }
}
