//! What a node is told once, and which of it cannot work.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use thiserror::Error;

use super::types::{Replication, Rule};
use crate::defaults::{
    MAX_APPEND_BYTES, REPLICA_BACKLOG, REPLICA_ELECTION_TIMEOUT, REPLICA_HASH_EVERY, REPLICA_HEARTBEAT, REPLICA_NOTE,
    REPLICA_RESEND, REPLICA_WINDOW,
};
use crate::node_id::NodeId;
use crate::quorum::majority;

/// What a node is told once, at its start. Rule, mode and times are the same on every node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// This node.
    pub id: NodeId,
    /// Peers that are known by name.
    pub peers: BTreeSet<NodeId>,
    /// Peers whose names are not known yet: they tell them.
    pub unnamed: usize,
    /// Who leads.
    pub rule: Rule,
    /// Without votes: a preferred node that comes back does not take over from a leader.
    pub sticky: bool,
    /// When a write is acknowledged.
    pub replication: Replication,
    /// `semi-sync`: how many followers must have a write. `sync`: no fewer followers stay in sync. `async` with a
    /// `lag_timeout`: how many followers must be close.
    pub min_replicas: usize,
    /// `async`: writes are refused while fewer than `min_replicas` followers are less than this behind; None: never.
    /// `sync`: who is so far behind leaves the in-sync set; None: the election time-out.
    pub lag_timeout: Option<Duration>,
    /// How often a node says that it is there.
    pub heartbeat: Duration,
    /// How long a follower waits for its leader: drawn from this range each time.
    pub election_timeout: RangeInclusive<Duration>,
    /// Bytes of the log that are kept for followers that come back; also how much is written between two snapshots.
    pub backlog: u64,
    /// After so many entries of its own a leader has everybody take a hash of the state; zero: never.
    pub hash_every: u64,
    /// Most bytes of entries in one message and one record.
    pub max_append_bytes: usize,
    /// Most bytes on their way to a follower.
    pub window: usize,
    /// What is not answered for so long is sent again.
    pub resend: Duration,
    /// How soon followers hear that something is committed when nothing else is said.
    pub note: Duration,
    /// Seed of the generator that draws histories: random, never used before.
    pub seed: u64,
}

/// A configuration that cannot work.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum ConfigError {
    /// Two nodes with one name are one too many.
    #[error("node {0} lists itself as a peer: give every node its own ID")]
    OwnPeer(NodeId),
    /// A node that never speaks is dead to all others.
    #[error("the heartbeat must be longer than zero, such as 2s")]
    NoHeartbeat,
    /// Followers would take a living leader for dead.
    #[error(
        "the election timeout ({timeout:?}) must be longer than the heartbeat ({heartbeat:?}): raise --election-timeout to three \
         heartbeats or more"
    )]
    TimeoutTooShort {
        /// The heartbeat.
        heartbeat: Duration,
        /// The shortest election time-out.
        timeout: Duration,
    },
    /// The range ends before it begins.
    #[error("the shortest election timeout ({start:?}) is longer than the longest ({end:?}): write SHORTEST..LONGEST")]
    NoTimeout {
        /// The shortest.
        start: Duration,
        /// The longest.
        end: Duration,
    },
    /// No write could ever be acknowledged.
    #[error(
        "--min-replicas {needed} needs as many peers, but {}: lower --min-replicas, or add peers",
        match followers {
            0 => "there is none".to_owned(),
            1 => "there is only 1".to_owned(),
            followers => format!("there are only {followers}"),
        }
    )]
    TooFewPeers {
        /// How many copies are asked for.
        needed: usize,
        /// How many peers there are.
        followers: usize,
    },
    /// It would promise nothing.
    #[error(
        "--replication semi-sync does not wait for any follower with --min-replicas 0: raise it, or use --replication async"
    )]
    NoReplicas,
}

impl Config {
    /// The default times and rule, with asynchronous replication.
    pub fn new(id: NodeId, seed: u64, peers: impl IntoIterator<Item = NodeId>) -> Self {
        Self {
            id,
            peers: peers.into_iter().collect(),
            unnamed: 0,
            rule: Rule::default(),
            sticky: true,
            replication: Replication::default(),
            min_replicas: 1,
            lag_timeout: None,
            heartbeat: REPLICA_HEARTBEAT,
            election_timeout: REPLICA_ELECTION_TIMEOUT,
            backlog: REPLICA_BACKLOG,
            hash_every: REPLICA_HASH_EVERY,
            max_append_bytes: MAX_APPEND_BYTES,
            window: REPLICA_WINDOW,
            resend: REPLICA_RESEND,
            note: REPLICA_NOTE,
            seed,
        }
    }

    /// Refuses what cannot work.
    ///
    /// # Errors
    /// Says which setting is wrong and how to mend it.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let (heartbeat, start, end) = (self.heartbeat, *self.election_timeout.start(), *self.election_timeout.end());
        let followers = self.peers.len() + self.unnamed;
        let waits_for_copies = self.replication != Replication::Async || self.lag_timeout.is_some();
        if self.peers.contains(&self.id) {
            return Err(ConfigError::OwnPeer(self.id));
        }
        if heartbeat.is_zero() {
            return Err(ConfigError::NoHeartbeat);
        }
        if start > end {
            return Err(ConfigError::NoTimeout { start, end });
        }
        if start <= heartbeat {
            return Err(ConfigError::TimeoutTooShort { heartbeat, timeout: start });
        }
        if self.replication == Replication::SemiSync && self.min_replicas == 0 {
            return Err(ConfigError::NoReplicas);
        }
        if waits_for_copies && self.min_replicas > followers {
            return Err(ConfigError::TooFewPeers { needed: self.min_replicas, followers });
        }
        Ok(())
    }

    /// How many nodes there are, this one included.
    pub fn nodes(&self) -> usize {
        self.peers.len() + self.unnamed + 1
    }

    /// How long a leader may go unheard before somebody else may lead.
    pub fn timeout(&self) -> Duration {
        *self.election_timeout.start()
    }

    /// How long a candidate waits for promises before it asks again: one to two times the spread of the election time-outs, so
    /// that two that stood at once do not do so again, and a split vote costs no whole time-out. Without a spread there is no
    /// such help.
    pub fn retry(&self) -> RangeInclusive<Duration> {
        let (start, end) = (*self.election_timeout.start(), *self.election_timeout.end());
        match end.saturating_sub(start) {
            Duration::ZERO => start..=end,
            spread => spread.min(start)..=(2 * spread).min(end),
        }
    }

    /// After so long a follower is not in sync any more.
    pub fn sync_timeout(&self) -> Duration {
        self.lag_timeout.unwrap_or(self.timeout())
    }

    /// How many nodes stay in the in-sync set at least: with votes a majority, so that every later leader had one of them
    /// among those that promised.
    pub fn min_in_sync(&self) -> usize {
        let replicas = self.min_replicas + 1;
        if self.rule == Rule::Vote { replicas.max(majority(self.nodes())) } else { replicas }
    }

    /// What an acknowledgement is worth, in one sentence.
    pub fn guarantee(&self) -> String {
        let majority_has_it = self.min_replicas + 1 >= majority(self.nodes());
        match (self.rule, self.replication) {
            (Rule::Vote, Replication::SemiSync) if majority_has_it => {
                "an acknowledged write is on a majority of disks, and every new leader has it".to_owned()
            }
            (Rule::Vote, Replication::Sync) => {
                "an acknowledged write is on all nodes of the in-sync set, at least a majority, and every new leader has it"
                    .to_owned()
            }
            (_, Replication::SemiSync) => {
                let copies = self.min_replicas + 1;
                format!(
                    "an acknowledged write is on {copies} disks, but may be lost on failover if a node without it becomes the leader"
                )
            }
            (Rule::Lowest | Rule::Highest, Replication::Sync) => {
                "an acknowledged write is on all nodes of the in-sync set, but may be lost on failover after a network partition or \
                 a pause, or if those nodes are down"
                    .to_owned()
            }
            (_, Replication::Async) => match self.lag_timeout {
                Some(lag) => format!(
                    "an acknowledged write may be lost on failover; the leader rejects writes while fewer than {} followers are \
                     less than {lag:?} behind",
                    self.min_replicas
                ),
                None => "an acknowledged write may be lost on failover".to_owned(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> Config {
        Config::new(NodeId::numbered(1), 0, [2, 3].map(NodeId::numbered))
    }

    #[test]
    fn what_cannot_work_is_refused_and_says_why() {
        assert_eq!(three().validate(), Ok(()));
        let own = Config { peers: [NodeId::numbered(1)].into(), ..three() };
        assert_eq!(own.validate(), Err(ConfigError::OwnPeer(NodeId::numbered(1))));
        let short = Config { election_timeout: REPLICA_HEARTBEAT..=REPLICA_HEARTBEAT, ..three() };
        assert!(matches!(short.validate(), Err(ConfigError::TimeoutTooShort { .. })));
        let many = Config { replication: Replication::SemiSync, min_replicas: 3, ..three() };
        assert_eq!(many.validate(), Err(ConfigError::TooFewPeers { needed: 3, followers: 2 }));
        assert_eq!(Config { replication: Replication::Async, min_replicas: 3, ..three() }.validate(), Ok(()));
        let none = Config { replication: Replication::SemiSync, min_replicas: 0, ..three() };
        assert_eq!(none.validate(), Err(ConfigError::NoReplicas));
    }

    #[test]
    fn only_votes_with_a_majority_of_copies_promise_that_nothing_is_lost() {
        for rule in Rule::ALL {
            for replication in Replication::ALL {
                let config = Config { rule, replication, ..three() };
                let safe = rule == Rule::Vote && replication != Replication::Async;
                assert_eq!(config.guarantee().contains("may be lost"), !safe, "{rule:?} {replication:?}");
            }
        }
        let five = Config::new(NodeId::numbered(1), 0, (2..=5).map(NodeId::numbered));
        let thin = Config { rule: Rule::Vote, replication: Replication::SemiSync, ..five };
        assert!(thin.guarantee().contains("may be lost"), "two copies of five are no majority");
    }
}
