//! Hashes the second half of a large file in another thread.
//!
//! The thread starts in the middle of a chunk, so its first chunks are wrong. But a chunk depends only on the bytes from its start. From
//! the first boundary that both halves have in common, all chunks are therefore right.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::thread::Builder;

use netbelt_os::lock::Mutex;

use super::chunk::Hasher;
use crate::merge::ChunkId;

/// The offset, id and length of chunks.
pub(super) type Chunks = Vec<(u64, ChunkId, u32)>;

#[derive(Debug)]
pub(super) struct SecondHalf {
    pub(super) start: u64,
    /// The thread stops when this is dropped.
    interest: Arc<()>,
    result: Mutex<Receiver<Chunks>>,
}

impl SecondHalf {
    pub(super) fn begin(file: File, size: u64) -> Option<Self> {
        let start = size / 2;
        let interest = Arc::new(());
        let (sender, result) = channel();
        let owner = Arc::downgrade(&interest);
        let hash = move || {
            let mut hasher = Hasher::new(size);
            let mut buffer = vec![0; 256 << 10];
            while owner.strong_count() > 0
                && let Ok(read @ 1..) = file.read_at(&mut buffer, start + hasher.offset())
            {
                hasher.update(&buffer[..read]);
            }
            let manifest = hasher.into_chunks();
            let chunks = manifest.ranges().take_while(|(_, at)| start + at.end <= size);
            let _ =
                sender.send(chunks.map(|(chunk, at)| (start + at.start, chunk, (at.end - at.start) as u32)).collect());
        };
        Builder::new().name("hasher".to_owned()).spawn(hash).ok()?;
        Some(Self { start, interest, result: Mutex::new(result) })
    }

    #[cfg(test)]
    pub(super) fn is_running(&self) -> bool {
        Arc::weak_count(&self.interest) > 0
    }

    /// Stops the thread, and returns the chunks that it has found.
    pub(super) fn end(self) -> Chunks {
        drop(self.interest);
        self.result.into_inner().recv().unwrap_or_default()
    }
}
