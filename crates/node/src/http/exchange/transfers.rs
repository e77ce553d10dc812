//! Lets a client resume a long response, a backup or a dump, with `?resume=ID&offset=BYTES`.
//!
//! The source of a transfer is read once. The transfer keeps its latest bytes, because those that were in flight are lost with the
//! connection. A transfer without a connection is parked: it ends after [`RESUME_TIME`], or when a new transfer needs its slot.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, MutexGuard};

use hyper::StatusCode;
use hyper::body::Bytes;
use hyper::header::HeaderValue;
use netbelt_client::http::{RESUME_TIME, TRANSFER};
use netbelt_os::lock::Mutex;
use netbelt_wire::defaults::{CLIENT_STALL, REQUEST_TIMEOUT};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use super::request::Parameters;
use crate::limits::budget::Budget;
use crate::reply::{Body, BrokenOff, Refusal, Reply, of_type};

/// A client that takes no part of this size for `CLIENT_STALL` has stopped reading.
pub(crate) const PART_BYTES: usize = 64 << 10;
/// More than the socket buffers of both sides hold, with the defaults of Linux.
const MAX_TAIL_BYTES: usize = 16 << 20;

pub(crate) type Part = Result<Bytes, BrokenOff>;
/// The source and the transfer each keep a clone while they hold memory.
pub(crate) type Slot = Arc<OwnedSemaphorePermit>;

pub(crate) struct Transfers {
    content_type: &'static str,
    slots: Arc<Semaphore>,
    tail_bytes: usize,
    open: Open,
}

#[derive(Clone, Default)]
struct Open(Arc<Mutex<BTreeMap<String, Entry>>>);

/// A transfer ends when its entry is removed.
struct Entry {
    resumes: mpsc::Sender<Resume>,
    state: State,
}

/// A new transfer takes the slot of the greatest, unless that is connected.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Connected,
    Interrupted,
    /// The last byte was sent, and has probably arrived.
    Sent,
}

struct Resume {
    offset: u64,
    /// Dropped if the transfer lacks the bytes at `offset`.
    body: oneshot::Sender<mpsc::Receiver<Part>>,
}

impl Open {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Entry>> {
        self.0.lock()
    }

    fn set_state(&self, id: &str, state: State) {
        if let Some(entry) = self.lock().get_mut(id) {
            entry.state = state;
        }
    }

    fn evict(&self) -> Option<Entry> {
        let mut open = self.lock();
        let state = open.values().map(|entry| entry.state).max().filter(|state| *state != State::Connected)?;
        open.extract_if(.., |_, entry| entry.state == state).next().map(|(_, entry)| entry)
    }
}

impl Transfers {
    pub(crate) fn new(content_type: &'static str) -> Self {
        let budget = Budget::of_process();
        let slots = Arc::new(Semaphore::new(budget.backups()));
        Self { content_type, slots, tail_bytes: budget.responses().min(MAX_TAIL_BYTES), open: Open::default() }
    }

    /// Returns `None` if each slot has a connected client.
    pub(crate) async fn slot(&self) -> Option<Slot> {
        if let Ok(slot) = Arc::clone(&self.slots).try_acquire_owned() {
            return Some(Arc::new(slot));
        }
        self.open.evict()?;
        timeout(REQUEST_TIMEOUT, Arc::clone(&self.slots).acquire_owned()).await.ok()?.ok().map(Arc::new)
    }

    /// Returns the response with the bytes of `source`, which is dropped when the transfer ends.
    pub(crate) fn start(&self, slot: Slot, source: mpsc::Receiver<Part>) -> Result<Reply, Refusal> {
        // Random, so that a restarted node takes no earlier id for its own.
        let random = getrandom::u64().map_err(|error| Refusal::unavailable(&format!("no random id: {error}")))?;
        let id = format!("{random:016x}");
        let (resumes, requests) = mpsc::channel(1);
        let (outlet, body) = Outlet::at(0);
        let reply = self.reply(&id, body);
        let tail = Tail { source, parts: VecDeque::new(), start: 0, end: 0, limit: self.tail_bytes as u64 };
        let open = self.open.clone();
        open.lock().insert(id.clone(), Entry { resumes, state: State::Connected });
        tokio::spawn(async move {
            serve(tail, outlet, requests, |state| open.set_state(&id, state)).await;
            open.lock().remove(&id);
            drop(slot);
        });
        Ok(reply)
    }

    /// Returns the rest of a transfer, or `None` if the request is for a new one.
    pub(crate) async fn resume(&self, parameters: &Parameters<'_>) -> Result<Option<Reply>, Refusal> {
        let (id, offset) = match (parameters.get("resume"), parameters.get("offset").map(str::parse)) {
            (None, None) => return Ok(None),
            (Some(id), Some(Ok(offset))) => (id, offset),
            _ => return Err(Refusal::bad_request("resume needs the id of a transfer, and offset a number of bytes")),
        };
        let gone = || Refusal::with_code(StatusCode::GONE, "no_transfer", "cannot resume the transfer. Start again");
        let resumes = self.open.lock().get(id).map(|entry| entry.resumes.clone()).ok_or_else(gone)?;
        let (body, accepted) = oneshot::channel();
        resumes.send(Resume { offset, body }).await.map_err(|_| gone())?;
        Ok(Some(self.reply(id, accepted.await.map_err(|_| gone())?)))
    }

    fn reply(&self, id: &str, body: mpsc::Receiver<Part>) -> Reply {
        let mut reply = of_type(self.content_type, Body::Stream(body));
        reply.headers_mut().insert(TRANSFER, HeaderValue::try_from(id).expect("an id is hexadecimal"));
        reply
    }
}

/// Serves one connection at a time. A new one replaces the old one, whose loss the node may not have noticed.
async fn serve(mut tail: Tail, first: Outlet, mut requests: mpsc::Receiver<Resume>, set_state: impl Fn(State)) {
    let mut connected = Some(first);
    loop {
        let mut request = None;
        if let Some(mut outlet) = connected.take() {
            set_state(State::Connected);
            tokio::select! {
                next = requests.recv() => request = next,
                sent = outlet.send(&mut tail) => if sent.is_err() { return },
            }
            // Before the response ends, because its client may start the next transfer at once.
            set_state(if outlet.abort.is_none() { State::Sent } else { State::Interrupted });
        }
        if request.is_none() {
            request = timeout(RESUME_TIME, requests.recv()).await.ok().flatten();
        }
        let Some(Resume { offset, body }) = request else { return };
        if (tail.start..=tail.end).contains(&offset) {
            let (outlet, parts) = Outlet::at(offset);
            connected = body.send(parts).is_ok().then_some(outlet);
        }
    }
}

/// The source, and the bytes from `start` to `end` that were read from it.
struct Tail {
    source: mpsc::Receiver<Part>,
    parts: VecDeque<Bytes>,
    start: u64,
    end: u64,
    limit: u64,
}

impl Tail {
    /// Returns some bytes at `offset`, or `None` at the end. Cancel safe.
    async fn read(&mut self, offset: u64) -> Result<Option<Bytes>, BrokenOff> {
        while offset == self.end {
            let Some(part) = self.source.recv().await.transpose()? else { return Ok(None) };
            while self.end - self.start > self.limit {
                self.start += self.parts.pop_front().expect("the parts have these bytes").len() as u64;
            }
            self.end += part.len() as u64;
            self.parts.push_back(part);
        }
        let mut start = self.end;
        let part = self.parts.iter().rfind(|part| {
            start -= part.len() as u64;
            start <= offset
        });
        let rest = part.expect("the offset is in the tail").slice((offset - start) as usize..);
        Ok(Some(rest.slice(..rest.len().min(PART_BYTES))))
    }
}

/// The body of one response. If it is dropped before its end, the connection is aborted, so that the body cannot look complete.
struct Outlet {
    parts: mpsc::Sender<Part>,
    abort: Option<mpsc::OwnedPermit<Part>>,
    offset: u64,
}

impl Outlet {
    fn at(offset: u64) -> (Self, mpsc::Receiver<Part>) {
        let (parts, body) = mpsc::channel(2);
        (Self { abort: parts.clone().try_reserve_owned().ok(), parts, offset }, body)
    }

    /// Returns when the client has all bytes, has left or has stopped reading. Fails if the source fails.
    async fn send(&mut self, tail: &mut Tail) -> Result<(), BrokenOff> {
        while let Some(part) = tail.read(self.offset).await? {
            self.offset += part.len() as u64;
            if self.parts.send_timeout(Ok(part), CLIENT_STALL).await.is_err() {
                return Ok(());
            }
        }
        self.abort = None;
        Ok(())
    }
}

impl Drop for Outlet {
    fn drop(&mut self) {
        drop(self.abort.take().map(|abort| abort.send(Err(BrokenOff))));
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    /// Has one slot, and keeps 100 bytes.
    fn transfers() -> Transfers {
        Transfers { slots: Arc::new(Semaphore::new(1)), tail_bytes: 100, ..Transfers::new("a/b") }
    }

    /// Starts a transfer of the bytes 0 to 249.
    async fn start(transfers: &Transfers) -> Reply {
        let (parts, source) = mpsc::channel(25);
        for ten in 0..25 {
            parts.try_send(Ok((10 * ten..10 * ten + 10).collect())).unwrap();
        }
        transfers.start(transfers.slot().await.unwrap(), source).ok().unwrap()
    }

    async fn rest(transfers: &Transfers, id: &HeaderValue, offset: u8) -> Option<Bytes> {
        let query = format!("resume={}&offset={offset}", id.to_str().unwrap());
        let parameters = Parameters::parse(Some(&query), &["resume", "offset"]).ok().unwrap();
        let reply = transfers.resume(&parameters).await.ok()?.unwrap();
        Some(reply.collect().await.unwrap().to_bytes())
    }

    #[tokio::test]
    async fn transfer_resumes_only_within_its_tail_and_aborts_the_earlier_response() {
        let transfers = transfers();
        let mut first = start(&transfers).await;
        let id = first.headers()[TRANSFER].clone();
        first.frame().await.unwrap().unwrap();
        for (offset, is_kept) in [(7, true), (7, false), (251, false), (150, true), (250, true)] {
            assert_eq!(rest(&transfers, &id, offset).await, is_kept.then(|| (offset..250).collect()), "{offset}");
        }
        assert!(first.collect().await.is_err());
    }

    #[tokio::test]
    async fn only_a_parked_transfer_loses_its_slot() {
        let transfers = transfers();
        let first = start(&transfers).await;
        let id = first.headers()[TRANSFER].clone();
        assert!(transfers.slot().await.is_none());
        first.collect().await.unwrap();
        let _second = start(&transfers).await;
        assert_eq!(rest(&transfers, &id, 200).await, None);
    }

    #[tokio::test]
    async fn finished_transfer_loses_its_slot_before_an_interrupted_one() {
        let transfers = Transfers { slots: Arc::new(Semaphore::new(2)), ..transfers() };
        let id = start(&transfers).await.headers()[TRANSFER].clone();
        for _ in 0..20 {
            start(&transfers).await.collect().await.unwrap();
        }
        assert_eq!(rest(&transfers, &id, 0).await, Some((0..250).collect()));
    }
}
