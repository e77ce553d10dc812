//! Signal handlers that respect `nohup` and the like.

use std::io;

use netbelt_os::process::is_ignored;
use rustix::process::Signal;
use tokio::signal::unix::{Signal as Listener, SignalKind, signal};

/// Installs a handler, unless this process has inherited the setting to ignore the signal.
pub fn listen_unless_ignored(kind: Signal) -> io::Result<Option<Listener>> {
    (!is_ignored(kind)).then(|| signal(SignalKind::from_raw(kind.as_raw()))).transpose()
}
