//! Helpers that start real processes, capture their output, send HTTP requests to them, and kill them when the test ends.
//!
//! The helpers never sleep for a fixed time. They poll a condition, and panic with the last error on a timeout.

#![allow(dead_code, reason = "each test crate uses its part of this")]
#![expect(clippy::disallowed_methods, reason = "deadlines of real processes need a real clock")]

use std::fmt::Display;
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use netbelt_os::lock::{Condvar, Mutex};
use serde_json::Value;

pub(crate) mod browser;
pub(crate) mod children;
pub(crate) mod cluster;
pub(crate) mod electors;
mod environment;
pub(crate) mod fault_injector;
pub(crate) mod http;
pub(crate) mod limits;
pub(crate) mod mount;
pub(crate) mod net;
mod record;
pub(crate) mod replicas;
mod skip;
pub(crate) mod system;

pub(crate) use children::{data_dir, program_dir};
use record::{Invocation, Listening};
pub(crate) use skip::skip;

/// Longest time to wait for a condition. The value is generous to allow for a busy machine; only a failing test waits that long.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(180);

/// Returns the path of `tool`. `NETBELT_STANDALONE` names a directory with the tools that build alone.
pub(crate) fn executable(tool: &str) -> &'static str {
    match std::env::var("NETBELT_STANDALONE") {
        Ok(dir) if ["sync-peer", "tcp-echo", "udp-listen", "udp-send", "worker-pool"].contains(&tool) => {
            format!("{dir}/{tool}").leak()
        }
        _ => Path::new(env!("CARGO_BIN_EXE_netbelt")).with_file_name(tool).display().to_string().leak(),
    }
}

pub(crate) fn raft_node() -> Command {
    clean(Command::new(env!("CARGO_BIN_EXE_raft-node")))
}

pub(crate) fn netbelt() -> Command {
    clean(Command::new(env!("CARGO_BIN_EXE_netbelt")))
}

pub(crate) fn belt_view() -> Command {
    clean(Command::new(env!("CARGO_BIN_EXE_belt-view")))
}

pub(crate) fn raft_ctl() -> Command {
    clean(Command::new(env!("CARGO_BIN_EXE_raft-ctl")))
}

pub(crate) fn bully_elect() -> Command {
    clean(Command::new(env!("CARGO_BIN_EXE_bully-elect")))
}

pub(crate) fn replica_node() -> Command {
    clean(Command::new(env!("CARGO_BIN_EXE_replica-node")))
}

pub(crate) fn netsim() -> Command {
    clean(Command::new(env!("CARGO_BIN_EXE_netsim")))
}

pub(crate) fn tcp_echo() -> Command {
    clean(Command::new(executable("tcp-echo")))
}

pub(crate) fn udp_listen() -> Command {
    clean(Command::new(executable("udp-listen")))
}

pub(crate) fn udp_send() -> Command {
    clean(Command::new(executable("udp-send")))
}

pub(crate) fn worker_pool() -> Command {
    clean(Command::new(executable("worker-pool")))
}

pub(crate) fn dht_node() -> Command {
    clean(Command::new(env!("CARGO_BIN_EXE_dht-node")))
}

pub(crate) fn dht_put() -> Command {
    clean(Command::new(env!("CARGO_BIN_EXE_dht-put")))
}

pub(crate) fn dht_get() -> Command {
    clean(Command::new(env!("CARGO_BIN_EXE_dht-get")))
}

pub(crate) fn sync_peer() -> Command {
    clean(Command::new(env!("CARGO_BIN_EXE_sync-peer")))
}

pub(crate) fn clean(mut command: Command) -> Command {
    // Keep the tools' state files out of the user's home directory.
    command.env("XDG_STATE_HOME", concat!(env!("CARGO_TARGET_TMPDIR"), "/state"));
    command.env("XDG_DATA_HOME", concat!(env!("CARGO_TARGET_TMPDIR"), "/data"));
    children::adopt(command)
}

/// Appends the command line of `inner` to the arguments of `outer`. Also copies the environment and working directory of `inner`.
pub(crate) fn inside(mut outer: Command, inner: &Command) -> Command {
    outer.arg(inner.get_program()).args(inner.get_args());
    for (variable, value) in inner.get_envs() {
        match value {
            Some(value) => outer.env(variable, value),
            None => outer.env_remove(variable),
        };
    }
    if let Some(dir) = inner.get_current_dir() {
        outer.current_dir(dir);
    }
    outer
}

pub(crate) fn with_128_mib(command: &Command) -> Option<Command> {
    with_memory(128, command)
}

/// Returns a command whose allocations fail beyond `mib`, or `None` if the test must be skipped.
pub(crate) fn with_memory(mib: u64, command: &Command) -> Option<Command> {
    if !system::has_linux_kernel("ulimit -d") {
        return None;
    }
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("ulimit -c 0 && ulimit -d {} && exec \"$@\"", mib << 10), "sh"]);
    Some(inside(shell, command))
}

/// Returns a `raft-node` command for node `id`, with a free port and data in `dir`.
pub(crate) fn node_in(dir: &Path, id: &str) -> Command {
    let mut command = raft_node();
    command.args(["--id", id, "--listen", "127.0.0.1:0", "--json"]).arg("--data-dir").arg(dir.join(id));
    command
}

/// The exit code and output of a process that has exited.
#[derive(Debug)]
pub(crate) struct ProcessResult {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl ProcessResult {
    /// Asserts that the process exited with `code` and did not panic.
    #[track_caller]
    pub(crate) fn expect(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "stdout:\n{}\nstderr:\n{}", self.stdout, self.stderr);
        assert!(!self.stderr.contains("panicked"), "{}", self.stderr);
        self
    }

    /// Asserts that stderr contains each of `texts`.
    #[track_caller]
    pub(crate) fn expect_stderr(self, texts: &[&str]) -> Self {
        for text in texts {
            assert!(self.stderr.contains(text), "stderr lacks {text:?}:\n{}", self.stderr);
        }
        self
    }

    /// Parses stdout, which must be exactly one line of JSON.
    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        let lines: Vec<_> = self.stdout.lines().collect();
        assert_eq!(lines.len(), 1, "one line: {:?}", self.stdout);
        serde_json::from_str(lines[0]).unwrap_or_else(|error| panic!("{error}: {:?}", self.stdout))
    }
}

pub(crate) fn run(command: Command) -> ProcessResult {
    run_with(command, "")
}

pub(crate) fn run_with(command: Command, stdin: impl Into<Vec<u8>>) -> ProcessResult {
    let invocation = Invocation::of(&command);
    let mut command = assert_cmd::Command::from_std(children::adopt(command));
    // The timeout is long because a command may perform thousands of operations, and a busy machine delays each operation.
    let output = command.timeout(5 * WAIT_TIMEOUT).write_stdin(stdin).output().expect("the binary can be started");
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    let stdout = text(output.stdout);
    invocation.inspect(|invocation| invocation.record(&stdout));
    ProcessResult { code: output.status.code(), stdout, stderr: text(output.stderr) }
}

/// Returns true if all `programs` are installed. Otherwise reports that the test is skipped.
pub(crate) fn has(programs: &[&str]) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_missing = |program: &&&str| !std::env::split_paths(&path).any(|dir| dir.join(program).is_file());
    programs.iter().find(is_missing).inspect(|program| skip(program)).is_none()
}

/// Returns true if bash is newer than the 3.2 of macOS. Otherwise reports a skip with the `purpose` of the newer one.
pub(crate) fn has_bash_4(purpose: &str) -> bool {
    let is_old = Command::new("bash").args(["-c", "((BASH_VERSINFO < 4))"]).status().is_ok_and(|old| old.success());
    if is_old {
        skip(format!("bash 4 {purpose}"));
    }
    !is_old
}

/// Returns true if programs can run in the usual temporary directory. Otherwise reports a skip. For tests that cannot use
/// [`program_dir`], which may be closed to other users, and inside a git repository.
pub(crate) fn can_run_temporary_programs() -> bool {
    let is_noexec = children::is_noexec(&std::env::temp_dir());
    if is_noexec {
        skip("a TMPDIR without noexec");
    }
    !is_noexec
}

/// Copies an executable by running `install`.
///
/// Copying in this process would be unsafe: a child that another test spawns meanwhile would inherit the open file, and running the copy
/// would then fail with "text file busy".
#[track_caller]
pub(crate) fn copy_program(from: &Path, to: &Path) {
    // A search of the PATH would pass over the copy, and start the real program of that name.
    assert!(!children::is_noexec(to.parent().unwrap()), "{} cannot run: use program_dir", to.display());
    let result = Command::new("install").args(["-m", "755"]).args([from, to]).output().expect("install is there");
    assert!(result.status.success(), "{result:?}");
}

/// Writes an executable script. Uses [`copy_program`] to avoid the error "text file busy".
#[track_caller]
pub(crate) fn write_script(path: &Path, text: &str) {
    let draft = path.with_extension("draft");
    std::fs::write(&draft, text).expect("the directory is there");
    copy_program(&draft, path);
    std::fs::remove_file(draft).expect("it is there");
}

/// Calls `attempt` until it returns `Ok`. Panics with the last error if the default timeout expires first.
#[track_caller]
pub(crate) fn eventually<T, E: Display>(what: &str, attempt: impl FnMut() -> Result<T, E>) -> T {
    within(WAIT_TIMEOUT, what, attempt)
}

/// Like [`eventually`], but with a custom timeout.
#[track_caller]
pub(crate) fn within<T, E: Display>(time: Duration, what: &str, mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(response) => return response,
            Err(last) => assert!(start.elapsed() < time, "waited in vain for {what}; last: {last}"),
        }
        // The pause grows, so that long waits leave the processor to the processes under test.
        std::thread::sleep((start.elapsed() / 8).clamp(Duration::from_millis(1), Duration::from_millis(50)));
    }
}

/// Calls `check` repeatedly until `time` has passed, and once afterwards.
pub(crate) fn throughout(time: Duration, mut check: impl FnMut()) {
    let start = Instant::now();
    while start.elapsed() < time {
        check();
        std::thread::sleep(Duration::from_millis(50));
    }
    check();
}

/// A counter that increases whenever a child process prints a line or closes its output. The condition variable signals each increase.
static OUTPUT_EVENTS: (Mutex<u64>, Condvar) = (Mutex::new(0), Condvar::new());

fn notify_output() {
    *OUTPUT_EVENTS.0.lock() += 1;
    OUTPUT_EVENTS.1.notify_all();
}

/// Waits until any child prints a line, but no longer than `at_most`.
pub(crate) fn wait_for_output(at_most: Duration) {
    let rung = OUTPUT_EVENTS.0.lock();
    let before = *rung;
    drop(OUTPUT_EVENTS.1.wait_timeout_while(rung, at_most, |now| *now == before));
}

/// The text that a child has printed to one stream so far, and whether the stream is closed.
#[derive(Clone, Debug, Default)]
pub(crate) struct CapturedOutput(Arc<Mutex<(String, bool)>>);

impl CapturedOutput {
    /// Parses each complete line of the output as JSON.
    #[track_caller]
    pub(crate) fn events(&self) -> Vec<Value> {
        let text = self.text();
        let whole = text.rfind('\n').map_or("", |end| &text[..=end]);
        whole.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line:?}"))).collect()
    }

    /// Waits for the first JSON event called `name` and returns it.
    #[track_caller]
    pub(crate) fn event(&self, name: &str) -> Value {
        eventually(&format!("the event {name}"), || {
            self.events().into_iter().find(|event| event["event"] == name).ok_or_else(|| self.text())
        })
    }

    fn follow(stream: impl Read + Send + 'static, reader: ReadMode) -> Self {
        let printed = Self::default();
        let shared = printed.clone();
        std::thread::spawn(move || {
            let mut stream = BufReader::new(stream);
            let mut line = Vec::new();
            let mut listening = None;
            while let Ok(1..) = stream.read_until(b'\n', &mut line) {
                listening = listening.or_else(|| Listening::of(&line));
                shared.0.lock().0.push_str(&String::from_utf8_lossy(&line));
                line.clear();
                notify_output();
                if reader == ReadMode::OneLine {
                    break;
                }
            }
            drop((stream, listening));
            shared.0.lock().1 = true;
            notify_output();
        });
        printed
    }

    pub(crate) fn text(&self) -> String {
        self.0.lock().0.clone()
    }

    fn is_closed(&self) -> bool {
        self.0.lock().1
    }

    /// Waits for the first line that contains `text` and returns it.
    #[track_caller]
    pub(crate) fn line_with(&self, text: &str) -> String {
        eventually(&format!("a line with {text:?}"), || {
            let all = self.text();
            all.lines().find(|line| line.contains(text)).map(str::to_owned).ok_or(all)
        })
    }
}

/// How much of a child's stdout the test reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadMode {
    ToTheEnd,
    /// Reads the first line and then closes the pipe, as `head -1` does.
    OneLine,
}

/// A child process, killed when dropped.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    invocation: Option<Invocation>,
    pub(crate) out: CapturedOutput,
    pub(crate) err: CapturedOutput,
}

impl Process {
    pub(crate) fn start(command: Command) -> Self {
        Self::start_with_read_mode(command, ReadMode::ToTheEnd)
    }

    /// Starts a command with a pipe as its stdin. Returns the process and the write end of the pipe.
    pub(crate) fn start_with_stdin(command: Command) -> (Self, ChildStdin) {
        let mut process = Self::spawn(command, ReadMode::ToTheEnd, Stdio::piped());
        let stdin = process.child.stdin.take().expect("it is piped");
        (process, stdin)
    }

    pub(crate) fn start_with_read_mode(command: Command, reader: ReadMode) -> Self {
        Self::spawn(command, reader, Stdio::null())
    }

    fn spawn(command: Command, reader: ReadMode, stdin: Stdio) -> Self {
        let mut command = children::adopt(command);
        let mut child = command
            .stdin(stdin)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        let out = CapturedOutput::follow(child.stdout.take().expect("it is piped"), reader);
        let err = CapturedOutput::follow(child.stderr.take().expect("it is piped"), ReadMode::ToTheEnd);
        Self { child, invocation: Invocation::of(&command), out, err }
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends the signal `name`, such as `TERM` or `STOP`.
    pub(crate) fn signal(&self, name: &str) {
        signal(self.pid(), name);
    }

    /// Sends a signal that the process has already handled once, so late that it is no copy of the first.
    #[expect(clippy::disallowed_methods, reason = "the tools drop the same signal for 100 ms")]
    pub(crate) fn signal_again(&self, name: &str) {
        std::thread::sleep(Duration::from_millis(110));
        self.signal(name);
    }

    /// Waits until the process has exited and all its output has been read.
    #[track_caller]
    pub(crate) fn wait_for_exit(&mut self) -> ExitStatus {
        eventually("the end of a process", || match self.child.try_wait() {
            Ok(Some(status)) if self.out.is_closed() && self.err.is_closed() => Ok(status),
            Ok(status) => Err(format!("{status:?}, stderr:\n{}", self.err.text())),
            Err(error) => panic!("cannot wait for a child: {error}"),
        })
    }

    /// Returns true if the process has exited and all its output has been read.
    pub(crate) fn has_exited(&mut self) -> bool {
        self.out.is_closed() && self.err.is_closed() && !matches!(self.child.try_wait(), Ok(None))
    }

    /// Kills the process with SIGKILL and waits until it has exited.
    pub(crate) fn kill(&mut self) {
        let _ = self.child.kill(); // fails if the process has already exited
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        self.invocation.as_ref().inspect(|invocation| invocation.record(&self.out.0.lock().0));
        if std::thread::panicking() {
            children::kill_all();
            eprintln!("--- process {} said on stderr:\n{}---", self.pid(), self.err.text());
        }
    }
}

/// Sends a signal with the shell's built-in `kill`.
pub(crate) fn signal(pid: u32, name: &str) {
    let sent = Command::new("sh").arg("-c").arg(format!("kill -{name} {pid}")).status().expect("there is a shell");
    assert!(sent.success(), "cannot send {name} to {pid}");
}

/// A server process that has reported on stdout that it is ready. The process is killed on drop.
#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) process: Process,
    pub(crate) addr: SocketAddr,
    /// The JSON line with which the server reported that it is ready.
    pub(crate) ready: Value,
}

impl Server {
    /// Starts a server and waits until it reports that it is ready. The command must include `--json`.
    #[track_caller]
    pub(crate) fn start(command: Command) -> Self {
        Self::try_start(command).unwrap_or_else(|stderr| panic!("the server did not start:\n{stderr}"))
    }

    /// Starts a server. Returns its stderr as the error if the server exits before it is ready.
    pub(crate) fn try_start(command: Command) -> Result<Self, String> {
        let mut process = Process::start(command);
        let ready = eventually("the ready line", || {
            let out = process.out.text();
            if let Some(ready) = out.lines().find(|line| line.contains(r#""event":"ready""#)) {
                return Ok(Ok(serde_json::from_str::<Value>(ready).expect("a ready line is JSON")));
            }
            if process.has_exited() {
                return Ok(Err(process.err.text()));
            }
            Err(format!("stdout {out:?}, stderr {:?}", process.err.text()))
        })?;
        let addr = ready["addr"].as_str().and_then(|addr| addr.parse().ok());
        let addr = addr.unwrap_or_else(|| panic!("no address in {ready}"));
        Ok(Self { process, addr, ready })
    }

    /// Sends SIGTERM and waits until the server has exited.
    #[track_caller]
    pub(crate) fn stop(&mut self) -> ExitStatus {
        self.process.signal("TERM");
        self.process.wait_for_exit()
    }

    /// Returns the peak resident memory of the server, in bytes.
    pub(crate) fn peak_memory(&self) -> u64 {
        system::peak_memory(self.process.pid())
    }
}

/// A running `raft-node`. The process is killed on drop.
#[derive(Debug)]
pub(crate) struct TestNode {
    server: Server,
    pub(crate) id: String,
}

impl Deref for TestNode {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.server
    }
}

impl DerefMut for TestNode {
    fn deref_mut(&mut self) -> &mut Server {
        &mut self.server
    }
}

impl TestNode {
    /// Starts a single-node cluster with its data in `dir`, and waits until the node is the leader.
    #[track_caller]
    pub(crate) fn alone(dir: &Path) -> Self {
        Self::alone_with(dir, &[])
    }

    /// Like `alone`, but the data can fill the volume.
    #[track_caller]
    pub(crate) fn alone_beyond_its_volume(dir: &Path) -> Self {
        Self::alone_with(dir, &["--max-data", "100MiB"])
    }

    #[track_caller]
    fn alone_with(dir: &Path, options: &[&str]) -> Self {
        let mut command = node_in(dir, "n1");
        command.args(options);
        let node = Self::start(command);
        node.wait_healthy();
        eventually("the switch", || (node.get("/status").json()["dataFormat"] == 4).ok_or("an older format"));
        node
    }

    /// Starts a `raft-node` and waits until it reports that it is ready. The command must include `--json`.
    #[track_caller]
    pub(crate) fn start(command: Command) -> Self {
        Self::try_start(command).unwrap_or_else(|stderr| panic!("the node did not start:\n{stderr}"))
    }

    /// Starts a `raft-node`. Returns its stderr as the error if the node exits before it is ready.
    pub(crate) fn try_start(command: Command) -> Result<Self, String> {
        let server = Server::try_start(command)?;
        let id = server.ready["id"].as_str().unwrap_or_else(|| panic!("no id in {}", server.ready)).to_owned();
        Ok(Self { server, id })
    }

    /// Waits until `/health` returns 200.
    #[track_caller]
    pub(crate) fn wait_healthy(&self) {
        eventually("a healthy node", || match http::get(self.addr, "/health") {
            Ok(response) if response.status == 200 => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }

    #[track_caller]
    pub(crate) fn wait_for_disk(&self) {
        wait_for_disk(self.addr);
    }

    /// Sends a GET request. Panics if no response arrives.
    #[track_caller]
    pub(crate) fn get(&self, path: &str) -> http::Response {
        self.request("GET", path, "")
    }

    /// Sends a request on a new connection. Panics if no response arrives.
    #[track_caller]
    pub(crate) fn request(&self, method: &str, path: &str, body: &str) -> http::Response {
        http::send_request(self.addr, method, path, body).unwrap_or_else(|error| {
            panic!("{method} {path} at {}: {error}; stderr:\n{}", self.addr, self.process.err.text())
        })
    }

    /// Sets a key and asserts that the write succeeds.
    #[track_caller]
    pub(crate) fn set(&self, key: &str, value: &str) {
        let response = self.request("POST", "/kv?timeout=60s", &http::set_body(key, value));
        assert_eq!(response.status, 200, "{response:?}");
    }

    /// Returns the value of a key, using a linearizable read.
    #[track_caller]
    pub(crate) fn value(&self, key: &str) -> Option<String> {
        http::value_in(&self.get(&format!("/kv/{}?timeout=60s", http::encoded(key))))
    }
}

/// Waits until a Raft node has finished the disk writes of its start. Until then, it warns, and blames its disk for each timeout.
#[track_caller]
pub(crate) fn wait_for_disk(node: SocketAddr) {
    eventually("an idle disk", || {
        let metrics = http::get(node, "/metrics").unwrap().text();
        let value = |name: &str| metrics.lines().find_map(|line| line.strip_prefix(name)?.parse::<f64>().ok());
        let is_idle = value("netbelt_raft_reserve_bytes ") > Some(0.0)
            && value("netbelt_raft_fsync_in_hand_seconds ") == Some(0.0);
        if is_idle { Ok(()) } else { Err(metrics) }
    });
}
