//! Configuration of a node, and its validation.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::ops::RangeInclusive;
use std::time::Duration;

use netbelt_wire::defaults::{BULLY_GRACE, BULLY_HEARTBEAT, BULLY_TIMEOUT};
use netbelt_wire::mutant;
use thiserror::Error;

use super::types::{Id, Rule};

/// Configuration of a node. `rule`, `quorum` and `heartbeat` must be the same on all nodes. In classic mode, so must `sticky`, `timeout`
/// and `grace`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    pub id: Id,
    /// All other nodes, including those that are down.
    pub peers: BTreeSet<Id>,
    pub rule: Rule,
    /// Enables quorum mode: a leader needs durable votes from a majority, and steps down if it loses contact with the majority.
    pub quorum: bool,
    /// If true, this node neither yields to a higher-ranked node, nor takes over from a lower-ranked one.
    pub sticky: bool,
    /// If false, this node takes over from no leader, but may still yield.
    pub may_take_over: bool,
    /// Interval between heartbeats.
    pub heartbeat: Duration,
    /// Time without a message after which a peer counts as down.
    pub timeout: Duration,
    /// The longest `timeout` on which the lease of any node may rest. A value below `timeout` has no effect.
    pub longest_timeout: Duration,
    /// Time that the leader's child process may take to exit after the leader steps down.
    pub grace: Duration,
    /// If true, a leader in quorum mode keeps its lease until its child process has exited, before it yields to a higher-ranked node.
    pub drains: bool,
    /// If true, the leader holds addresses, which the kernel keeps until `grace` after the end of the lease unless they are removed.
    pub holds_addresses: bool,
}

#[derive(Debug, PartialEq, Eq, Error)]
pub enum ConfigError {
    #[error("node {0} lists itself as a peer: give every node its own ID")]
    OwnPeer(Id),
    /// The heartbeat interval is zero, so the peers would consider this node dead.
    #[error("the heartbeat must be longer than zero, such as 500ms")]
    NoHeartbeat,
    /// The timeout is too short. A partitioned leader could still be stopping its child process when another node becomes the leader.
    #[error(
        "the heartbeat ({heartbeat:?}) and the grace ({grace:?}) together must be shorter than the timeout ({timeout:?})"
    )]
    TimeoutTooShort { heartbeat: Duration, grace: Duration, timeout: Duration },
}

/// Hashes only the id. This is enough for a model checker, which never changes the configuration of a node.
impl Hash for Config {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.id.hash(hasher);
    }
}

impl Config {
    /// Creates a configuration with the default timeouts and without quorum mode.
    pub fn new(id: Id, peers: impl IntoIterator<Item = Id>) -> Self {
        Self {
            id,
            peers: peers.into_iter().collect(),
            rule: Rule::Highest,
            quorum: false,
            sticky: false,
            may_take_over: true,
            heartbeat: BULLY_HEARTBEAT,
            timeout: BULLY_TIMEOUT,
            longest_timeout: Duration::ZERO,
            grace: BULLY_GRACE,
            drains: false,
            holds_addresses: false,
        }
    }

    /// Checks that the settings are consistent. [`Config::lease`] explains why `heartbeat + grace < timeout` is required.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let Self { heartbeat, grace, timeout, .. } = *self;
        if self.peers.contains(&self.id) {
            return Err(ConfigError::OwnPeer(self.id));
        }
        if heartbeat.is_zero() {
            return Err(ConfigError::NoHeartbeat);
        }
        if heartbeat.saturating_add(grace) >= timeout {
            return Err(ConfigError::TimeoutTooShort { heartbeat, grace, timeout });
        }
        Ok(())
    }

    /// Returns the length of the leader's lease, `timeout - grace`.
    ///
    /// The lease starts when the leader sends a message that a majority then acknowledges. When the lease ends, the leader steps down, and
    /// its child process exits within `grace`. The followers vote for no other node during the election timeout ([`Config::silence`]),
    /// which is longer than the lease plus `grace`. Heartbeats renew the lease, so the lease must be longer than `heartbeat`.
    pub fn lease(&self) -> Duration {
        if mutant!("bully_lease_without_grace") { self.timeout } else { self.timeout - self.grace }
    }

    /// Returns the timeout that every wait for a leader uses: the longest of all nodes. A lease rests on the leader's own timeout, so a
    /// voter with a shorter one would vote too early.
    pub fn wait(&self) -> Duration {
        if mutant!("bully_waits_own_timeout") { self.timeout } else { self.timeout.max(self.longest_timeout) }
    }

    /// Returns the range of the election timeout, which is how long a follower waits for its leader. The minimum is [`Config::wait`] plus
    /// 10 %, to allow for clock drift and for the time to kill a process. The random spread keeps followers from starting elections
    /// simultaneously.
    pub fn silence(&self) -> RangeInclusive<Duration> {
        let wait = self.wait();
        wait + wait / 10..=wait + wait / 4
    }

    /// Returns how long a former leader waits for the report that its child process and its addresses are gone.
    pub(super) fn leaving_time(&self) -> Duration {
        let outlasts_lease = self.holds_addresses && !mutant!("bully_releases_before_addresses_expire");
        self.margin() + if outlasts_lease { self.timeout } else { self.grace }
    }

    /// Returns true if this node asks a lower-ranked leader to step down.
    pub const fn takes_over(&self) -> bool {
        !self.sticky && self.may_take_over
    }

    /// Returns the safety margin that is added to timeouts to allow for clock drift.
    pub fn margin(&self) -> Duration {
        self.timeout / 10
    }
}
