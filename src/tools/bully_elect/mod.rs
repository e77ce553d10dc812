//! `bully-elect`: a node that elects a leader by ID (bully algorithm), and runs a command only on the leader.

mod args;
mod guard;
mod invocation;
mod report;
mod serve;
mod status;
mod supervisor;

pub use invocation::Invocation;
