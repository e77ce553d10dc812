//! Limits the memory of HTTP/2 streams and of etcd's messages, of which one connection can have thousands.
//!
//! Each connection may always hold a little. It gets more only while it holds less than the pool has left, so that one connection takes at
//! most half of a pool. The last message that fits this rule may exceed the pool, because it is in memory already.
//!
//! A call without room waits. One waiting call at a time has the node's turn, and runs even without room. A call that has waited, or whose
//! write is applied, may overdraw the pool of messages up to a limit, because most of its memory is values that the store has too.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use crate::limits::budget::Budget;

/// The windows of HTTP/2.
pub(crate) const STREAM_WINDOW: u32 = 256 << 10;
/// h2 also derives from this window how many small frames may wait.
pub(crate) const CONNECTION_WINDOW: u32 = 8 << 20;
/// This many streams can fill their windows, and still leave a part of the connection's window to the others.
const MAX_PAUSED_STREAMS: usize = (CONNECTION_WINDOW / STREAM_WINDOW) as usize - 2;
/// The part of each pool that a connection gets even if the pool is empty.
pub(crate) const GUARANTEED: usize = 32 << 10;
const STRANGER_MEMORY: usize = 1 << 20;
const MAX_STREAM_MEMORY: usize = 128 << 20;
/// The lower bound lets one connection receive the largest request.
const MESSAGE_MEMORY: (usize, usize) = (6 << 20, 256 << 20);
/// How long a call waits for room. A client that reads nothing loses its room before that.
const ROOM_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two attempts to get room.
pub(crate) const ROOM_PAUSE: Duration = Duration::from_millis(10);

/// The pools of a node.
#[derive(Debug)]
pub struct Pools {
    streams: Pool,
    messages: Pool,
    /// By how much `messages` can be overdrawn.
    overdraft: usize,
    turn: Arc<Semaphore>,
    /// For both kinds of memory of requests that need no token, so that these cannot keep others out.
    strangers: Pool,
    /// Cancelled when the server stops.
    pub(crate) stopping: CancellationToken,
    /// True if the node takes no HTTP/2 connections. A gRPC client does not repeat a failed write, but avoids an endpoint that is down.
    pub(crate) is_closed: AtomicBool,
}

#[derive(Debug)]
struct Pool {
    size: usize,
    used: AtomicUsize,
}

impl Default for Pools {
    fn default() -> Self {
        let budget = Budget::of_process();
        let (least, most) = MESSAGE_MEMORY;
        Self::new(budget.bodies().min(MAX_STREAM_MEMORY), budget.responses().clamp(least, most), budget.overdraft())
    }
}

impl Pools {
    pub(crate) fn new(streams: usize, messages: usize, overdraft: usize) -> Self {
        let pool = |size| Pool { size, used: AtomicUsize::new(0) };
        Self {
            streams: pool(streams),
            messages: pool(messages),
            overdraft,
            turn: Arc::new(Semaphore::new(1)),
            strangers: pool(STRANGER_MEMORY),
            stopping: CancellationToken::new(),
            is_closed: AtomicBool::new(false),
        }
    }

    pub(crate) fn may_overdraw(&self) -> bool {
        self.messages.used.load(Relaxed) < self.messages.size.saturating_add(self.overdraft)
    }
}

/// The pools are separate, because an idle stream may stay for ever, and must not keep large messages out.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Stream,
    Message,
}

/// The memory that one connection holds.
#[derive(Debug)]
pub struct Share {
    pub(crate) pools: Arc<Pools>,
    is_stranger: bool,
    streams: AtomicUsize,
    messages: AtomicUsize,
    /// Held by the first of the connection's waiting calls.
    queue: Mutex<()>,
    /// The calls that may stop reading their requests.
    pub(crate) pauses: Semaphore,
}

impl Share {
    pub(crate) fn new(pools: Arc<Pools>, is_stranger: bool) -> Arc<Self> {
        let (streams, messages, queue) = Default::default();
        Arc::new(Self { pools, is_stranger, streams, messages, queue, pauses: Semaphore::new(MAX_PAUSED_STREAMS) })
    }

    fn counters(&self, kind: Kind) -> (&AtomicUsize, &Pool) {
        match kind {
            _ if self.is_stranger => (&self.streams, &self.pools.strangers),
            Kind::Stream => (&self.streams, &self.pools.streams),
            Kind::Message => (&self.messages, &self.pools.messages),
        }
    }

    pub(crate) fn held(&self, kind: Kind) -> usize {
        self.counters(kind).0.load(Relaxed)
    }

    pub(crate) fn has_room(&self, kind: Kind, bytes: usize) -> bool {
        self.fits(kind, bytes, self.counters(kind).1.used.load(Relaxed))
    }

    /// Returns true if this connection may hold `bytes` more, while all connections together have `used` bytes of the pool.
    fn fits(&self, kind: Kind, bytes: usize, used: usize) -> bool {
        let held = self.held(kind);
        held + bytes <= GUARANTEED || held < self.counters(kind).1.size.saturating_sub(used)
    }

    /// Returns true if other messages may be waiting for the memory of this connection.
    pub(crate) fn is_short(&self) -> bool {
        self.pools.turn.available_permits() == 0 || !self.has_room(Kind::Message, GUARANTEED)
    }

    /// Returns an empty charge.
    pub(crate) fn open(self: &Arc<Self>, kind: Kind) -> Charge {
        Charge { share: Arc::clone(self), kind, bytes: 0, turn: None }
    }

    pub(crate) fn charge(self: &Arc<Self>, kind: Kind, bytes: usize) -> Option<Charge> {
        let mut charge = self.open(kind);
        charge.grow_to(bytes, false).then_some(charge)
    }

    /// Waits for room for a message, or for the turn. The queue is limited, because each waiting call is a stream or a connection.
    pub(crate) async fn wait(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        if self.is_stranger {
            return None;
        }
        let room = async {
            loop {
                if let Some(charge) = self.charge(Kind::Message, bytes)
                    && self.pools.may_overdraw()
                {
                    return charge;
                }
                tokio::time::sleep(ROOM_PAUSE).await;
            }
        };
        let turn = async {
            let mut charge = self.open(Kind::Message);
            charge.turn = Arc::clone(&self.pools.turn).acquire_owned().await.ok();
            while !(self.pools.may_overdraw() && charge.grow_to(bytes, true)) {
                tokio::time::sleep(ROOM_PAUSE).await;
            }
            charge
        };
        let admitted = async {
            let _first = self.queue.lock().await;
            tokio::select! {
                biased;
                charge = room => charge,
                charge = turn => charge,
            }
        };
        tokio::time::timeout(ROOM_TIMEOUT, admitted).await.ok()
    }
}

/// Memory that counts until this value is dropped.
#[derive(Debug)]
pub(crate) struct Charge {
    share: Arc<Share>,
    kind: Kind,
    bytes: usize,
    turn: Option<OwnedSemaphorePermit>,
}

impl Charge {
    /// Lets the next waiting call exceed the pool.
    pub(crate) fn end_turn(&mut self) {
        self.turn = None;
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns false, and changes nothing, if the connection may not hold that much.
    #[must_use]
    pub(crate) fn grow_to(&mut self, bytes: usize, may_overdraw: bool) -> bool {
        let share = &self.share;
        let more = bytes.saturating_sub(self.bytes);
        let (held, pool) = share.counters(self.kind);
        let may_grow = |used| {
            (1..=self.bytes).contains(&bytes)
                || share.fits(self.kind, more, used)
                || (may_overdraw && share.pools.may_overdraw())
        };
        // The check and the addition are one step, so that two threads cannot both take the last room.
        let is_granted = pool.used.try_update(Relaxed, Relaxed, |used| may_grow(used).then_some(used + more)).is_ok();
        if is_granted {
            held.fetch_add(more, Relaxed);
            self.bytes += more;
        }
        is_granted
    }

    /// Moves up to `bytes` into a new charge.
    pub(crate) fn split_off(&mut self, bytes: usize) -> Self {
        let mut part = self.share.open(self.kind);
        part.bytes = bytes.min(self.bytes);
        self.bytes -= part.bytes;
        part
    }

    /// Returns `bytes`, whose last copy ends the charge.
    pub(crate) fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Charged { bytes, _charge: self })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let (held, pool) = self.share.counters(self.kind);
        held.fetch_sub(self.bytes, Relaxed);
        pool.used.fetch_sub(self.bytes, Relaxed);
    }
}

struct Charged {
    bytes: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::poll_immediate;

    use super::*;

    #[test]
    fn greedy_connections_leave_room_for_others() {
        const POOL: usize = 8 << 20;
        let pools = Arc::new(Pools::new(POOL, POOL, 0));
        let fill = || {
            let share = Share::new(Arc::clone(&pools), false);
            std::iter::from_fn(|| share.charge(Kind::Stream, 1024)).collect::<Vec<_>>()
        };
        let all: Vec<_> = (0..100).map(|_| fill()).collect();
        assert_eq!([0, 1, 99].map(|index| all[index].len() << 10), [POOL / 2, POOL / 4, GUARANTEED]);
        assert!(Share::new(Arc::clone(&pools), false).has_room(Kind::Message, 2 * POOL));
        drop(all);
        let stranger = Share::new(Arc::clone(&pools), true);
        let taken: Vec<_> = std::iter::from_fn(|| stranger.charge(Kind::Stream, 1024)).collect();
        assert_eq!(taken.len() << 10, STRANGER_MEMORY / 2);
        assert_eq!(fill().len() << 10, POOL / 2);
    }

    #[tokio::test]
    async fn full_pool_admits_one_waiting_call_at_a_time_within_the_overdraft() {
        const MIB: usize = 1 << 20;
        let pools = Arc::new(Pools::new(MIB, MIB, 4 * MIB));
        let [stalled, first, second] = [(); 3].map(|()| Share::new(Arc::clone(&pools), false));
        let stalled = stalled.charge(Kind::Message, MIB).unwrap();
        let admitted = first.wait(2 * MIB).await.unwrap();
        let mut waiting = Box::pin(second.wait(2 * MIB));
        assert!(poll_immediate(&mut waiting).await.is_none());
        drop(admitted);
        let mut admitted = waiting.await.unwrap();
        assert!(!admitted.grow_to(4 * MIB, false) && admitted.grow_to(4 * MIB, true));
        assert!(!first.open(Kind::Message).grow_to(MIB, true));
        drop((stalled, admitted));
        assert!(!first.is_short() && pools.messages.used.load(Relaxed) == 0);
    }
}
