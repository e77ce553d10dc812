//! One call of etcd's API, in gRPC or through the JSON gateway. The services see only messages and statuses.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::header::HeaderName;
use hyper::{Request, Version};
use netbelt_protocols::kv::caller::Caller;
use netbelt_wire::defaults::{MAX_REQUEST_TIMEOUT, REQUEST_TIMEOUT};

use super::answer::Answer;
use super::context::Context;
use super::framing::{Encoding, MAX_MESSAGE_BYTES};
use super::shared::Etcd;
use super::streams::{self, Inbox, Receiver, SMALL_REQUEST, Sender};
use super::wire::Message;
use crate::http::access::gate::Stranger;
use crate::http::connection::hangup::Vigil;
use crate::http::connection::share::{Charge, Share};
use crate::http::exchange::memory::Memory;
use crate::http::exchange::request::header;
use crate::http::grpc::meter::{self, Meter};
use crate::http::grpc::status::{Code, Status, is_grpc};
use crate::raft::api::outage;
use crate::reply;
use crate::reply::{Body, BoxedReply, Reply};

const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
const GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
const GATEWAY_HAS_LEADER: HeaderName = HeaderName::from_static("grpc-metadata-hasleader");

/// A unary method, and its work on one request.
pub(super) type Unary = fn(&Context, Encoding, Bytes) -> Result<Serving<'_>, Status>;
pub(super) type Serving<'a> = BoxFuture<'a, Result<Answer, Status>>;

pub(super) struct Call {
    body: Incoming,
    encoding: Encoding,
    /// Present if the client uses gzip. Without a token, it must not cause much work with few bytes.
    max_inflated: Option<usize>,
    share: Arc<Share>,
    /// Present in HTTP/1, where only the socket shows that the client has left.
    vigil: Option<Vigil>,
    deadline: Option<Duration>,
    requires_leader: bool,
    pub(super) stranger: Option<Stranger>,
    /// True for a lock or a campaign, which must stop waiting when its client leaves.
    waits: bool,
    pub(super) meter: Option<Meter>,
}

impl Call {
    pub(super) fn new(request: Request<Incoming>, share: Option<Arc<Share>>, memory: &Memory) -> Self {
        let (mut head, body) = request.into_parts();
        let is_grpc = head.version == Version::HTTP_2 && is_grpc(&head.headers);
        let has_leader = if is_grpc { HAS_LEADER } else { GATEWAY_HAS_LEADER };
        let stranger = head.extensions.remove();
        let uses_gzip = header(&head.headers, &GRPC_ENCODING).is_some_and(|name| name == "gzip");
        Self {
            body,
            stranger,
            max_inflated: uses_gzip.then_some(if stranger.is_some() { SMALL_REQUEST } else { MAX_MESSAGE_BYTES }),
            meter: None,
            encoding: if is_grpc { Encoding::Grpc } else { Encoding::Json },
            share: share.unwrap_or_else(|| Share::new(Arc::clone(&memory.pools), stranger.is_some())),
            vigil: head.extensions.remove(),
            deadline: header(&head.headers, &GRPC_TIMEOUT).and_then(|value| parse_timeout(value.as_bytes())),
            requires_leader: header(&head.headers, &has_leader).is_some_and(|value| value == "true"),
            waits: !is_grpc && ["/lock/lock", "/election/campaign"].iter().any(|end| head.uri.path().ends_with(end)),
        }
    }

    /// Returns the time that the node may work on the request.
    pub(super) fn timeout(&self) -> Duration {
        self.deadline.map_or(REQUEST_TIMEOUT, |deadline| deadline.min(MAX_REQUEST_TIMEOUT))
    }

    /// Returns the time that the client waits, if it has named one.
    pub(super) const fn deadline(&self) -> Option<Duration> {
        self.deadline
    }

    /// Returns true if the client prefers an error to waiting for a leader.
    pub(super) const fn requires_leader(&self) -> bool {
        self.requires_leader
    }

    /// Returns the mildest outage that ends the call, if it is a stream.
    pub(super) const fn fatal_outage(&self) -> outage::Kind {
        if self.requires_leader { outage::Kind::Starting } else { outage::Kind::Removed }
    }

    pub(super) fn share(&self) -> Arc<Share> {
        Arc::clone(&self.share)
    }

    pub(super) fn fail(self, status: Status) -> Reply {
        meter::finish(self.meter, status.code);
        failure(self.encoding, status)
    }

    /// Reads the only request, and responds with the result of `serve`. This is compiled once for all methods.
    pub(super) fn unary(self, context: Context, serve: Unary) -> BoxedReply {
        let Self { body, encoding, max_inflated, share, vigil, waits, meter, .. } = self;
        // Boxed, so that the calls that wait for the store take little of the processor's cache.
        let reading = Box::pin(Inbox::new(body, encoding, max_inflated, share).into_only());
        let vigil = if waits { vigil } else { None };
        Box::pin(async move {
            let result = respond(&context, encoding, serve, reading, vigil).await;
            meter::finish(meter, result.as_ref().map_or_else(|status| status.code, |_| Code::Ok));
            result.unwrap_or_else(|status| failure(encoding, status))
        })
    }

    /// Returns the response, which the caller must pass on at once, and the ends for the task that serves the call.
    pub(super) fn stream<Req: Message, Resp: Message>(self) -> (Reply, Receiver<Req>, Sender<Resp>) {
        let inbox = Inbox::new(self.body, self.encoding, self.max_inflated, self.share);
        let (parts, ending, receiver, sender) = streams::open(inbox, self.encoding, self.vigil, self.meter);
        let mut reply = reply::of_type(self.encoding.content_type(), Body::Stream(parts));
        reply.extensions_mut().insert(ending);
        (reply, receiver, sender)
    }
}

impl Context {
    pub(super) fn new(etcd: &Arc<Etcd>, call: &Call, caller: Caller) -> Self {
        Self {
            etcd: Arc::clone(etcd),
            timeout: call.timeout(),
            deadline: call.deadline(),
            share: call.share(),
            stranger: call.stranger,
            fatal_outage: call.fatal_outage(),
            caller,
            is_admitted: AtomicBool::new(false),
            has_written: AtomicBool::new(false),
        }
    }
}

/// The memory of a request. If the call is cancelled, the store can keep the request until its timeout.
struct InFlight {
    charge: Option<Charge>,
    timeout: Duration,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        if let Some(mut charge) = self.charge.take() {
            charge.end_turn();
            let timeout = self.timeout;
            tokio::spawn(async move {
                tokio::time::sleep(timeout).await;
                drop(charge);
            });
        }
    }
}

/// If a call lacks memory before it has written, it drops all but its request, waits for room, and starts again.
async fn respond(
    context: &Context,
    encoding: Encoding,
    serve: Unary,
    reading: impl Future<Output = Result<streams::Arrived, Status>>,
    vigil: Option<Vigil>,
) -> Result<Reply, Status> {
    let (bytes, charge) = reading.await?;
    if bytes.len() > SMALL_REQUEST {
        context.admit();
    }
    let _guard = vigil.map(Vigil::begin);
    let mut request_charge = Some(charge);
    let mut room = None::<Charge>;
    loop {
        let serving = serve(context, encoding, bytes.clone())?;
        let mut in_flight = InFlight { charge: request_charge, timeout: context.timeout };
        let result = serving.await;
        request_charge = in_flight.charge.take();
        let has_waited = room.is_some();
        let status = match result {
            Ok(answer) => match answer.into_reply(context, encoding, room.take()).await {
                Ok(reply) => return Ok(reply),
                Err(status) => status,
            },
            Err(status) => status,
        };
        if context.has_written() && (status.missing > 0 || status.code == Code::Unavailable) {
            return Err(status.after_write());
        } else if status.missing == 0 || has_waited {
            return Err(status);
        }
        room = Some(Box::pin(context.share.wait(status.missing)).await.ok_or(status)?);
        context.admit();
    }
}

fn failure(encoding: Encoding, status: Status) -> Reply {
    match encoding {
        Encoding::Grpc => status.into_grpc(),
        Encoding::Json => status.into_gateway(),
    }
}

/// Parses up to eight digits and a unit.
fn parse_timeout(text: &[u8]) -> Option<Duration> {
    let (unit, digits) = text.split_last().filter(|(_, digits)| digits.len() <= 8)?;
    let unit = match unit {
        b'H' => Duration::from_secs(3600),
        b'M' => Duration::from_secs(60),
        b'S' => Duration::from_secs(1),
        b'm' => Duration::from_millis(1),
        b'u' => Duration::from_micros(1),
        b'n' => Duration::from_nanos(1),
        _ => return None,
    };
    Some(unit * std::str::from_utf8(digits).ok()?.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_has_at_most_eight_digits_and_a_unit() {
        let parse = |text: &str| parse_timeout(text.as_bytes()).map(|timeout| timeout.as_micros());
        assert_eq!(
            ["4999870u", "2S", "99999999H"].map(parse),
            [4_999_870, 2_000_000, 359_999_996_400_000_000].map(Some)
        );
        assert_eq!(["", "S", "5", "-1S", "123456789n", "5s"].map(parse), [None; 6]);
    }
}
