//! Schedules the messages of a benchmark with a fixed rate.

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use netbelt_os::timer::Timer;
use tokio::time::Instant;

/// The send times of one connection. They are evenly spaced, and each connection has a different offset.
#[derive(Debug)]
pub(super) struct Schedule {
    next: Instant,
    interval: Duration,
    timer: Timer,
}

impl Schedule {
    pub(super) fn new(rate: f64, connections: usize, number: usize) -> io::Result<Self> {
        let timer = Timer::new()?;
        let interval = Duration::from_secs_f64(connections as f64 / rate);
        let next = Instant::now() + Duration::from_secs_f64((number + 1) as f64 / rate);
        Ok(Self { next, interval, timer })
    }

    pub(super) async fn next(&mut self) -> io::Result<Instant> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// Waits until the next message is due, and returns its scheduled time.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Instant>> {
        let due = self.next;
        ready!(self.timer.poll_until(due.into_std(), cx))?;
        self.next += self.interval;
        Poll::Ready(Ok(due))
    }
}
