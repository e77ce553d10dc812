//! The chunks of a file that is still being written.

use std::io;

use crate::folder::chunk::Hasher;
use crate::folder::file_system::FileSystem;
use crate::folder::manifest::Manifest;

const BUFFER_BYTES: u64 = 1 << 20;

/// Returns the complete chunks of `file`, taken as the start of a content of `size` bytes.
pub(crate) fn hash_prefix<F: FileSystem>(disk: &F, file: &F::File, size: u64) -> io::Result<Manifest> {
    let end = disk.stat_file(file)?.size.min(size);
    let mut hasher = Hasher::new(size);
    let mut buffer = vec![0; end.min(BUFFER_BYTES) as usize];
    while hasher.offset() < end {
        let data = disk.next_data(file, hasher.offset())?.unwrap_or(end..end);
        hasher.zeros(data.start.min(end).saturating_sub(hasher.offset()));
        let len = data.end.min(end).saturating_sub(hasher.offset()).min(BUFFER_BYTES) as usize;
        let read = disk.read_at(file, &mut buffer[..len], hasher.offset())?;
        if read == 0 {
            break;
        }
        hasher.update(&buffer[..read]);
    }
    Ok(hasher.into_chunks())
}
