//! Helpers for disk tests.

use std::io::{Write, stderr};
use std::path::Path;

use super::{Hasher, Manifest};

/// Runs `test` without the capabilities that let root bypass file permissions.
pub(crate) fn run_unprivileged(test: impl FnOnce() + Send) {
    std::thread::scope(|scope| {
        let run = scope.spawn(|| {
            #[cfg(target_os = "linux")]
            {
                use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
                let mut rights = capabilities(None).unwrap();
                rights.effective &= !(CapabilitySet::DAC_OVERRIDE | CapabilitySet::DAC_READ_SEARCH);
                set_capabilities(None, rights).unwrap();
            }
            test();
        });
        run.join().unwrap();
    });
}

/// Returns `len` pseudo-random bytes that depend only on `seed`.
pub(crate) fn random(seed: &str, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    blake3::Hasher::new().update(seed.as_bytes()).finalize_xof().fill(&mut bytes);
    bytes
}

pub(crate) fn manifest(bytes: &[u8]) -> Manifest {
    let mut hasher = Hasher::new(bytes.len() as u64);
    hasher.update(bytes);
    hasher.finish().unwrap()
}

pub(crate) fn make_fifo(path: &Path) {
    nix::unistd::mkfifo(path, nix::sys::stat::Mode::S_IRWXU).unwrap();
}

/// Reports that the current test, or a part of it, is skipped. Writes past the harness, which would hide the output of a passed test.
pub(crate) fn skip(needs: &str) {
    let line = format!("SKIPPED {}: needs {needs}\n", std::thread::current().name().unwrap_or("a test"));
    stderr().write_all(line.as_bytes()).unwrap();
}

/// Returns true, and prints that the test is skipped, if the portable implementation runs.
pub(crate) fn skips_portable(needs: &str) -> bool {
    if netbelt_os::is_portable() {
        skip(&format!("Linux ({needs})"));
    }
    netbelt_os::is_portable()
}
