//! Opens output files without ever emptying them. A full disk or a crash can leave an incomplete record at the end of a file. With
//! `--append`, that record is removed first.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

use netbelt_base::helpers::counted;
use rustix::fs::{FlockOperation, flock};

use crate::{Failure, OrFail};

/// Upper bound on the length of a line that any tool writes.
const LONGEST_LINE: u64 = 1 << 20;

/// Opens `path` for appending. Fails if the file has data and `append` is false. `option` is the command-line option, for error messages.
///
/// The callback `complete_length` takes a non-empty file and its length. It returns the length without any incomplete last record.
pub fn open(
    option: &str,
    path: &Path,
    append: bool,
    complete_length: impl FnOnce(&File, u64) -> io::Result<u64>,
) -> Result<File, Failure> {
    let name = path.display();
    let failed = || format!("cannot write {option} {name}");
    // Request read access only for regular files. If this process opened a named pipe for reading, it would not notice when the pipe's real
    // reader exits.
    let is_read = append && fs::metadata(path).is_ok_and(|metadata| metadata.is_file());
    let file = File::options().create(true).append(true).read(is_read).open(path).or_local(failed)?;
    let metadata = file.metadata().or_local(failed)?;
    let length = if metadata.is_file() { metadata.len() } else { 0 };
    if length > 0 && !append {
        let bytes = counted(length, "byte");
        return Err(Failure::local(format!(
            "{option} {name} already contains {bytes}: choose another file, or append to it with --append"
        )));
    }
    // Each writing process holds a shared lock. If there is another writer, keep an incomplete last record, as that writer may complete it.
    let is_alone = flock(&file, FlockOperation::NonBlockingLockExclusive) != Err(rustix::io::Errno::WOULDBLOCK);
    if length > 0 && is_alone {
        let complete_length =
            complete_length(&file, length).or_local(|| format!("cannot append to {option} {name}"))?;
        if complete_length < length {
            file.set_len(complete_length).or_local(failed)?;
            tracing::warn!(
                "removed an incomplete record of {} from the end of {name}",
                counted(length - complete_length, "byte")
            );
        }
    }
    let _ = flock(&file, FlockOperation::NonBlockingLockShared); // not all file systems have locks
    Ok(file)
}

/// Returns how many bytes of a text file to keep. An incomplete last line is dropped if `is_ours` recognises it as this tool's output. Any
/// other incomplete line is kept, and a newline is appended.
pub fn whole_lines(mut file: &File, length: u64, is_ours: impl FnOnce(&[u8]) -> bool) -> io::Result<u64> {
    let from = length.saturating_sub(LONGEST_LINE);
    let mut end = vec![0; (length - from) as usize];
    file.read_exact_at(&mut end, from)?;
    let last = memchr::memrchr(b'\n', &end).map_or(0, |newline| newline + 1);
    if last == end.len() || ((last > 0 || from == 0) && is_ours(&end[last..])) {
        return Ok(from + last as u64);
    }
    file.write_all(b"\n").map(|()| length)
}

/// Returns true if `line` and `start` are equal up to the length of the shorter one.
pub fn begins_like(line: &[u8], start: &str) -> bool {
    line.iter().zip(start.as_bytes()).all(|(one, other)| one == other)
}
