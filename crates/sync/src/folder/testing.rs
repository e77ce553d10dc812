//! Helpers for disk tests.

use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

use super::{Hasher, Manifest};

/// Runs `test` without the capabilities that let root bypass file permissions.
pub(crate) fn run_unprivileged(test: impl FnOnce() + Send) {
    std::thread::scope(|scope| {
        let run = scope.spawn(|| {
            let mut rights = capabilities(None).unwrap();
            rights.effective &= !(CapabilitySet::DAC_OVERRIDE | CapabilitySet::DAC_READ_SEARCH);
            set_capabilities(None, rights).unwrap();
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
