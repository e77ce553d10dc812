//! Reports that a server is ready: prints the `ready on` line in a single write, writes the `--ready-file`, and notifies systemd.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::MutexGuard;

use netbelt_base::atomic_file::AtomicFile;
use netbelt_base::helpers::timestamp;
use netbelt_os::lock::Mutex;
use rustix::fs::OFlags;
use serde::Serialize;

use super::{Failure, OrFail, Output};

/// Start-up progress of the server threads: the number that are still starting, and true once at least one is ready.
static PARTS: Mutex<(usize, bool)> = Mutex::new((1, false));

/// The ready files of this process. Their locks show that it still runs; a process id could belong to a later process.
static LOCKED_FILES: Mutex<BTreeMap<PathBuf, File>> = Mutex::new(BTreeMap::new());

thread_local! {
    static IS_COUNTED: Cell<bool> = const { Cell::new(false) };
}

#[derive(Serialize)]
struct Ready<'a, I, A> {
    event: &'static str,
    tool: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<I>,
    addr: A,
    #[serde(skip_serializing_if = "Option::is_none")]
    metrics_addr: Option<SocketAddr>,
    pid: u32,
    #[serde(rename = "nodeId", skip_serializing_if = "Option::is_none")]
    node_id: Option<I>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<String>,
}

impl<'a, I, A> Ready<'a, I, A> {
    fn new(tool: &'a str, id: Option<I>, addr: A) -> Self {
        let pid = std::process::id();
        Self { event: "ready", tool, id, addr, metrics_addr: None, pid, node_id: None, ts: None }
    }
}

/// Removes the `--ready-file`, unless the process that wrote it is another one and still runs. Errors are ignored here, because they recur
/// when the new file is written.
pub fn forget(ready_file: Option<&Path>) {
    let Some(path) = ready_file else { return };
    locked_files().remove(path);
    let file = File::options().read(true).custom_flags(OFlags::NONBLOCK.bits().cast_signed()).open(path);
    if !file.is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))) {
        let _ = fs::remove_file(path);
    }
}

fn write_locked(path: &Path, json: &str) -> io::Result<()> {
    let mut new = AtomicFile::create(path, 0o666)?;
    writeln!(new, "{json}")?;
    let file = new.file().try_clone()?;
    let _ = file.try_lock(); // on a file system without locks, the file always counts as stale
    new.commit_unsynced()?;
    locked_files().insert(path.to_owned(), file);
    Ok(())
}

fn locked_files() -> MutexGuard<'static, BTreeMap<PathBuf, File>> {
    LOCKED_FILES.lock()
}

/// Reports that `tool` listens on `addr`. The report goes to stdout, `ready_file` and systemd. `id` is the node's name, if it has one.
pub fn announce(
    output: &Output,
    tool: &str,
    id: Option<impl Serialize + Display>,
    addr: impl Serialize + Display,
    ready_file: Option<&Path>,
) -> Result<(), Failure> {
    report(output, &Ready::new(tool, id, addr), ready_file)
}

/// Like [`announce`], for a cluster node, which may have a listener for metrics.
pub fn announce_node(
    output: &Output,
    tool: &str,
    id: impl Serialize + Display + Copy,
    addr: impl Serialize + Display,
    metrics_addr: Option<SocketAddr>,
    ready_file: Option<&Path>,
) -> Result<(), Failure> {
    let ready = Ready { metrics_addr, node_id: Some(id), ts: Some(timestamp()), ..Ready::new(tool, Some(id), addr) };
    report(output, &ready, ready_file)
}

fn report(
    output: &Output,
    ready: &Ready<impl Serialize + Display, impl Serialize + Display>,
    ready_file: Option<&Path>,
) -> Result<(), Failure> {
    let Ready { tool, metrics_addr, .. } = ready;
    if let Some(file) = ready_file {
        let json = serde_json::to_string(ready).expect("a ready line is JSON");
        write_locked(file, &json).or_local(|| format!("cannot write --ready-file {}", file.display()))?;
    }
    let metrics = metrics_addr.map_or_default(|addr| format!(" with metrics on {addr}"));
    output.result(ready, || match &ready.id {
        Some(id) => format!("{tool} {id} ready on {}{metrics}", ready.addr),
        None => format!("{tool} ready on {}{metrics}", ready.addr),
    })?;
    end_wait(true);
    Ok(())
}

/// Sets the number of server threads. systemd is notified once each has called `announce` or `fail`, unless all of them failed.
pub fn expect(parts: usize) {
    lock_parts().0 = parts;
}

/// Records that the current server thread failed to start, so that systemd can be notified without waiting for this thread.
pub fn fail() {
    end_wait(false);
}

fn end_wait(is_ready: bool) {
    let mut parts = lock_parts();
    if parts.0 == 0 || IS_COUNTED.replace(true) {
        return;
    }
    *parts = (parts.0 - 1, parts.1 || is_ready);
    if *parts == (0, true) {
        notify("READY=1");
    }
}

fn lock_parts() -> MutexGuard<'static, (usize, bool)> {
    PARTS.lock()
}

/// Notifies systemd that the tool is shutting down.
pub fn stopping() {
    notify("STOPPING=1");
}

/// Sends `state` to systemd if `NOTIFY_SOCKET` is set (sd_notify(3)).
fn notify(state: &str) {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let sent = UnixDatagram::unbound().and_then(|datagram| match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => datagram.send_to_addr(state.as_bytes(), &netbelt_os::socket::abstract_address(name)?),
        None => datagram.send_to(state.as_bytes(), Path::new(&socket)),
    });
    if let Err(error) = sent {
        tracing::warn!("cannot notify {}: {error}", socket.display());
    }
}
