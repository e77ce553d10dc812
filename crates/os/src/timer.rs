//! A timer that is finer than the millisecond of tokio's timers.

#![expect(clippy::disallowed_methods, reason = "the kernel and the thread wait in real time")]

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::lock::Mutex;

type Alarm = (Instant, Waker);

#[derive(Debug)]
pub struct Timer(Kind);

#[derive(Debug)]
enum Kind {
    #[cfg(target_os = "linux")]
    File(linux::TimerFile),
    Thread {
        alarms: Sender<Alarm>,
        last: Option<Alarm>,
    },
}

impl Timer {
    pub fn new() -> io::Result<Self> {
        return_on_linux!(linux::TimerFile::new().map(Kind::File).map(Self));
        Self::portable()
    }

    /// All portable timers share one thread.
    fn portable() -> io::Result<Self> {
        static ALARMS: Mutex<Option<Sender<Alarm>>> = Mutex::new(None);
        let alarms = match &mut *ALARMS.lock() {
            Some(alarms) => alarms.clone(),
            none => {
                let (sender, receiver) = channel();
                thread::Builder::new().name("timer".to_owned()).spawn(move || wake_when_due(&receiver))?;
                none.insert(sender).clone()
            }
        };
        Ok(Self(Kind::Thread { alarms, last: None }))
    }

    pub fn poll_until(&mut self, due: Instant, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.0 {
            #[cfg(target_os = "linux")]
            Kind::File(file) => file.poll_until(due, context),
            Kind::Thread { .. } if Instant::now() >= due => Poll::Ready(Ok(())),
            Kind::Thread { alarms, last } => {
                if !last.as_ref().is_some_and(|(time, waker)| *time == due && waker.will_wake(context.waker())) {
                    alarms.send(last.insert((due, context.waker().clone())).clone()).map_err(io::Error::other)?;
                }
                Poll::Pending
            }
        }
    }
}

fn wake_when_due(alarms: &Receiver<Alarm>) {
    let mut waiting = BTreeMap::<Instant, Vec<Waker>>::new();
    loop {
        let now = Instant::now();
        while let Some(due) = waiting.first_entry().filter(|first| *first.key() <= now) {
            due.remove().into_iter().for_each(Waker::wake);
        }
        match alarms.recv_timeout(waiting.keys().next().map_or(Duration::MAX, |next| *next - now)) {
            Ok((time, waker)) => waiting.entry(time).or_default().push(waker),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

#[cfg(target_os = "linux")]
mod linux {
    use std::io;
    use std::os::fd::OwnedFd;
    use std::task::{Context, Poll, ready};
    use std::time::{Duration, Instant};

    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
    };
    use tokio::io::unix::AsyncFd;

    #[derive(Debug)]
    pub(super) struct TimerFile(AsyncFd<OwnedFd>);

    impl TimerFile {
        #[expect(deprecated, reason = "sound for a descriptor that is owned; its successor is unsafe for all")]
        pub(super) fn new() -> io::Result<Self> {
            let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
            AsyncFd::new(timer).map(Self)
        }

        pub(super) fn poll_until(&self, due: Instant, context: &mut Context<'_>) -> Poll<io::Result<()>> {
            loop {
                let wait = due.saturating_duration_since(Instant::now());
                if wait.is_zero() {
                    return Poll::Ready(Ok(()));
                }
                let spec = |time: Duration| Timespec {
                    tv_sec: time.as_secs().try_into().unwrap_or(i64::MAX),
                    tv_nsec: time.subsec_nanos().into(),
                };
                let once = Itimerspec { it_interval: spec(Duration::ZERO), it_value: spec(wait) };
                timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &once)?;
                ready!(self.0.poll_read_ready(context))?.clear_ready();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test]
    async fn timer_is_neither_early_nor_held_up_by_a_later_one() {
        for new in [Timer::new, Timer::portable] {
            let wait = async |time| {
                let mut timer = new().unwrap();
                let due = Instant::now() + time;
                poll_fn(|context| timer.poll_until(due, context)).await.unwrap();
                assert!(Instant::now() >= due);
            };
            tokio::select! {
                biased;
                () = wait(Duration::from_secs(30)) => panic!("the earlier timer did not wake its task"),
                () = wait(Duration::from_millis(20)) => {}
            }
        }
    }
}
