//! Ends a login that may be waiting at a prompt.

use std::fs::File;

use netbelt_os::process;
use rustix::process::Signal;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

const TERMINAL: &str = "/dev/tty";

/// Returns true if ssh can ask a user for a password.
pub(super) fn can_prompt() -> bool {
    File::open(TERMINAL).is_ok() || std::env::var_os("SSH_ASKPASS").is_some()
}

/// Call this before ssh starts, because its prompt turns the echo off.
pub(super) fn has_echo() -> bool {
    let modes = File::open(TERMINAL).ok().and_then(|terminal| tcgetattr(terminal).ok());
    modes.is_some_and(|modes| modes.local_modes.contains(LocalModes::ECHO))
}

/// A login in progress. If it is dropped unfinished, it kills ssh with its proxies, which ignore the terminal's signals as ssh does.
/// The proxies of a finished login must stay, because a `ControlPersist` master may use them.
pub(super) struct PendingLogin {
    ssh: Option<u32>,
    had_echo: bool,
}

impl PendingLogin {
    /// The process `ssh` must not be reaped while the value exists.
    pub(super) const fn new(ssh: u32, had_echo: bool) -> Self {
        Self { ssh: Some(ssh), had_echo }
    }

    pub(super) fn finish(mut self) {
        self.ssh = None;
    }
}

impl Drop for PendingLogin {
    fn drop(&mut self) {
        let Some(ssh) = self.ssh else { return };
        let mut others = process::list(|entry, _| entry).unwrap_or_default();
        let mut family: Vec<_> = others.extract_if(.., |entry| entry.pid.as_raw_pid() == ssh.cast_signed()).collect();
        while let Some(member) = family.pop() {
            let _ = member.signal(Signal::KILL); // it may have exited
            family.extend(others.extract_if(.., |entry| entry.parent == member.pid.as_raw_pid()));
        }
        // A killed prompt leaves the echo off.
        if self.had_echo
            && process::is_in_foreground()
            && let Ok(terminal) = File::open(TERMINAL)
            && let Ok(mut modes) = tcgetattr(&terminal)
            && !modes.local_modes.contains(LocalModes::ECHO)
        {
            modes.local_modes.insert(LocalModes::ECHO);
            let _ = tcsetattr(&terminal, OptionalActions::Flush, &modes); // the shell must not read half a password
        }
    }
}
