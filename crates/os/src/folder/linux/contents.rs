//! Holes, and copies within the kernel.

use std::fs::File;
use std::io;
use std::ops::Range;

use rustix::fs::{self, SeekFrom};
use rustix::io::Errno;

/// The block size for reflinks. File systems can share only whole blocks between files.
const BLOCK: u64 = 4096;

pub(crate) fn next_data(file: &File, offset: u64) -> io::Result<Option<Range<u64>>> {
    let start = match fs::seek(file, SeekFrom::Data(offset)) {
        Ok(start) => start,
        Err(Errno::NXIO) => return Ok(None),
        // The file system does not support holes.
        Err(Errno::INVAL | Errno::OPNOTSUPP) => {
            let len = file.metadata()?.len();
            return Ok((offset < len).then_some(offset..len));
        }
        Err(error) => return Err(error.into()),
    };
    Ok(Some(start..fs::seek(file, SeekFrom::Hole(start))?))
}

pub(crate) fn copy_range(from: &File, range: Range<u64>, to: &File, offset: u64) -> io::Result<u64> {
    let mut read = range.start;
    let mut write = offset;
    while read < range.end {
        // The file system can share only whole blocks between two files (reflinks), so first copy up to the next block boundary.
        let left = range.end - read;
        let step = if read % BLOCK == write % BLOCK && left > BLOCK && !read.is_multiple_of(BLOCK) {
            BLOCK - read % BLOCK
        } else {
            left
        };
        let step = usize::try_from(step).unwrap_or(usize::MAX);
        match fs::copy_file_range(from, Some(&mut read), to, Some(&mut write), step) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(_) | Err(Errno::INTR) => {}
            Err(Errno::XDEV | Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP | Errno::PERM) => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(read - range.start)
}
