//! Finds out which files are open for writing. The portable implementation runs `lsof`, which is a part of macOS.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::path::Path;
use std::process::{Command, Stdio};

fn lsof() -> Option<&'static Path> {
    let can_work = !crate::IS_LINUX || Path::new("/proc/self/fd").exists();
    ["/usr/sbin/lsof", "/usr/bin/lsof"].map(Path::new).into_iter().find(|path| can_work && path.exists())
}

/// Returns false if [`have_writers`] always fails on this machine.
pub fn can_find_writers() -> bool {
    !crate::is_portable() || lsof().is_some()
}

/// Returns for each file whether a process has it open for writing. May miss the processes of other users.
pub fn have_writers(files: &[File]) -> io::Result<Vec<bool>> {
    if files.is_empty() {
        return Ok(Vec::new());
    }
    return_with_proc!(super::linux::writers::have_writers(files));
    let mut command = Command::new(lsof().ok_or(io::ErrorKind::Unsupported)?);
    // No warnings, no look-ups of hosts and ports, and only numbered descriptors.
    command.args(["-w", "-n", "-P", "-d", "0-9999999", "-F", "pfaDi"]);
    let output = command.stdin(Stdio::null()).stderr(Stdio::null()).output()?;
    let own: Vec<_> = files.iter().map(File::as_raw_fd).collect();
    match find_writers(&String::from_utf8_lossy(&output.stdout), std::process::id(), &own) {
        Some(writers) if output.status.success() => Ok(writers),
        _ => Err(io::Error::other("lsof has not listed all open files")),
    }
}

#[derive(Default)]
struct Descriptor<'a> {
    /// `None` in another process.
    own_number: Option<RawFd>,
    is_read_only: bool,
    device: Option<&'a str>,
    inode: Option<&'a str>,
}

/// Each line of `listing` is a letter and a value. The files are identified by the lines for the descriptors `own` of the process
/// `own_pid`, so a listing in an unexpected format gives `None` instead of a wrong answer.
fn find_writers(listing: &str, own_pid: u32, own: &[RawFd]) -> Option<Vec<bool>> {
    let mut descriptors = Vec::new();
    let mut is_own = false;
    for (field, value) in listing.lines().filter_map(|line| line.split_at_checked(1)) {
        match field {
            "p" => is_own = value.parse() == Ok(own_pid),
            "f" => {
                let own_number = if is_own { value.parse().ok() } else { None };
                descriptors.push(Descriptor { own_number, ..Descriptor::default() });
            }
            "a" => descriptors.last_mut()?.is_read_only = value == "r",
            "D" => descriptors.last_mut()?.device = Some(value),
            "i" => descriptors.last_mut()?.inode = Some(value),
            _ => {}
        }
    }
    let writers = descriptors.iter().filter(|open| !open.is_read_only);
    let written: BTreeSet<_> = writers.filter_map(|open| open.device.zip(open.inode)).collect();
    let has_writer = |number: &RawFd| {
        let open = descriptors.iter().find(|open| open.own_number == Some(*number))?;
        Some(written.contains(&open.device.zip(open.inode)?))
    };
    own.iter().map(has_writer).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listing_shows_writers_only_if_it_has_the_own_descriptors() {
        let own = "p7 f3 ar D0x1 i10 f4 ar D0x1 i11 f5 ar D0x1 i12 f6 ar";
        let listing =
            format!("{own} p8 f3 aw D0x1 i10 f4 aw D0x2 i11 f*123 au D0x1 i12 f*124 ar D0x1 i11").replace(' ', "\n");
        assert_eq!(find_writers(&listing, 7, &[3, 4, 5]), Some(vec![true, false, true]));
        assert_eq!(find_writers(&listing, 7, &[3, 6]), None);
        assert_eq!(find_writers(&listing, 9, &[3]), None);
    }
}
