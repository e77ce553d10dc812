//! Processes through sysinfo and POSIX.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

use nix::unistd;
use rustix::process::{Pid, Signal, geteuid, getuid};
use sysinfo::UpdateKind::Always;
use sysinfo::{Process, ProcessRefreshKind, ProcessStatus, ProcessesToUpdate, System};

use super::types::{Entry, Owner, Tasks, has_list};

/// Converts the live processes, or `only` one. Returns `None` if it finds none, which is how sysinfo reports a failure.
fn scan<T>(only: Option<Pid>, details: ProcessRefreshKind, convert: impl Fn(&Process) -> Option<T>) -> Option<Vec<T>> {
    let mut system = has_list().then(System::new)?.ok()?;
    let only = only.map(|pid| [sysinfo::Pid::from_u32(pid.as_raw_pid().cast_unsigned())]);
    let wanted = only.as_ref().map_or(ProcessesToUpdate::All, |pids| ProcessesToUpdate::Some(pids));
    system.refresh_processes_specifics(wanted, true, details);
    // On macOS, `ProcessStatus::Dead` is a live process in an uninterruptible wait.
    let live = system.processes().values().filter(|process| process.status() != ProcessStatus::Zombie);
    (!system.processes().is_empty()).then(|| live.filter_map(convert).collect())
}

fn basics() -> ProcessRefreshKind {
    ProcessRefreshKind::nothing().without_tasks()
}

fn id(process: &Process) -> Option<Pid> {
    Pid::from_raw(process.pid().as_u32().cast_signed())
}

fn with_nuls(words: &[OsString]) -> Vec<u8> {
    words.iter().flat_map(|word| [word.as_bytes(), b"\0"]).collect::<Vec<_>>().concat()
}

/// Uses nix, because rustix cannot return the ID 0 of a group outside a container.
pub(super) fn group_and_session(pid: i32) -> Option<(i32, i32)> {
    let pid = Some(unistd::Pid::from_raw(pid));
    Some((unistd::getpgid(pid).ok()?.as_raw(), unistd::getsid(pid).ok()?.as_raw()))
}

fn entry(process: &Process) -> Option<(Entry, Vec<u8>)> {
    let pid = id(process)?;
    let (group, session) = group_and_session(pid.as_raw_pid())?;
    let parent = process.parent().map_or(0, |parent| parent.as_u32().cast_signed());
    Some((Entry { pid, parent, group, session, start_time: process.start_time() }, with_nuls(process.environ())))
}

pub(super) fn list<T>(convert: impl Fn(Entry, &[u8]) -> T) -> Option<Vec<T>> {
    let convert = |process: &Process| entry(process).map(|(entry, variables)| convert(entry, &variables));
    scan(None, basics().with_environ(Always), convert)
}

pub(super) fn read(pid: Pid) -> Option<(Entry, Vec<u8>)> {
    scan(Some(pid), basics().with_environ(Always), entry)?.pop()
}

pub(super) fn command_lines(only: Option<Pid>, owner: Owner) -> Vec<(Pid, Vec<u8>)> {
    let line = |process: &Process| {
        let is_own = process.effective_user_id().is_some_and(|user| **user == geteuid().as_raw());
        if is_own || owner == Owner::Any { id(process).map(|pid| (pid, with_nuls(process.cmd()))) } else { None }
    };
    scan(only, basics().with_cmd(Always).with_user(Always), line).unwrap_or_default()
}

pub(super) fn working_directory(pid: Pid) -> Option<PathBuf> {
    scan(Some(pid), basics().with_cwd(Always), |process| process.cwd().map(PathBuf::from))?.pop()
}

/// sysinfo lists threads only on Linux, where they count.
pub(super) fn tasks() -> Option<Tasks> {
    let count = |process: &Process| {
        let threads = process.tasks().into_iter().flatten().filter(|task| **task != process.pid()).count();
        let counts = process.thread_kind().is_none() && **process.user_id()? == getuid().as_raw();
        counts.then_some((process.pid().as_u32(), 1 + threads))
    };
    let all = scan(None, basics().with_tasks().with_user(Always), count)?;
    let &(_, of_this_process) = all.iter().find(|(pid, _)| *pid == std::process::id())?;
    Some(Tasks { of_user: all.iter().map(|(_, count)| count).sum(), of_this_process })
}

pub(super) fn is_ignored(signal: Signal) -> bool {
    static IGNORED: LazyLock<Vec<Signal>> = LazyLock::new(|| ignored_by(Command::new("/bin/sh")));
    IGNORED.contains(&signal)
}

/// Returns the ignored signals that `shell` inherits, or none if it fails. POSIX forbids a script to trap these signals. Reading
/// the setting with `sigaction` would need unsafe code.
pub(super) fn ignored_by(mut shell: Command) -> Vec<Signal> {
    const PRINT_TRAPPED: &str = r#"for number do trap "echo $number" $number; kill -$number $$; done; :"#;
    let signals = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM, Signal::TSTP, Signal::USR1, Signal::USR2];
    let number = |signal: Signal| signal.as_raw().to_string();
    match shell.args(["-c", PRINT_TRAPPED, "sh"]).args(signals.map(number)).env_clear().output() {
        Ok(output) if output.status.success() && output.stderr.is_empty() => {
            let trapped = String::from_utf8_lossy(&output.stdout);
            signals.into_iter().filter(|signal| trapped.lines().all(|line| line != number(*signal))).collect()
        }
        failure => {
            tracing::debug!("cannot find out which signals are ignored: {failure:?}");
            Vec::new()
        }
    }
}
