//! Messages between nodes, commands from the application, and events for the application.

use std::time::Duration;

use netbelt_wire::time::Time;

use super::types::{Id, Rule, Term};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    /// The sender's current term.
    pub term: Term,
    pub body: Body,
}

/// Content of a message. The names ELECTION, ANSWER and COORDINATOR come from the textbooks (Coulouris et al., *Distributed Systems*,
/// §15.3). Garcia-Molina's paper uses a probe, a response to the probe, and NewCoordinator instead. The paper also has a Halt message. In
/// quorum mode, `Claim` (vote request) and `Promise` (vote) replace Halt, and ensure one leader per term.
///
/// Each `sent` field is a time on the clock of the candidate or leader. Responses return it unchanged, and no other node interprets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Body {
    /// Asks whether a higher-ranked node is alive. In quorum mode, this message goes to all peers and also requests a pre-vote. If the
    /// receiver is the leader and ranks below the sender, the message also requests it to step down.
    Election,
    /// Response to `Election` from a higher-ranked node, which continues the election itself.
    Answer,
    /// Grants a pre-vote, which is a non-binding consent, in response to `Election`. A higher-ranked node sends this message if it cannot
    /// be a candidate itself at the moment. In quorum mode, so does every node that would vote for the candidate.
    Willing,
    /// Vote request for the term of the message (quorum mode only).
    Claim { sent: Time },
    /// A vote for the receiver (quorum mode only). After the vote request, the sender votes for no other node until one timeout has passed.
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
    /// Acknowledges the leader's heartbeat (quorum mode only). After receiving the heartbeat, the sender votes for no other node until one
    /// timeout has passed.
    Following {
        /// Send time of the acknowledged heartbeat.
        sent: Time,
    },
    /// Heartbeat of a node that is not the leader.
    Alive,
    /// Announces that the leader has stepped down and its child process has exited. The peers can start an election at once.
    Released { reason: Reason },
}

/// Reason for an election or for a leader to step down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reason {
    /// The node has just started and has found no leader.
    Start,
    /// No heartbeat arrived from the leader within the timeout.
    HeartbeatTimeout,
    /// A node that outranks the leader has joined.
    BetterIdStarted,
    /// A lower-ranked node has started an election.
    WorseIdAsked,
    /// A higher-ranked node responded, but did not become the leader in time.
    NoCoordinator,
    /// The application told the leader to resign.
    Resigned,
    /// The leader's lease expired because no majority acknowledged its heartbeats. In classic mode: its links to most peers work in one
    /// direction only.
    LostQuorum,
    /// A peer has a higher term than the leader.
    HigherTerm,
    /// The leader's child process keeps failing, or a watchdog process stopped it.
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

    /// Returns the name of this reason in printed events. Some names depend on `rule`, which specifies whether the highest or the lowest id
    /// wins. For example, `higher-id-started` becomes `lower-id-started` if the lowest id wins.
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
    /// Makes the leader step down. The former leader then starts no election for one timeout, or until its successor has stepped down.
    /// Another node ignores this command.
    Resign,
    /// Reports that the leader's child process was stopped or keeps failing. The leader steps down. Another node only rests.
    Lose {
        /// Time during which the node starts no election, but still votes. It replaces an earlier rest, unless it is zero. A leader
        /// also waits as after [`Command::Resign`].
        rest: Duration,
    },
    /// Starts no election for at least the time `rest`, because a peer is in a better state. Does not affect a leader or a
    /// running election.
    Postpone { rest: Duration },
    /// Leaves the next election to `successor`, and ends the rest of that node. A leader hands over, so give it this command last.
    Prefer { successor: Id },
    /// Replaces [`Config::longest_timeout`](super::Config::longest_timeout). It must precede the messages of a node with that timeout.
    Wait { longest_timeout: Duration },
    /// Clears [`Config::may_take_over`](super::Config::may_take_over).
    ForgoTakeovers,
    /// Responds to [`Event::Handover`] after the child process has exited. The leader of `term` steps down.
    Yield { term: Term },
    /// Reports that all child processes of the former leader have exited, so the next election need not wait for the grace period.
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
    /// Another node waits to take over. This node leads until the application has stopped its child process, without a time limit,
    /// and has sent [`Command::Yield`].
    Handover { term: Term },
    /// This node has stepped down as the leader. The application must stop its child process within the grace period.
    StepDown { term: Term, reason: Reason },
    /// No message has arrived from the peer within the timeout.
    PeerDown { peer: Id },
    /// A message has arrived from a peer for the first time, or after the peer was down.
    PeerUp { peer: Id },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Timer {
    Heartbeat,
    /// The election timer. Depending on the node's role, it limits:
    /// - follower: the wait for the leader's heartbeat
    /// - candidate: the wait for responses
    /// - leader: the lease
    /// - former leader: the wait for the end of its child process and its addresses
    Silence,
}

/// Role of a node, as shown by `bully-elect status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RoleName {
    /// The node follows a leader or waits for a leader.
    Follower,
    Candidate,
    Leader,
    /// The node has stepped down as the leader, and waits for its child process to exit.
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
