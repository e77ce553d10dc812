//! Sets up the child processes of tests, and kills any children that a test leaves running.
//!
//! Every process that a test starts has a mark in an environment variable. Its descendants inherit the mark, even if they leave the process
//! group. A guard process kills all marked processes when the test program exits, for any reason.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::{fs, thread};

use netbelt_os::lock::Mutex;
use rustix::fs::{StatVfsMountFlags, statvfs};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

use super::system::proc;

/// Name of the environment variable that records which test started a process.
pub(crate) const MARK: &str = "NETBELT_TEST";

/// Shell script that kills leftover test processes. It reads values of the variable `NETBELT_TEST` from stdin, one per line, and kills the
/// processes that have each value. When stdin closes, it kills all processes whose value starts with the first argument, and
/// removes the directory in the third argument. The second is the path of `/proc`; macOS shows environments with `ps -E`.
///
/// The script scans the process list until two scans in a row find nothing, because a process can start a child during a scan. It stops
/// after 100 scans in case a process cannot be killed.
const GUARD: &str = r#"
trap '' HUP INT QUIT TERM
proc=$2
list_marked() {
    if [ -e "$proc/self" ]; then
        (cd "$proc" && grep -lsaF "$1" [0-9]*/environ)
    else
        ps -AEww -o pid= -o command= | awk -v mark="$1" 'index($0, "NETBELT_TEST=" mark) { print $1 }'
    fi
}
kill_marked() {
    scans=0 empty=0
    while [ $empty -lt 2 ] && [ $scans -lt 100 ]; do
        scans=$((scans + 1)) empty=$((empty + 1))
        for pid in $(list_marked "$1"); do
            empty=0
            kill -KILL "${pid%/environ}"
        done
        sleep 0.1
    done
}
while read -r mark; do kill_marked "$mark"; done
kill_marked "$1"
[ -z "$3" ] || rm -rf "$3"
"#;

/// State shared by all tests in this program. It is created when the first child is started.
struct Program {
    /// Prefix of `NETBELT_TEST` in all child processes. The prefix is random, so that test programs do not kill each other's children.
    mark: String,
    /// A helper process that kills leftover children. It does so when this test program exits, because that closes the helper's stdin.
    guard: Mutex<Child>,
    /// The directory in memory, if there is one.
    memory: Option<PathBuf>,
}

static PROGRAM: LazyLock<Program> = LazyLock::new(|| {
    handle_ignored_signals();
    raise_file_limit();
    let mark = format!("{:016x}/", getrandom::u64().expect("the system has random numbers"));
    let mut guard = Command::new("sh");
    let memory = directory_in_memory();
    guard.args(["-c", GUARD, "sh", &mark]).arg(proc("")).args(&memory).process_group(0).stdin(Stdio::piped());
    let guard = guard.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("there is a shell");
    Program { mark, guard: Mutex::new(guard), memory }
});

/// Returns `/dev/shm`, unless it is small or cannot run programs, as in a container.
pub(crate) fn usable_memory() -> Option<&'static Path> {
    let path = Path::new("/dev/shm");
    let memory = statvfs(path).ok()?;
    (memory.f_bavail * memory.f_frsize >= 2 << 30 && !is_noexec(path)).then_some(path)
}

pub(super) fn is_noexec(path: &Path) -> bool {
    const NOEXEC: StatVfsMountFlags = StatVfsMountFlags::from_bits_retain(8); // rustix names it only on Linux
    statvfs(path).is_ok_and(|disk| disk.f_flag.contains(NOEXEC))
}

/// Returns a temporary directory whose programs can run. Hardened systems mount `/tmp` with `noexec`.
pub(crate) fn program_dir() -> TempDir {
    let usual = std::env::temp_dir();
    let parent = if is_noexec(&usual) { Path::new(env!("CARGO_TARGET_TMPDIR")) } else { &usual };
    TempDir::new_in(parent).expect("a temporary directory")
}

fn directory_in_memory() -> Option<PathBuf> {
    TempDir::with_prefix_in("netbelt-test-", usable_memory()?).ok().map(TempDir::keep)
}

/// Returns a temporary directory for the data of nodes, in memory if there is room. On a busy disk a sync can take a second, and a node
/// then rejects writes and gives up its leadership.
pub(crate) fn data_dir() -> TempDir {
    PROGRAM.memory.as_ref().map_or_else(TempDir::new, TempDir::new_in).expect("a temporary directory")
}

/// The usual soft limit of 1,024 open files is too low for concurrent tests that open hundreds of connections.
fn raise_file_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let current = current.map(|current| current.max(maximum.unwrap_or(u64::MAX).min(8192)));
    setrlimit(Resource::Nofile, Rlimit { current, maximum }).expect("the soft limit may rise to the hard limit");
}

/// Installs an empty handler for each signal that this process ignores, so that child processes do not ignore it too.
///
/// A child inherits ignored signals, but a signal with a handler is reset to its default action in the child. Signals may be ignored
/// because of `nohup` (SIGHUP), or because a shell started the tests in the background (SIGINT and SIGQUIT).
fn handle_ignored_signals() {
    let status = fs::read_to_string(proc("self/status")).unwrap_or_default();
    let ignored = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    let is_ignored = |number: &i32| match ignored {
        Some(mask) => mask & (1 << (number - 1)) != 0,
        None => *number <= Signal::QUIT.as_raw() && child_survives(*number),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().expect("a runtime");
    let context = runtime.enter();
    for number in (1..32).filter(is_ignored) {
        // Skip SIGPIPE: Rust's runtime ignores it, but restores the default action in child processes.
        if number != Signal::PIPE.as_raw() {
            let _ = signal(SignalKind::from_raw(number)); // the handler stays installed after the stream is dropped
        }
    }
    drop(context);
    runtime.shutdown_background(); // the caller can be an asynchronous test, which must not block
}

fn child_survives(signal: i32) -> bool {
    let script = format!("ulimit -c 0; kill -{signal} $$");
    Command::new("sh").args(["-c", &script]).status().is_ok_and(|status| status.success())
}

/// Returns the value of `NETBELT_TEST` for the current test's processes. The value contains the thread name, which is the test's name.
pub(crate) fn mark() -> String {
    format!("{}{}/", PROGRAM.mark, thread::current().name().unwrap_or_default())
}

/// Sets `NETBELT_TEST` on a command so that its processes can be cleaned up, hides the user's settings, and gives the command its own
/// process group.
///
/// The separate group matters under `nohup`. Closing the terminal sends SIGHUP to the test program's whole process group. The test program
/// would survive the signal, but children in its group would not.
pub(crate) fn adopt(mut command: Command) -> Command {
    super::environment::isolate(&mut command);
    command.env(MARK, mark()).process_group(0);
    command
}

/// Kills all processes of the current test. Called when the test has failed.
pub(crate) fn kill_all() {
    if thread::current().name().is_some() {
        let mut guard = PROGRAM.guard.lock();
        let _ = writeln!(guard.stdin.as_mut().expect("it is piped"), "{}", mark()); // fails only if the clean-up process has exited
    }
}
