//! The thread that watches the source.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use netbelt_base::threads;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::Instant;
use tracing::Span;

use super::relevance::{Named, Rules, Selection};
use super::schedule::{Changes, RESCAN_INTERVAL};
use crate::folder::{Disk, Watcher};
use crate::merge::RelPath;

/// Interval between attempts to get the watches that the system has refused.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The pause before reading events, in which the kernel merges those of a busy writer.
const GATHERING: Duration = Duration::from_millis(50);
/// Maximum number of reads that make one batch.
const MAX_READS: usize = 16;

pub(super) struct Report {
    pub(super) changes: Changes,
    /// The trees that only a run can check.
    pub(super) unwatched: BTreeSet<RelPath>,
    pub(super) warning: Option<String>,
}

pub(super) struct Watch {
    pub(super) source: PathBuf,
    pub(super) pinned: Vec<String>,
    /// The backup, if it lies in the source.
    pub(super) target: Option<RelPath>,
}

impl Watch {
    /// The first report says that the watches exist. The thread ends soon after the receiver is dropped.
    pub(super) fn start(self) -> io::Result<UnboundedReceiver<Report>> {
        let (reports, receiver) = unbounded_channel();
        let span = Span::current();
        threads::spawn("watcher", move || span.in_scope(|| self.keep_watching(&reports)))?;
        Ok(receiver)
    }

    fn keep_watching(&self, reports: &UnboundedSender<Report>) {
        while let Err(error) = self.watch(reports) {
            let warning = Some(format!("the directory cannot be watched, so it is scanned at intervals: {error}"));
            let report = Report { changes: Changes::default(), unwatched: [RelPath::root()].into(), warning };
            if reports.send(report).is_err() {
                return;
            }
            std::thread::park_timeout(RETRY_INTERVAL);
        }
    }

    fn watch(&self, reports: &UnboundedSender<Report>) -> io::Result<()> {
        // Without the cache of the link, whose writes must not wake this thread.
        let disk = Disk::open_source(&self.source, None)?;
        let current_rules = || Rules::new(&disk, &self.pinned, self.target.as_ref());
        let mut watcher = {
            let rules = current_rules();
            Watcher::new(&disk, |path| rules.ignores_directory(path))?
        };
        let mut named = Named::default();
        let mut reviewed_at = Instant::now();
        let mut reported_unwatched = None;
        // A full run finds the changes from before the watches existed.
        let mut changes = Changes::all();
        while !reports.is_closed() {
            let unwatched = watcher.unwatched().clone();
            if !changes.is_empty() || reported_unwatched.as_ref() != Some(&unwatched) {
                reported_unwatched = Some(unwatched.clone());
                let warning = watcher.warning().map(str::to_owned);
                let _ = reports.send(Report { changes, unwatched, warning }); // the loop ends if this fails
            }
            if is_readable(&watcher, RETRY_INTERVAL)? {
                std::thread::park_timeout(GATHERING);
            }
            let rules = current_rules();
            let mut batch = BTreeSet::new();
            for _ in 0..MAX_READS {
                batch.extend(watcher.changes(&disk, |path| rules.ignores_directory(path))?);
                if !is_readable(&watcher, Duration::ZERO)? {
                    break;
                }
            }
            // The events may be younger than the levels that were read for them.
            let rules = current_rules();
            let Selection { changes: selected, has_new_rules } = rules.select(batch, &mut named);
            changes = selected;
            // The rules outside the watched directories change without an event.
            let review_interval = if watcher.is_complete() { RESCAN_INTERVAL } else { RETRY_INTERVAL };
            if has_new_rules || reviewed_at.elapsed() >= review_interval {
                changes.is_all |= !watcher.rewatch(&disk, |path| rules.ignores_directory(path))?.is_empty();
                reviewed_at = Instant::now();
            }
        }
        Ok(())
    }
}

fn is_readable(watcher: &Watcher, limit: Duration) -> io::Result<bool> {
    let limit = Timespec::try_from(limit).map_err(io::Error::other)?;
    match poll(&mut [PollFd::new(watcher, PollFlags::IN)], Some(&limit)) {
        Ok(count) => Ok(count > 0),
        Err(Errno::INTR) => Ok(false),
        Err(error) => Err(error.into()),
    }
}
