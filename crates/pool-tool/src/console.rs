//! The messages on stderr, and the state of the standard streams that all threads share.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use netbelt_base::escape::harmless;
use netbelt_base::stdio;
use netbelt_cli::events::Events;
use netbelt_cli::journal;
use tokio::sync::Notify;

#[derive(Default)]
pub(super) struct Console {
    /// True if only errors are printed to stderr.
    pub(super) quiet: bool,
    /// Writes to stderr if there are remote hosts, so that a blocked stderr cannot delay heartbeats.
    pub(super) thread: OnceLock<Events>,
    pub(super) bar_shown: AtomicBool,
    pub(super) is_stdout_closed: AtomicBool,
    /// Notified when a signal requests a progress report.
    pub(super) interval: Notify,
}

impl Console {
    pub(super) fn notice(&self, what: &str) {
        if self.quiet { tracing::debug!("{what}") } else { self.line(&format!("worker-pool: {}", harmless(what))) }
    }

    fn warn(&self, what: &str) {
        let line = format!("worker-pool: {}", harmless(what));
        if self.quiet { tracing::debug!("{what}") } else { self.line(&journal::warning(&line)) }
    }

    /// Returns the callback for the library's reports of faults, and of their ends.
    pub(super) fn notifier(self: &Arc<Self>) -> impl Fn(&str) + Send + Sync + use<> {
        let console = Arc::clone(self);
        move |what| console.warn(what)
    }

    /// Prints to stderr, overwriting the line of the progress bar. The bar is redrawn below.
    ///
    /// Does not lock the progress bar, because the thread that prints job output holds that lock while stdout is blocked.
    pub(super) fn line(&self, text: &str) {
        let over_bar = if self.bar_shown.load(Ordering::Relaxed) { "\r\x1b[2K" } else { "" };
        match self.thread.get() {
            Some(thread) => thread.put(format!("{over_bar}{text}")),
            None => drop(stdio::stderr().write_all(format!("{over_bar}{text}\n").as_bytes())),
        }
    }
}
