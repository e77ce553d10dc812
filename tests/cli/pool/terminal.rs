//! Tests `worker-pool` under a real shell in a pseudo-terminal: Ctrl-Z, `fg`, jobs that use the terminal, and the progress bar.

use std::io::{Read, Write};
use std::process::Child;
use std::sync::Arc;

use netbelt_os::lock::Mutex;
use pty_process::Size;
use pty_process::blocking::Pty;

use super::*;
use crate::common::executable;

/// An interactive shell in its own pseudo-terminal. Dropping this value kills the shell, which also ends its commands.
pub(crate) struct Terminal {
    pty: Arc<Pty>,
    shell: Child,
    output: Arc<Mutex<String>>,
}

impl Terminal {
    pub(crate) fn open(dir: &Path) -> Self {
        let (pty, inside) = pty_process::blocking::open().expect("there are pseudo-terminals");
        pty.resize(Size::new(24, 100)).unwrap();
        let shell = pty_process::blocking::Command::new("bash").args(["--norc", "--noprofile", "-i"]).current_dir(dir);
        let path = Path::new(executable("worker-pool")).parent().unwrap().display().to_string();
        let shell = shell.env("PATH", format!("{path}:{}", std::env::var("PATH").unwrap())).env("PS1", "ready> ");
        let mut shell = shell.env("TERM", "xterm").env("HISTFILE", "").env("INPUTRC", "/dev/null");
        for (name, value) in worker_pool().get_envs() {
            shell = if let Some(value) = value { shell.env(name, value) } else { shell.env_remove(name) };
        }
        let shell = shell.spawn(inside).expect("there is bash");
        let pty = Arc::new(pty);
        let output = Arc::new(Mutex::new(String::new()));
        let from = Arc::clone(&pty);
        let to = Arc::clone(&output);
        std::thread::spawn(move || {
            let mut chunk = [0; 4096];
            while let Ok(length @ 1..) = (&*from).read(&mut chunk) {
                let text = String::from_utf8_lossy(&chunk[..length]);
                to.lock().push_str(&text);
            }
        });
        let terminal = Self { pty, shell, output };
        terminal.wait_for("ready> ");
        terminal
    }

    pub(crate) fn send_keys(&self, keys: &str) {
        (&*self.pty).write_all(keys.as_bytes()).unwrap();
    }

    pub(crate) fn resize(&self, rows: u16, columns: u16) {
        self.pty.resize(Size::new(rows, columns)).unwrap();
    }

    fn text(&self) -> String {
        self.output.lock().clone()
    }

    /// Waits until the terminal shows the given text. Consumes and returns all output up to and including that text.
    #[track_caller]
    pub(crate) fn wait_for(&self, what: &str) -> String {
        eventually(&format!("{what:?} on the terminal"), || {
            let mut shown = self.output.lock();
            let Some(at) = shown.find(what) else { return Err(shown.clone()) };
            let rest = shown.split_off(at + what.len());
            Ok(std::mem::replace(&mut *shown, rest))
        })
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // When the shell dies, the kernel sends SIGHUP to the remaining processes, and SIGCONT so that stopped processes handle it.
        let _ = self.shell.kill();
        let _ = self.shell.wait();
        if std::thread::panicking() {
            eprintln!("--- on the terminal:\n{}---", self.text());
        }
    }
}

/// Returns the state letter of a process, such as `S` (sleeping) or `T` (stopped).
fn state(pid: &str) -> String {
    system::process_state(pid).into_iter().collect()
}

#[track_caller]
fn wait_for_state(pids: &[String], wanted: impl Fn(&str) -> bool) {
    eventually("the state of the jobs", || {
        let states: Vec<_> = pids.iter().map(|pid| state(pid)).collect();
        if states.iter().all(|state| wanted(state)) { Ok(()) } else { Err(states.join(" ")) }
    });
}

#[test]
fn ctrl_z_suspends_pool_and_its_jobs() {
    // This test hangs with a Linux port of bash 3.2, for an unknown reason.
    if !crate::common::has_bash_4("to suspend a pipeline twice") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    for job in 1..=2 {
        fifo(&dir.path().join(format!("gate{job}")));
    }
    fs::write(dir.path().join("job"), "sleep 1000 & echo $$ $! >> pids; read _ < gate$1; kill $!; echo job $1 done\n")
        .unwrap();
    let terminal = Terminal::open(dir.path());
    terminal.send_keys("seq 2 | worker-pool -j2 -- sh job; echo code $?\n");
    let jobs = pids(&dir.path().join("pids"), 4);
    wait_for_state(&jobs, |state| state == "S");
    for round in 1..=2 {
        terminal.send_keys("\x1a");
        terminal.wait_for("Stopped");
        wait_for_state(&jobs, |state| state == "T");
        terminal.send_keys(&format!("echo prompt {round}$((round))\n"));
        terminal.wait_for(&format!("prompt {round}0"));
        terminal.send_keys("fg\n");
        wait_for_state(&jobs, |state| state == "S");
    }
    for job in 1..=2 {
        open_gate(&dir.path().join(format!("gate{job}")));
        terminal.wait_for(&format!("job {job} done"));
    }
    terminal.wait_for("ready> ");
    wait_until_all_exit(&jobs);
}

#[test]
fn suspended_time_does_not_count_towards_timeout() {
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    fs::write(dir.path().join("job"), "echo $$ >> pids; read _ < gate; echo job done in time\n").unwrap();
    let terminal = Terminal::open(dir.path());
    let job_start = fs::metadata(dir.path().join("job")).unwrap().modified().unwrap();
    terminal.send_keys("echo 1 | worker-pool --timeout 4s -- sh job; echo code $?\n");
    let jobs = pids(&dir.path().join("pids"), 1);
    terminal.send_keys("\x1a");
    terminal.wait_for("Stopped");
    wait_for_state(&jobs, |state| state == "T");
    // Keep the pool suspended for longer than the job's timeout.
    eventually("six seconds", || match job_start.elapsed() {
        Ok(age) if age.as_secs() >= 6 => Ok(()),
        age => Err(format!("{age:?}")),
    });
    terminal.send_keys("fg\n");
    wait_for_state(&jobs, |state| state == "S");
    open_gate(&dir.path().join("gate"));
    terminal.wait_for("job done in time");
    terminal.wait_for("ready> ");
}

#[test]
fn sigtstp_is_ignored_if_shell_has_no_job_control() {
    if !crate::common::has(&["setsid"]) {
        return;
    }
    // Use a session without a job-control shell, as with `ssh host worker-pool` or in a container.
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    let mut command = Command::new("setsid");
    command.args(["-w", executable("worker-pool"), "--json", "--", "sh", "-c"]).current_dir(dir.path());
    command.arg("echo $PPID $$ >> pids; read _ < gate; echo done");
    let (mut process, mut stdin) = crate::common::Process::start_with_stdin(command);
    stdin.write_all(b"1\n").unwrap();
    drop(stdin);
    let pids = pids(&dir.path().join("pids"), 2);
    crate::common::signal(pids[0].parse().unwrap(), "TSTP");
    crate::common::signal(pids[0].parse().unwrap(), "USR1");
    process.out.event("interval"); // proves that the pool is still running
    open_gate(&dir.path().join("gate"));
    assert_eq!(process.wait_for_exit().code(), Some(0));
}

/// A session or process group has the id 0 inside a container if its leader runs outside the container. The pool must not panic then.
#[test]
fn sigtstp_is_ignored_if_session_leader_is_outside_container() {
    let container = ["--pid", "--fork", "--mount-proc"];
    if !Command::new("unshare").args(container).arg("true").status().is_ok_and(|status| status.success()) {
        return crate::common::skip("root");
    }
    let dir = tempfile::tempdir().unwrap();
    fifo(&dir.path().join("gate"));
    let mut command = Command::new("unshare");
    command.args(container).args(["sh", "-c", "\"$0\" --json -- \"$@\"; exit $?", executable("worker-pool")]);
    command.args(["sh", "-c", "kill -TSTP $PPID; kill -USR1 $PPID; read _ < gate; echo done"]).current_dir(dir.path());
    let (mut process, mut stdin) = crate::common::Process::start_with_stdin(command);
    stdin.write_all(b"1\n").unwrap();
    drop(stdin);
    process.out.event("interval"); // proves that the pool is still running
    open_gate(&dir.path().join("gate"));
    assert_eq!(process.wait_for_exit().code(), Some(0));
}

#[test]
fn job_is_killed_if_it_uses_terminal() {
    let dir = tempfile::tempdir().unwrap();
    let terminal = Terminal::open(dir.path());
    let wants = ["read x < /dev/tty", "sh -c 'read x < /dev/tty; :'; :", "stty -echo < /dev/tty"];
    for (number, wants) in (1..).zip(wants) {
        fs::write(dir.path().join("job"), format!("echo $$ >> pids{number}; {wants}\n")).unwrap();
        terminal.send_keys("echo asks | worker-pool -- sh job; echo code $?\n");
        terminal.wait_for("job 1 (asks): it tried to use the terminal");
        terminal.wait_for("to allow it: worker-pool --tty -- sh job");
        terminal.wait_for("code 1");
        wait_until_all_exit(&pids(&dir.path().join(format!("pids{number}")), 1));
    }
}

#[test]
fn tty_option_gives_job_the_terminal() {
    let dir = tempfile::tempdir().unwrap();
    let terminal = Terminal::open(dir.path());
    fs::write(dir.path().join("job"), "printf \"$1? \"; read x; [ -t 1 ] && echo \"$1 is <$x>\"\n").unwrap();
    terminal.send_keys("worker-pool --tty sh job ::: name colour; echo code $?\n");
    for (prompt, answer) in [("name", "ada"), ("colour", "blue")] {
        terminal.wait_for(&format!("{prompt}? "));
        terminal.send_keys(&format!("{answer}\n"));
        terminal.wait_for(&format!("{prompt} is <{answer}>"));
    }
    terminal.wait_for("code 0");
    terminal.send_keys("worker-pool --tty sh job; echo code $?\n");
    terminal.wait_for("--tty is not possible while jobs are read from the terminal");
    terminal.wait_for("code 2");
}

#[test]
fn ctrl_z_suspends_job_that_owns_terminal() {
    if !netbelt_os::process::has_list() && !system::has_linux("a list of processes") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let terminal = Terminal::open(dir.path());
    fs::write(dir.path().join("job"), "sh -c 'echo $$ $PPID > $0; exec sleep 1000' $1; :\n").unwrap();
    terminal.send_keys("worker-pool --tty sh job ::: one two; echo code $?\n");
    let jobs = pids(&dir.path().join("one"), 2);
    terminal.send_keys("\x1a");
    terminal.wait_for("Stopped");
    wait_for_state(&jobs, |state| state == "T");
    terminal.send_keys("fg; echo code $?\n");
    wait_for_state(&jobs, |state| state == "S");
    terminal.send_keys("\x03");
    terminal.wait_for("code 130");
    wait_until_all_exit(&jobs);
    assert!(!dir.path().join("two").exists(), "no more jobs are started");
    terminal.send_keys("worker-pool --tty --timeout 3s --grace 1s sh job ::: three; echo code $?\n");
    terminal.wait_for("timed out after 3s");
    terminal.wait_for("code 1");
    wait_until_all_exit(&pids(&dir.path().join("three"), 2));
}

#[test]
fn tty_option_fails_without_terminal() {
    if !crate::common::has(&["setsid"]) {
        return;
    }
    let mut command = Command::new("setsid");
    command.args(["-w", executable("worker-pool"), "--tty", "echo", ":::", "a"]);
    let result = crate::common::run(command).expect(6).expect_stderr(&["--tty: there is no terminal"]);
    assert_eq!(result.stdout, "");
}

#[test]
fn job_is_not_killed_while_paused_by_sigstop() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("job"), "echo $$ >> pids; kill -STOP $$; echo went on\n").unwrap();
    let mut command = pool(&["--", "sh", "job"]);
    command.current_dir(dir.path());
    let (mut process, mut stdin) = crate::common::Process::start_with_stdin(command);
    stdin.write_all(b"1\n").unwrap();
    drop(stdin);
    let jobs = pids(&dir.path().join("pids"), 1);
    wait_for_state(&jobs, |state| state == "T");
    let seen = fs::metadata(dir.path().join("pids")).unwrap().modified().unwrap();
    eventually("two looks at it", || match seen.elapsed() {
        Ok(age) if age.as_millis() >= 2500 => Ok(()),
        age => Err(format!("{age:?}")),
    });
    assert_eq!(state(&jobs[0]), "T");
    crate::common::signal(jobs[0].parse().unwrap(), "CONT");
    assert_eq!(process.wait_for_exit().code(), Some(0));
    assert_eq!(process.out.text(), "went on\n");
}

#[test]
fn progress_bar_shows_eta_only_after_first_job_ends() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["gate1", "gate2", "gate3", "more"] {
        fifo(&dir.path().join(name));
    }
    fs::write(dir.path().join("job"), "read _ < gate$1\n").unwrap();
    let terminal = Terminal::open(dir.path());
    terminal.send_keys("{ seq 3; read _ < more; } | worker-pool -j1 -- sh job; echo code $?\n");
    terminal.wait_for("0 of 3 so far");
    open_gate(&dir.path().join("more"));
    let before = terminal.wait_for("] 0/3, ");
    assert!(!before.contains("left"), "nothing is known yet: {before:?}");
    let before = terminal.wait_for("] 0/3, "); // wait for the next redraw
    assert!(!before.contains("left"), "nothing is known yet: {before:?}");
    open_gate(&dir.path().join("gate1"));
    terminal.wait_for("] 1/3, ");
    terminal.wait_for("s left");
    for gate in ["gate2", "gate3"] {
        open_gate(&dir.path().join(gate));
    }
    terminal.wait_for("code 0");
}
