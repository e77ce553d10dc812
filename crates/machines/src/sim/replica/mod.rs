//! Simulation of the replication protocol.
//!
//! - [`cluster`]: the scenario, with its `clients`, its `operator` and its `application`, which saves rejected writes;
//! - `checker`: checks the safety properties, with the log histories in `chains` and the disk models in `disks`;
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
mod observe;
mod operator;
pub mod script;
