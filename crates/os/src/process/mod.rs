//! Lists, watches and signals processes. Linux without `/proc` has no list of processes ([`has_list`]).

#[cfg(target_os = "linux")]
mod linux;
mod portable;
#[cfg(test)]
mod tests;
mod types;

use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::PathBuf;

use nix::unistd;
use rustix::io::{FdFlags, fcntl_setfd, retry_on_intr};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
    recvmsg, sendmsg,
};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
pub use types::{Entry, Exit, Owner, Tasks, has_list};

/// Space for the arguments and the environment of a command (`ARG_MAX`).
pub const MAX_ARGUMENT_BYTES: usize = if crate::IS_LINUX { 2 << 20 } else { 1 << 20 };

/// Converts each live process and its environment, as [`read`] returns them.
pub fn list<T>(convert: impl Fn(Entry, &[u8]) -> T) -> Option<Vec<T>> {
    return_with_proc!(Some(
        linux::ids()?.filter_map(read).map(|(entry, variables)| convert(entry, &variables)).collect()
    ));
    portable::list(convert)
}

/// Like [`list`], but may omit the processes that are older than this one, and so cannot be its descendants.
pub fn list_younger<T>(convert: impl Fn(Entry, &[u8]) -> T) -> Option<Vec<T>> {
    return_with_proc!(linux::younger(convert));
    portable::list(convert)
}

/// Returns true if this process has a child, even one that has exited.
pub fn has_children() -> bool {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    !matches!(waitid(WaitId::All, options), Err(rustix::io::Errno::CHILD))
}

/// Returns a live process, and its environment with a NUL after each variable.
///
/// The environment is empty for a process of another user. macOS also hides that of Apple's own programs, such as `/bin/sh`
/// (`cs_restricted` in XNU's `sysctl_procargsx`).
pub fn read(pid: Pid) -> Option<(Entry, Vec<u8>)> {
    return_with_proc!(linux::read(pid));
    portable::read(pid)
}

/// Returns true if the list has the process, and it has not exited.
pub fn is_listed(pid: Pid) -> bool {
    return_with_proc!(!linux::has_exited(pid));
    portable::read(pid).is_some()
}

/// Returns the words of a process's command line, with a NUL after each.
pub fn command_line(pid: Pid) -> Option<Vec<u8>> {
    return_with_proc!(linux::file(pid, "cmdline"));
    portable::command_lines(Some(pid), Owner::Any).pop().map(|(_, line)| line)
}

/// Returns each process of `owner` with its [`command_line`].
pub fn command_lines(owner: Owner) -> Vec<(Pid, Vec<u8>)> {
    return_with_proc!(linux::command_lines(owner));
    portable::command_lines(None, owner)
}

pub fn working_directory(pid: Pid) -> Option<PathBuf> {
    return_with_proc!(Some(linux::path(pid, "cwd")));
    portable::working_directory(pid)
}

/// Returns false if the process is known to be in another network namespace, which only Linux has.
pub fn shares_network(pid: Pid) -> bool {
    let network = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/net")).ok();
    !crate::IS_LINUX || network(&pid.as_raw_pid().to_string()) == network("self")
}

pub fn tasks() -> Option<Tasks> {
    return_with_proc!(linux::tasks());
    portable::tasks()
}

/// Returns true if the process exists and has its own process group. Needs no list.
pub fn leads_group(pid: Pid) -> bool {
    portable::group_and_session(pid.as_raw_pid()).is_some_and(|(group, _)| group == pid.as_raw_pid())
}

/// Estimates without a list whether a shell could resume this process after a suspension.
pub fn seems_under_job_control() -> bool {
    let [own, parent] = [0, unistd::getppid().as_raw()].map(portable::group_and_session);
    // Such a shell gives each job a group other than that of the session's leader.
    own.zip(parent)
        .is_some_and(|((group, session), (_, parents_session))| session == parents_session && group != session)
}

/// Returns true if Ctrl-C in the controlling terminal reaches this process.
pub fn is_in_foreground() -> bool {
    return_with_proc!(linux::is_in_foreground());
    let foreground = File::open("/dev/tty").ok().and_then(|terminal| rustix::termios::tcgetpgrp(terminal).ok());
    foreground.is_some_and(|group| group.as_raw_pid() == unistd::getpgrp().as_raw())
}

/// Returns true if this process has inherited the setting to ignore `signal`, which is HUP, INT, QUIT, TERM, TSTP, USR1 or USR2.
/// Call it before a handler is installed.
pub fn is_ignored(signal: Signal) -> bool {
    return_with_proc!(linux::is_ignored(signal));
    portable::is_ignored(signal)
}

impl Entry {
    pub fn is_same_process(&self, other: &Self) -> bool {
        (self.pid, self.start_time) == (other.pid, other.start_time)
    }

    /// Sends `signal`, unless the process has exited. Without pidfds, its ID could be reused between the check and the signal.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        let is_alive = || read(self.pid).is_some_and(|(now, _)| now.is_same_process(self));
        return_on_linux!(linux::signal_if(self.pid, signal, is_alive));
        if is_alive() { Ok(kill_process(self.pid, signal)?) } else { Ok(()) }
    }
}

/// Returns a descriptor that becomes readable when `child` exits, if the system has such descriptors.
pub fn exit_descriptor(child: Pid) -> io::Result<OwnedFd> {
    return_on_linux!(linux::exit_descriptor(child));
    let _ = child;
    Err(io::ErrorKind::Unsupported.into())
}

/// Returns how `child` has exited, or `None` if it has not. Does not reap it.
pub fn peek_exit(child: Pid) -> io::Result<Option<Exit>> {
    let status = waitid(WaitId::Pid(child), WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT)?;
    // macOS can also report a child that is only stopped, and more than the low byte of an exit code.
    Ok(status.and_then(|status| {
        status.exit_status().map(|code| Exit::Code(code & 0xff)).or(status.terminating_signal().map(Exit::Signal))
    }))
}

/// Makes this process the parent of its orphaned descendants. Returns false if the system has no such setting.
pub fn adopt_orphans() -> io::Result<bool> {
    return_on_linux!(linux::adopt_orphans().map(|()| true));
    Ok(false)
}

/// Reaps the adopted orphans that have exited, and returns the exit of `command`, the only other child. The command stays a zombie,
/// so that the kernel does not reuse the ID of its process group.
pub fn reap_all_but(command: Pid) -> Option<Exit> {
    return_on_linux!(linux::reap_all_but(command));
    peek_exit(command).ok()?
}

/// Arranges that this process gets SIGTERM when its parent dies. Returns false if the system has no such setting.
pub fn end_with_parent() -> io::Result<bool> {
    return_on_linux!(linux::end_with_parent().map(|()| true));
    Ok(false)
}

fn message_flags() -> (SendFlags, RecvFlags) {
    return_on_linux!((SendFlags::NOSIGNAL, RecvFlags::CMSG_CLOEXEC));
    (SendFlags::empty(), RecvFlags::empty()) // Rust's runtime ignores SIGPIPE
}

/// Sends `file` and one byte through a Unix socket.
pub fn send_descriptor(socket: BorrowedFd<'_>, file: BorrowedFd<'_>) -> io::Result<()> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let files = [file];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&files));
    sendmsg(socket, &[IoSlice::new(&[0])], &mut control, message_flags().0)?;
    Ok(())
}

/// Blocks until the peer has called [`send_descriptor`]. Returns `None` after a disconnect. No other thread may start a process
/// meanwhile, because only Linux sets close-on-exec atomically.
pub fn receive_descriptor(socket: BorrowedFd<'_>) -> Option<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    retry_on_intr(|| recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut control, message_flags().1)).ok()?;
    let RecvAncillaryMessage::ScmRights(mut files) = control.drain().next()? else { return None };
    files.next().filter(|file| fcntl_setfd(file, FdFlags::CLOEXEC).is_ok())
}
