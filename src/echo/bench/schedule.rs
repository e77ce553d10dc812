//! Schedules the messages of a benchmark with a fixed rate.

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
};
use tokio::io::unix::AsyncFd;
use tokio::time::Instant;

/// The send times of one connection. They are evenly spaced, and each connection has a different offset. A timerfd is used because it has
/// nanosecond resolution, while tokio's timers have millisecond resolution.
#[derive(Debug)]
pub(super) struct Schedule {
    next: Instant,
    interval: Duration,
    timer: AsyncFd<std::os::fd::OwnedFd>,
}

impl Schedule {
    pub(super) fn new(rate: f64, connections: usize, number: usize) -> io::Result<Self> {
        let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
        let interval = Duration::from_secs_f64(connections as f64 / rate);
        let next = Instant::now() + Duration::from_secs_f64((number + 1) as f64 / rate);
        #[expect(deprecated, reason = "the safe one; an OwnedFd is what it says all its life")]
        let timer = AsyncFd::new(timer)?;
        Ok(Self { next, interval, timer })
    }

    pub(super) async fn next(&mut self) -> io::Result<Instant> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// Waits until the next message is due, and returns its scheduled time.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Instant>> {
        loop {
            let wait = self.next.saturating_duration_since(Instant::now());
            if wait.is_zero() {
                let due = self.next;
                self.next += self.interval;
                return Poll::Ready(Ok(due));
            }
            let spec = |time: Duration| Timespec {
                tv_sec: time.as_secs().try_into().unwrap_or(i64::MAX),
                tv_nsec: time.subsec_nanos().into(),
            };
            let once = Itimerspec { it_interval: spec(Duration::ZERO), it_value: spec(wait) };
            timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
            match self.timer.poll_read_ready(cx)? {
                Poll::Ready(mut rung) => rung.clear_ready(),
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}
