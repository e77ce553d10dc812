//! Before a node rolls back writes, this module saves them in a file. The node truncates its replication log only when that file is
//! durable. The file I/O runs on a separate thread.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use netbelt_base::threads;
use netbelt_protocols::replica::{Command, Event, Position, Rejected, Replica};
use tokio::sync::{mpsc, watch};

use super::report::Reporter;
use crate::net::driver::Handle;
use crate::replica::api::rejected::{RejectedFiles, Saved};

/// Delay before `replica-node` tries again to save the writes that it must roll back, after a disk error.
const SAVE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Saves the writes that the node is about to roll back.
pub(super) struct Saver {
    pub(super) files: RejectedFiles,
    pub(super) handle: Handle<Replica>,
    pub(super) reporter: Reporter,
    /// The current error message while saving fails, otherwise `None`.
    pub(super) save_error: watch::Sender<Option<String>>,
}

#[derive(Debug)]
enum Task {
    Save(Arc<Rejected>),
    /// Keep the file of saved writes permanently, because the rollback has happened. The value is the position at which the log was
    /// truncated. It is `None` if a full copy of the leader's data replaced the log.
    Keep(Option<Position>),
}

impl Task {
    fn of(event: Event) -> Option<Self> {
        match event {
            Event::Rejected(rejected) => Some(Self::Save(Arc::new(rejected))),
            Event::Cut { fork, .. } => Some(Self::Keep(Some(fork))),
            Event::Resync { done: true, .. } => Some(Self::Keep(None)),
            Event::Answered { .. }
            | Event::RoleChanged { .. }
            | Event::InSync { .. }
            | Event::Resync { done: false, .. }
            | Event::Differs { .. }
            | Event::PeerDown { .. }
            | Event::PeerUp { .. } => None,
        }
    }
}

impl Saver {
    /// Handles events until the channel is closed.
    pub(super) async fn run(self, mut events: mpsc::UnboundedReceiver<Event>) {
        // Writes that are saved in a file, but not yet truncated from the log.
        let mut saved: Option<Arc<Saved>> = None;
        while let Some(event) = events.recv().await {
            let Some(mut task) = Task::of(event) else { continue };
            // Retry until the task succeeds. A new task that arrives meanwhile replaces this one, because it means that the leader changed.
            while let Err(error) = self.attempt(&task, &mut saved).await {
                self.report_error(&error);
                tokio::select! {
                    () = tokio::time::sleep(SAVE_RETRY_INTERVAL) => {}
                    later = events.recv() => match later.map(Task::of) {
                        None => return,
                        Some(None) => {}
                        Some(Some(later)) => task = later,
                    },
                }
            }
            self.save_error.send_replace(None);
        }
    }

    async fn attempt(&self, task: &Task, saved: &mut Option<Arc<Saved>>) -> io::Result<()> {
        let files = self.files.clone();
        match task {
            Task::Save(rejected) => {
                if let Some(obsolete) = saved.clone() {
                    let files = files.clone();
                    threads::blocking("rejected", move || files.discard(&obsolete)).await?;
                    *saved = None;
                }
                let what = Arc::clone(rejected);
                let done = threads::blocking("rejected", move || files.save(&what)).await?;
                let fork = done.fork;
                self.reporter.rejected(rejected, &done.file);
                *saved = Some(Arc::new(done));
                let _ = self.handle.request(Command::Saved { fork }).await; // fails only if the driver has stopped
            }
            Task::Keep(fork) => {
                let is_it = |saved: &Arc<Saved>| fork.is_none_or(|fork| saved.fork == fork);
                let Some(cut) = saved.clone().filter(is_it) else { return Ok(()) };
                threads::blocking("rejected", move || files.keep(&cut)).await?;
                *saved = None;
            }
        }
        Ok(())
    }

    fn report_error(&self, error: &io::Error) {
        let why = format!(
            "cannot save the writes that the leader does not have: {error}. The node retries, and rolls back nothing until then"
        );
        let is_news = self.save_error.borrow().as_ref() != Some(&why);
        if is_news {
            self.reporter.not_saved(&why);
            self.save_error.send_replace(Some(why));
        }
    }
}
