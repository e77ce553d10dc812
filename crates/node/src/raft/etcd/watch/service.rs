//! Connects one call of Watch with the hub.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use super::page::Page;
use super::stream::Stream;
use crate::http::grpc::status::{Code, Status};
use crate::raft::api::outage::Kind;
use crate::raft::etcd::call::Call;
use crate::raft::etcd::context::Context;
use crate::raft::etcd::messages::{ResponseHeader, WatchRequest, WatchResponse};
use crate::raft::etcd::shared::Etcd;
use crate::raft::etcd::streams::{Receiver, Sender};
use crate::reply::Reply;

/// The interval of `progress_notify`. It is much shorter than etcd's ten minutes, because a client can resume only within the history.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// This many requests that have arrived share one read of the current version.
const MAX_REQUESTS: usize = 256;
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// While memory is short, a stream ends if its client takes longer for a page.
const SLOW_CLIENT: Duration = Duration::from_secs(1);

pub(in crate::raft::etcd) fn serve(Context { etcd, caller, .. }: &Context, call: Call) -> Reply {
    if let Some(removal) = etcd.node.outages.reported(Kind::Removed) {
        return call.fail(removal.into());
    }
    let bell = Arc::new(Notify::new());
    let fatal_outage = call.fatal_outage();
    let pass = etcd.node.pass(caller);
    let Some(id) = etcd.watches.engine.with_hub(|hub| hub.open(|id| Stream::new(id, Arc::clone(&bell), pass))) else {
        return call.fail(Status::overloaded());
    };
    let (reply, requests, responses) = call.stream();
    let session = Session { etcd: Arc::clone(etcd), id, responses };
    tokio::spawn(async move {
        let status = tokio::select! {
            Err(status) = session.run(requests, &bell) => status,
            status = session.etcd.until_unavailable(fatal_outage) => status,
            () = session.responses.closed() => Status::OK,
        };
        if session.etcd.node.shutdown.is_cancelled() || status == Status::OK {
            session.send_positions();
        }
        session.responses.finish(status);
    });
    reply
}

struct Session {
    etcd: Arc<Etcd>,
    id: u64,
    responses: Sender<WatchResponse>,
}

impl Session {
    /// A client that has closed its side is served until its last watcher ends.
    async fn run(&self, mut requests: Receiver<WatchRequest>, bell: &Notify) -> Result<Infallible, Status> {
        let watches = &self.etcd.watches.engine;
        let mut is_open = true;
        let mut wants_progress = false;
        let mut ticks = interval_at(Instant::now() + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while is_open || !watches.with_hub(|hub| hub.is_drained(self.id)) {
            tokio::select! {
                () = bell.notified() => {}
                first = requests.next(), if is_open => {
                    is_open = first.is_some();
                    let arrived = std::iter::from_fn(|| requests.next().now_or_never().flatten());
                    let batch: Vec<_> = first.into_iter().chain(arrived).take(MAX_REQUESTS).collect::<Result<_, _>>()?;
                    let mut created = batch.iter().flat_map(|request| &request.create_request);
                    if !wants_progress && created.any(|request| request.progress_notify) {
                        wants_progress = true;
                        ticks.reset();
                    }
                    if is_open {
                        self.submit(&batch, bell).await?;
                    }
                }
                _ = ticks.tick(), if wants_progress => watches.with_hub(|hub| hub.notify_progress(self.id)),
            }
            self.send().await?;
        }
        Err(Status::OK)
    }

    async fn submit(&self, requests: &[WatchRequest], bell: &Notify) -> Result<(), Status> {
        let node = &self.etcd.node;
        let creates = requests.iter().any(|request| request.create_request.is_some());
        node.check_local_data(READ_TIMEOUT).await?;
        let mut hold = if creates { node.hold_history().await.ok() } else { None };
        // With a linearizable read, a watch "from now" never has an event that is older than the request, even on a node that is behind.
        // Without a leader the watch starts at the local version, as in etcd.
        let is_cut_off = node.outages.is_reported();
        let current = if is_cut_off { None } else { node.latest_version(READ_TIMEOUT).await.ok() };
        loop {
            let is_accepted = self.etcd.watches.engine.with_hub(|hub| {
                // Read under the lock, because a round on the machine's thread could otherwise send a later version first.
                let published = node.watchers.published_version();
                let now = published.max(current.unwrap_or(0));
                let accepts = hub.accepts_requests(self.id);
                if accepts {
                    for one in requests {
                        hub.request(self.id, one, now, published);
                    }
                    if let Some(hold) = hold.take() {
                        hub.adopt(hold);
                    }
                }
                accepts
            });
            if is_accepted {
                return Ok(());
            }
            bell.notified().await;
            self.send().await?;
        }
    }

    fn fill_headers<'a>(&self, responses: impl IntoIterator<Item = &'a mut WatchResponse>) {
        let node = self.etcd.header(0);
        for header in responses.into_iter().flat_map(|response| &mut response.header) {
            *header = ResponseHeader { revision: header.revision, ..node };
        }
    }

    fn send_positions(&self) {
        let mut responses = self.etcd.watches.engine.with_hub(|hub| hub.take_farewell(self.id));
        if !responses.is_empty() {
            self.fill_headers(&mut responses);
            self.responses.send_last(&responses);
        }
    }

    async fn send(&self) -> Result<(), Status> {
        let watches = &self.etcd.watches.engine;
        let Page { mut responses, mut piece, is_broken } = watches.with_hub(|hub| hub.take(self.id));
        if is_broken {
            return Err(too_slow());
        }
        self.fill_headers(responses.iter_mut().chain(piece.as_mut().map(|piece| &mut piece.response)));
        let sending = async {
            self.responses.send_all(&responses).await?;
            let Some(piece) = &piece else { return Ok(()) };
            self.responses.send_encoded(|encoding| piece.encode(encoding)).await
        };
        let evicted = async {
            sleep(SLOW_CLIENT).await;
            while !watches.with_hub(|hub| hub.is_short_of_memory()) {
                sleep(SLOW_CLIENT).await;
            }
        };
        tokio::select! {
            biased;
            sent = sending => sent.map_err(|_| Status::OK)?,
            () = evicted => return Err(too_slow()),
        }
        watches.with_hub(|hub| hub.sent(self.id));
        Ok(())
    }
}

fn too_slow() -> Status {
    Status::new(Code::Unavailable, "the client reads its events too slowly")
}

impl Drop for Session {
    fn drop(&mut self) {
        self.etcd.watches.engine.with_hub(|hub| hub.close(self.id));
    }
}
