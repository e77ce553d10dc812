//! `bully-elect`: a node that elects a leader by ID (bully algorithm), and runs a command only on the leader.

mod args;
mod guard;
mod guard_protocol;
mod guarded_command;
mod invocation;
mod report;
mod serve;
mod status;
mod supervisor;
mod termination;

pub use invocation::Invocation;
