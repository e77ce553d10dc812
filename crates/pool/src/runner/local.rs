//! Runs commands on this machine, for a pool or for the agent of a remote pool.

use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use netbelt_base::backoff::Backoff;
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::ending::AttemptResult;
use crate::groups::Groups;
use crate::process::{self, Cancel, Extras, Limits, Streams};

/// If a command cannot start because of a process or file limit, and no other job is running, the pool retries for this long. Unrelated
/// processes may exit and free resources in this time.
pub const START_TIMEOUT: Duration = Duration::from_secs(5);
/// Range of the exponential backoff between attempts to start a job after hitting a process or file limit.
const START_PAUSE: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_millis(500);

/// The words of a command, its further input, and its streams.
pub(crate) type Call<'a> = (&'a [OsString], &'a Extras, &'a Streams);
/// The start time of an attempt.
pub(crate) type Start = (SystemTime, Instant);

#[expect(clippy::disallowed_methods, reason = "the job log tells when a job was started")]
pub(super) fn now() -> Start {
    (SystemTime::now(), Instant::now())
}

#[derive(Debug, Default)]
pub struct Local {
    /// Terminates the running jobs.
    pub cancel: Cancel,
    pub groups: Arc<Groups>,
    /// Signals that the first command has started. Cancelling this token is the signal, and stops nothing.
    pub one_started: CancellationToken,
    /// Random prefix of a value in each job's environment, by which the job's processes are found later.
    mark: String,
    /// Number of spawn attempts so far, which makes each mark unique.
    commands: AtomicU64,
    /// Lets only one job at a time retry its start. Holds the last time at which that job saw a command running.
    retry_lock: Mutex<Option<Instant>>,
    /// Notified when a command exits and frees its resources.
    command_exited: Notify,
}

impl Local {
    pub fn new(random: u64) -> Self {
        Self { mark: format!("{random:016x}"), ..Self::default() }
    }

    /// Runs `command`. While the system is out of processes or files, retries the start, and calls `on_wait` if other jobs are running.
    /// Returns the shortage if `stop` is cancelled meanwhile, or if it lasts although no job is running.
    pub(crate) async fn run(
        &self,
        (command, extras, streams): Call<'_>,
        limits: &Limits,
        stop: &CancellationToken,
        on_wait: impl Fn(&process::Error),
    ) -> Result<(Start, AttemptResult), process::Error> {
        let since = Instant::now();
        let mut backoff = Backoff::new(START_PAUSE);
        let mut turn = None;
        let (at, started) = loop {
            let at = now();
            let mark = format!("{}-{}", self.mark, self.commands.fetch_add(1, Ordering::Relaxed));
            let error = match process::start(command, mark, extras, streams, limits, &self.groups) {
                Err(error) if error.is_shortage() => error,
                started => break (at, started),
            };
            let Some(last_busy) = &mut turn else {
                turn = Some(stop.run_until_cancelled(self.retry_lock.lock()).await.ok_or(error)?);
                continue;
            };
            if self.groups.count() > 0 {
                **last_busy = Some(Instant::now());
                on_wait(&error);
            } else if last_busy.map_or(since, |busy| busy.max(since)).elapsed() > START_TIMEOUT {
                return Err(error);
            }
            let pause = timeout(backoff.next_pause(), self.command_exited.notified());
            let _ = stop.run_until_cancelled(pause).await.ok_or(error)?;
        };
        if let Some(mut last_busy) = turn {
            *last_busy = Some(Instant::now());
        }
        let running = match started {
            Ok(running) => running,
            Err(error) => return Ok((at, error.into())),
        };
        self.one_started.cancel();
        let outcome = running.until_over(limits, &self.cancel).await;
        self.command_exited.notify_one();
        Ok((at, outcome.into()))
    }
}
