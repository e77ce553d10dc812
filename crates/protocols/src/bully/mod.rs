//! The bully algorithm, which elects a leader by its id, as a state machine without I/O.
//!
//! The source is Garcia-Molina, "Elections in a Distributed Computing System" (IEEE Transactions on Computers C-31, 1982). Comments use the
//! paper's names for its assumptions, assertions and procedures. A node is "higher-ranked" or "better" than another node if the configured
//! rule prefers its id. The application may run a child process (the "command") while its node is the leader.
//!
//! This table shows where each part of the paper is implemented:
//!
//! | in the paper | implementation |
//! |---|---|
//! | the state vector `S(i)`: status, coordinator, halt | [`Bully`] and its role |
//! | procedures Recovery and Timeout, which start an election | `start` and `on_election_timeout` in [`election`](self) |
//! | procedure Election: probe the higher nodes, halt the lower nodes, NewCoordinator | `start_election`, `request_votes` and `become_leader` in [`election`](self) |
//! | procedure Check, which detects failed nodes | heartbeats in [`leadership`](self) |
//!
//! # Guarantees and limits of the classic mode
//!
//! The classic algorithm makes two assumptions (8 and 9 in the paper): every message arrives within a known time, and no node ever pauses.
//! If both hold, all nodes outside an election agree on the leader (assertion 1), and the best live node becomes the leader (assertion 2).
//!
//! Real networks and computers violate both assumptions. Each side of a partition elects its own leader, and a paused leader continues as
//! the leader when it resumes.
//!
//! A new leader takes the highest term that it has seen, plus one. Terms are kept only in memory. Two leaders without contact can have the
//! same term, and terms restart if all nodes are down at once. So terms are valid fencing tokens only while the assumptions hold.
//!
//! In both modes, a link that works in one direction only counts as down ([`pings`](self)).
//!
//! # Quorum mode
//!
//! A leader needs durable votes from a majority, and each node votes once per term. Any two majorities share a node, so a term never has
//! two leaders, and each new leader has a higher term than all earlier leaders. It would not be enough to *reach* a majority: if A and B
//! are disconnected and both reach C, each reaches two of three nodes.
//!
//! After a node grants a vote or receives a heartbeat from the leader, it votes for no other node during the election timeout
//! ([`Config::silence`]). The leader's lease ends earlier: [`Config::lease`] after the leader *sent* the acknowledged message (see
//! [`Bully::leads_until`]). The difference is the grace period in which the leader's child process must exit. A restarted node also waits
//! before it votes, because it does not remember when it last received a heartbeat.
//!
//! The lease requires that the clock rates differ by at most a tenth. It needs no synchronised clocks and no bound on message delays. If
//! the leader's *computer* pauses, the child process cannot be stopped in time. The term serves as a fencing token for that case.
//!
//! The nodes may have different timeouts. A lease rests on that of its leader, and every voter waits for the longest ([`Config::wait`]).
//!
//! A node requests votes only if no better node is a candidate and a majority has granted its pre-vote. So a partitioned node does not
//! raise the term, and does not disrupt the cluster when it returns.
//!
//! [`memory`](self) has the rules for a lost disk and for a changed list of nodes.

#![warn(clippy::wildcard_enum_match_arm)] // inputs, messages and effects are matched exhaustively

mod candidacy;
mod config;
mod contact;
mod election;
pub mod invariants;
mod leadership;
mod memory;
mod message;
mod pings;
mod state;
mod step;
#[cfg(test)]
mod tests;
mod types;
pub mod wire;

pub use config::{Config, ConfigError};
pub use memory::keeps_majority;
pub use message::{Body, Command, Event, Message, Promise, Reason, RoleName, Timer};
pub use state::{Bully, Counters};
pub use types::{Id, InvalidId, Rule, Term, UnknownRule};
