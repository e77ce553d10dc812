//! Counts the bytes that arrive at the other end of one-way connections.

use std::collections::BTreeMap;
use std::sync::Arc;

use netbelt_os::tcp::Progress;
use tokio::time::Instant;

use crate::registry::Watched;

#[derive(Debug, Default)]
pub(super) struct Meter {
    /// Whether this side receives the data.
    is_reverse: bool,
    open: BTreeMap<u64, Gauge>,
    reading: Reading,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reading {
    /// Bytes since the start of the warm-up.
    pub(super) total: u64,
    /// Bytes during the measurement.
    pub(super) measured: u64,
    /// The time when `total` was last seen to grow.
    pub(super) last: Option<Instant>,
}

#[derive(Debug)]
struct Gauge {
    watched: Arc<Watched>,
    skipped: u64,
    counted: u64,
}

impl Gauge {
    /// Returns the bytes that have arrived since the previous call.
    fn advance(&mut self, is_reverse: bool) -> u64 {
        let arrived = if is_reverse {
            self.watched.read()
        } else {
            let written = self.watched.written();
            match netbelt_os::tcp::progress(self.watched.stream()) {
                Some(Progress::Acknowledged(bytes)) => bytes.saturating_sub(self.skipped).min(written),
                // A connection that breaks discards its send buffer.
                Some(Progress::Unacknowledged(_))
                    if socket2::SockRef::from(self.watched.stream()).peer_addr().is_err() =>
                {
                    0
                }
                Some(Progress::Unacknowledged(bytes)) => written.saturating_sub(bytes),
                None => written,
            }
        };
        let new = arrived.saturating_sub(self.counted);
        self.counted += new;
        new
    }
}

impl Meter {
    pub(super) fn new(is_reverse: bool) -> Self {
        Self { is_reverse, ..Self::default() }
    }

    /// Adds a connection. `skipped` bytes were sent before `watched` began to count.
    pub(super) fn add(&mut self, watched: &Arc<Watched>, skipped: usize) {
        self.open.insert(watched.number(), Gauge { watched: Arc::clone(watched), skipped: skipped as u64, counted: 0 });
    }

    pub(super) fn remove(&mut self, watched: &Watched, is_measuring: bool) {
        if let Some(mut gauge) = self.open.remove(&watched.number()) {
            self.count(gauge.advance(self.is_reverse), is_measuring);
        }
    }

    /// Reads all connections. `is_measuring` applies to the time since the previous call.
    pub(super) fn read(&mut self, is_measuring: bool) -> Reading {
        let new = self.open.values_mut().map(|gauge| gauge.advance(self.is_reverse)).sum();
        self.count(new, is_measuring);
        self.reading
    }

    fn count(&mut self, bytes: u64, is_measuring: bool) {
        self.reading.total += bytes;
        self.reading.measured += if is_measuring { bytes } else { 0 };
        if bytes > 0 {
            self.reading.last = Some(Instant::now());
        }
    }
}
