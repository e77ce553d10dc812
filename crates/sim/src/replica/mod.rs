//! Simulation of the replication protocol.
//!
//! - [`cluster`]: the scenario. It uses simulated `clients`, an `operator`, and an `application` that saves writes before a rollback;
//! - `checker`: checks the safety properties. It uses `chains` to reconstruct each node's log, and `disks` to model each node's disk;
//! - `splits`: partitions that leave the leader in a minority;
//! - `ledger`: counts acknowledged and lost writes;
//! - [`script`]: the replica-specific part of scripts;
//! - `observe`: describes machines and messages for traces.

mod application;
mod chains;
mod checker;
mod clients;
pub mod cluster;
mod disks;
mod ledger;
pub(crate) mod observe;
mod operator;
pub mod script;
mod splits;
