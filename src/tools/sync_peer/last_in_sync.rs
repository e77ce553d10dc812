//! Records when each peer was last in sync, so that `ls --remote` can list the files of a peer that is offline.
//!
//! Each line of `.sync/in-sync` has the id of a peer, and the number of events that the log had at that time.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;

use super::home::Home;
use crate::merge::DeviceId;

pub(super) struct LastInSync {
    path: PathBuf,
    events: BTreeMap<DeviceId, usize>,
}

impl LastInSync {
    /// Reads the file, and skips damaged lines.
    pub(super) fn read(home: &Home) -> Self {
        let path = home.root.join(".sync/in-sync");
        let parse = |line: &str| {
            let (peer, events) = line.split_once(' ')?;
            Some((peer.parse().ok()?, events.parse().ok()?))
        };
        Self { events: fs::read_to_string(&path).unwrap_or_default().lines().filter_map(parse).collect(), path }
    }

    /// Returns the number of events that the log had when `peer` was last in sync.
    pub(super) fn events(&self, peer: DeviceId) -> Option<usize> {
        self.events.get(&peer).copied()
    }

    /// Records that `peers` are in sync with a log of `events` events.
    pub(super) fn record(&mut self, peers: impl Iterator<Item = DeviceId>, events: usize) {
        if peers.filter(|peer| self.events.insert(*peer, events) != Some(events)).count() == 0 {
            return;
        }
        // This follows every change, so it must be cheap: overwrite the file in place, and do not flush it. An older record does no harm.
        let text: String = self.events.iter().map(|(peer, events)| format!("{peer} {events:020}\n")).collect();
        let file = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&self.path);
        let written =
            file.and_then(|file| file.write_all_at(text.as_bytes(), 0).and_then(|()| file.set_len(text.len() as u64)));
        if let Err(error) = written {
            tracing::debug!("cannot write {}: {error}", self.path.display());
        }
    }
}
