//! A real `nats-server` on loopback, with the queue `q`. The variable `NATS_SERVER` can name another executable.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use super::pool;
use crate::common::cluster::reserve_port;
use crate::common::{Process, ProcessResult, WAIT_TIMEOUT, program_dir, run, run_with};

pub(super) struct Nats {
    pub(super) url: String,
    process: Option<Process>,
    dir: TempDir,
}

impl Nats {
    /// Starts a server with JetStream. Returns `None` if the test must be skipped.
    pub(super) fn start() -> Option<Self> {
        Self::with_settings("jetstream { store_dir: store }")
    }

    pub(super) fn with_settings(settings: &str) -> Option<Self> {
        if !super::has_feature() {
            return None;
        }
        if server().arg("--version").output().is_err() {
            crate::common::skip("nats-server");
            return None;
        }
        let addr = format!("127.0.0.1:{}", reserve_port());
        let mut nats = Self { url: format!("nats://{addr}/q"), process: None, dir: program_dir() };
        fs::write(nats.path("settings"), format!("listen: \"{addr}\"\n{settings}\n")).unwrap();
        nats.restart();
        Some(nats)
    }

    pub(super) fn kill(&mut self) {
        self.process = None;
    }

    /// Stops the server gracefully. After a kill, the server can contain jobs that were acknowledged just before.
    pub(super) fn stop(&mut self) {
        let mut process = self.process.take().unwrap();
        process.signal("INT");
        process.wait_for_exit();
    }

    pub(super) fn restart(&mut self) {
        self.kill();
        let mut command = server();
        command.args(["-c", "settings"]).current_dir(&self.dir);
        self.process.insert(Process::start(command)).err.line_with("Server is ready");
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the lines of a file that jobs write.
    pub(super) fn lines(&self, name: &str) -> Vec<String> {
        fs::read_to_string(self.path(name)).unwrap_or_default().lines().map(str::to_owned).collect()
    }

    /// Returns `worker-pool SUBCOMMAND URL ARGUMENTS`, in the directory of the server.
    pub(super) fn command(&self, subcommand: &str, arguments: &[&str]) -> Command {
        let mut command = pool(&[&[subcommand, &self.url], arguments].concat());
        command.current_dir(&self.dir).env("TMPDIR", self.dir.path());
        command
    }

    pub(super) fn run(&self, subcommand: &str, arguments: &[&str]) -> ProcessResult {
        run(self.command(subcommand, arguments))
    }

    /// Submits `list`, and returns the summary.
    #[track_caller]
    pub(super) fn submit(&self, list: &str) -> Value {
        run_with(self.command("submit", &["--json"]), list).expect(0).json()
    }

    /// Asks the server how many jobs the queue contains.
    pub(super) fn stored_jobs(&self) -> usize {
        self.api("STREAM.INFO.worker-pool_q_jobs", "")["state"]["messages"].as_u64().unwrap() as usize
    }

    pub(super) fn api(&self, subject: &str, body: &str) -> Value {
        self.request(&format!("$JS.API.{subject}"), "", body)
    }

    /// Publishes a message, and returns the JSON response. `headers` is empty, or a block that starts with `NATS/1.0`.
    pub(super) fn request(&self, subject: &str, headers: &str, body: &str) -> Value {
        let length = headers.len();
        let total = headers.len() + body.len();
        let start = if length == 0 { format!("PUB {subject} reply") } else { format!("HPUB {subject} reply {length}") };
        let mut lines = self.send(&format!("SUB reply 1\r\n{start} {total}\r\n{headers}{body}\r\n"));
        serde_json::from_str(&lines.find(|line| line.starts_with('{')).unwrap()).unwrap()
    }

    pub(super) fn address(&self) -> &str {
        &self.url["nats://".len()..self.url.len() - "/q".len()]
    }

    /// Sends commands in the protocol of NATS, and returns the lines of the response.
    pub(super) fn send(&self, commands: &str) -> impl Iterator<Item = String> + use<> {
        let mut connection = TcpStream::connect(self.address()).unwrap();
        connection.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        write!(connection, "CONNECT {{\"headers\":true}}\r\n{commands}").unwrap();
        BufReader::new(connection).lines().map(Result::unwrap)
    }

    pub(super) fn worker(&self, arguments: &[&str]) -> Process {
        let worker = Process::start(self.command("work", arguments));
        worker.err.line_with("ready on");
        worker
    }

    /// Waits for all results of the latest run, and checks the exit code. Returns the `job` events by number, and the summary.
    #[track_caller]
    pub(super) fn results(&self, code: i32) -> (Vec<Value>, Value) {
        let mut results = Process::start(self.command("results", &["--follow", "--json"]));
        assert_eq!(results.wait_for_exit().code(), Some(code), "{}", results.out.text());
        let mut jobs = results.out.events();
        let summary = jobs.pop().unwrap();
        jobs.sort_by_key(|job| job["job"].as_u64());
        (jobs, summary)
    }
}

/// Debian installs the server in `/usr/sbin`, which is not in every user's PATH.
fn server() -> Command {
    let mut command = Command::new(std::env::var_os("NATS_SERVER").unwrap_or_else(|| "nats-server".into()));
    command.env("PATH", format!("{}:/usr/sbin", std::env::var("PATH").unwrap_or_default()));
    command
}

pub(super) fn numbers(count: usize) -> String {
    (1..=count).map(|number| format!("{number}\n")).collect()
}
