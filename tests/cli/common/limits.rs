//! Runs a tool under a low limit on processes and threads.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use super::{can_run_temporary_programs, copy_program, executable, skip, system};

/// Returns the id of a user that has no processes. The kernel limits processes per user, so each test needs its own user.
pub(crate) fn idle_user() -> u32 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let owner = |entry: std::io::Result<fs::DirEntry>| Some(entry.ok()?.metadata().ok()?.uid());
    let busy: HashSet<_> = fs::read_dir(system::proc("")).into_iter().flatten().filter_map(owner).collect();
    // Concurrent test programs start their search at different user ids.
    let start = std::process::id().wrapping_mul(97);
    let mut users =
        std::iter::repeat_with(|| 20_000 + start.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)) % 40_000);
    users.find(|user| !busy.contains(user)).expect("there is always another one")
}

/// Returns a command that runs `tool` as `user`, with `processes` as the process limit. Returns `None` unless the test runs as root.
pub(crate) fn limited_to(processes: u32, user: u32, dir: &Path, tool: &str) -> Option<Command> {
    if !system::has_linux_kernel("prlimit") || !can_run_temporary_programs() {
        return None;
    }
    if !rustix::process::geteuid().is_root() {
        skip("root");
        return None;
    }
    // Copy the binary, because `user` may have no access to the build directory.
    let copy = dir.join(tool);
    if !copy.exists() {
        let binary = Path::new(executable(tool));
        copy_program(binary, &copy);
        fs::set_permissions(dir, fs::Permissions::from_mode(0o777)).unwrap();
    }
    let mut command = Command::new("prlimit");
    command.arg(format!("--nproc={processes}")).arg("--").arg(copy).current_dir(dir).uid(user).gid(user);
    Some(command)
}
