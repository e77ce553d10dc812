//! Processes through `/proc`, pidfds and `prctl`.

use std::collections::BTreeSet;
use std::io::Read;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirEntryExt, MetadataExt};
use std::path::PathBuf;
use std::{fs, io};

use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use rustix::io::Errno;
use rustix::process::{
    Pid, PidfdFlags, Signal, geteuid, getpid, getuid, kill_process, pidfd_open, pidfd_send_signal, set_child_subreaper,
    set_parent_process_death_signal,
};

use super::types::{Entry, Exit, Owner, Tasks};
use crate::lock::Mutex;

pub(super) fn ids() -> Option<impl Iterator<Item = Pid>> {
    let all = fs::read_dir("/proc").ok()?.flatten();
    Some(all.filter_map(|directory| pid_of(&directory)))
}

fn pid_of(directory: &fs::DirEntry) -> Option<Pid> {
    Pid::from_raw(directory.file_name().to_str()?.parse().ok()?)
}

pub(super) fn path(pid: Pid, name: &str) -> PathBuf {
    format!("/proc/{}/{name}", pid.as_raw_pid()).into()
}

pub(super) fn file(pid: Pid, name: &str) -> Option<Vec<u8>> {
    fs::read(path(pid, name)).ok()
}

pub(super) fn read(pid: Pid) -> Option<(Entry, Vec<u8>)> {
    Some((Stat::read(pid)?.entry, file(pid, "environ").unwrap_or_default()))
}

/// Like [`read`] for all processes that are not older than this one. Later calls do not read the older ones again.
pub(super) fn younger<T>(convert: impl Fn(Entry, &[u8]) -> T) -> Option<Vec<T>> {
    /// The IDs with the inodes of their directories. A process that reuses an ID gets a new inode.
    static OLDER: Mutex<BTreeSet<(i32, u64)>> = Mutex::new(BTreeSet::new());
    /// The kernel's inode for a directory that it could not create.
    const UNKNOWN: u64 = 1;
    let mut older = OLDER.lock();
    let own_start = Stat::read(getpid()).map_or(0, |own| own.entry.start_time);
    let mut still_older = Vec::new();
    let mut found = Vec::new();
    for directory in fs::read_dir("/proc").ok()?.flatten() {
        let Some(pid) = pid_of(&directory) else { continue };
        let id = (pid.as_raw_pid(), directory.ino());
        if id.1 != UNKNOWN && older.contains(&id) {
            still_older.push(id);
        } else if let Some(Stat { entry, .. }) = Stat::read(pid) {
            if entry.start_time < own_start {
                still_older.push(id);
            } else {
                found.push(convert(entry, &file(pid, "environ").unwrap_or_default()));
            }
        }
    }
    *older = still_older.into_iter().collect();
    Some(found)
}

struct Stat {
    entry: Entry,
    /// The foreground process group of the controlling terminal, or -1.
    foreground: i32,
}

impl Stat {
    fn read(pid: Pid) -> Option<Self> {
        // One read returns the whole line.
        let mut stat = [0; 2048];
        let length = fs::File::open(path(pid, "stat")).and_then(|mut file| file.read(&mut stat)).ok()?;
        Self::parse(pid, &stat[..length])
    }

    /// Parses `/proc/PID/stat` (proc(5)). The process name is in parentheses and can contain any character. The fields after the name begin
    /// with state, parent, group, session, terminal and foreground group. The 20th of these fields is the start time.
    fn parse(pid: Pid, stat: &[u8]) -> Option<Self> {
        let end = stat.iter().rposition(|byte| *byte == b')')?;
        let fields = String::from_utf8_lossy(&stat[end + 1..]);
        let fields: Vec<_> = fields.split_ascii_whitespace().collect();
        let alive = !matches!(*fields.first()?, "Z" | "X");
        let number = |at: usize| fields.get(at)?.parse().ok();
        let parent = number(1)?;
        let group = number(2)?;
        let session = number(3)?;
        let start_time = fields.get(19)?.parse().ok()?;
        alive.then_some(Self { entry: Entry { pid, parent, group, session, start_time }, foreground: number(5)? })
    }
}

pub(super) fn is_in_foreground() -> bool {
    Stat::read(getpid()).is_some_and(|own| own.entry.group == own.foreground)
}

/// Returns true if all threads of the process have exited, so that its files are closed.
pub(super) fn has_exited(pid: Pid) -> bool {
    let Ok(status) = fs::read_to_string(path(pid, "status")) else { return true };
    status.contains("\nState:\tZ") && status.contains("\nThreads:\t1\n")
}

pub(super) fn command_lines(owner: Owner) -> Vec<(Pid, Vec<u8>)> {
    let user = geteuid().as_raw();
    let is_wanted = |pid: &Pid| owner == Owner::Any || fs::metadata(path(*pid, "")).is_ok_and(|dir| dir.uid() == user);
    ids().into_iter().flatten().filter(is_wanted).filter_map(|pid| Some((pid, file(pid, "cmdline")?))).collect()
}

pub(super) fn tasks() -> Option<Tasks> {
    let of_user = ids()?.filter_map(|pid| own_threads(&file(pid, "status")?)).sum();
    Some(Tasks { of_user, of_this_process: own_threads(&fs::read("/proc/self/status").ok()?)? })
}

/// Returns the thread count from the contents of `/proc/PID/status`, or `None` if another user owns the process.
fn own_threads(status: &[u8]) -> Option<usize> {
    let status = String::from_utf8_lossy(status);
    let number =
        |name| status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok());
    if number("Uid:") == Some(getuid().as_raw() as usize) { number("Threads:") } else { None }
}

pub(super) fn is_ignored(signal: Signal) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal.as_raw() - 1)) != 0)
}

/// Signals the process that had the ID before `is_alive` was called.
pub(super) fn signal_if(pid: Pid, signal: Signal, is_alive: impl Fn() -> bool) -> io::Result<()> {
    let pidfd = pidfd_open(pid, PidfdFlags::empty());
    if !is_alive() {
        return Ok(());
    }
    match pidfd.and_then(|pidfd| pidfd_send_signal(pidfd, signal)) {
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(_) => Ok(kill_process(pid, signal)?),
    }
}

pub(super) fn exit_descriptor(child: Pid) -> io::Result<OwnedFd> {
    Ok(pidfd_open(child, PidfdFlags::empty())?)
}

pub(super) fn adopt_orphans() -> io::Result<()> {
    Ok(set_child_subreaper(Some(getpid()))?)
}

pub(super) fn end_with_parent() -> io::Result<()> {
    Ok(set_parent_process_death_signal(Some(Signal::TERM))?)
}

pub(super) fn reap_all_but(command: Pid) -> Option<Exit> {
    let command = nix::unistd::Pid::from_raw(command.as_raw_pid());
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    loop {
        match waitid(Id::All, flags) {
            Ok(WaitStatus::Exited(pid, code)) if pid == command => return Some(Exit::Code(code)),
            Ok(WaitStatus::Signaled(pid, signal, _)) if pid == command => return Some(Exit::Signal(signal as i32)),
            Ok(WaitStatus::Exited(pid, _) | WaitStatus::Signaled(pid, ..)) => {
                waitid(Id::Pid(pid), WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG).ok()?;
            }
            Ok(_) | Err(_) => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_stat_parser_accepts_any_process_name() {
        let parsed = |stat: &str| Stat::parse(Pid::from_raw(80).unwrap(), stat.as_bytes()).map(|stat| stat.entry);
        let rest = "77 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 4242 0";
        let member = parsed(&format!("80 (a) b) R 1 77 {rest}")).unwrap();
        assert_eq!((member.group, member.parent, member.start_time), (77, 1, 4242));
        assert!(parsed(&format!("80 (sh) Z 1 77 {rest}")).is_none());
        assert_eq!(parsed(&format!("77 (sh) S 1 78 {rest}")).unwrap().group, 78);
        assert!(parsed("").is_none() && parsed("80 (77 77 77").is_none());
    }
}
