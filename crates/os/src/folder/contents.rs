//! Copies and flushes the contents of files.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsFd;

use rustix::fs;

#[cfg(target_os = "linux")]
use super::linux;

/// Returns the next range at or after `offset` that is not a hole.
pub fn next_data(file: &File, offset: u64) -> io::Result<Option<Range<u64>>> {
    return_on_linux!(linux::contents::next_data(file, offset));
    // APFS has reported holes where a file has data (github.com/coreutils/coreutils/pull/68).
    let len = file.metadata()?.len();
    Ok((offset < len).then_some(offset..len))
}

/// Returns the number of bytes that the kernel has copied. The caller must copy the rest.
pub fn copy_range(from: &File, range: Range<u64>, to: &File, offset: u64) -> io::Result<u64> {
    return_on_linux!(linux::contents::copy_range(from, range, to, offset));
    Ok(0)
}

/// Turns the empty file `to` into a reflink copy.
pub fn share(from: &File, to: &File) -> io::Result<()> {
    return_on_linux!(Ok(fs::ioctl_ficlone(to, from)?));
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns a handle that has its own record of write errors, unlike a duplicate.
pub fn reopen(file: &File) -> Option<File> {
    return_with_proc!(File::open(linux::entries::path_of(file)).ok());
    None
}

/// Flushes a file and, if possible, drops it from the cache.
pub fn flush_and_evict(file: &File) -> io::Result<()> {
    file.sync_data()?;
    return_on_linux!(Ok(fs::fadvise(file, 0, None, fs::Advice::DontNeed)?));
    Ok(())
}

/// Returns true if the file becomes durable with the next full flush of any file on its device. Apple's `fcntl(2)` promises that for
/// `fsync`, which is much faster than `F_FULLFSYNC`. Does nothing on Linux, which has no such step.
pub fn send_to_device(file: &File) -> io::Result<bool> {
    return_on_linux!(Ok(false));
    rustix::io::retry_on_intr(|| fs::fsync(file))?;
    Ok(true)
}

/// Returns true if [`flush_all`] reaches the disk.
pub fn can_flush_all(directory: impl AsFd) -> bool {
    return_on_linux!(linux::file_systems::reaches_disk(directory));
    false
}

/// Returns true if each change sets a ctime from this machine's clock.
pub fn has_local_ctimes(directory: impl AsFd) -> bool {
    return_on_linux!(linux::file_systems::has_local_ctimes(directory));
    false
}

/// Flushes the whole file system. The portable `sync` cannot do that, because it may return early and reports no errors.
pub fn flush_all(directory: impl AsFd) -> io::Result<()> {
    return_on_linux!(linux::file_systems::flush(directory));
    Err(io::ErrorKind::Unsupported.into())
}

/// Sets the capacity of a pipe. Returns false if the system refuses.
pub fn widen_pipe(pipe: impl AsFd, bytes: usize) -> bool {
    return_on_linux!(rustix::pipe::fcntl_setpipe_size(pipe, bytes).is_ok());
    false
}
