//! Reads how much memory this process may use, and how much it uses.

use netbelt_os::memory;
use rustix::process::{Resource, getrlimit};

/// Address space that holds no data: the program, the stacks, and the reserves of the allocator for each thread.
const UNUSED_ADDRESSES: u64 = 256 << 20;
/// The memory that a node assumes if it cannot measure that of the machine.
const ASSUMED_MEMORY: u64 = 512 << 20;

/// Returns the lowest of the limits of the machine, the control groups and the process.
pub(crate) fn limit() -> u64 {
    let machine = memory::machine().unwrap_or_else(|| {
        let mib = ASSUMED_MEMORY >> 20;
        tracing::warn!(
            "cannot determine the memory of this machine, so the node assumes {mib} MiB. {}",
            memory::REMEDY
        );
        ASSUMED_MEMORY
    });
    let addresses = getrlimit(Resource::As).current.map(|bytes| bytes.saturating_sub(UNUSED_ADDRESSES).max(bytes / 4));
    [getrlimit(Resource::Data).current, addresses, memory::group_limit()].into_iter().flatten().fold(machine, u64::min)
}
