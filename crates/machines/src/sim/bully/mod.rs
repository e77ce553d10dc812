//! Simulation of bully elections.
//!
//! - [`electors`]: the scenario; `commands`: the command that each leader runs, and its guard; `checker`: the safety properties;
//! - [`script`]: the Bully-specific part of scripts;
//! - `observe`: describes machines and messages for traces.

mod checker;
mod commands;
pub mod electors;
mod observe;
pub mod script;
