//! Limits the memory of HTTP/2 streams and of etcd's messages, of which one connection can have thousands.
//!
//! Each connection may always hold a little. It gets more only while it holds less than the pool has left, so that one connection takes at
//! most half of a pool. The last message that fits this rule may exceed the pool, because it is in memory already.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use crate::net::budget::Budget;

/// The part of each pool that a connection gets even if the pool is empty.
pub(super) const GUARANTEED: usize = 32 << 10;
const STRANGER_MEMORY: usize = 1 << 20;
const MAX_STREAM_MEMORY: usize = 128 << 20;
/// The lower bound lets one connection receive the largest request.
const MESSAGE_MEMORY: (usize, usize) = (6 << 20, 256 << 20);

/// The pools of a node.
#[derive(Debug)]
pub struct Pools {
    streams: Pool,
    messages: Pool,
    /// For both kinds of memory of requests that need no token, so that these cannot keep others out.
    strangers: Pool,
    /// Cancelled when the server stops.
    pub(super) stopping: CancellationToken,
    /// True if the node takes no HTTP/2 connections. A gRPC client does not repeat a failed write, but avoids an endpoint that is down.
    pub(super) is_closed: AtomicBool,
}

#[derive(Debug)]
struct Pool {
    size: usize,
    used: AtomicUsize,
}

impl Default for Pools {
    fn default() -> Self {
        let (budget, (least, most)) = (Budget::of_process(), MESSAGE_MEMORY);
        Self::new(budget.bodies().min(MAX_STREAM_MEMORY), budget.responses().clamp(least, most))
    }
}

impl Pools {
    pub(super) fn new(streams: usize, messages: usize) -> Self {
        let pool = |size| Pool { size, used: AtomicUsize::new(0) };
        Self {
            streams: pool(streams),
            messages: pool(messages),
            strangers: pool(STRANGER_MEMORY),
            stopping: CancellationToken::new(),
            is_closed: AtomicBool::new(false),
        }
    }
}

/// The pools are separate, because an idle stream may stay for ever, and must not keep large messages out.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Stream,
    Message,
}

/// The memory that one connection holds.
#[derive(Debug)]
pub(super) struct Share {
    pub(super) pools: Arc<Pools>,
    is_stranger: bool,
    streams: AtomicUsize,
    messages: AtomicUsize,
}

impl Share {
    pub(super) fn new(pools: Arc<Pools>, is_stranger: bool) -> Arc<Self> {
        Arc::new(Self { pools, is_stranger, streams: AtomicUsize::new(0), messages: AtomicUsize::new(0) })
    }

    fn counters(&self, kind: Kind) -> (&AtomicUsize, &Pool) {
        match kind {
            _ if self.is_stranger => (&self.streams, &self.pools.strangers),
            Kind::Stream => (&self.streams, &self.pools.streams),
            Kind::Message => (&self.messages, &self.pools.messages),
        }
    }

    pub(super) fn held(&self, kind: Kind) -> usize {
        self.counters(kind).0.load(Relaxed)
    }

    pub(super) fn has_room(&self, kind: Kind, bytes: usize) -> bool {
        let (held, pool) = (self.held(kind), self.counters(kind).1);
        held + bytes <= GUARANTEED || held < pool.size.saturating_sub(pool.used.load(Relaxed))
    }

    /// Returns an empty charge.
    pub(super) fn open(self: &Arc<Self>, kind: Kind) -> Charge {
        Charge { share: Arc::clone(self), kind, bytes: 0 }
    }

    pub(super) fn charge(self: &Arc<Self>, kind: Kind, bytes: usize) -> Option<Charge> {
        let mut charge = self.open(kind);
        charge.grow(bytes).then_some(charge)
    }
}

/// Memory that counts until this value is dropped.
#[derive(Debug)]
pub(super) struct Charge {
    share: Arc<Share>,
    kind: Kind,
    bytes: usize,
}

impl Charge {
    /// Returns false, and changes nothing, if the connection may not hold `bytes` more.
    #[must_use]
    pub(super) fn grow(&mut self, bytes: usize) -> bool {
        let has_room = self.share.has_room(self.kind, bytes);
        if has_room {
            let (held, pool) = self.share.counters(self.kind);
            held.fetch_add(bytes, Relaxed);
            pool.used.fetch_add(bytes, Relaxed);
            self.bytes += bytes;
        }
        has_room
    }

    /// Returns `bytes`, whose last copy ends the charge.
    pub(super) fn attach(self, bytes: Bytes) -> Bytes {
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
    use super::*;

    #[test]
    fn greedy_connections_leave_room_for_others() {
        const POOL: usize = 8 << 20;
        let pools = Arc::new(Pools::new(POOL, POOL));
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
}
