//! Hides the progress bar while a log line is written.

use std::io::{self, Write};
use std::sync::MutexGuard;

use indicatif::ProgressBar;
use netbelt_os::lock::Mutex;

use super::outlet;

static SHOWN: Mutex<Option<ProgressBar>> = Mutex::new(None);

/// Registers the progress bar that is shown on stderr. `None` means that there is no bar.
pub fn show(bar: Option<ProgressBar>) {
    *shown() = bar;
}

fn shown() -> MutexGuard<'static, Option<ProgressBar>> {
    SHOWN.lock()
}

/// Writer for stderr that hides the progress bar during each write.
pub(super) struct Log;

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bar = shown().clone();
        let write = || outlet::STDERR.write(bytes).map(|()| bytes.len());
        bar.map_or_else(write, |bar| bar.suspend(write))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
