//! What one clean-up leaves for the next, in `.sync/cleaned`. Without these notes, it only does more work.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::scratch;
use super::warning::Warning;
use crate::folder::FileSystem;
use crate::merge::WallTime;

const FILE: &str = "cleaned";
const HOUR: i64 = 3600 * 1_000_000_000;
/// Continuous runs measure the store again after this many nanoseconds for each of its files.
const PAUSE_FOR_FILE: i64 = 1_000_000;

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Notes {
    /// The last decision in the records when the last collection ended, or 0 if there was none.
    pub(super) collected: Option<u64>,
    /// The size of the packs when they last had no dead page.
    pub(super) live_bytes: u64,
    measured_at: WallTime,
    measured_files: usize,
    warned_at: BTreeMap<Warning, WallTime>,
}

impl Notes {
    pub(super) fn read(disk: &impl FileSystem) -> Self {
        scratch::read(disk, FILE).and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
    }

    pub(super) fn write(&self, disk: &impl FileSystem) {
        scratch::write(disk, FILE, serde_json::to_vec(self).expect("the notes are JSON"));
    }

    /// Returns false if a continuous run must not spend time on the size of the store yet.
    pub(super) fn may_measure(&self, now: WallTime) -> bool {
        let pause = (self.measured_files as i64).saturating_mul(PAUSE_FOR_FILE).min(HOUR);
        !is_within(self.measured_at, pause, now)
    }

    pub(super) const fn on_measured(&mut self, now: WallTime, files: usize) {
        self.measured_at = now;
        self.measured_files = files;
    }

    /// Returns true at most once an hour, for the warnings of continuous runs.
    pub(super) fn may_warn(&mut self, warning: Warning, now: WallTime) -> bool {
        let is_due = self.warned_at.get(&warning).is_none_or(|last| !is_within(*last, HOUR, now));
        if is_due {
            self.warned_at.insert(warning, now);
        }
        is_due
    }
}

/// A clock that has gone back ends the interval.
fn is_within(start: WallTime, nanos: i64, now: WallTime) -> bool {
    (0..nanos).contains(&now.0.saturating_sub(start.0))
}
