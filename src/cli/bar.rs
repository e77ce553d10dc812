//! A progress bar makes room for what is logged.

use std::io::{self, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};

use indicatif::ProgressBar;

use super::stdio;

static SHOWN: Mutex<Option<ProgressBar>> = Mutex::new(None);

/// From now on this bar is shown on stderr; or none.
pub fn show(bar: Option<ProgressBar>) {
    *shown() = bar;
}

fn shown() -> MutexGuard<'static, Option<ProgressBar>> {
    SHOWN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Stderr, with the bar out of the way.
pub(super) struct Log;

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bar = shown().clone();
        let write = || stdio::stderr().write_all(bytes).map(|()| bytes.len());
        bar.map_or_else(write, |bar| bar.suspend(write))
    }

    fn flush(&mut self) -> io::Result<()> {
        stdio::stderr().flush()
    }
}
