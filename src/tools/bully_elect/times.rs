//! The timeout and the grace time, whose defaults depend on what the node runs.

use std::time::Duration;

use netbelt_cli::{Failure, args};
use netbelt_wire::defaults::{BULLY_GRACE, BULLY_HEARTBEAT, BULLY_TIMEOUT};

/// A stall of 3 s needs a lease of 4.52 s, because TCP backs off. The grace time leaves 3 s between SIGTERM and SIGKILL.
const FOR_COMMAND: Times = Times { timeout: Duration::from_secs(8), grace: Duration::from_millis(3400) };
/// The addresses outlast a stall of 1.2 s. Their removal needs no grace time to speak of.
const FOR_ADDRESSES: Times = Times { timeout: Duration::from_millis(3200), grace: Duration::from_millis(100) };
/// An address lives at least 1 s, Linux removes it up to 1 s late, and each heartbeat must renew it.
const ADDRESS_OVERHEAD: Duration = Duration::from_secs(2);
const MIN_ADDRESS_TIMEOUT: Duration = Duration::from_millis(2500);

#[derive(Clone, Debug, clap::Args)]
pub(super) struct TimeOptions {
    /// Time between two heartbeats of a node [default: 500ms]
    #[arg(long, value_name = "DURATION", value_parser = args::duration)]
    heartbeat: Option<Duration>,
    /// Time without a message after which a node counts as down; it must be longer than --heartbeat and --grace together [default: 1500ms,
    /// or 3200ms with --address; 8s with CMD, peers and a quorum, unless --heartbeat or --grace is set; longer on a slow network]
    #[arg(long, value_name = "DURATION", value_parser = args::duration)]
    timeout: Option<Duration>,
    /// Time that CMD has to exit after its node stops being the leader. Shortly before the end of this time, CMD gets SIGKILL [default:
    /// 500ms; 3400ms if --timeout defaults to 8s; 100ms with only addresses and default times]
    #[arg(long, value_name = "DURATION", value_parser = args::duration_or_zero)]
    grace: Option<Duration>,
}

/// What a node runs while it leads.
#[derive(Clone, Copy)]
pub(super) struct Duties {
    pub(super) has_command: bool,
    pub(super) has_addresses: bool,
    /// True if a stall of the network can end its leadership.
    pub(super) has_lease: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Times {
    pub(super) timeout: Duration,
    pub(super) grace: Duration,
}

impl TimeOptions {
    pub(super) fn heartbeat(&self) -> Duration {
        self.heartbeat.unwrap_or(BULLY_HEARTBEAT)
    }

    pub(super) const fn has_fixed_timeout(&self) -> bool {
        self.timeout.is_some()
    }

    /// Returns the time within which a peer responds, or wins an election. Unlike a lease, it need not outlast a stall.
    pub(super) fn response_time(&self) -> Duration {
        self.timeout.unwrap_or(BULLY_TIMEOUT)
    }

    pub(super) fn for_duties(&self, duties: Duties) -> Times {
        // One time that is set must not meet a default that it does not fit.
        if self.heartbeat.or(self.timeout).or(self.grace).is_none() {
            if duties.has_command && duties.has_lease {
                return FOR_COMMAND;
            }
            if duties.has_addresses && !duties.has_command {
                return FOR_ADDRESSES;
            }
        }
        let timeout = if duties.has_addresses { FOR_ADDRESSES.timeout } else { BULLY_TIMEOUT };
        Times { timeout: self.timeout.unwrap_or(timeout), grace: self.grace.unwrap_or(BULLY_GRACE) }
    }

    /// Fails if an address would expire between two heartbeats.
    pub(super) fn check_for_addresses(&self, timeout: Duration) -> Result<(), Failure> {
        let needed = MIN_ADDRESS_TIMEOUT.max(self.heartbeat().saturating_add(ADDRESS_OVERHEAD));
        if timeout >= needed {
            return Ok(());
        }
        let needed = needed.as_millis();
        Err(Failure::usage(format!("an address would expire between two heartbeats: raise --timeout to {needed}ms")))
    }
}
