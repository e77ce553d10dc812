//! Messages between nodes, commands from the application, and events for the application.

use std::time::Duration;

use super::types::{Id, Rule, Term};
use crate::protocol::Time;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    /// The sender's current term.
    pub term: Term,
    pub body: Body,
}

/// Content of a message. The names ELECTION, ANSWER and COORDINATOR come from the textbooks (Coulouris et al., *Distributed Systems*,
/// §15.3). Garcia-Molina's paper has a probe, its response and NewCoordinator instead. In quorum mode, `Claim` (vote request) and `Promise`
/// (vote) replace the paper's Halt message, and ensure one leader per term.
///
/// Each `sent` field is a time on the clock of the candidate or leader. Responses return it unchanged, and no other node interprets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Body {
    /// Asks if a node with a better id is alive. In quorum mode, this message also serves as a pre-vote, and goes to all peers. It then
    /// also asks a leader with a worse id to step down.
    Election,
    /// Response to `Election` from a node with a better id, which continues the election itself.
    Answer,
    /// Pre-vote grant: a non-binding response to `Election`. A node with a better id sends it if that node cannot be a candidate at the
    /// moment. In quorum mode, every node that would vote for the candidate also sends it.
    Willing,
    /// Vote request for the term of the message (quorum mode only).
    Claim { sent: Time },
    /// Vote: the sender votes for the receiver (quorum mode only). For one timeout after the request, the sender votes for no other node.
    Promise {
        /// Send time of the vote request.
        sent: Time,
    },
    /// Announces that the sender is the leader of the term. The leader repeats this message as its heartbeat.
    Coordinator {
        sent: Time,
        /// Reason why the leader started its election.
        reason: Reason,
    },
    /// Acknowledges the leader's heartbeat (quorum mode only). The sender votes for no other node for one timeout after it received the
    /// heartbeat.
    Following {
        /// Send time of the acknowledged heartbeat.
        sent: Time,
    },
    /// Heartbeat of a node that is not the leader.
    Alive,
    /// Announces that the leader has stepped down and its command has exited, so the peers can start an election at once.
    Released { reason: Reason },
}

/// Reason for an election or for a leader to step down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reason {
    /// The node has just started and has found no leader.
    Start,
    /// No heartbeat arrived from the leader within the timeout.
    HeartbeatTimeout,
    /// A node with a better id than the leader has joined.
    BetterIdStarted,
    /// A node with a worse id has started an election.
    WorseIdAsked,
    /// A node with a better id responded, but did not become the leader in time.
    NoCoordinator,
    /// The application told the leader to resign.
    Resigned,
    /// The leader's lease expired because no majority acknowledged its heartbeats.
    LostQuorum,
    /// A peer has a higher term than the leader.
    HigherTerm,
    /// The leader's command could not be started, or the guard process stopped it.
    CommandLost,
}

impl Reason {
    pub const ALL: [Self; 9] = [
        Self::Start,
        Self::HeartbeatTimeout,
        Self::BetterIdStarted,
        Self::WorseIdAsked,
        Self::NoCoordinator,
        Self::Resigned,
        Self::LostQuorum,
        Self::HigherTerm,
        Self::CommandLost,
    ];

    /// Returns the name that is used in events. `rule` decides whether a better id is called "higher" or "lower".
    pub const fn name(self, rule: Rule) -> &'static str {
        match (self, rule) {
            (Self::Start, _) => "start",
            (Self::HeartbeatTimeout, _) => "heartbeat-timeout",
            (Self::BetterIdStarted, Rule::Highest) => "higher-id-started",
            (Self::BetterIdStarted, Rule::Lowest) => "lower-id-started",
            (Self::WorseIdAsked, Rule::Highest) => "lower-id-asked",
            (Self::WorseIdAsked, Rule::Lowest) => "higher-id-asked",
            (Self::NoCoordinator, _) => "no-coordinator",
            (Self::Resigned, _) => "resigned",
            (Self::LostQuorum, _) => "lost-quorum",
            (Self::HigherTerm, _) => "higher-term",
            (Self::CommandLost, _) => "command-lost",
        }
    }
}

/// A vote. This is the only record that a node stores on disk (quorum mode only). Recovery keeps the vote with the highest term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Promise {
    pub term: Term,
    /// The only node that gets this node's vote in `term`.
    pub to: Id,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// Makes the leader step down and start no election for at least one timeout. Other nodes ignore this command.
    Resign,
    /// Reports that the leader's command was stopped or failed to start. The leader steps down.
    Lose {
        /// Time during which the node starts no election. The node always waits at least one timeout.
        rest: Duration,
    },
    /// Reports that all processes of the leader's command have exited, so the next election need not wait for the grace period.
    Ended,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// This node has started an election. Retries of a failed election are not reported.
    Election { reason: Reason },
    /// This node or a peer has become the leader.
    Leader {
        leader: Id,
        /// The leader's term, which is also its fencing token.
        term: Term,
        /// Reason why the leader started its election.
        reason: Reason,
    },
    /// This node has stepped down. The application must stop the leader's command within the grace period.
    StepDown { term: Term, reason: Reason },
    /// No message has arrived from the peer within the timeout.
    PeerDown { peer: Id },
    /// A message has arrived from a peer that was down or not yet contacted.
    PeerUp { peer: Id },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    Heartbeat,
    /// Timeout of the current role. The role decides what expires:
    /// - follower: the wait for the leader's heartbeat
    /// - candidate: the wait for responses
    /// - leader: the lease
    /// - former leader: the grace period
    Silence,
}

/// Role of a node, as shown by `status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RoleName {
    /// The node follows a leader or waits for a leader.
    Follower,
    Candidate,
    Leader,
    /// The node has stepped down as the leader, and waits for its command to exit.
    Leaving,
}

impl RoleName {
    pub const ALL: [Self; 4] = [Self::Follower, Self::Candidate, Self::Leader, Self::Leaving];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Leaving => "leaving",
        }
    }
}
