//! Handles Ctrl-Z on behalf of the jobs. Each job has its own process group, so it does not receive the signals of the terminal.

use std::io;
use std::time::Duration;

use netbelt_base::files;
use netbelt_base::helpers::or_never;
use netbelt_base::signals::listen_unless_ignored;
use netbelt_os::process::seems_under_job_control;
use rustix::process::{Signal, getpid, kill_process};
use tokio::signal::unix::{Signal as Listener, SignalKind, signal};
use tokio::time::{Instant, sleep};

use crate::family::Process;
use crate::groups::Groups;

/// Handles Ctrl-Z, `fg` and `bg`, so that the jobs pause and resume together with the pool.
pub struct PauseSignals {
    /// Listeners for SIGTSTP and SIGCONT. `None` if SIGTSTP was ignored at start-up.
    signals: Option<(Listener, Listener)>,
}

impl PauseSignals {
    /// Installs the handlers, unless SIGTSTP is ignored.
    pub fn new() -> io::Result<Self> {
        let with_resume = |stop| signal(SignalKind::from_raw(Signal::CONT.as_raw())).map(|resume| (stop, resume));
        Ok(Self { signals: listen_unless_ignored(Signal::TSTP)?.map(with_resume).transpose()? })
    }

    pub async fn wait_for_request(&mut self) {
        or_never(self.signals.as_mut().map(|(stop, _)| stop.recv())).await;
    }

    /// Pauses the jobs and suspends this process. Resumes the jobs after SIGCONT.
    pub async fn suspend(&mut self, jobs: &Groups) {
        let Some((stop, resume)) = &mut self.signals else { return };
        let own = files::opening(|| Process::read(getpid()));
        if own.map_or_else(|| !seems_under_job_control(), |own| own.is_orphaned()) {
            return; // ignore Ctrl-Z as the kernel would, because no shell could resume an orphaned process group
        }
        let since = Instant::now();
        // Wait for jobs that are still starting, so that they are paused too. Stop waiting after one second, in case a disk hangs.
        while !jobs.pause() && since.elapsed() < Duration::from_secs(1) {
            sleep(Duration::from_millis(2)).await;
        }
        tokio::task::yield_now().await; // let the connection tasks send the pause request to the remote hosts
        discard_pending(resume).await;
        if kill_process(getpid(), Signal::STOP).is_ok() {
            resume.recv().await;
        }
        discard_pending(stop).await; // in case Ctrl-Z was pressed twice
        jobs.go_on(since.elapsed());
    }
}

async fn discard_pending(signal: &mut Listener) {
    tokio::select! {
        biased;
        _ = signal.recv() => {}
        () = std::future::ready(()) => {}
    }
}
