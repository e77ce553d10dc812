//! Finds all processes that a command has started, including those that left its process group.
//!
//! A signal to the command's process group reaches most descendants, but misses a daemon that called `setsid`. Such a process is found by
//! the job's mark, a unique value in an environment variable. Every descendant inherits the mark unless it clears its environment.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::fs;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};
use tokio::time::Instant;

use super::files;

/// Environment variable that holds a unique id of the job. With nested pools, it holds one id per pool, separated by commas.
pub const MARKS: &str = "WORKER_POOL_JOB";
/// Holds the marks of a job from a queue, in which [`MARKS`] is the id that all attempts of the job share.
const DISPLACED_MARKS: &str = "WORKER_POOL_MARKS";

/// Maximum age of the cached process list. With the cache, terminating many jobs at once needs only one scan of `/proc`.
const MAX_CACHE_AGE: Duration = Duration::from_millis(20);

/// A live process, as read from `/proc`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Process {
    pid: Pid,
    parent: i32,
    /// Process group ID. It is 0 if this program runs in a container and the group was created outside it.
    group: i32,
    /// Session ID. It is 0 if this program runs in a container and the session was created outside it.
    session: i32,
    /// The foreground process group of the controlling terminal, or -1.
    foreground: i32,
    /// Start time in kernel ticks. Distinguishes this process from a later process with the same PID.
    start_time: u64,
    /// The marks of the jobs that this process belongs to, separated by commas.
    marks: Vec<u8>,
}

/// Returns the value of the environment variable [`MARKS`] for a new command: the inherited value with `mark` appended.
pub fn marks_with(mark: &str) -> OsString {
    let mut marks = std::env::var_os(MARKS).unwrap_or_default();
    if !marks.is_empty() {
        marks.push(",");
    }
    marks.push(mark);
    marks
}

/// Returns the variables for a new command that has `mark`, and whose [`MARKS`] must be exactly `id`.
pub fn variables_with_id(mark: &str, id: &str) -> [(&'static str, OsString); 2] {
    let mut marks = marks_with(mark);
    if let Some(outer) = std::env::var_os(DISPLACED_MARKS) {
        marks.push(",");
        marks.push(outer);
    }
    [(MARKS, id.into()), (DISPLACED_MARKS, marks)]
}

/// Returns all processes in `/proc`, or `None` if `/proc` is missing. A cached list is reused only if it is not older than `since`.
pub fn processes(since: Instant) -> Option<Arc<Vec<Process>>> {
    static LAST: Mutex<Option<(Instant, Arc<Vec<Process>>)>> = Mutex::new(None);
    let mut last = LAST.lock().unwrap_or_else(PoisonError::into_inner);
    let since = Instant::now().checked_sub(MAX_CACHE_AGE).map_or(since, |fresh| since.max(fresh));
    match &*last {
        Some((seen, processes)) if *seen >= since => Some(Arc::clone(processes)),
        Some(_) | None => {
            let now = Instant::now();
            let processes = Arc::new(files::opening(read_all)?);
            *last = Some((now, Arc::clone(&processes)));
            Some(processes)
        }
    }
}

/// Returns the descendants of `ancestor` among `processes`.
///
/// The kernel reparents an orphan to the nearest subreaper (`PR_SET_CHILD_SUBREAPER`) or to init, so an orphan may not be found.
pub fn descendants(processes: &[Process], ancestor: Pid) -> HashSet<Pid> {
    let mut children: HashMap<i32, Vec<Pid>> = HashMap::new();
    for process in processes {
        children.entry(process.parent).or_default().push(process.pid);
    }
    let (mut found, mut to_visit) = (HashSet::new(), vec![ancestor]);
    while let Some(next) = to_visit.pop() {
        for child in children.get(&next.as_raw_pid()).into_iter().flatten() {
            if found.insert(*child) {
                to_visit.push(*child);
            }
        }
    }
    found
}

fn read_all() -> Option<Vec<Process>> {
    let all = fs::read_dir("/proc").ok()?.flatten();
    Some(
        all.filter_map(|entry| Process::read(entry.file_name().to_str()?.parse().ok().and_then(Pid::from_raw)?))
            .collect(),
    )
}

impl Process {
    /// Reads a process from `/proc`. Returns `None` if the process does not exist or is a zombie.
    pub fn read(pid: Pid) -> Option<Self> {
        let of = |what| fs::read(format!("/proc/{}/{what}", pid.as_raw_pid()));
        let mut process = Self::parse(pid, &of("stat").ok()?)?;
        // Another user's process has an unreadable environment. This does no harm, because the pool cannot signal such a process anyway.
        let environment = of("environ").unwrap_or_default();
        let value = |name: &str| {
            environment.split(|byte| *byte == 0).find_map(|one| one.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
        };
        // A process leaves all its jobs by clearing `MARKS`.
        if let Some(marks) = value(MARKS).filter(|marks| !marks.is_empty()) {
            process.marks = [marks, value(DISPLACED_MARKS).unwrap_or_default()].join(&b',');
        }
        Some(process)
    }

    /// Returns the parent process. Returns `None` if this program runs in a container and the parent is outside it.
    pub fn parent(&self) -> Option<Self> {
        Self::read(Pid::from_raw(self.parent)?)
    }

    /// Returns true if no shell could resume this process after a suspension. A shell with job control would be an ancestor in the same
    /// session but in another process group, so this function searches for such an ancestor.
    pub fn is_orphaned(&self) -> bool {
        let mut ancestor = self.parent();
        while let Some(process) = ancestor {
            if process.session != self.session {
                return true;
            }
            if process.group != self.group {
                return false;
            }
            ancestor = process.parent();
        }
        true
    }

    /// Parses `/proc/PID/stat` (proc(5)). The process name is in parentheses and can contain any character. The fields after the name begin
    /// with state, parent, group, session, terminal and foreground group. The 20th of these fields is the start time.
    fn parse(pid: Pid, stat: &[u8]) -> Option<Self> {
        let end = stat.iter().rposition(|byte| *byte == b')')?;
        let fields = String::from_utf8_lossy(&stat[end + 1..]);
        let fields: Vec<_> = fields.split_ascii_whitespace().collect();
        let alive = !matches!(*fields.first()?, "Z" | "X");
        let number = |at: usize| fields.get(at)?.parse().ok();
        let (parent, group, session) = (number(1)?, number(2)?, number(3)?);
        let start_time = fields.get(19)?.parse().ok()?;
        alive.then_some(Self { pid, parent, group, session, foreground: number(5)?, start_time, marks: Vec::new() })
    }

    /// Returns true if Ctrl-C in the controlling terminal reaches this process.
    pub const fn is_in_foreground(&self) -> bool {
        self.group == self.foreground
    }

    pub fn is_in(&self, group: Pid) -> bool {
        self.group == group.as_raw_pid()
    }

    /// Returns true if the environment of the process contains the job id `mark`.
    pub fn has(&self, mark: &str) -> bool {
        self.marks.split(|byte| *byte == b',').any(|one| one == mark.as_bytes())
    }

    /// Sends `signal` to the process. Does nothing if the process has exited, even if its PID was reused.
    pub fn signal(&self, signal: Signal) {
        let pidfd = files::opening(|| pidfd_open(self.pid, PidfdFlags::empty()));
        if files::opening(|| Self::read(self.pid)).is_none_or(|now| now.start_time != self.start_time) {
            return;
        }
        // Where pidfds are not available, the PID could be reused between the check above and the signal.
        let sent = match pidfd.and_then(|pidfd| pidfd_send_signal(pidfd, signal)) {
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(_) => kill_process(self.pid, signal),
        };
        if let Err(error) = sent {
            tracing::debug!("cannot send {signal:?} to process {}: {error}", self.pid.as_raw_pid());
        }
    }

    pub const fn pid(&self) -> Pid {
        self.pid
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(stat: &str) -> Option<Process> {
        Process::parse(Pid::from_raw(80).unwrap(), stat.as_bytes())
    }

    #[test]
    fn proc_stat_parser_accepts_any_process_name() {
        let group = Pid::from_raw(77).unwrap();
        let rest = "77 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 4242 0";
        let member = parsed(&format!("80 (a) b) R 1 77 {rest}")).unwrap();
        assert!(member.is_in(group) && member.parent == 1 && member.start_time == 4242, "{member:?}");
        assert!(parsed(&format!("80 (sh) Z 1 77 {rest}")).is_none());
        assert!(!parsed(&format!("77 (sh) S 1 78 {rest}")).unwrap().is_in(group));
        assert!(parsed("").is_none() && parsed("80 (77 77 77").is_none());
    }

    #[test]
    fn descendants_include_indirect_children() {
        let of = |pid: i32, parent: i32| Process {
            pid: Pid::from_raw(pid).unwrap(),
            ..parsed(&format!("80 (x) S {parent} 2{}", " 0".repeat(17))).unwrap()
        };
        let all = [of(5, 4), of(2, 1), of(3, 2), of(4, 3), of(6, 1)];
        let found = descendants(&all, Pid::from_raw(2).unwrap());
        assert_eq!(found, [3, 4, 5].map(|pid| Pid::from_raw(pid).unwrap()).into());
    }

    #[test]
    fn job_id_is_recognised_when_pools_are_nested() {
        let marked =
            Process { marks: b"a-1,b-12".to_vec(), ..parsed(&format!("80 (x) S 1 2{}", " 0".repeat(17))).unwrap() };
        assert!(marked.has("a-1") && marked.has("b-12"));
        assert!(!marked.has("b-1") && !marked.has("b") && !marked.has(""));
    }
}
