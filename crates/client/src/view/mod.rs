//! A live model of a running cluster of raft-node, replica-node or bully-elect.
//!
//! - `probe` polls each node and follows its events. `report` limits and escapes what a status contains.
//! - `cluster` keeps the latest state of each node, and `event` describes the changes.
//! - `frame` summarises the cluster at one moment, and `watcher` produces the frames.

mod cluster;
mod event;
mod frame;
mod probe;
mod report;
#[cfg(test)]
mod tests;
mod watcher;

pub use event::Event;
pub use frame::{Frame, Health, Row};
pub use probe::POLL_INTERVAL;
pub use watcher::Watcher;
