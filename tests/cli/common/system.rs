//! Observes processes, through `/proc` or else through `ps`, and skips the tests that need what this system lacks.

use std::fmt::Display;
use std::fs;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::{inside, skip};

/// Where `scripts/portable.sh` keeps the real `/proc`.
const HIDDEN_PROC: &str = "/proc/hidden";

/// Returns true if the tools use their Linux implementation. Otherwise reports that the test is skipped because it needs `what`.
pub(crate) fn has_linux(what: &str) -> bool {
    skip_unless(!netbelt_os::is_portable(), what)
}

/// Like [`has_linux`], but also true for the portable implementation on Linux. For what only the test needs, such as 127.0.0.2.
pub(crate) fn has_linux_kernel(what: &str) -> bool {
    skip_unless(std::env::consts::OS == "linux", what)
}

/// Returns true if the paths of [`proc`] exist. Otherwise reports that the test is skipped.
pub(crate) fn has_proc() -> bool {
    skip_unless(proc("self").exists(), "/proc")
}

/// Returns true if loopback has IPv6. Otherwise reports a skip, so a test with an IPv4 half runs that half in any case.
pub(crate) fn has_ipv6() -> bool {
    UdpSocket::bind("[::1]:0").inspect_err(|_| skip("IPv6")).is_ok()
}

fn skip_unless(is_present: bool, what: &str) -> bool {
    if !is_present {
        skip(format!("Linux ({what})"));
    }
    is_present
}

pub(crate) fn is_proc_hidden() -> bool {
    Path::new(HIDDEN_PROC).exists()
}

/// Returns the path of a file in `/proc`, even if that is hidden from the tools.
pub(crate) fn proc(file: impl AsRef<Path>) -> PathBuf {
    Path::new(if is_proc_hidden() { HIDDEN_PROC } else { "/proc" }).join(file)
}

/// Returns true if [`with_proc`] works. Otherwise reports that the test is skipped.
pub(crate) fn can_show_proc() -> bool {
    skip_unless(!is_proc_hidden() || rustix::process::geteuid().is_root(), "/proc, or root")
}

/// Lets a program that needs `/proc`, such as strace, see it even if it is hidden. Its children see it too.
pub(crate) fn with_proc(command: Command) -> Command {
    if !is_proc_hidden() || !rustix::process::geteuid().is_root() {
        return command;
    }
    let mut outer = Command::new("unshare");
    outer.args(["--mount", "sh", "-c", r#"mount -n --rbind "$0" /proc && exec "$@""#, HIDDEN_PROC]);
    inside(outer, &command)
}

/// Returns the path of the running test program.
pub(crate) fn test_program() -> PathBuf {
    std::env::current_exe().or_else(|_| std::path::absolute(std::env::args_os().next().unwrap())).unwrap()
}

pub(crate) fn make_fifo(path: &Path) {
    nix::unistd::mkfifo(path, nix::sys::stat::Mode::from_bits_truncate(0o666)).unwrap();
}

/// Returns the state of a process, such as `T` (stopped) or `Z` (zombie), or `None` if there is no such process.
pub(crate) fn process_state(pid: impl Display) -> Option<char> {
    fact(pid, "State:", "state")?.chars().next()
}

pub(crate) fn parent_of(pid: impl Display) -> Option<u32> {
    fact(pid, "PPid:", "ppid")?.parse().ok()
}

/// Returns the number of a node's further threads for clients. Needs [`has_proc`].
pub(crate) fn client_threads(pid: u32) -> usize {
    let threads = fs::read_dir(proc(format!("{pid}/task"))).unwrap();
    let names = threads.filter_map(|thread| fs::read_to_string(thread.ok()?.path().join("comm")).ok());
    names.filter(|name| name.starts_with("clients-")).count()
}

/// Returns the peak resident memory of a process in bytes. `ps` and gVisor have only the current value.
pub(crate) fn peak_memory(pid: impl Display) -> u64 {
    let peak = fact(&pid, "VmHWM:", "rss").or_else(|| fact(&pid, "VmRSS:", "rss"));
    peak.expect("the process runs").parse::<u64>().unwrap() << 10
}

pub(crate) fn processor_time(pid: impl Display) -> Duration {
    let Ok(stat) = fs::read_to_string(proc(format!("{pid}/stat"))) else {
        let time = ps(&["-o", "time=", "-p", &pid.to_string()]);
        let parts = time.trim().split(':').map(|part| part.parse::<f64>().expect("the process runs"));
        return Duration::from_secs_f64(parts.fold(0.0, |sum, part| sum * 60.0 + part));
    };
    let user_and_system = stat.rsplit_once(") ").unwrap().1.split(' ').skip(11).take(2);
    user_and_system.map(|ticks| Duration::from_millis(10) * ticks.parse::<u32>().unwrap()).sum()
}

/// Returns the id of each process, and its arguments with spaces between them.
pub(crate) fn command_lines() -> Vec<(u32, String)> {
    if !proc("self").exists() {
        let table = ps(&["-Aww", "-o", "pid=", "-o", "args="]);
        let rows = table.lines().filter_map(|line| line.trim().split_once(' '));
        return rows.map(|(pid, line)| (pid.parse().unwrap(), line.to_owned())).collect();
    }
    let read = |entry: fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let line = fs::read(entry.path().join("cmdline")).ok()?;
        Some((pid, String::from_utf8_lossy(&line).trim_end_matches('\0').replace('\0', " ")))
    };
    fs::read_dir(proc("")).unwrap().flatten().filter_map(read).collect()
}

/// Returns the first word after `label` in the status file of a process, or else in this `column` of `ps`.
fn fact(pid: impl Display, label: &str, column: &str) -> Option<String> {
    let text = if proc("self").exists() {
        let status = fs::read_to_string(proc(format!("{pid}/status"))).ok()?;
        status.lines().find_map(|line| line.strip_prefix(label))?.to_owned()
    } else {
        ps(&["-o", &format!("{column}="), "-p", &pid.to_string()])
    };
    text.split_whitespace().next().map(str::to_owned)
}

fn ps(arguments: &[&str]) -> String {
    let output = Command::new("ps").args(arguments).env("LC_ALL", "C").output().expect("ps is installed");
    assert!(output.stderr.is_empty(), "ps cannot list processes: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
