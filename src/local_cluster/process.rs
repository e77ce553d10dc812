//! Starts, finds and signals the processes of the nodes.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use std::{env, io};

use rustix::process::{Pid, Signal, geteuid, kill_process};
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
            None => Command::new(env::current_exe().map_err(cannot("find", Path::new("netbelt")))?),
        };
        command.args(self.bin.is_none().then_some(tool)).args(words);
        command.args(self.keys.iter().flat_map(|path| ["--key-file", path]));
        Ok(command)
    }
}

/// A node that this process has started.
#[derive(Debug)]
pub(crate) struct Started {
    node: Node,
    child: Child,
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
        // In a process group of its own, the node does not get the terminal's signals.
        let spawned = command.stdin(Stdio::null()).stdout(stdout).stderr(stderr).process_group(0).spawn();
        let mut child = spawned.map_err(cannot("run", Path::new(command.get_program())))?;
        if let Err(error) = fs::write(&pid, format!("{}\n", child.id())) {
            let _ = child.kill(); // no later command could find the node
            return Err(cannot("write", &pid)(error));
        }
        Ok(Self { node, child, log_start })
    }

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// Fails with the node's last log lines if the node has exited.
    pub(crate) fn check(&self, cluster: &Cluster) -> Result<(), Error> {
        if has_exited(self.pid()) { Err(self.failure(cluster, "did not start")) } else { Ok(()) }
    }

    pub(crate) async fn wait_until_ready(&self, cluster: &Cluster) -> Result<(), Error> {
        let ready = cluster.file(self.node, "ready");
        if !within(START_TIMEOUT, || ready.exists() || has_exited(self.pid())).await {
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
        let (what, pids) = (format!("{} {what}", self.node), of_other_cluster(cluster));
        if pids.is_empty() {
            Error::NotStarted { what, cause: (*cause).to_owned() }
        } else {
            Error::PortsTaken { what, pids }
        }
    }
}

/// Returns the process of `node` if it runs. Checks the command line, because another process may have reused the ID.
pub(crate) fn find(cluster: &Cluster, node: Node) -> Option<Pid> {
    let pid = fs::read_to_string(cluster.file(node, "pid")).ok()?.trim().parse().ok().filter(|pid| *pid > 0)?;
    let line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    Pid::from_raw(pid).filter(|_| is_node(&line, cluster, node))
}

pub(crate) fn running(cluster: &Cluster) -> impl Iterator<Item = Node> {
    cluster.nodes().filter(|node| find(cluster, *node).is_some())
}

/// Returns the IDs of the nodes that another `netbelt cluster` has started on the addresses of `cluster`.
fn of_other_cluster(cluster: &Cluster) -> Vec<String> {
    let is_other = |pid: &String| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        // `find` would read the command line again, which is empty if the node has just exited.
        let is_own = |node| fs::read_to_string(cluster.file(node, "pid")).is_ok_and(|own| own.trim() == pid);
        cluster.nodes().any(|node| is_node(&line, cluster, node) && !is_own(node)) && shares_network(pid)
    };
    process_ids().filter(is_other).collect()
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

/// Returns the clusters of this user that have a running node, whatever their directory is.
pub(crate) fn running_clusters() -> impl Iterator<Item = Running> {
    let user = geteuid().as_raw();
    let is_own = move |pid: &String| fs::metadata(format!("/proc/{pid}")).is_ok_and(|process| process.uid() == user);
    process_ids().filter(is_own).filter_map(|pid| cluster_of_first_node(&pid))
}

/// Returns the cluster whose first running node is the process `pid`.
fn cluster_of_first_node(pid: &str) -> Option<Running> {
    const BEFORE_DATA: &[u8] = b"\0--cut\0--data-dir\0";
    let line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let (before, after) = line.split_at(memchr::memmem::find(&line, BEFORE_DATA)? + BEFORE_DATA.len());
    let data = OsStr::from_bytes(after.split(|byte| *byte == 0).next()?);
    let cluster = Cluster::load(None, Path::new(&format!("/proc/{pid}/cwd")).join(data).parent()?).ok()??;
    let first = cluster.nodes().find_map(|node| find(&cluster, node))?;
    // The file of an old cluster does not name the kind.
    let is_of_kind = memchr::memmem::find(before, cluster.kind.tool().as_bytes()).is_some();
    (first.as_raw_pid().to_string() == pid && is_of_kind && shares_network(pid)).then(|| Running::of(&cluster))
}

fn process_ids() -> impl Iterator<Item = String> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).filter(|name| name.parse::<u32>().is_ok())
}

fn shares_network(pid: &str) -> bool {
    let network = |pid: &str| fs::read_link(format!("/proc/{pid}/ns/net")).ok();
    network(pid) == network("self")
}

fn is_node(command_line: &[u8], cluster: &Cluster, node: Node) -> bool {
    let words = format!("\0--id\0{node}\0--listen\0{}\0", cluster.addr(node));
    memchr::memmem::find(command_line, words.as_bytes()).is_some()
}

pub(crate) fn signal(pid: Pid, signal: Signal) -> Result<(), Error> {
    match kill_process(pid, signal) {
        Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
        Err(error) => Err(Error::Io(format!("signal process {}", pid.as_raw_pid()), error.into())),
    }
}

pub(crate) async fn stop_all(cluster: &Cluster) -> Result<(), Error> {
    let pids: Vec<_> = cluster.nodes().filter_map(|node| find(cluster, node)).collect();
    end(&pids, Signal::TERM).await
}

/// Sends `first` to the processes, and waits until they have exited. Kills those that take too long.
pub(crate) async fn end(pids: &[Pid], first: Signal) -> Result<(), Error> {
    for next in [first, Signal::KILL] {
        for pid in pids.iter().filter(|pid| !has_exited(**pid)) {
            signal(*pid, next)?;
            signal(*pid, Signal::CONT)?; // the node may be paused
        }
        if within(STOP_TIMEOUT, || pids.iter().all(|pid| has_exited(*pid))).await {
            return Ok(());
        }
    }
    Err(Error::Unkillable)
}

/// Returns true if all threads of the process have exited, so that its port and its lock are free.
fn has_exited(pid: Pid) -> bool {
    let Ok(status) = fs::read_to_string(format!("/proc/{}/status", pid.as_raw_pid())) else { return true };
    status.contains("\nState:\tZ") && status.contains("\nThreads:\t1\n")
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
