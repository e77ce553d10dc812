//! A ring buffer of the latest notifications from the synchronisation engine, which `sync-peer top` displays.

use std::collections::VecDeque;

use crate::sync::Notice;

const MAX_NOTICES: usize = 1000;

#[derive(Default)]
pub(super) struct RecentNotices {
    notices: VecDeque<Notice>,
    /// Number of older notices that have been removed from the buffer.
    dropped_count: u64,
}

impl RecentNotices {
    pub(super) fn push(&mut self, notice: Notice) {
        if self.notices.len() == MAX_NOTICES {
            self.notices.pop_front();
            self.dropped_count += 1;
        }
        self.notices.push_back(notice);
    }

    /// Returns the total number of notices, including the dropped ones.
    pub(super) fn count(&self) -> u64 {
        self.dropped_count + self.notices.len() as u64
    }

    /// Returns the buffered notices whose sequence number (from 1) is above `count`.
    pub(super) fn after(&self, count: u64) -> impl Iterator<Item = &Notice> {
        self.notices.iter().skip(usize::try_from(count.saturating_sub(self.dropped_count)).unwrap_or(usize::MAX))
    }
}
