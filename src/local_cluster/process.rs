//! Starts, finds and signals the processes of the nodes.
//!
//! A node's stdin is its locked pid file, so the lock lasts as long as the node. The lock identifies the node where its command line
//! cannot be read.

use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, io};

use netbelt_os::is_portable;
use netbelt_os::machine::own_executable;
use netbelt_os::process::{self as os, Owner};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

use super::directory::{Cluster, Launcher, NODE_FILES, Node, NodeKind, OPTIONS, read_list};
use super::error::{Error, cannot};

pub(crate) const POLL: Duration = Duration::from_millis(20);
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Longer than the 5 s in which a node finishes its work after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(8);

/// Variables that configure a single node. The nodes of a cluster must not inherit them.
const NODE_VARIABLES: [&str; 9] =
    ["NODE_ID", "LISTEN", "PORT", "PEER_IDS", "PEERS", "JOIN", "ADVERTISE", "DATA_DIR", "NOTIFY_SOCKET"];

impl Launcher {
    /// Returns a command that runs `tool` with `words`, and with the keys.
    pub(crate) fn command(&self, tool: &str, words: &[&str]) -> Result<Command, Error> {
        let mut command = match &self.bin {
            Some(bin) => Command::new(bin.join(tool)),
            None => {
                // `current_exe` has the real name, which `ps` shows.
                let executable = env::current_exe().or_else(|_| own_executable());
                Command::new(executable.map_err(cannot("find", Path::new("netbelt")))?)
            }
        };
        command.args(self.bin.is_none().then_some(tool)).args(words);
        command.args(self.keys.iter().flat_map(|path| ["--key-file", path]));
        Ok(command)
    }
}

/// The process of a node.
#[derive(Debug)]
pub(crate) struct Process {
    pid: Pid,
    pid_file: File,
}

impl Process {
    fn holds_lock(&self) -> bool {
        let attempt = self.pid_file.try_lock_shared();
        let _ = self.pid_file.unlock(); // closing the file also unlocks it
        matches!(attempt, Err(TryLockError::WouldBlock))
    }

    /// Returns false once the node's port and data directory are free.
    fn is_running(&self) -> bool {
        (is_portable() && self.holds_lock()) || os::is_listed(self.pid)
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<(), Error> {
        match kill_process(self.pid, signal) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(error) => Err(Error::Io(format!("signal process {}", self.pid.as_raw_pid()), error.into())),
        }
    }
}

/// Replaces a pid file with an empty, locked one. The old file keeps showing whether its node runs.
fn create_pid_file(path: &Path) -> io::Result<File> {
    let _ = fs::remove_file(path); // exists only after an earlier start
    let file = File::create_new(path)?;
    match file.lock() {
        Err(error) if !os::has_list() => Err(error),
        Ok(()) | Err(_) => Ok(file),
    }
}

/// A node that this process has started.
#[derive(Debug)]
pub(crate) struct Started {
    node: Node,
    pub(super) process: Process,
    /// Length of the node's log before this start.
    log_start: u64,
}

impl Started {
    /// Starts `node`. With `join`, the node joins through that member instead of founding the cluster.
    pub(crate) fn new(cluster: &Cluster, node: Node, join: Option<Node>) -> Result<Self, Error> {
        let mut command = cluster.launcher.command(cluster.kind.tool(), &[])?;
        let [ready, log, pid] = NODE_FILES.map(|extension| cluster.file(node, extension));
        command.args(["--id", &node.to_string(), "--listen", &cluster.addr(node), "--cut"]);
        command.arg("--data-dir").arg(cluster.file(node, "")).arg("--ready-file").arg(&ready);
        match join {
            Some(member) => command.args(["--join", &cluster.addr(member)]),
            None => {
                let peers = cluster.nodes().filter(|peer| *peer != node);
                command.args(peers.flat_map(|peer| ["--peer".to_owned(), format!("{peer}={}", cluster.addr(peer))]))
            }
        };
        command.args(read_list(&cluster.dir, OPTIONS)?);
        if cluster.kind == NodeKind::Raft {
            command.args(env::var("RAFT_FLAGS").unwrap_or_default().split_whitespace());
        }
        for variable in NODE_VARIABLES {
            command.env_remove(variable);
        }
        let _ = fs::remove_file(&ready); // exists only if the node was killed
        let open = || {
            let file = File::options().create(true).append(true).open(&log)?;
            io::Result::Ok((file.metadata()?.len(), file.try_clone()?, file))
        };
        let (log_start, stdout, stderr) = open().map_err(cannot("write", &log))?;
        let mut locked = create_pid_file(&pid).map_err(cannot("write", &pid))?;
        let stdin = locked.try_clone().map_err(cannot("open", &pid))?;
        let pid_file = File::open(&pid).map_err(cannot("open", &pid))?;
        // In a process group of its own, the node does not get the terminal's signals.
        let spawned = command.stdin(stdin).stdout(stdout).stderr(stderr).process_group(0).spawn();
        let mut child = spawned.map_err(cannot("run", Path::new(command.get_program())))?;
        if let Err(error) = locked.write_all(format!("{}\n", child.id()).as_bytes()) {
            let _ = child.kill(); // no later command could find the node
            return Err(cannot("write", &pid)(error));
        }
        Ok(Self { node, process: Process { pid: Pid::from_child(&child), pid_file }, log_start })
    }

    /// Fails with the node's last log lines if the node has exited.
    pub(crate) fn check(&self, cluster: &Cluster) -> Result<(), Error> {
        if self.process.is_running() { Ok(()) } else { Err(self.failure(cluster, "did not start")) }
    }

    pub(crate) async fn wait_until_ready(&self, cluster: &Cluster) -> Result<(), Error> {
        let ready = cluster.file(self.node, "ready");
        if !within(START_TIMEOUT, || ready.exists() || !self.process.is_running()).await {
            return Err(self.failure(cluster, &format!("is not ready after {START_TIMEOUT:?}")));
        }
        self.check(cluster)
    }

    fn failure(&self, cluster: &Cluster, what: &str) -> Error {
        let log = fs::read(cluster.file(self.node, "log")).unwrap_or_default();
        let log = String::from_utf8_lossy(log.get(self.log_start as usize..).unwrap_or_default());
        let lines: Vec<_> = log.lines().filter(|line| !line.is_empty()).collect();
        // A usage error begins with its cause, and any other failure ends with it.
        let cause = lines.iter().find(|line| line.starts_with("error: ")).or(lines.last()).unwrap_or(&"no message");
        let what = format!("{} {what}", self.node);
        let pids = of_other_cluster(cluster);
        if pids.is_empty() {
            Error::NotStarted { what, cause: (*cause).to_owned() }
        } else {
            Error::PortsTaken { what, pids }
        }
    }
}

/// Returns the process of `node` if it runs. The pid file alone proves nothing, because another process may have reused the ID.
pub(crate) fn find(cluster: &Cluster, node: Node) -> Option<Process> {
    let process = read_pid_file(cluster, node)?;
    let is_found = match os::command_line(process.pid).filter(|line| !line.is_empty()) {
        Some(line) => is_node(&line, cluster, node),
        None => is_portable() && process.holds_lock() && os::leads_group(process.pid),
    };
    is_found.then_some(process)
}

fn read_pid_file(cluster: &Cluster, node: Node) -> Option<Process> {
    let pid_file = File::open(cluster.file(node, "pid")).ok()?;
    let pid = io::read_to_string(&pid_file).ok()?.trim().parse().ok().filter(|pid| *pid > 0)?;
    Some(Process { pid: Pid::from_raw(pid)?, pid_file })
}

pub(crate) fn running(cluster: &Cluster) -> impl Iterator<Item = Node> {
    cluster.nodes().filter(|node| find(cluster, *node).is_some())
}

/// Returns the IDs of the nodes that another `netbelt cluster` has started on the addresses of `cluster`.
fn of_other_cluster(cluster: &Cluster) -> Vec<String> {
    let is_other = |(pid, line): &(Pid, Vec<u8>)| {
        // `find` would read the command line again, which is empty if the node has just exited.
        let is_own = |node| read_pid_file(cluster, node).is_some_and(|own| own.pid == *pid);
        cluster.nodes().any(|node| is_node(line, cluster, node) && !is_own(node)) && os::shares_network(*pid)
    };
    os::command_lines(Owner::Any).into_iter().filter(is_other).map(|(pid, _)| pid.as_raw_pid().to_string()).collect()
}

/// The addresses of a cluster's nodes.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) kind: NodeKind,
    pub(crate) addrs: Vec<String>,
    /// The addresses of the nodes that run.
    pub(crate) running: Vec<String>,
}

impl Running {
    pub(crate) fn of(cluster: &Cluster) -> Self {
        let running = running(cluster).map(|node| cluster.addr(node)).collect();
        Self { kind: cluster.kind, addrs: cluster.addrs(), running }
    }
}

/// Returns the clusters of this user that have a running node, whatever their directory is. Needs a list of processes.
pub(crate) fn running_clusters() -> impl Iterator<Item = Running> {
    os::command_lines(Owner::ThisUser).into_iter().filter_map(|(pid, line)| cluster_of_first_node(pid, &line))
}

/// Returns the cluster whose first running node is the process `pid`.
fn cluster_of_first_node(pid: Pid, line: &[u8]) -> Option<Running> {
    const BEFORE_DATA: &[u8] = b"\0--cut\0--data-dir\0";
    let (before, after) = line.split_at(memchr::memmem::find(line, BEFORE_DATA)? + BEFORE_DATA.len());
    let data = OsStr::from_bytes(after.split(|byte| *byte == 0).next()?);
    let cluster = Cluster::load(None, os::working_directory(pid)?.join(data).parent()?).ok()??;
    let first = cluster.nodes().find_map(|node| find(&cluster, node))?;
    // The file of an old cluster does not name the kind.
    let is_of_kind = memchr::memmem::find(before, cluster.kind.tool().as_bytes()).is_some();
    (first.pid == pid && is_of_kind && os::shares_network(pid)).then(|| Running::of(&cluster))
}

fn is_node(command_line: &[u8], cluster: &Cluster, node: Node) -> bool {
    let words = format!("\0--id\0{node}\0--listen\0{}\0", cluster.addr(node));
    memchr::memmem::find(command_line, words.as_bytes()).is_some()
}

pub(crate) async fn stop_all(cluster: &Cluster) -> Result<(), Error> {
    let processes: Vec<_> = cluster.nodes().filter_map(|node| find(cluster, node)).collect();
    end(&processes, Signal::TERM).await
}

/// Sends `first` to the processes, and waits until they have exited. Kills those that take too long.
pub(crate) async fn end(processes: &[Process], first: Signal) -> Result<(), Error> {
    for next in [first, Signal::KILL] {
        for process in processes.iter().filter(|process| process.is_running()) {
            process.signal(next)?;
            process.signal(Signal::CONT)?; // the node may be paused
        }
        if within(STOP_TIMEOUT, || !processes.iter().any(Process::is_running)).await {
            return Ok(());
        }
    }
    Err(Error::Unkillable)
}

async fn within(timeout: Duration, is_done: impl Fn() -> bool) -> bool {
    let deadline = Instant::now() + timeout;
    while !is_done() {
        if Instant::now() >= deadline {
            return false;
        }
        sleep(POLL).await;
    }
    true
}
