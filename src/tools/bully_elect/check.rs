//! Runs `--check`, and counts its results.

use std::ffi::{OsStr, OsString};
use std::io;
use std::num::NonZeroU32;
use std::pin::Pin;
use std::time::Duration;

use netbelt_cli::args;
use tokio::time::Instant;

use crate::guard::check::Check;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct CheckOptions {
    /// Shell command that tests the service: on the leader if there is a CMD, and otherwise on every node. If it keeps failing, another
    /// node takes over
    #[arg(long, value_name = "COMMAND", requires = "service", value_parser = script)]
    check: Option<OsString>,
    /// Time between the starts of two checks
    #[arg(long, value_name = "DURATION", default_value = "2s", requires = "check", value_parser = args::duration)]
    check_interval: Duration,
    /// Time after which a check is killed, and counts as failed
    #[arg(long, value_name = "DURATION", default_value = "2s", requires = "check", value_parser = args::duration)]
    check_timeout: Duration,
    /// Number of failed checks in a row after which the service has failed
    #[arg(long, value_name = "N", default_value = "3", requires = "check")]
    check_failures: NonZeroU32,
    /// Time after the start of CMD in which failed checks do not count. The first successful check ends it
    #[arg(long, value_name = "DURATION", default_value = "30s", requires_all = ["check", "command"], value_parser = args::duration_or_zero)]
    check_start_period: Duration,
}

fn script(text: &str) -> Result<OsString, &'static str> {
    if text.trim().is_empty() { Err("an empty check always succeeds: write a command") } else { Ok(text.into()) }
}

/// The result of one check.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    /// It has failed in the start period.
    Excused,
    Failed {
        why: String,
        in_a_row: u32,
        is_final: bool,
    },
}

type RunningCheck = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;

/// The checks of one run of a service. Dropping it kills a running check.
pub(super) struct Checks {
    options: CheckOptions,
    started_at: Instant,
    /// The start of the latest check, or of the command.
    checked_at: Instant,
    next_at: Instant,
    running: Option<RunningCheck>,
    has_passed: bool,
    failures: u32,
}

impl Checks {
    /// For a command that starts `now`.
    pub(super) fn new(options: CheckOptions, now: Instant) -> Self {
        let next_at = now + options.check_interval;
        Self { options, started_at: now, checked_at: now, next_at, running: None, has_passed: false, failures: 0 }
    }

    /// For a service that runs without this node: it has no start period, and its first check is due at once.
    pub(super) fn of_running_service(options: CheckOptions) -> Self {
        let options = CheckOptions { check_start_period: Duration::ZERO, ..options };
        Self { next_at: Instant::now(), ..Self::new(options, Instant::now()) }
    }

    /// Returns true if there is no `--check`, or if one has passed.
    pub(super) const fn has_passed(&self) -> bool {
        self.options.check.is_none() || self.has_passed
    }

    /// Returns true if there is no `--check`, or if the latest check has passed.
    pub(super) const fn is_passing(&self) -> bool {
        self.options.check.is_none() || (self.has_passed && self.failures == 0)
    }

    /// Waits for the verdict of the running check. Returns `None` when it is time to [`start`](Self::start) one. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Verdict> {
        if let Some(running) = &mut self.running {
            let result = running.await;
            self.running = None;
            return Some(self.judge(result));
        }
        if self.options.check.is_none() {
            return std::future::pending().await;
        }
        tokio::time::sleep_until(self.next_at).await;
        None
    }

    pub(super) fn start(&mut self, spawn: impl FnOnce(&OsStr) -> io::Result<Check>) {
        let Some(script) = &self.options.check else { return };
        let check = spawn(script);
        let limit = self.options.check_timeout;
        self.checked_at = Instant::now();
        self.next_at = self.checked_at + self.options.check_interval;
        self.running =
            Some(Box::pin(
                async move { check.map_err(|error| format!("cannot run sh: {error}"))?.passes(limit).await },
            ));
    }

    fn judge(&mut self, result: Result<(), String>) -> Verdict {
        let is_starting = !self.has_passed && self.checked_at - self.started_at < self.options.check_start_period;
        match result {
            Ok(()) => {
                self.has_passed = true;
                self.failures = 0;
                Verdict::Passed
            }
            Err(_) if is_starting => Verdict::Excused,
            Err(why) => {
                self.failures += 1;
                let is_final = self.failures >= self.options.check_failures.get();
                Verdict::Failed { why, in_a_row: self.failures, is_final }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::super::args::Args;
    use super::*;

    /// Returns the second in which the command fails for good, with the default options. `results` has a `+` or `-` for each check.
    fn failure_time(results: &str) -> Option<u64> {
        let options = Args::parse_from(["bully-elect", "--id", "1", "--check", "x", "--", "y"]).check;
        let mut checks = Checks::new(options, Instant::now());
        results.chars().find_map(|result| {
            checks.checked_at += checks.options.check_interval;
            let verdict = checks.judge(if result == '+' { Ok(()) } else { Err(String::new()) });
            matches!(verdict, Verdict::Failed { is_final: true, .. })
                .then(|| (checks.checked_at - checks.started_at).as_secs())
        })
    }

    #[test]
    fn failures_count_after_start_period_or_first_success() {
        assert_eq!(failure_time(&"-".repeat(30)), Some(34));
        assert_eq!(failure_time("-+---"), Some(10));
    }

    #[test]
    fn success_resets_failures() {
        assert_eq!(failure_time("+--+--+--"), None);
    }
}
