//! A load generator whose clock is honest: a message's latency counts from the moment it was due, not from the moment it
//! could be sent.
//!
//! With a rate, messages are due at fixed times, whatever became of those before (an open loop): when the server stalls,
//! every message that should have been sent meanwhile counts the wait. Without one, a message is due as soon as the window
//! has room, that is, when the reply before it has come (a closed loop): that tells what so many clients get that each wait
//! for their answer, and a stall shows once a client.
//!
//! - `load`: what is asked, and what came of it;
//! - `client`: the clients, each with its connection;
//! - `schedule`: when a message is due.

mod client;
mod load;
mod schedule;

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::client::{Client, Shared, lock, nanoseconds};
pub use self::load::{Exchange, Load, Tally};
use super::registry::Registry;
use super::workers::Workers;
use crate::defaults::BENCH_CONNECTING;
use crate::net::tcp_info::TcpInfo;

/// A load that runs. Dropping it without [`Bench::stop`] leaves its threads running.
#[derive(Debug)]
pub struct Bench {
    shared: Arc<Shared>,
    workers: Workers,
    stop: CancellationToken,
}

impl Bench {
    /// Starts to load; measures nothing yet.
    ///
    /// # Errors
    /// When a thread cannot be started.
    pub fn start(load: Load) -> io::Result<Self> {
        let message = load.message();
        let shared = Arc::new(Shared {
            block: message.repeat(load.window),
            message,
            tallies: (0..load.workers).map(|_| Mutex::new(Tally::new())).collect(),
            started: Instant::now(),
            waiting: (0..load.connections).map(|_| AtomicU64::new(0)).collect(),
            measuring: AtomicBool::new(false),
            retransmits: AtomicU64::new(0),
            reported: AtomicU64::new(0),
            registry: Registry::default(),
            connecting: Semaphore::new(BENCH_CONNECTING),
            load,
        });
        let workers = Workers::start("bench", shared.load.workers)?;
        let stop = CancellationToken::new();
        for number in 0..shared.load.connections {
            let client = Client { number, shared: Arc::clone(&shared) };
            let stop = stop.clone();
            // Tasks are dealt in turn: so is the place where they count.
            workers.spawn(async move {
                stop.run_until_cancelled_owned(client.run()).await;
            });
        }
        let (watched, stopped) = (Arc::clone(&shared), stop.clone());
        tokio::spawn(async move {
            let timeout = watched.load.timeout;
            stopped.run_until_cancelled(watched.registry.sweep(timeout)).await;
        });
        Ok(Self { shared, workers, stop })
    }

    /// Measures from now on, or no more.
    pub fn measure(&self, measuring: bool) {
        self.shared.measuring.store(measuring, Ordering::Relaxed);
    }

    /// Messages measured so far.
    pub fn messages(&self) -> u64 {
        self.shared.tallies.iter().map(|tally| lock(tally).messages()).sum()
    }

    /// Bytes that the server has reported as read during the measurement, with [`Exchange::Counted`].
    pub fn reported(&self) -> u64 {
        self.shared.reported.load(Ordering::Relaxed)
    }

    /// Connections that are open.
    pub fn open(&self) -> usize {
        self.shared.registry.len()
    }

    /// What was measured so far.
    pub fn tally(&self) -> Tally {
        let mut all = Tally::new();
        for tally in &self.shared.tallies {
            let tally = lock(tally);
            all.latency.add(&tally.latency).expect("they have the same bounds");
            all.sent += tally.sent;
            all.errors += tally.errors;
            all.last = all.last.max(tally.last);
            if all.first_error.is_none() {
                all.first_error.clone_from(&tally.first_error);
            }
        }
        all
    }

    /// How the connections fare: all retransmits so far, and the mean of the rest. Nothing over Unix sockets.
    pub fn tcp_info(&self) -> Option<TcpInfo> {
        let open = self.shared.registry.open();
        let infos: Vec<_> = open.iter().filter_map(|watched| TcpInfo::of(watched.stream())).collect();
        let count = u32::try_from(infos.len()).ok().filter(|count| *count > 0)?;
        let ended = self.shared.retransmits.load(Ordering::Relaxed);
        Some(TcpInfo {
            retransmits: ended + infos.iter().map(|info| info.retransmits).sum::<u64>(),
            rtt: infos.iter().map(|info| info.rtt).sum::<Duration>() / count,
            cwnd: infos.iter().map(|info| info.cwnd).sum::<u64>() / u64::from(count),
        })
    }

    /// Ends the load and gives what was measured.
    pub fn stop(self) -> Tally {
        self.measure(false);
        let now = nanoseconds(self.shared.started.elapsed());
        let waiting = self.shared.waiting.iter().map(|due| due.load(Ordering::Relaxed)).filter(|due| *due > 0);
        let unanswered = waiting.min().map_or(0, |due| now.saturating_sub(due));
        self.stop.cancel();
        let tally = Tally { unanswered: Duration::from_nanos(unanswered), ..self.tally() };
        self.workers.end();
        tally
    }
}
