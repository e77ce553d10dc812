//! Raises the pool's limit of open files, without passing the higher limit on to commands.
//!
//! A large pool needs more than the usual soft limit of 1024 files. Commands must keep the original limit, because old programs use
//! `select` or close all descriptors one by one.
//!
//! A child inherits the limit that applies when it is spawned. The pool therefore lowers the limit during each spawn, and no thread may
//! open a file during that time. The child's descriptors must be numbered below the original limit, so [`keep`] moves the pool's own
//! descriptors above it.

use std::os::fd::OwnedFd;
use std::sync::OnceLock;

use netbelt_os::files::{current_limit, highest_limit, open_count};
use netbelt_os::lock::RwLock;
use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The original limit of open files, which commands inherit. Set only if the pool has raised the limit.
static ORIGINAL: OnceLock<Rlimit> = OnceLock::new();
/// Prevents threads from opening files while a command is spawned, because the spawn temporarily lowers the limit of open files. Opening a
/// file takes the read lock, and spawning takes the write lock.
static OPENING: RwLock<()> = RwLock::new(());

/// Returns how many more files this process can open.
pub fn left() -> u64 {
    current_limit().saturating_sub(count_open())
}

/// Returns the number of open files, or an estimate if `/proc` is missing.
fn count_open() -> u64 {
    open_count().unwrap_or(32)
}

/// Raises the soft limit of open files, at most to the hard limit, to allow `more` further files. Commands keep the original limit.
pub fn raise(more: u64) {
    let needed = count_open().saturating_add(more);
    let original = getrlimit(Resource::Nofile);
    if original.current.is_none_or(|current| current >= needed) {
        return;
    }
    let raised = Rlimit { current: original.current.max(Some(needed.min(highest_limit()))), ..original };
    match setrlimit(Resource::Nofile, raised) {
        Ok(()) => drop(ORIGINAL.set(original)), // only the first call stores the original limit
        Err(error) => tracing::debug!("cannot raise the limit of open files: {error}"),
    }
}

/// Moves a file descriptor to a number above the original limit of open files, so that the low numbers stay free for commands.
pub fn keep(file: OwnedFd) -> OwnedFd {
    let Some(limit) = ORIGINAL.get().and_then(|original| original.current) else { return file };
    fcntl_dupfd_cloexec(&file, i32::try_from(limit).unwrap_or(i32::MAX)).unwrap_or(file) // on failure, keep the old number
}

/// Runs the closure `open`. Meanwhile no command can be spawned, because spawning temporarily lowers the limit of open files.
pub fn opening<T>(open: impl FnOnce() -> T) -> T {
    let _together = OPENING.read();
    open()
}

/// Calls `start` with the original file limit in effect. `start` must not open files in this process.
pub fn starting<T>(start: impl FnOnce() -> T) -> T {
    let original = ORIGINAL.get();
    // macOS marks a new pipe as close-on-exec in a second step, before which a command would inherit it.
    let needs_lock = original.is_some() || !netbelt_os::has_linux_calls();
    let _alone = needs_lock.then(|| OPENING.write());
    let Some(original) = original else { return start() };
    let raised = getrlimit(Resource::Nofile);
    let lowered = Rlimit { current: original.current, maximum: raised.maximum };
    let set = |limit| setrlimit(Resource::Nofile, limit).expect("a soft limit up to the hard one may be set");
    set(lowered);
    let started = start();
    set(raised);
    started
}
