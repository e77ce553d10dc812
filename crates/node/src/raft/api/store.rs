//! State that the request handlers of the key-value store share.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, FutureExt};
use hyper::{HeaderMap, StatusCode};
use netbelt_protocols::kv::caller::Caller;
use netbelt_protocols::kv::holds::Hold;
use netbelt_protocols::kv::request::{Denial, Rejection, Reply, Request};
use netbelt_protocols::kv::rights::Need;
use netbelt_protocols::kv::txn::{Op, Span, Txn};
use netbelt_protocols::kv::{EncodedRequest, KeyValue, SessionId, StoreNode};
use netbelt_protocols::replicated::{Answer, Application, Ask, RequestError};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use super::listeners::Listeners;
use super::node::{RaftApi, is_stale};
use super::outage::{Kind, Outage, Outages};
use super::switch;
use crate::http::exchange::request::Parameters;
use crate::http::exchange::transfers::Transfers;
use crate::kv::items::session_refusal;
use crate::kv::keys::session_of;
use crate::limits::budget::Budget;
use crate::raft::api::watch::watchers::Watchers;
use crate::raft::store::cost::{MAX_SCANNED_KEYS, collect_scans, has_too_many_keys, is_wide};
use crate::raft::store::history;
use crate::raft::store::lock_queues::LockQueues;
use crate::reply::Refusal;

/// How long the response to a rejected write can wait for the exact reason.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the error for reading the local store of a node that has never joined a cluster. An empty result would be misleading.
pub(super) fn no_data_error() -> Refusal {
    let why = "this node has no data, because it has not joined its cluster: /health shows the reason";
    Refusal::unavailable(why).retry_after(1)
}

pub(in crate::raft) struct StoreApi {
    node: Arc<RaftApi<KeyValue>>,
    pub(in crate::raft) watchers: Watchers,
    pub(in crate::raft) outages: Outages,
    pub(super) backups: Transfers,
    pub(super) lock_queues: LockQueues,
    pub(super) lock_waiters: Semaphore,
    pub(in crate::raft) shutdown: CancellationToken,
    wide_requests: Semaphore,
}

impl Deref for StoreApi {
    type Target = RaftApi<KeyValue>;

    fn deref(&self) -> &Self::Target {
        &self.node
    }
}

impl StoreApi {
    pub(super) fn new(node: Arc<RaftApi<KeyValue>>, listeners: &Listeners<Reply>) -> Self {
        let published = listeners.published_version.subscribe();
        let shutdown = listeners.shutdown.clone();
        let recording = history::record_ages(Arc::clone(&node.info.ages), published.clone());
        tokio::spawn(shutdown.clone().run_until_cancelled_owned(recording));
        let machine = node.machine.handle.clone();
        let logins = Arc::clone(&node.info.logins);
        let follow_users = move |machine: &StoreNode| {
            logins.follow(machine.store().users());
            None::<()>
        };
        tokio::spawn(async move { machine.until(follow_users).await }); // ends when the driver stops
        let watchers = Watchers::new(node.machine.handle.clone(), published, shutdown);
        Self {
            lock_queues: LockQueues::start(node.machine.handle.clone()),
            node,
            watchers,
            outages: Outages::default(),
            backups: Transfers::new("application/octet-stream"),
            lock_waiters: Semaphore::new(Budget::of_process().lock_waiters()),
            shutdown: listeners.shutdown.clone(),
            wide_requests: Semaphore::new(Budget::of_process().wide_requests()),
        }
    }

    /// Returns the response to a `write` that the machine has rejected as overloaded, which is also how a leader reports a full store.
    async fn explain_rejection(&self, write: &EncodedRequest) -> Refusal {
        let if_full = async || {
            let info = self.info.clone();
            let write = write.clone();
            let check = self.machine.inspect(move |machine| {
                info.usage(machine).filter(|usage| machine.state().would_exceed(&write, usage.write_limit()))
            });
            check.await.ok().flatten()
        };
        let mut usage = if_full().await;
        if usage.is_none() && self.info.disk.stall_reason().is_none() {
            // A follower may not have applied the writes that filled the store.
            drop(self.request(Ask::Version, CATCH_UP_TIMEOUT).await);
            usage = if_full().await;
        }
        usage.zip(self.info.quota.as_ref()).map_or_else(Refusal::overloaded, |(usage, quota)| quota.reject(&usage))
    }

    /// Runs `read` on the state, once no large entry is applied only in part.
    pub(in crate::raft) async fn inspect_whole<T: Send + 'static>(
        &self,
        read: impl Fn(&StoreNode) -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        Ok(self.machine.handle.until(move |machine| (!machine.application().is_busy()).then(|| read(machine))).await?)
    }

    /// Returns the refusal of a node whose data the cluster never has. Unlike after a disk's fault, not even a stale read is right.
    pub(in crate::raft) fn contradiction(&self) -> Option<Refusal> {
        let why = self.machine.halted.get()?;
        if !self.info.first_contact.is_contradicted() {
            return None;
        }
        Some(Refusal::unavailable(why).retry_after(5))
    }

    /// Waits after a start, at most for `timeout`, for the leader that can contradict this node.
    pub(in crate::raft) async fn check_local_data(&self, timeout: Duration) -> Result<(), Refusal> {
        self.info.first_contact.wait(timeout).await;
        self.contradiction().map_or(Ok(()), Err)
    }

    /// Returns the current outage if its kind is at least `least`.
    pub(in crate::raft) async fn outage(&self, least: Kind) -> Option<Outage> {
        self.outages.confirmed(self, least).await
    }

    /// Returns the version of the store, after all writes that were acknowledged before the call.
    pub(in crate::raft) async fn latest_version(&self, timeout: Duration) -> Result<u64, Refusal> {
        let Answer::Version(version) = self.request(Ask::Version, timeout).await?? else {
            unreachable!("each kind of request has its kind of answer")
        };
        Ok(version)
    }

    /// Keeps all steps that this node has. A reader calls this before it chooses its version.
    pub(in crate::raft) async fn hold_history(&self) -> Result<Hold, Refusal> {
        self.machine.inspect(|machine| machine.store().hold(machine.changes().kept_version())).await
    }

    /// Passes `request` to the store. Waits for the switch if the request needs it.
    pub(in crate::raft) fn execute<'a>(
        &'a self,
        request: Request,
        call: Call<'a>,
    ) -> impl Future<Output = Result<Reply, Refusal>> {
        let mut scans = Vec::new();
        if let Request::Txn(txn) = &request {
            collect_scans(txn, &mut scans);
        }
        // The future of the usual request stays small.
        if !scans.is_empty() || call.stale || is_wide(&request) {
            return Either::Right(Either::Left(Box::pin(self.execute_with_care(request, scans, call))));
        }
        match request.into_ask(call.session.as_ref(), false) {
            Ok(ask) => Either::Left(self.submit(ask, call.caller, call.timeout)),
            Err(why) => Either::Right(Either::Right(Box::pin(std::future::ready(Ok(self.invalid(why)))))),
        }
    }

    /// Executes a request that is stale, or that may take much time or memory.
    async fn execute_with_care(&self, request: Request, scans: Vec<Span>, call: Call<'_>) -> Result<Reply, Refusal> {
        let Call { caller, session, timeout, stale } = call;
        let logged_session = if request.is_read() { None } else { session.as_ref() };
        if let Err(why) = request.validate(logged_session) {
            return Ok(self.invalid(why));
        }
        if stale {
            self.check_local_data(timeout).await?;
        }
        self.permit(caller, Need::Request(&request)).await?;
        if !scans.is_empty() {
            self.check_scans(scans).await?;
        }
        let _turn = if is_wide(&request) { Some(self.wait_for_turn(timeout).await?) } else { None };
        if stale
            && request.is_read()
            && let Some(reply) = self.read_durable(request.clone(), caller.clone()).await?
        {
            return Ok(reply);
        }
        match request.into_ask(session.as_ref(), stale) {
            Ok(ask) => self.submit(ask, caller, timeout).await,
            Err(why) => Ok(self.invalid(why)),
        }
    }

    fn invalid(&self, why: Rejection) -> Reply {
        Reply::Rejected { version: self.watchers.published_version(), oldest: 0, why }
    }

    fn submit<'a>(
        &'a self,
        ask: Ask<KeyValue>,
        caller: &'a Caller,
        timeout: Duration,
    ) -> impl Future<Output = Result<Reply, Refusal>> {
        let read = match ask {
            Ask::Write(write) => return Either::Left(self.write(write, caller, timeout)),
            Ask::Read(read) => Ask::Read(read.signed(caller)),
            Ask::ReadStale(read) => Ask::ReadStale(read.signed(caller)),
            other => other,
        };
        Either::Right(self.call(read, timeout).map(|reply| {
            let reply = reply??;
            reply.denial().map_or(Ok(reply), |denial| Err(denial.into()))
        }))
    }

    /// Waits for the switch if `write` needs it. Fails if its session or its caller is rejected.
    pub(super) async fn write(
        &self,
        write: EncodedRequest,
        caller: &Caller,
        timeout: Duration,
    ) -> Result<Reply, Refusal> {
        let mut has_caught_up = false;
        loop {
            let hindrance = match self.info.logins.sign(&write, caller) {
                Err(denial) => Hindrance::Denied(denial),
                Ok(signed) => match self.call(Ask::Write(signed), timeout).await? {
                    Ok(Reply::Rejected { why: Rejection::NotSwitched, .. }) => Hindrance::NotSwitched,
                    Ok(Reply::Rejected { why: Rejection::Denied(denial), .. }) => Hindrance::Denied(denial),
                    Ok(Reply::Outcome(outcome)) if outcome.rejects_session() => return Err(session_refusal(&outcome)),
                    Err(RequestError::Overloaded) => Hindrance::Overloaded,
                    reply => return Ok(reply?),
                },
            };
            match hindrance {
                Hindrance::NotSwitched => Box::pin(switch::wait(self, 3, timeout)).await?,
                Hindrance::Overloaded => return Err(Box::pin(self.explain_rejection(&write)).await),
                Hindrance::Denied(denial) if has_caught_up => return Err(denial.into()),
                // This node may have lacked a new permission, or the format in which a write has its caller.
                Hindrance::Denied(denial) => {
                    Box::pin(self.catch_up_after(caller, denial)).await?;
                    has_caught_up = true;
                }
            }
        }
    }

    async fn check_scans(&self, scans: Vec<Span>) -> Result<(), Refusal> {
        if self.machine.inspect(move |machine| has_too_many_keys(machine.state().store(), &scans)).await? {
            let why = format!("a transaction compares or counts at most {MAX_SCANNED_KEYS} keys. Use smaller ranges");
            return Err(Refusal::with_code(StatusCode::BAD_REQUEST, "too_many_operations", &why));
        }
        Ok(())
    }

    async fn wait_for_turn(&self, timeout: Duration) -> Result<SemaphorePermit<'_>, Refusal> {
        let turn = tokio::time::timeout(timeout, self.wide_requests.acquire()).await;
        turn.ok().and_then(Result::ok).ok_or_else(Refusal::overloaded)
    }

    /// Reads without waiting for the disk. Returns `None` if the result may depend on a change that is not durable yet.
    async fn read_durable(&self, request: Request, caller: Caller) -> Result<Option<Reply>, Refusal> {
        let published = self.watchers.published_version();
        let read = self.machine.inspect(move |machine| {
            machine.state().has_data().then(|| {
                let Request::Txn(txn) = &request else { return None };
                machine.store().permit(&caller, Need::Request(&request)).ok()?;
                read_published(machine.application(), txn, published)
            })
        });
        let reply = read.await?.ok_or_else(no_data_error)?;
        self.info.stale_reads.inc_by(reply.is_some().into());
        Ok(reply)
    }
}

/// The reason why a write had no effect.
enum Hindrance {
    NotSwitched,
    Overloaded,
    Denied(Denial),
}

/// How a request is passed to the store.
#[derive(Clone, Debug)]
pub(in crate::raft) struct Call<'a> {
    pub(in crate::raft) caller: &'a Caller,
    pub(in crate::raft) session: Option<SessionId>,
    pub(in crate::raft) timeout: Duration,
    /// Applies to reads.
    pub(in crate::raft) stale: bool,
}

impl<'a> Call<'a> {
    pub(in crate::raft) const fn within(caller: &'a Caller, timeout: Duration) -> Self {
        Self { caller, session: None, timeout, stale: false }
    }

    pub(super) fn of(caller: &'a Caller, parameters: &Parameters<'_>, headers: &HeaderMap) -> Result<Self, Refusal> {
        let session = session_of(headers)?;
        Ok(Self { session, stale: is_stale(parameters)?, ..Self::within(caller, parameters.timeout()?) })
    }
}

/// Returns `None` if a later entry has changed a key of `txn`. An entry in progress does not count, because no client has seen it, and
/// each read would scan all its steps.
fn read_published(application: &KeyValue, txn: &Txn, published: u64) -> Option<Reply> {
    let state = application.state();
    let complete = application.version();
    let mut later = state.store().changes().steps_after(published).ok()?.take_while(|step| step.version() <= complete);
    if later.any(|step| reads_key(txn, step.key())) {
        return None;
    }
    state.read_at(txn, published).filter(|reply| matches!(reply, Reply::Txn { .. }))
}

fn reads_key(txn: &Txn, key: &[u8]) -> bool {
    let reads = |op: &Op| match op {
        Op::Get(get) => get.span.contains(key),
        Op::Txn(txn) => reads_key(txn, key),
        Op::Put(_) | Op::Delete(_) => false,
    };
    txn.compares.iter().any(|compare| compare.span.contains(key)) || txn.success.iter().chain(&txn.failure).any(reads)
}

#[cfg(test)]
mod tests {
    use netbelt_protocols::kv::entry::Entry;
    use netbelt_protocols::kv::txn::{Delete, Get, Put};

    use super::*;

    #[test]
    fn stale_read_ignores_a_large_delete_until_it_is_complete() {
        let mut store = KeyValue::default();
        let entry = |op: Op| Entry::Request(None, Request::Txn(op.into()));
        store.apply(Entry::Request(None, Request::SwitchTo4), false);
        for number in 0..5000 {
            store.apply(entry(Op::Put(Put::new(format!("k{number}").into(), "v".into()))), false);
        }
        let get = Txn::from(Op::Get(Get::new(Span::Key("k0".into()))));
        let before = read_published(&store, &get, 5000).unwrap();
        store.apply(entry(Op::Delete(Delete { span: Span::prefix("k".into()), previous: false })), false);
        assert_eq!(read_published(&store, &get, 5000), Some(before));
        store.resume();
        assert_eq!(read_published(&store, &get, 5000), None);
    }
}
