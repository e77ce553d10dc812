//! Runs a command only while a lease is valid, even if the holder of the lease (the elector) hangs or dies.
//!
//! ```text
//! TOOL ── socket ──▶ TOOL guard ── starts ──▶ TOOL launch, which becomes CMD: a process group of its own
//! ```
//!
//! `command` is the elector's side, and `protocol` has the messages. The tool must pass its hidden subcommands `guard` and `launch` to
//! `watchdog`. Only `supervisor` depends on the bully election.

pub mod command;
pub mod protocol;
pub mod supervisor;
pub mod watchdog;
