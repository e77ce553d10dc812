//! Tests of the portable handling of processes, whichever implementation the other tests use.

use super::*;
use crate::common::system::{has_linux_kernel, with_proc};
use crate::common::{Process, has, inside, run, skip};

/// A system that Linux can imitate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum System {
    Linux,
    /// The code that macOS runs, with sysinfo's list of processes.
    Portable,
    /// Linux's system calls without `/proc`.
    Sandbox,
}

impl System {
    /// Returns true if all can be imitated. Otherwise reports that the test is skipped.
    pub(crate) fn are_available() -> bool {
        if !has_linux_kernel("a mount namespace") || !has(&["unshare", "setsid"]) {
            return false;
        }
        let can_hide = run(Self::Sandbox.of(Command::new("true"))).code == Some(0);
        if !can_hide {
            skip("root");
        }
        can_hide
    }

    pub(crate) fn of(self, mut command: Command) -> Command {
        command.env(netbelt_os::SWITCH, if self == Self::Portable { "1" } else { "0" });
        if self != Self::Sandbox {
            return with_proc(command);
        }
        let mut outer = Command::new("unshare");
        outer.args(["--mount", "sh", "-c", r#"mount -n -t tmpfs tmpfs /proc && exec "$@""#, "sh"]);
        inside(outer, &command)
    }
}

/// Records its process id, and sleeps until SIGKILL.
pub(crate) const STUBBORN: &str = r#"/bin/sh -c 'trap "" TERM; echo $$ >>pids; exec sleep 1000' >/dev/null 2>&1"#;

/// Cancels a job when it has recorded `count` processes, and waits for their end.
fn cancel(system: System, script: &str, count: usize) {
    let dir = tempfile::tempdir().unwrap();
    let mut command = pool(&["--grace", "1s", "sh", "-c", script, ":::", "a"]);
    command.current_dir(&dir);
    let mut process = Process::start(system.of(command));
    let pids = pids(&dir.path().join("pids"), count);
    process.signal("HUP");
    assert_eq!(process.wait_for_exit().code(), Some(129));
    wait_until_all_exit(&pids);
    process.err.line_with("can outlive");
}

/// With `env -i`, a process looks like one of Apple's programs.
#[test]
fn job_ends_with_its_daemon_and_with_a_child_whose_mark_is_hidden() {
    if System::are_available() {
        let hidden = STUBBORN.replace("exec sleep 1000", "while :; do sleep 1; done"); // `exec` would export PWD
        cancel(System::Portable, &format!("(setsid {STUBBORN} &); setsid env -i {hidden} & wait"), 2);
    }
}

#[test]
fn pool_that_stalls_beyond_its_deadline_still_kills_a_daemon() {
    if System::are_available() {
        let stall = "trap '' TERM; kill -STOP $PPID; sleep 4; kill -CONT $PPID";
        cancel(System::Portable, &format!(r#"trap "{stall}" TERM; setsid {STUBBORN} & wait"#), 1);
    }
}

#[test]
fn group_is_killed_without_a_list_of_processes() {
    if System::are_available() {
        cancel(System::Sandbox, &format!("{STUBBORN} & wait"), 1);
    }
}

#[test]
fn timeout_warns_once_and_does_not_wait_for_a_zombie() {
    if !System::are_available() {
        return;
    }
    for (system, warnings) in [(System::Linux, 0), (System::Portable, 1), (System::Sandbox, 1)] {
        let command = pool(&["--timeout", "10ms", "--grace", "1000s", "sleep", ":::", "1000", "1000"]);
        let result = run(system.of(command)).expect(1);
        assert_eq!(result.stderr.matches("can outlive").count(), warnings, "{system:?}: {}", result.stderr);
    }
}

#[test]
fn job_inherits_nohup_without_proc() {
    if System::are_available() {
        let command = inside(Command::new("nohup"), &pool(&["sh", "-c", "kill -HUP $PPID $$; echo $0", ":::", "a"]));
        assert_eq!(run(System::Sandbox.of(command)).expect(0).stdout, "a\n");
    }
}
