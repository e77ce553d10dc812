//! `replica-node`: a node of a key-value store that replicates the writes of one leader to its followers.

mod args;
mod cluster_id;
mod dump;
mod invocation;
mod names;
mod peer;
mod recovery;
mod rejected;
mod report;
mod restore;
mod saver;
mod serve;
mod status;

pub use invocation::Invocation;
