//! Tests of clusters of real processes: `raft-node`, `replica-node` and `bully-elect`.

mod command;
mod disaster;
mod durability;
mod elections;
mod failover;
mod founding;
mod history;
mod identity;
mod members;
mod names;
mod partition;
mod replica;
mod replica_loss;
mod replica_peers;
mod service;
