//! Replica: one leader's writes on many nodes, as a pure state machine.
//!
//! A leader appends writes to its log and sends them; a follower has what its leader has. What an acknowledgement is worth is a
//! matter of two choices: who may lead ([`Rule`]), and how many disks have a write before it is acknowledged
//! ([`Replication`]). [`Config::guarantee`] says it in a sentence.
//!
//! | what others learned | here |
//! |---|---|
//! | a random history tells leaderships of one term apart, so that all resync in part after a failover (Redis, PSYNC2) | [`Epoch`], `common` in [`log`](self) |
//! | logs are cut where the common history ends, not by what a follower knows to be committed (Kafka, KIP-101) | [`following`](self) |
//! | what is rolled back is kept (MongoDB, pg_rewind) | [`Event::Rejected`], `diverge` and `on_saved` in [`following`](self) |
//! | who is in sync is durable before anything is acknowledged without the others (Kafka's ISR, Patroni) | [`commit`](self) |
//! | an in-sync copy that loses its latest entries in a crash can become the leader again, and the others then lose them, too (Kafka, KIP-966) | a node acknowledges an entry only after fdatasync, and a node that has lost its data directory cannot vote |
//! | readers see nothing that failover may take back (PostgreSQL's cancelled waits) | [`Replica::applied`], [`commit`](self) |
//! | a majority of durable promises, one a term, and to nobody who has less (Raft §5.2, §5.4.1) | [`election`](self) |
//! | a leader that hears no majority steps down (thesis §6.2) | `has_lost_its_majority` in [`leadership`](self) |
//! | a state that is not the leader's is found (etcd's consistency check) | [`hash`](self) |
//!
//! # Without votes
//!
//! `lowest` and `highest` need no votes: of the nodes that a node hears, the one that has the most leads, and of those with as
//! much the one with the lowest id. That needs a network that is never cut and nodes that never pause. Where that does not hold
//! there are two leaders, and on healing the writes of one are taken out of the state and kept in a file.
//!
//! # What a write goes through
//!
//! [`requests`](self) takes it, [`replication`](self) gathers it with others into one append a follower and one record, followers
//! answer when it is durable ([`following`](self)), [`commit`](self) counts, [`state`](self) applies it and the client is answered.

#![warn(clippy::wildcard_enum_match_arm)] // inputs, messages and effects are matched exhaustively

mod commit;
mod config;
mod election;
mod following;
mod hash;
mod install;
pub mod invariants;
mod leadership;
pub mod log;
mod message;
mod node;
mod parts;
mod record;
mod replication;
mod requests;
mod role;
mod snapshot;
mod state;
mod step;
#[cfg(test)]
mod tests;
mod transfer;
mod types;
mod wire;

pub use config::{Config, ConfigError};
pub use message::{
    Answer, Append, Ask, Base, Body, Chunk, Command, Event, Message, Reason, Rejected, RejectedWrite, RequestError,
    RequestId, RoleName, Timer,
};
pub use node::{Counters, FollowerStatus, Replica, StartError};
pub use record::{Promise, Record, RecoverError, Recovery};
pub use types::{Entry, Epoch, Offset, Payload, Position, Replication, Rule, StateHash, Term};
pub use wire::PROTOCOL;
