//! The two directions of a call: requests that are read as soon as they arrive, and responses that wait for the client.

use std::marker::PhantomData;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::future::poll_immediate;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use netbelt_os::lock::Mutex;
use netbelt_wire::defaults::CLIENT_STALL;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::framing::{Encoding, PREFIX_BYTES, Splitter};
use super::wire::Message;
use crate::http::connection::hangup::Vigil;
use crate::http::connection::share::{Charge, Kind, ROOM_PAUSE, STREAM_WINDOW, Share};
use crate::http::exchange::memory::{BODY_TIMEOUT, body_deadline};
use crate::http::grpc::meter::{self, Meter, RECEIVED, SENT};
use crate::http::grpc::status::{Code, Ending, Status};
use crate::reply::BrokenOff;

/// Maximum number of requests on a stream that the service has not taken yet.
const MAX_BACKLOG: usize = 128 << 10;
/// Maximum number of sends that wait for the connection.
const MAX_UNSENT: usize = 8;
/// The memory of a queued message apart from its bytes.
const MESSAGE_OVERHEAD: usize = 256;
/// A request up to this size does not wait for room.
pub(super) const SMALL_REQUEST: usize = 16 << 10;

/// The body of a response that is sent in parts.
pub(super) type Part = Result<Bytes, BrokenOff>;
/// A request that is not decoded yet, with its memory.
pub(super) type Arrived = (Bytes, Charge);

pub(super) fn decode<M: Message>(encoding: Encoding, bytes: Bytes) -> Result<M, Status> {
    match encoding {
        Encoding::Grpc => M::decode(bytes)
            .map_err(|why| Status::new(Code::Internal, format!("grpc: error unmarshalling request: {why}"))),
        Encoding::Json => serde_json::from_slice(&bytes)
            .map_err(|error| format!("bad JSON: {error}"))
            .and_then(|json| M::from_json(&json).map_err(|why| why.to_string()))
            .map_err(|why| Status::new(Code::InvalidArgument, why)),
    }
}

/// Returns `messages` with gRPC's prefixes.
pub(super) fn frame<M: Message>(messages: &[M]) -> Bytes {
    let mut bytes = BytesMut::with_capacity(messages.iter().map(|message| PREFIX_BYTES + message.encoded_len()).sum());
    for message in messages {
        put_frame(message, &mut bytes);
    }
    bytes.freeze()
}

pub(super) fn put_frame(message: &dyn Message, out: &mut BytesMut) {
    out.put_bytes(0, PREFIX_BYTES);
    let start = out.len();
    message.encode(out);
    let length = u32::try_from(out.len() - start).unwrap_or(u32::MAX);
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
}

/// The messages of a request body.
pub(super) struct Inbox {
    body: Incoming,
    share: Arc<Share>,
    splitter: Splitter,
    unread: Bytes,
    /// True if an end of the body stands for an empty message, as it does in the gateway before the first message.
    implies_message: bool,
}

impl Inbox {
    pub(super) fn new(body: Incoming, encoding: Encoding, max_inflated: Option<usize>, share: Arc<Share>) -> Self {
        let splitter = Splitter::new(encoding, max_inflated);
        let implies_message = encoding == Encoding::Json;
        Self { body, share, splitter, unread: Bytes::new(), implies_message }
    }

    /// Returns the request of a unary call.
    #[expect(clippy::manual_async_fn, reason = "its future would have two copies of `self`")]
    pub(super) fn into_only(mut self) -> impl Future<Output = Result<Arrived, Status>> {
        async move {
            let request = self.next(Some(Instant::now())).await?;
            let has_ended = (self.unread.is_empty() && self.body.is_end_stream())
                || self.next(Some(Instant::now())).await?.is_none();
            match request {
                Some(request) if has_ended => Ok(request),
                _ => Err(Status::new(Code::InvalidArgument, "this method takes exactly one request")),
            }
        }
    }

    /// Returns the next message, or `None` at the end of the body. The time limit of a body applies from `start`, or else
    /// from the first byte of the message.
    pub(super) async fn next(&mut self, mut start: Option<Instant>) -> Result<Option<Arrived>, Status> {
        let mut charge = self.share.open(Kind::Message);
        let mut received = 0;
        loop {
            if !self.unread.is_empty() {
                let mut rest = &self.unread[..];
                let message = self.splitter.next(&mut rest)?;
                let taken = self.unread.len() - rest.len();
                self.unread.advance(taken);
                received += taken;
                if self.unread.is_empty() {
                    self.unread = Bytes::new(); // releases the connection's buffer
                }
                // A large message takes all its room at once. Otherwise each of many would get a part, and none would finish.
                let size = match (&message, self.splitter.received()) {
                    (Some(message), _) => message.len(),
                    (None, size @ ..=SMALL_REQUEST) => size,
                    (None, _) => self.splitter.expected(self.body.size_hint().exact()),
                };
                if (message.is_some() || size > 0) && size + MESSAGE_OVERHEAD > charge.bytes() {
                    drop(charge);
                    charge = if let Some(charge) = self.share.charge(Kind::Message, size + MESSAGE_OVERHEAD) {
                        charge
                    } else {
                        let began = Instant::now();
                        let waiting = Box::pin(self.wait_for_room(size, message.as_ref()));
                        let charge = waiting.await.ok_or_else(Status::overloaded)?;
                        start = start.map(|start| start + began.elapsed());
                        charge
                    };
                }
                if let Some(message) = message {
                    self.implies_message = false;
                    return Ok(Some((message, charge)));
                }
            }
            if !self.splitter.is_between_messages() {
                start.get_or_insert_with(Instant::now);
            }
            let frame = match (poll_immediate(self.body.frame()).await, start) {
                (Some(arrived), _) => arrived,
                (None, Some(start)) => {
                    Box::pin(timeout_at(body_deadline(start, received), self.body.frame())).await.map_err(|_| {
                        Status::new(
                            Code::DeadlineExceeded,
                            format!("the request did not arrive within {BODY_TIMEOUT:?}"),
                        )
                    })?
                }
                (None, None) => self.body.frame().await,
            };
            match frame {
                Some(Ok(frame)) => self.unread = RECEIVED.count(frame.into_data().unwrap_or_default()),
                Some(Err(error)) => {
                    return Err(Status::new(Code::Cancelled, format!("cannot read the request: {error}")));
                }
                None if self.splitter.is_between_messages() => {
                    return Ok(std::mem::take(&mut self.implies_message).then(|| (Bytes::from_static(b"{}"), charge)));
                }
                None => return Err(Status::new(Code::InvalidArgument, "the request ends inside a message")),
            }
        }
    }

    /// Returns the memory for a message of `size` bytes. Meanwhile, all that the client can send counts as a part of its stream.
    async fn wait_for_room(&mut self, size: usize, complete: Option<&Bytes>) -> Option<Charge> {
        if size <= SMALL_REQUEST {
            return self.share.charge(Kind::Stream, size + MESSAGE_OVERHEAD);
        }
        // A stream of the gateway always counts its window.
        let has_window = self.splitter.encoding() == Encoding::Grpc && !self.body.is_end_stream();
        let received = complete.map_or(self.splitter.received(), Bytes::len) + self.unread.len();
        let _buffers =
            self.share.charge(Kind::Stream, received + if has_window { STREAM_WINDOW as usize } else { 0 })?;
        let _pause = self.share.pauses.try_acquire().ok()?;
        self.share.wait(size + MESSAGE_OVERHEAD).await
    }

    /// Reads the body even while the service waits for the client, because h2 would buffer the data outside the node's budget.
    async fn forward(mut self, requests: mpsc::Sender<Result<Arrived, Status>>) {
        let Ok(last) = requests.reserve().await else { return };
        let status = loop {
            match self.next(None).await.map(|message| message.map(|message| requests.try_send(Ok(message)))) {
                Ok(None) => return,
                Ok(Some(Ok(()))) => {}
                Ok(Some(Err(mpsc::error::TrySendError::Closed(_)))) => {
                    while let Some(Ok(_)) = self.body.frame().await {}
                    return;
                }
                Ok(Some(Err(mpsc::error::TrySendError::Full(_)))) => break Status::overloaded(),
                Err(status) => break status,
            }
        };
        last.send(Err(status));
    }
}

/// Starts the task that reads `inbox`. Returns the body of the response and its status, and the ends for the service.
pub(super) fn open<Req, Resp>(
    inbox: Inbox,
    encoding: Encoding,
    vigil: Option<Vigil>,
    meter: Option<Meter>,
) -> (mpsc::Receiver<Part>, Ending, Receiver<Req>, Sender<Resp>) {
    let (parts, body) = mpsc::channel(MAX_UNSENT + 1);
    let (forwarded, requests) = mpsc::channel(MAX_BACKLOG);
    let share = Arc::clone(&inbox.share);
    let ending = Ending::default();
    let ended = share.pools.stopping.child_token();
    let connection = parts.downgrade();
    tokio::spawn(ended.clone().run_until_cancelled_owned(async move {
        inbox.forward(forwarded).await;
        let Some(_guard) = vigil.map(Vigil::begin) else { return };
        // An empty part sends nothing, but makes the connection look at its socket.
        drop(connection.upgrade().map(|parts| parts.try_send(Ok(Bytes::new()))));
        std::future::pending::<()>().await;
    }));
    let last = Mutex::new(parts.clone().try_reserve_owned().ok());
    let outbox = Outbox { parts, last, encoding, share, ending: Arc::clone(&ending), ended, meter };
    let receiver = Receiver { requests, encoding, message: PhantomData };
    (body, ending, receiver, Sender { outbox: Arc::new(outbox), message: PhantomData })
}

/// The requests of a streaming call.
pub(super) struct Receiver<M> {
    requests: mpsc::Receiver<Result<Arrived, Status>>,
    encoding: Encoding,
    message: PhantomData<fn() -> M>,
}

impl<M: Message> Receiver<M> {
    /// Returns `None` once the client has closed its side or the call has ended. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Result<M, Status>> {
        Some(self.requests.recv().await?.and_then(|(bytes, _)| decode(self.encoding, bytes)))
    }
}

/// The call has ended: the client has left or stalled, the server stops, or the service has finished it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Closed;

/// The responses of a streaming call. The call ends when the last clone is dropped.
pub(super) struct Sender<M> {
    outbox: Arc<Outbox>,
    message: PhantomData<fn(M)>,
}

impl<M> Clone for Sender<M> {
    fn clone(&self) -> Self {
        Self { outbox: Arc::clone(&self.outbox), message: PhantomData }
    }
}

impl<M: Message> Sender<M> {
    /// Waits while the client is behind. Cancel safe: a cancelled call has sent nothing.
    pub(super) async fn send(&self, message: &M) -> Result<(), Closed> {
        self.send_all(std::slice::from_ref(message)).await
    }

    pub(super) async fn send_all(&self, messages: &[M]) -> Result<(), Closed> {
        if self.outbox.encoding == Encoding::Grpc && !messages.is_empty() {
            return self.outbox.send(|| frame(messages)).await;
        }
        // Some clients of the gateway expect one message in each chunk.
        for message in messages {
            self.outbox.send(|| json_line(message)).await?;
        }
        Ok(())
    }

    /// Sends a piece of a message.
    pub(super) async fn send_encoded(&self, encode: impl Fn(Encoding) -> Bytes) -> Result<(), Closed> {
        self.outbox.send(|| encode(self.outbox.encoding)).await
    }

    /// Sends the first of `messages` that need no waiting, even if the server stops.
    pub(super) fn send_last(&self, messages: &[M]) {
        let send = |bytes| self.outbox.parts.try_send(Ok(self.outbox.charge(bytes).ok()?)).ok();
        match self.outbox.encoding {
            Encoding::Grpc => send(frame(messages)),
            Encoding::Json => messages.iter().map(json_line).try_for_each(send),
        };
    }

    /// Waits until the call has ended.
    pub(super) async fn closed(&self) {
        self.outbox.ended.run_until_cancelled(self.outbox.parts.closed()).await;
    }

    /// Sets the status, unless it is set, and rejects further sends.
    pub(super) fn finish(&self, status: Status) {
        self.outbox.finish(status);
    }
}

fn json_line(message: &impl Message) -> Bytes {
    ["{\"result\":", &message.to_json(), "}\n"].concat().into()
}

struct Outbox {
    parts: mpsc::Sender<Part>,
    /// Room for the gateway's last line, even if the client is behind.
    last: Mutex<Option<mpsc::OwnedPermit<Part>>>,
    encoding: Encoding,
    share: Arc<Share>,
    ending: Ending,
    ended: CancellationToken,
    meter: Option<Meter>,
}

impl Outbox {
    async fn send(&self, encode: impl Fn() -> Bytes) -> Result<(), Closed> {
        if self.ended.is_cancelled() {
            return Err(Closed);
        }
        if let Ok(permit) = self.parts.try_reserve()
            && let Ok(bytes) = self.charge(encode())
        {
            permit.send(Ok(bytes));
            return Ok(());
        }
        let sending = self.ended.run_until_cancelled(tokio::time::timeout(CLIENT_STALL, self.send_later(encode)));
        Box::pin(sending).await.ok_or(Closed)?.unwrap_or_else(|_| {
            self.finish(Status::new(Code::Unavailable, format!("the client has read nothing for {CLIENT_STALL:?}")));
            Err(Closed)
        })
    }

    /// Holds no encoded message while it waits, because that memory would not count.
    async fn send_later(&self, encode: impl Fn() -> Bytes) -> Result<(), Closed> {
        let permit = self.parts.reserve().await.map_err(|_| Closed)?;
        loop {
            let size = match self.charge(encode()) {
                Ok(bytes) => {
                    permit.send(Ok(bytes));
                    return Ok(());
                }
                Err(size) => size,
            };
            while !self.share.has_room(Kind::Message, size) {
                if tokio::time::timeout(ROOM_PAUSE, self.parts.closed()).await.is_ok() {
                    return Err(Closed);
                }
            }
        }
    }

    /// Returns `bytes`, which the caller must send. The error is the memory that is missing.
    fn charge(&self, bytes: Bytes) -> Result<Bytes, usize> {
        let size = bytes.len() + MESSAGE_OVERHEAD;
        Ok(self.share.charge(Kind::Message, size).ok_or(size)?.attach(SENT.count(bytes)))
    }

    fn finish(&self, status: Status) {
        let Some(last) = self.last.lock().take() else { return };
        self.ended.cancel();
        // A service cannot tell the server's stop from the client's last request.
        let is_cut_short = status.code == Code::Ok && self.share.pools.stopping.is_cancelled();
        let status = if is_cut_short { Status::stopped() } else { status };
        if self.encoding == Encoding::Json && status.code != Code::Ok {
            last.send(Ok(status.last_line()));
        }
        drop(self.ending.set(status));
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.finish(Status::OK);
        let code = self.ending.get().map_or(Code::Ok, |status| status.code);
        let has_left = code == Code::Ok && self.parts.is_closed();
        meter::finish(self.meter.take(), if has_left { Code::Cancelled } else { code });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http_body_util::Empty;
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Reads a message that began just over the timeout ago, and whose last byte follows the others after a pause.
    async fn read_late(size: u32) -> Result<usize, Code> {
        let (near, mut far) = tokio::io::duplex(1 << 20);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(near)).await.unwrap();
        tokio::spawn(connection);
        tokio::spawn(async move {
            far.read_u8().await?;
            far.write_all(
                &[&b"HTTP/1.1 200 OK\r\n\r\n\0"[..], &size.to_be_bytes(), &vec![0; size as usize - 1]].concat(),
            )
            .await?;
            tokio::time::sleep(Duration::from_millis(200)).await;
            far.write_u8(0).await
        });
        let body = sender.send_request(hyper::Request::new(Empty::<Bytes>::new())).await.unwrap().into_body();
        let mut inbox = Inbox::new(body, Encoding::Grpc, None, Share::new(Arc::default(), false));
        // The bytes that the connection has read so far.
        inbox.unread = inbox.body.frame().await.unwrap().unwrap().into_data().unwrap();
        let message = inbox.next(Some(Instant::now() - BODY_TIMEOUT - Duration::from_millis(10))).await;
        message.map(|message| message.unwrap().0.len()).map_err(|status| status.code)
    }

    #[tokio::test]
    async fn message_outlasts_the_timeout_only_if_enough_of_it_has_arrived() {
        assert_eq!(read_late(500_000).await, Ok(500_000));
        assert_eq!(read_late(100).await, Err(Code::DeadlineExceeded));
    }
}
