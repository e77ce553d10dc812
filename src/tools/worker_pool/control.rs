//! Stops the pool on a signal, or when the reader of stdout closes the pipe.

use std::fs::File;
use std::future;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::io::Interest;
use tokio::net::unix::pipe;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::command::signals::{Signal as Asked, Signals};
use crate::command::{Failure, Kind};
use crate::tools::at;

use super::job::Work;
use super::report::Printed;
use super::signals::{PauseSignals, UrgentSignals};

pub(super) struct Control {
    pub(super) work: Arc<Work>,
    pub(super) signals: Signals,
    pub(super) urgent: UrgentSignals,
    pub(super) pause: PauseSignals,
    pub(super) interval: Arc<Notify>,
    /// True with `--json`. An interruption is then reported in the `summary` event instead of in a text message.
    pub(super) json: bool,
    /// Number of the signal that stopped the pool.
    pub(super) signal: Option<u8>,
}

impl Control {
    /// Handles signals until all job output is printed. Returns `None` if the jobs are cancelled and printing then exceeds its deadline.
    pub(super) async fn run_until(
        &mut self,
        mut finished: oneshot::Receiver<Printed>,
    ) -> Result<Option<Printed>, Failure> {
        let reader = watch_stdout();
        let mut closed = false;
        let mut repeated_signals = 0;
        let mut deadline = None;
        loop {
            tokio::select! {
                done = &mut finished => {
                    let (printer, outcome) = done.map_err(|_| Failure::local("a worker has panicked: see above"))?;
                    let outcome = if closed { Err(Failure::new(Kind::ClosedPipe, "")) } else { outcome };
                    return Ok(Some((printer, outcome)));
                }
                request = self.signals.next() => match request {
                    Asked::Interval => self.interval.notify_one(),
                    Asked::Stop(number) if self.signal.is_none() => {
                        self.signal = Some(number);
                        self.work.stop.cancel();
                        self.print_notice("no new jobs start; a second signal ends the running jobs");
                    }
                    Asked::Stop(_) => {
                        repeated_signals += 1;
                        self.work.cancel_all();
                        if repeated_signals > 1 {
                            self.work.cancel.kill.cancel();
                        }
                        deadline = deadline.or_else(|| self.shutdown_deadline());
                    }
                },
                number = self.urgent.next() => {
                    self.signal = Some(number);
                    self.work.cancel_all();
                    deadline = self.shutdown_deadline();
                }
                () = self.pause.wait_for_request() => self.pause.suspend(&self.work.groups).await,
                () = wait_for_close(reader.as_ref()), if !closed => {
                    closed = true;
                    self.work.is_stdout_closed.store(true, Ordering::Relaxed);
                    self.work.cancel_all();
                }
                () = at(deadline) => return Ok(None),
            }
        }
    }

    /// Returns the deadline for terminating all jobs and printing their output.
    fn shutdown_deadline(&self) -> Option<Instant> {
        let grace = self.work.limits.grace;
        Instant::now().checked_add(grace.saturating_mul(2).saturating_add(Duration::from_secs(1)))
    }

    fn print_notice(&self, what: &str) {
        if self.json {
            tracing::debug!("{what}");
        } else {
            self.work.print_notice(what);
        }
    }
}

/// Returns a handle to stdout if stdout is a pipe. The pool uses the handle only to cancel the jobs when the pipe's reader exits. Nothing
/// is written through the handle, so stdout can stay in blocking mode.
fn watch_stdout() -> Option<pipe::Sender> {
    let stdout = File::from(io::stdout().as_fd().try_clone_to_owned().ok()?);
    let is_pipe = stdout.metadata().is_ok_and(|metadata| metadata.file_type().is_fifo());
    if is_pipe { pipe::Sender::from_owned_fd_unchecked(stdout.into()).ok() } else { None }
}

async fn wait_for_close(reader: Option<&pipe::Sender>) {
    if let Some(reader) = reader
        && reader.ready(Interest::ERROR).await.is_ok()
    {
        return;
    }
    future::pending::<()>().await;
}
