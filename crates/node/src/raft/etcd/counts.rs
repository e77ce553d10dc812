//! Remembers how many keys follow recent pages. Each page has the count of its whole range, so paging would otherwise take quadratic time.

use std::collections::VecDeque;
use std::sync::MutexGuard;

use bytes::Bytes;
use netbelt_os::lock::Mutex;
use netbelt_protocols::kv::Changes;
use netbelt_protocols::kv::txn::Span;
use netbelt_wire::defaults::MAX_KEY_BYTES;

use crate::http::grpc::status::Status;
use crate::raft::api::StoreApi;

const MAX_COUNTS: usize = 64;
/// Fewer keys are counted again.
const MIN_KEYS: u64 = 256;
/// A count is dropped if more changes than this have followed it.
const MAX_CHANGES: usize = 64 << 10;

/// The number of keys in a span at one version.
pub(super) struct Count {
    pub(super) span: Span,
    pub(super) version: u64,
    pub(super) keys: u64,
}

impl Count {
    /// Returns the number at `version`, if it follows from the history.
    pub(super) async fn at(self, node: &StoreApi, version: u64) -> Result<Option<u64>, Status> {
        if version <= self.version {
            return Ok((version == self.version).then_some(self.keys));
        }
        Ok(node.machine.inspect(move |machine| self.advance(machine.changes(), version)).await?)
    }

    fn advance(&self, changes: &Changes, version: u64) -> Option<u64> {
        let mut steps = changes.steps_after(self.version).ok()?.take_while(|step| step.version() <= version);
        let mut keys = self.keys;
        for step in steps.by_ref().take(MAX_CHANGES).filter(|step| self.span.contains(step.key())) {
            keys = keys + u64::from(step.is_creation()) - u64::from(step.is_deletion());
        }
        steps.next().is_none().then_some(keys)
    }
}

#[derive(Default)]
pub(super) struct Counts(Mutex<VecDeque<Count>>);

impl Counts {
    pub(super) fn keep(&self, mut count: Count) {
        if let Span::Between(_, end) = &mut count.span {
            if end.len() > MAX_KEY_BYTES {
                return;
            }
            *end = Bytes::copy_from_slice(end); // a slice would keep its whole request in memory
        }
        if count.keys >= MIN_KEYS {
            let mut counts = self.counts();
            counts.truncate(MAX_COUNTS - 1);
            counts.push_front(count);
        }
    }

    pub(super) fn take(&self, span: &Span) -> Option<Count> {
        let mut counts = self.counts();
        let index = counts.iter().position(|count| count.span == *span)?;
        counts.remove(index)
    }

    fn counts(&self) -> MutexGuard<'_, VecDeque<Count>> {
        self.0.lock()
    }
}
