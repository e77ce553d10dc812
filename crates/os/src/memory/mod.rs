//! The memory of the machine and of this process, in bytes.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;

#[cfg(target_os = "linux")]
use linux as native;
#[cfg(target_os = "macos")]
use macos as native;
use nix::sys::resource::{UsageWho, getrusage};
use sysinfo::{Pid, ProcessRefreshKind, ProcessesToUpdate, System};

/// What the user can do if [`machine`] returns `None`.
pub const REMEDY: &str =
    if crate::IS_LINUX { "Give it access to /proc/meminfo" } else { "Let it read the sysctl hw.memsize" };

pub fn machine() -> Option<u64> {
    native::machine().filter(|bytes| *bytes > 0)
}

/// Returns the limit of the container or service.
pub fn group_limit() -> Option<u64> {
    native::group_limit()
}

/// Returns `None` on Linux without `/proc`.
pub fn resident() -> Option<u64> {
    return_on_linux!(linux::status("VmRSS:"));
    let own = Pid::from_u32(std::process::id());
    let mut system = System::new().ok()?;
    let wanted = ProcessRefreshKind::nothing().without_tasks().with_memory();
    system.refresh_processes_specifics(ProcessesToUpdate::Some(&[own]), false, wanted);
    Some(system.process(own)?.memory())
}

/// Returns the highest resident size so far.
pub fn peak() -> Option<u64> {
    return_with_proc!(linux::status("VmHWM:"));
    let unit = if crate::IS_LINUX { 1024 } else { 1 };
    u64::try_from(getrusage(UsageWho::RUSAGE_SELF).ok()?.max_rss()).ok()?.checked_mul(unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_in_bytes() {
        let used = std::hint::black_box(vec![1_u8; 32 << 20]);
        let plausible = used.len() as u64..machine().unwrap();
        assert!(plausible.contains(&peak().unwrap()));
        let is_without_proc = crate::machine::boot_id().is_none();
        assert!(is_without_proc || plausible.contains(&resident().unwrap()));
    }
}
