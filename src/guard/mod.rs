//! Runs a command only while a lease is valid, even if the holder of the lease (the elector) hangs or dies.
//!
//! ```text
//! TOOL ── socket ──▶ TOOL guard ── starts ──▶ TOOL launch, which becomes CMD: a process group of its own
//! ```
//!
//! `command` is the elector's side, and `protocol` has the messages. The tool must pass its hidden subcommands `guard` and `launch` to
//! `watchdog`. `once` runs a command under a lock, and bully-elect has its own supervisor, which can run a `check`.

pub(crate) mod check;
pub(crate) mod command;
pub(crate) mod once;
pub(crate) mod protocol;
pub(crate) mod watchdog;
