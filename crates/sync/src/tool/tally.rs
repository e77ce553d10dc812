//! The last line of `sync-peer once` on a terminal.

use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard};

use netbelt_base::helpers::counted;
use netbelt_os::lock::Mutex;

use crate::engine::Notice;
use crate::merge::{Batch, RelPath};
use crate::peer::engine_thread::Event;

/// Counts on the thread of the engine. Clones share the counts.
#[derive(Clone, Default)]
pub(super) struct Tally(Arc<Mutex<Counts>>);

#[derive(Default)]
struct Counts {
    /// `Notice::Sent` would miss the changes that an earlier command has logged, which are all files for a new peer.
    sent: BTreeSet<RelPath>,
    received: u64,
    conflicts: u64,
}

impl Tally {
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock()
    }

    pub(super) fn count(&self, event: &Event<'_>) {
        match event {
            Event::Pushed(text) => {
                let events = Batch::read(text).into_iter().flat_map(|batch| batch.events);
                self.counts().sent.extend(events.map(|event| event.change.path));
            }
            Event::Notice(Notice::Received { .. }) => self.counts().received += 1,
            Event::Notice(Notice::Conflict { .. }) => self.counts().conflicts += 1,
            _ => {}
        }
    }

    pub(super) fn line(&self, peer: &str) -> String {
        let Counts { sent, received, conflicts } = &*self.counts();
        let parts = [
            (!sent.is_empty()).then(|| format!("{} sent", sent.len())),
            (*received > 0).then(|| format!("{received} received")),
            (*conflicts > 0).then(|| counted(*conflicts, "conflict")),
        ];
        let parts: Vec<_> = parts.into_iter().flatten().collect();
        format!("in sync with {peer}: {}", if parts.is_empty() { "no changes".to_owned() } else { parts.join(", ") })
    }
}
