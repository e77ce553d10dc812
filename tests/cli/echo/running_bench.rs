//! A benchmark that runs until the test has seen enough, so that no result depends on the speed of the machine.

use std::fmt::Display;
use std::process::Command;

use serde_json::Value;

use crate::common::{Process, eventually, tcp_echo};

pub(super) struct RunningBench(pub(super) Process);

impl RunningBench {
    pub(super) fn start(addr: impl Display, arguments: &[&str]) -> Self {
        Self::start_with(tcp_echo(), addr, arguments)
    }

    pub(super) fn start_with(mut command: Command, addr: impl Display, arguments: &[&str]) -> Self {
        command.args(["bench", &addr.to_string(), "--json", "--interval", "50ms"]);
        command.args(["--warm-up", "0s", "--duration", "1h", "--timeout", "1h"]).args(arguments);
        Self(Process::start(command))
    }

    /// Waits for a periodic report in which `field` is at least `least`.
    #[track_caller]
    pub(super) fn wait_for(&self, field: &str, least: f64) {
        eventually(&format!("{field} of {least}"), || {
            let is_reached = self.0.out.events().iter().any(|row| row[field].as_f64() >= Some(least));
            if is_reached { Ok(()) } else { Err(self.0.out.text() + &self.0.err.text()) }
        });
    }

    /// Returns the time measured so far. Works once, and only after the first periodic report.
    #[track_caller]
    pub(super) fn seconds(&self) -> f64 {
        self.0.signal("USR1");
        eventually("the requested report", || {
            let requested = self.0.out.events().into_iter().find(|row| row.get("errors").is_none());
            requested.and_then(|row| row["seconds"].as_f64()).ok_or("none")
        })
    }

    /// Interrupts the benchmark after it has counted `messages`, and returns its summary.
    #[track_caller]
    pub(super) fn stop_after(mut self, messages: u32) -> Value {
        self.wait_for("ops", messages.into());
        self.0.signal("INT");
        assert_eq!(self.0.wait_for_exit().code(), Some(130));
        assert_eq!(self.0.err.text(), "tcp-echo: interrupted\n");
        self.0.out.event("summary")
    }
}
