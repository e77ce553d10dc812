//! `bully-elect`: a node that elects a leader by ID (bully algorithm), and runs a command only on the leader.

mod args;
mod ending;
mod guard;
mod invocation;
mod keeper;
mod report;
mod serve;
mod status;
mod supervisor;
mod words;

pub use invocation::Invocation;
