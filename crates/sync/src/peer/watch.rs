//! The thread that watches the directory for changes.

use std::collections::BTreeSet;
use std::io;
use std::sync::mpsc::Sender;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use tokio::time::Instant;

use super::clock::wall_time;
use super::engine_thread::Input;
use super::rules_channel::RulesReceiver;
use crate::folder::{Change, Disk, IgnoreRules, Store, Watcher};
use crate::merge::RelPath;

/// Interval between attempts to get the watches that the system has refused.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// After this many reads within `FLOOD_PAUSE`, the thread pauses, so that the kernel merges the events of a busy writer.
const FLOOD_READS: u32 = 20;
const FLOOD_PAUSE: Duration = Duration::from_millis(10);

/// Reports changes until the engine stops. If nothing can be watched, lets the engine poll the whole directory.
pub(super) fn watch(disk: &Disk, new_rules: &RulesReceiver, to_engine: &Sender<Input>) {
    let Some(mut rules) = new_rules.first() else { return };
    let mut last_warning = None;
    while let Err(error) = watch_until_it_fails(disk, &mut rules, new_rules, to_engine) {
        let why = error.to_string();
        if last_warning.as_ref() != Some(&why) {
            tracing::warn!("the directory cannot be watched, so it is scanned at intervals: {why}");
            last_warning = Some(why);
        }
        if to_engine.send(Input::Unwatched(BTreeSet::from([RelPath::root()]))).is_err() {
            return;
        }
        std::thread::park_timeout(RETRY_INTERVAL);
    }
}

fn watch_until_it_fails(
    disk: &Disk,
    rules: &mut IgnoreRules,
    new_rules: &RulesReceiver,
    to_engine: &Sender<Input>,
) -> io::Result<()> {
    Store::make(disk)?;
    if let Some(latest) = new_rules.latest() {
        *rules = latest;
    }
    let mut watcher = Watcher::new(disk, |path| rules.is_ignored(path, true))?;
    // A full scan finds the changes from before the watches existed.
    let mut changes = BTreeSet::from([Change::Rules, Change::Tree(RelPath::root())]);
    let mut unwatched = None;
    let mut tried_at = Instant::now();
    let mut burst = (Instant::now(), 0);
    loop {
        if let Some(warning) = watcher.warning() {
            tracing::warn!("{warning}");
        }
        let is_new = unwatched.as_ref() != Some(watcher.unwatched());
        let news = is_new.then(|| Input::Unwatched(unwatched.insert(watcher.unwatched().clone()).clone()));
        let mut inputs = [Input::Changed(changes.into_iter().collect(), wall_time())].into_iter().chain(news);
        if inputs.any(|input| to_engine.send(input).is_err()) {
            return Ok(());
        }
        burst = if burst.0.elapsed() < FLOOD_PAUSE { (burst.0, burst.1 + 1) } else { (Instant::now(), 0) };
        if burst.1 >= FLOOD_READS {
            std::thread::park_timeout(FLOOD_PAUSE);
        }
        let timeout = if watcher.is_complete() { None } else { Timespec::try_from(RETRY_INTERVAL).ok() };
        let mut ready = [PollFd::new(&watcher, PollFlags::IN), PollFd::new(new_rules.bell(), PollFlags::IN)];
        match poll(&mut ready, timeout.as_ref()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let has_new_rules =
            !ready[1].revents().is_empty() && new_rules.latest().map(|latest| *rules = latest).is_some();
        let is_ignored = |path: &RelPath| rules.is_ignored(path, true);
        changes = watcher.changes(disk, is_ignored)?;
        if has_new_rules || (!watcher.is_complete() && tried_at.elapsed() >= RETRY_INTERVAL) {
            changes.extend(watcher.rewatch(disk, is_ignored)?);
            tried_at = Instant::now();
        }
    }
}
