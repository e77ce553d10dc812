//! Simulation of bully elections. It has these modules:
//!
//! - [`electors`]: the simulated nodes and the test that they run; `checker`: the checks of the safety properties;
//! - `commands`: the user's command that runs on the leader, and the guard process that stops it when the leader's lease expires;
//! - `operator`: wipes disks, and changes the list of nodes;
//! - [`script`]: the Bully-specific part of scripts;
//! - `observe`: describes machines and messages for traces.

mod checker;
mod commands;
pub mod electors;
mod observe;
mod operator;
pub mod script;
