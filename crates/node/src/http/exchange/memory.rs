//! Limits the total memory of request bodies and of large responses.
//!
//! A small body is not counted, because it fits into the connection's buffer. If no memory is free for a new body, the server looks for the
//! largest unfinished upload. If that upload is larger than the new body, it is aborted (evicted). So stalled uploads never block smaller
//! ones.
//!
//! A read waits a while if there is no memory for its response. A write has already been applied at that point and cannot be undone, so it
//! always gets a response. That response echoes the request, so it can reuse the request's memory. The response to a failed conditional
//! write normally has the key's current value, but omits the value if no memory is free.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::poll_immediate;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Bytes, Incoming};
use hyper::{Request, StatusCode, Version};
use netbelt_client::http::connection::transmission_time;
use netbelt_os::lock::Mutex;
use netbelt_wire::defaults::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use netbelt_wire::mutant;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::http::connection::share::Pools;
use crate::http::exchange::request::MAX_HEADER_BYTES;
use crate::limits::budget::Budget;
use crate::reply::{Body, Refusal, Reply};

/// Timeout for the body of a request. A large body has longer while it keeps arriving.
pub(crate) const BODY_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a large body or response waits for its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of a request body. It fits a key and a value of `MAX_VALUE_BYTES`, even if JSON escapes every byte as `\u0000`.
const MAX_BODY_BYTES: usize = 6 * (MAX_VALUE_BYTES + MAX_KEY_BYTES) + 1024;
/// A request body up to this size counts as small, because it fits into the connection's header buffer.
const SMALL_BODY: usize = MAX_HEADER_BYTES;
/// Maximum total memory for the large bodies of all pending requests. A node with little memory allows less.
pub(crate) const MAX_BODY_MEMORY: usize = 128 << 20;
/// Maximum total memory for all large responses that are being sent. A node with little memory allows less.
pub(crate) const MAX_ANSWER_MEMORY: usize = 128 << 20;
/// A response above this size counts against the memory limit for large responses.
pub(crate) const LARGE_ANSWER: usize = 64 << 10;

/// Covers the largest request in JSON.
const MAX_DISCARDED: u64 = 4 << 20;

/// Returns the deadline for the next part of a body that began at `start`. It fails after a silence, or below the rate of any working link.
pub(crate) fn body_deadline(start: Instant, received: usize) -> Instant {
    Instant::now().min(start + transmission_time(received)) + BODY_TIMEOUT
}

/// Reads and drops the body of a refused request of HTTP/1. Otherwise the connection would end, and the client could miss the response.
pub(crate) async fn discard_body(request: &mut Request<Incoming>) {
    let is_bounded = request.body().size_hint().exact().is_some_and(|size| size <= MAX_DISCARDED);
    if is_bounded && request.version() != Version::HTTP_2 {
        let reading = async { while let Some(Ok(_)) = request.body_mut().frame().await {} };
        let _ = tokio::time::timeout(BODY_TIMEOUT, reading).await; // a slower client loses its connection
    }
}

/// Memory reserved for a body. `None` if the body is too small to need a reservation.
pub(crate) type Reservation = Option<OwnedSemaphorePermit>;

/// The memory budgets for request bodies and for responses.
#[derive(Debug)]
pub(crate) struct Memory {
    bodies: Bodies,
    responses: Arc<Semaphore>,
    response_bytes: usize,
    copying: Semaphore,
    pub(crate) pools: Arc<Pools>,
}

/// The memory budget that all request bodies share.
#[derive(Debug)]
struct Bodies {
    memory: Arc<Semaphore>,
    /// The size of the budget. A larger body reserves all of it.
    total: usize,
    /// True if the budget holds so few bodies that they must take turns. Otherwise each would get a part, and none would finish.
    takes_turns: bool,
    uploads: Mutex<Uploads>,
    next_id: AtomicU64,
}

impl Default for Memory {
    fn default() -> Self {
        let budget = Budget::of_process();
        let bodies = Bodies::new(budget.bodies().min(MAX_BODY_MEMORY), budget.is_small());
        let response_bytes = budget.responses().min(MAX_ANSWER_MEMORY);
        Self {
            bodies,
            responses: Arc::new(Semaphore::new(response_bytes)),
            response_bytes,
            copying: Semaphore::new(1),
            pools: Arc::default(),
        }
    }
}

impl Memory {
    /// Returns the semaphores of the request body budget and of the response budget.
    #[cfg(test)]
    pub(crate) fn budgets(&self) -> (Arc<Semaphore>, Arc<Semaphore>) {
        (Arc::clone(&self.bodies.memory), Arc::clone(&self.responses))
    }

    /// Reads a complete request body and returns it with its memory reservation.
    pub(crate) async fn body(&self, mut body: Incoming) -> Result<(Bytes, Reservation), Refusal> {
        // Nearly every body is small and has arrived with its head, so it needs neither a timer nor a reservation.
        let is_small = body.size_hint().exact().is_some_and(|size| size <= SMALL_BODY as u64);
        let start = match poll_immediate(async { if is_small { body.frame().await } else { None } }).await.flatten() {
            Some(frame) => frame.map_err(|error| unreadable(&error))?.into_data().unwrap_or_default(),
            None => Bytes::new(),
        };
        if is_small && body.is_end_stream() {
            return Ok((start, None));
        }
        Box::pin(self.bodies.collect(start, body)).await
    }

    /// Reserves memory for a large response until its last byte is sent. Returns `None` if the budget is exhausted.
    pub(crate) fn try_reserve(&self, reply: Reply) -> Option<Reply> {
        let reservation = self.reservation_for(&reply)?;
        Some(attach_reservation(reply, reservation))
    }

    /// Returns the response of `read`, with its memory. If none is free, it drops the response, waits for room, and reads again.
    pub(crate) async fn read<F: Future<Output = Result<Reply, Refusal>>>(
        &self,
        read: impl Fn() -> F,
    ) -> Result<Reply, Refusal> {
        let mut room: Reservation = None;
        loop {
            let reply = read().await?;
            let permits = self.permits_for(&reply);
            let held = room.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
            if permits <= held {
                return Ok(attach_reservation(reply, room));
            } else if room.take().is_some() {
                return self.try_reserve(reply).ok_or_else(Refusal::overloaded); // the data has grown meanwhile
            } else if let Some(reply) = self.try_reserve(reply) {
                return Ok(reply);
            }
            let turn = Arc::clone(&self.responses).acquire_many_owned(permits as u32);
            let turn = Box::pin(tokio::time::timeout(TURN_TIMEOUT, turn)).await;
            room = Some(turn.ok().and_then(Result::ok).ok_or_else(Refusal::overloaded)?);
        }
    }

    /// Waits for the turn to build a response from a copy of the data, which counts only when the response is complete.
    pub(crate) async fn turn_to_copy(&self) -> Result<SemaphorePermit<'_>, Refusal> {
        let turn = tokio::time::timeout(TURN_TIMEOUT, self.copying.acquire()).await;
        turn.ok().and_then(Result::ok).ok_or_else(Refusal::overloaded)
    }

    /// Reserves memory for a response that repeats the data of its request. If no memory is free, the response takes over the request's
    /// reservation. It is at most 4.5 times as large as the request, if that had control characters in base64.
    pub(crate) fn reserve_or_reuse(&self, request: Reservation, reply: Reply) -> Reply {
        let reservation = self.reservation_for(&reply);
        if reservation.is_none() && mutant!("refused_after_proposal") {
            return Refusal::overloaded().into_reply();
        }
        attach_reservation(reply, reservation.unwrap_or(request))
    }

    /// Reserves memory for `reply` if it is large. Returns `None` if the budget is exhausted.
    fn reservation_for(&self, reply: &Reply) -> Option<Reservation> {
        match self.permits_for(reply) {
            0 => Some(None),
            permits => Arc::clone(&self.responses).try_acquire_many_owned(permits as u32).ok().map(Some),
        }
    }

    /// A response that exceeds the whole budget is sent alone.
    fn permits_for(&self, reply: &Reply) -> usize {
        let size = reply.body().size_hint().exact().unwrap_or_default() as usize;
        if size <= LARGE_ANSWER || reply.extensions().get::<Reserved>().is_some() {
            0
        } else {
            size.min(self.response_bytes)
        }
    }
}

/// Memory accounting for the request bodies that are still arriving. All sizes count reserved bytes.
#[derive(Debug, Default)]
struct Uploads {
    /// One cancellation token per upload, keyed by `(reserved bytes, upload id)`. Cancelling a token aborts its upload.
    by_size: BTreeMap<(usize, u64), CancellationToken>,
    /// Bytes that aborted uploads have not released yet.
    evicted_bytes: usize,
    /// Total bytes that uploads are waiting to reserve. Without this count, two waiting uploads could both rely on the memory that one
    /// aborted upload is about to release.
    awaited_bytes: usize,
}

impl Uploads {
    /// Makes space for an upload of `size` bytes to grow by `more` bytes. Aborts the largest upload, unless enough memory is already being
    /// freed. Only an upload larger than `size + more` may be aborted. Returns false if one must be aborted but none is that large.
    fn evict_for(&mut self, size: usize, more: usize) -> bool {
        if self.evicted_bytes < self.awaited_bytes + more {
            let largest = self.by_size.last_entry().filter(|largest| largest.key().0 > size + more);
            let Some(largest) = largest else { return false };
            self.evicted_bytes += largest.key().0;
            largest.remove().cancel();
        }
        self.awaited_bytes += more;
        true
    }
}

/// A request body that is still arriving.
struct Upload<'a> {
    bodies: &'a Bodies,
    id: u64,
    bytes: Bytes,
    reservation: Reservation,
    /// Additional bytes that this upload is waiting to reserve.
    awaited_bytes: usize,
    /// Token that aborts this upload when a smaller upload needs the memory. `None` until this upload has reserved memory.
    eviction: Option<CancellationToken>,
}

impl Upload<'_> {
    fn size(&self) -> usize {
        self.reservation.as_ref().map_or(0, OwnedSemaphorePermit::num_permits)
    }

    /// Extends the reservation to cover a body of `size` bytes.
    async fn grow(&mut self, size: usize) -> Result<(), Refusal> {
        let more = size.saturating_sub(SMALL_BODY).min(self.bodies.total).saturating_sub(self.size());
        if more == 0 {
            return Ok(());
        }
        let memory = Arc::clone(&self.bodies.memory);
        let permit = match Arc::clone(&memory).try_acquire_many_owned(more as u32) {
            Ok(permit) => permit,
            Err(_) if self.bodies.uploads().evict_for(self.size(), more) => {
                self.awaited_bytes = more;
                let permit = tokio::select! {
                    biased;
                    () = wait_for_eviction(self.eviction.as_ref()) => return Err(evicted()),
                    permit = memory.acquire_many_owned(more as u32) => permit.expect("it is never closed"),
                };
                self.bodies.uploads().awaited_bytes -= std::mem::take(&mut self.awaited_bytes);
                permit
            }
            Err(_) => return Err(Refusal::overloaded()),
        };
        self.add_reservation(permit);
        Ok(())
    }

    fn add_reservation(&mut self, more: OwnedSemaphorePermit) {
        let mut arriving = self.bodies.uploads();
        let before = (self.size(), self.id);
        let Some(reservation) = &mut self.reservation else {
            arriving
                .by_size
                .insert((more.num_permits(), self.id), self.eviction.insert(CancellationToken::new()).clone());
            self.reservation = Some(more);
            return;
        };
        match arriving.by_size.remove(&before) {
            Some(token) => drop(arriving.by_size.insert((before.0 + more.num_permits(), self.id), token)),
            None => arriving.evicted_bytes += more.num_permits(), // this upload has been aborted, but its task is still running
        }
        reservation.merge(more);
    }

    /// Removes this upload from the table of unfinished uploads, so that it can no longer be aborted to free memory.
    fn unregister(&self) {
        if self.reservation.is_some() || self.awaited_bytes > 0 {
            let mut arriving = self.bodies.uploads();
            arriving.awaited_bytes -= self.awaited_bytes;
            if arriving.by_size.remove(&(self.size(), self.id)).is_none() {
                arriving.evicted_bytes -= self.size();
            }
        }
    }

    /// Waits a while for the memory of a whole body of the `announced` size.
    async fn take_turn(&mut self, announced: usize) {
        let bytes = (announced - SMALL_BODY).min(self.bodies.total);
        let turn = Arc::clone(&self.bodies.memory).acquire_many_owned(bytes as u32);
        if let Ok(Ok(reservation)) = tokio::time::timeout(TURN_TIMEOUT, turn).await {
            self.add_reservation(reservation);
        }
    }

    async fn read(&mut self, mut body: Incoming) -> Result<(), Refusal> {
        let announced = body.size_hint().lower() as usize;
        let start = Instant::now();
        loop {
            let deadline = body_deadline(start, self.bytes.len());
            let frame = tokio::select! {
                biased;
                () = wait_for_eviction(self.eviction.as_ref()) => return Err(evicted()),
                frame = body.frame() => frame,
                () = tokio::time::sleep_until(deadline) => {
                    let message = format!("the body did not arrive within {BODY_TIMEOUT:?}");
                    return Err(Refusal::new(StatusCode::REQUEST_TIMEOUT, &message));
                }
            };
            let Some(frame) = frame else { return Ok(()) };
            let frame = frame.map_err(|error| unreadable(&error))?;
            let Ok(data) = frame.into_data() else { continue }; // trailers
            let size = self.bytes.len() + data.len();
            if size > MAX_BODY_BYTES {
                return Err(too_large(&format!("more than {MAX_BODY_BYTES}")));
            }
            if self.bodies.takes_turns && self.reservation.is_none() && size.min(announced) > SMALL_BODY {
                Box::pin(self.take_turn(announced)).await;
            }
            self.grow(size).await?;
            // Nearly every body arrives in one frame, which is used without copying.
            self.bytes = if self.bytes.is_empty() {
                data
            } else {
                let mut longer = BytesMut::from(std::mem::take(&mut self.bytes));
                longer.extend_from_slice(&data);
                longer.freeze()
            };
        }
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        self.unregister();
    }
}

/// Waits until `token` is cancelled. Never returns if `token` is `None`.
async fn wait_for_eviction(token: Option<&CancellationToken>) {
    match token {
        Some(token) => token.cancelled().await,
        None => std::future::pending().await,
    }
}

fn unreadable(error: &hyper::Error) -> Refusal {
    Refusal::bad_request(&format!("cannot read the body: {error}"))
}

fn evicted() -> Refusal {
    let message = "overloaded: this large request arrived too slowly, and smaller ones needed its memory";
    Refusal::unavailable(message).retry_after(1)
}

impl Bodies {
    fn new(bytes: usize, takes_turns: bool) -> Self {
        Self {
            memory: Arc::new(Semaphore::new(bytes)),
            total: bytes,
            takes_turns,
            uploads: Mutex::default(),
            next_id: AtomicU64::default(),
        }
    }

    fn uploads(&self) -> std::sync::MutexGuard<'_, Uploads> {
        self.uploads.lock()
    }

    /// Starts an empty upload. `id` must be unique.
    fn begin(&self, id: u64) -> Upload<'_> {
        Upload { bodies: self, id, bytes: Bytes::new(), reservation: None, awaited_bytes: 0, eviction: None }
    }

    /// Reads the rest of a body within the size and time limits. Memory is reserved only once the data arrives.
    async fn collect(&self, start: Bytes, body: Incoming) -> Result<(Bytes, Reservation), Refusal> {
        let announced = body.size_hint().lower();
        if announced > MAX_BODY_BYTES as u64 {
            return Err(too_large(&announced.to_string()));
        }
        let mut arriving = self.begin(self.next_id.fetch_add(1, Ordering::Relaxed));
        arriving.bytes = start;
        arriving.read(body).await?;
        arriving.unregister();
        let reservation = arriving.reservation.take();
        // An upload on another thread may have evicted this one at the last moment, and then waits for its memory.
        if arriving.eviction.as_ref().is_some_and(CancellationToken::is_cancelled) {
            return Err(evicted());
        }
        Ok((std::mem::take(&mut arriving.bytes), reservation))
    }
}

fn too_large(size: &str) -> Refusal {
    let message = format!(
        "the body has {size} bytes: a value has at most {MAX_VALUE_BYTES} bytes, and with everything around it, and every \
         character escaped, a body at most {MAX_BODY_BYTES}"
    );
    Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, &message)
}

/// Marks a response that has its memory.
#[derive(Clone)]
struct Reserved;

struct Accounted {
    bytes: Bytes,
    _room: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Accounted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Attaches a memory reservation to `reply`. The memory is released when the last byte has been sent.
fn attach_reservation(mut reply: Reply, reservation: Reservation) -> Reply {
    let Some(reservation) = reservation else { return reply };
    reply.extensions_mut().insert(Reserved);
    reply.map(|body| {
        let Body::Whole(full) = body else { return body };
        let bytes = full.into_inner().unwrap_or_default();
        Body::from(Bytes::from_owner(Accounted { bytes, _room: reservation }))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn large_read_waits_for_room_and_reads_again() {
        let memory = Memory::default();
        let reads = AtomicU64::new(0);
        let all = memory.responses.try_acquire_many(memory.response_bytes as u32).unwrap();
        let mut reading = Box::pin(memory.read(|| async {
            reads.fetch_add(1, Ordering::Relaxed);
            Ok(Reply::new(Bytes::from(vec![0; 2 * LARGE_ANSWER]).into()))
        }));
        assert!(poll_immediate(&mut reading).await.is_none());
        drop(all);
        let _reply = memory.try_reserve(reading.await.ok().unwrap()).unwrap();
        let reserved = memory.response_bytes - memory.responses.available_permits();
        assert_eq!((reads.load(Ordering::Relaxed), reserved), (2, 2 * LARGE_ANSWER));
    }

    /// An upload that needs memory must not abort another upload if enough memory is already being freed.
    #[tokio::test]
    async fn upload_is_aborted_only_if_its_memory_is_needed() {
        const LARGE: usize = MAX_BODY_MEMORY / 93;
        const SMALL: usize = 100 << 10;
        let bodies = Arc::new(Bodies::new(MAX_BODY_MEMORY, false));
        let end = CancellationToken::new();
        let (sender, mut results) = tokio::sync::mpsc::unbounded_channel();
        let begin = |id, size: usize| {
            let bodies = Arc::clone(&bodies);
            let end = end.clone();
            let sender = sender.clone();
            async move {
                let mut body = bodies.begin(id);
                let grown = body.grow(size + SMALL_BODY).await.is_ok();
                sender.send(grown).unwrap();
                tokio::select! {
                    biased;
                    () = wait_for_eviction(body.eviction.as_ref()) => true,
                    () = end.cancelled() => false,
                }
            }
        };
        let mut all = tokio::task::JoinSet::new();
        for (ids, size) in [(0..93, LARGE), (100..150, SMALL)] {
            let number = ids.clone().count();
            for id in ids {
                all.spawn(begin(id, size));
            }
            for _ in 0..number {
                assert_eq!(results.recv().await, Some(true));
            }
        }
        end.cancel();
        let evicted = all.join_all().await.into_iter().filter(|evicted| *evicted).count();
        assert_eq!(evicted, (50 * SMALL).div_ceil(LARGE));
        let arriving = bodies.uploads();
        assert!(
            arriving.by_size.is_empty() && (arriving.evicted_bytes, arriving.awaited_bytes) == (0, 0),
            "{arriving:?}"
        );
        assert_eq!(bodies.memory.available_permits(), MAX_BODY_MEMORY);
    }
}
