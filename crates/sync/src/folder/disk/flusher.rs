//! Flushes files in a background thread, so that a later `fsync` is fast.

use std::fs::File;
use std::sync::OnceLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::Builder;

use netbelt_os::folder::{flush_and_evict, reopen};

/// A handle for the background thread, which starts when the first file is flushed.
#[derive(Debug, Default)]
pub(super) struct Flusher(OnceLock<Option<SyncSender<File>>>);

impl Flusher {
    /// Queues a file for flushing. Does nothing if another file is already waiting.
    pub(super) fn begin(&self, file: &File) {
        let start = || {
            let (sender, receiver) = sync_channel::<File>(1);
            // Without the eviction, a large download would push the user's files out of the cache, and need fresh pages for every write.
            let write = move || {
                for file in receiver {
                    let _ = flush_and_evict(&file);
                }
            };
            Builder::new().name("flusher".to_owned()).spawn(write).ok().map(|_| sender)
        };
        // Reopen the file, because Linux reports a write error only once per open file. With a shared handle, the background thread could
        // consume the error, and the caller's `fsync` would miss it.
        if let Some(file) = reopen(file)
            && let Some(sender) = self.0.get_or_init(start)
        {
            let _ = sender.try_send(file);
        }
    }
}
