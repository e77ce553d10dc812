//! What a running backup shows to `status`, `top` and `wait`.

use std::collections::{BTreeSet, VecDeque};

use serde_json::{Value, json};

use crate::engine::Notice;
use crate::merge::{DeviceId, RelPath};
use crate::peer::paths::put_path;
use crate::peer::status::{Amount, SyncStatus, held_deletions};

const MAX_NOTICES: usize = 1000;

pub(super) struct Board {
    /// Set while the last attempt has reached the backup.
    pub(super) backup: Option<DeviceId>,
    /// The error of the last attempt.
    pub(super) failure: Option<String>,
    pub(super) files: usize,
    pub(super) left: Amount,
    /// What the last run lacks, as objects with a path and a reason.
    skipped: Vec<Value>,
    notices: VecDeque<Notice>,
    /// The number of notices so far.
    count: u64,
    describe: fn(&Notice) -> Value,
}

impl Board {
    pub(super) fn new(describe: fn(&Notice) -> Value) -> Self {
        Self {
            backup: None,
            failure: None,
            files: 0,
            left: Amount::default(),
            skipped: Vec::new(),
            notices: VecDeque::new(),
            count: 0,
            describe,
        }
    }

    pub(super) fn push(&mut self, notice: Notice) {
        if self.notices.len() == MAX_NOTICES {
            self.notices.pop_front();
        }
        self.notices.push_back(notice);
        self.count += 1;
    }

    pub(super) fn set_skipped(&mut self, skipped: &[(RelPath, String)], held: Option<usize>) {
        self.skipped = skipped.iter().map(|(path, why)| with_reason(path, why)).collect();
        self.skipped.extend(held.map(held_deletions));
    }

    /// `is_idle` is true if no change waits for a run.
    pub(super) fn status(&self, is_idle: bool, unwatched: &BTreeSet<RelPath>) -> SyncStatus {
        let mut status = SyncStatus {
            settled: is_idle,
            skipped: self.skipped.clone(),
            left: self.left,
            unwatched: unwatched.iter().map(ToString::to_string).collect(),
            waiting: self.failure.iter().map(|why| with_reason(&RelPath::root(), why)).collect(),
            ..SyncStatus::of_this_release()
        };
        if let Some(backup) = self.backup {
            status.peers.insert(backup.to_string(), is_idle && self.skipped.is_empty());
            if is_idle && !self.skipped.is_empty() {
                status.lacking.insert(backup.to_string());
            }
        }
        status
    }

    /// Adds to `status` what `top` shows, with the notices whose number is above `after`.
    pub(super) fn for_top(&self, status: &SyncStatus, after: u64) -> Value {
        let new = usize::try_from(self.count.saturating_sub(after)).unwrap_or(usize::MAX);
        let notices = self.notices.iter().skip(self.notices.len().saturating_sub(new));
        let mut view = json!(status);
        view["files"] = self.files.into();
        view["told"] = notices.map(self.describe).collect();
        view["count"] = self.count.into();
        view
    }
}

fn with_reason(path: &RelPath, why: &str) -> Value {
    let mut object = json!({});
    put_path(&mut object, "path", path);
    object["why"] = why.into();
    object
}
