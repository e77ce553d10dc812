//! Waits for the exit of a child process without reaping it, so that its PID stays reserved.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use netbelt_base::files;
use netbelt_os::process::{exit_descriptor, peek_exit};
use rustix::process::Pid;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Longest wait for SIGCHLD before the child is checked anyway. The signal may be blocked by an inherited mask.
const POLL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub enum ExitWatch {
    Pidfd(AsyncFd<OwnedFd>),
    /// For macOS, Linux before 5.3, and sandboxes that deny pidfds. Each exit of a child wakes all watches.
    Sigchld(Pid, Signal),
}

impl ExitWatch {
    /// Watches `child`, which must not be reaped while the watch is in use.
    pub fn new(child: Pid) -> io::Result<Self> {
        let pidfd = files::opening(|| exit_descriptor(child).map(files::keep));
        #[expect(deprecated, reason = "sound for a descriptor that is owned; its successor is unsafe for all")]
        match pidfd.and_then(|pidfd| AsyncFd::with_interest(pidfd, Interest::READABLE)) {
            Ok(pidfd) => Ok(Self::Pidfd(pidfd)),
            Err(_) => Ok(Self::Sigchld(child, signal(SignalKind::child())?)),
        }
    }

    /// Returns when the child has exited, also at every later call. Cancel safe.
    pub async fn exited(&mut self) {
        match self {
            Self::Pidfd(pidfd) => drop(pidfd.readable().await),
            Self::Sigchld(child, signals) => {
                while matches!(peek_exit(*child), Ok(None)) {
                    let _ = tokio::time::timeout(POLL, signals.recv()).await;
                }
            }
        }
    }
}
