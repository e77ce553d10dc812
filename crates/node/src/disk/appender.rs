//! Appends frames to a log file (a segment). Each frame takes one write and one `fdatasync`, with direct I/O where possible.
//!
//! Direct I/O saves the kernel's search for dirty pages. With three nodes on one host, it roughly halves the time to make a frame of 16 KiB
//! durable, and saves 10% for a frame of 320 bytes. Direct I/O writes only whole blocks, from aligned memory. The appender therefore keeps
//! the last partial block and rewrites it with the next frame, as the page cache would. If the file system has no direct I/O, like some
//! in-memory and network file systems, the appender uses the page cache.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use super::error::Error;
use super::segment::{BLOCK, Segment, open_direct, write_zeros};

/// Appends to one log file.
#[derive(Debug)]
pub(super) struct Appender {
    /// The log file opened for direct I/O, or `None` if the file system does not support direct I/O.
    direct: Option<File>,
    blocks: Blocks,
    /// Number of bytes at the start of `blocks` that are already on the disk.
    durable_bytes: usize,
}

impl Appender {
    /// Creates an appender that continues at `offset` of `segment`.
    pub(super) fn new(segment: &Segment, offset: u64) -> Result<Appender, Error> {
        let mut direct = open_direct(&segment.path, segment.size).map_err(Error::io("open", &segment.path))?;
        let durable_bytes = (offset % BLOCK as u64) as usize;
        let mut blocks = Blocks::default();
        let block = blocks.first(BLOCK);
        let read = segment.file.read_exact_at(&mut block[..durable_bytes], offset - durable_bytes as u64);
        read.map_err(Error::io("read", &segment.path))?;
        // Some file systems accept `O_DIRECT` on open but then reject writes. To detect them, write back the block that was just read.
        if let Some(file) = &direct
            && durable_bytes > 0
        {
            match file.write_all_at(block, offset - durable_bytes as u64) {
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => direct = None,
                written => written.map_err(Error::io("write to", &segment.path))?,
            }
        }
        Ok(Appender { direct, blocks, durable_bytes })
    }

    #[cfg(test)]
    pub(super) const fn is_direct(&self) -> bool {
        self.direct.is_some()
    }

    /// Writes `bytes` durably at `offset`, which must be where the previous append ended, and after them at least this many `zeros`.
    pub(super) fn append(&mut self, segment: &Segment, bytes: &[u8], offset: u64, zeros: u64) -> Result<(), Error> {
        let Some(file) = &self.direct else {
            let end = offset + bytes.len() as u64;
            write_zeros(&segment.file, end, end + zeros, || ()).map_err(Error::io("write to", &segment.path))?;
            return segment.write_durably(bytes, offset);
        };
        let end = self.durable_bytes + bytes.len();
        let blocks = self.blocks.first((end + zeros as usize).next_multiple_of(BLOCK));
        blocks[self.durable_bytes..end].copy_from_slice(bytes);
        blocks[end..].fill(0); // unused space in the log file must stay zero
        let written = file.write_all_at(blocks, offset - self.durable_bytes as u64);
        written.map_err(Error::io("write to", &segment.path))?;
        file.sync_data().map_err(Error::io("make durable", &segment.path))?;
        self.durable_bytes = end % BLOCK;
        blocks.copy_within(end - self.durable_bytes..end, 0);
        Ok(())
    }
}

/// A buffer aligned to [`BLOCK`].
#[derive(Debug, Default)]
struct Blocks(Vec<u8>);

impl Blocks {
    /// Returns the first `len` bytes of the buffer. Grows the buffer if necessary, which is rare and preserves only the first block.
    fn first(&mut self, len: usize) -> &mut [u8] {
        if self.0.len() < len + BLOCK {
            let mut grown = vec![0; (len + BLOCK).next_power_of_two()];
            let old = self.0.as_ptr().align_offset(BLOCK);
            let new = grown.as_ptr().align_offset(BLOCK);
            if let Some(block) = self.0.get(old..old + BLOCK) {
                grown[new..new + BLOCK].copy_from_slice(block);
            }
            self.0 = grown;
        }
        let start = self.0.as_ptr().align_offset(BLOCK);
        &mut self.0[start..start + len]
    }
}
