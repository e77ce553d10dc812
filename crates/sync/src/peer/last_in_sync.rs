//! Records when each peer was last in sync, so that the files of an offline peer can be listed.
//!
//! Each line of `.sync/in-sync` has the id of a peer, and the number of events that the log had at that time.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;

use super::home::Home;
use crate::merge::DeviceId;

fn path(home: &Home) -> PathBuf {
    home.file("in-sync")
}

/// Returns, for each peer, the number of events that the log had when the peer was last in sync. Skips damaged lines.
pub(super) fn read(home: &Home) -> BTreeMap<DeviceId, usize> {
    let parse = |line: &str| {
        let (peer, events) = line.split_once(' ')?;
        Some((peer.parse().ok()?, events.parse().ok()?))
    };
    fs::read_to_string(path(home)).unwrap_or_default().lines().filter_map(parse).collect()
}

/// Keeps the file up to date. A failure is no reason to stop the synchronisation, because an older record does no harm.
pub(super) struct LastInSync {
    /// Stays open, so that a record does not create the file again while the user removes the directory.
    file: Option<File>,
    events: BTreeMap<DeviceId, usize>,
}

impl LastInSync {
    pub(super) fn open(home: &Home) -> Self {
        let file = netbelt_os::folder::open_or_create(&path(home), OpenOptions::new().write(true).mode(0o600));
        Self { file: file.inspect_err(log_failure).ok(), events: read(home) }
    }

    /// Records that `peers` are in sync with a log of `events` events.
    pub(super) fn record(&mut self, peers: impl Iterator<Item = DeviceId>, events: usize) {
        let changed = peers.filter(|peer| self.events.insert(*peer, events) != Some(events)).count();
        if changed == 0 {
            return;
        }
        let Some(file) = self.file.as_ref() else { return };
        // This follows every change, so it must be cheap: overwrite the file in place, and do not flush it.
        let text: String = self.events.iter().map(|(peer, events)| format!("{peer} {events:020}\n")).collect();
        if let Err(error) = file.write_all_at(text.as_bytes(), 0).and_then(|()| file.set_len(text.len() as u64)) {
            log_failure(&error);
        }
    }
}

fn log_failure(error: &io::Error) {
    tracing::debug!("cannot write .sync/in-sync: {error}");
}
