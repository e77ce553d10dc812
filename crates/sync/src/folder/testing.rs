//! Helpers for disk tests.

use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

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
