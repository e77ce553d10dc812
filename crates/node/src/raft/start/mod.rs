//! A Raft node: of the key-value store, or of a user's state machine. `phases` has the steps of its start.

mod config;
mod contradiction;
mod limits;
mod membership;
mod phases;
mod recovery;
mod request_ids;
pub mod restored;

pub use config::{Config, Notice, Notify, data_limit_of_memory, timing};
#[cfg(test)]
pub(crate) use phases::RECORDS;
pub(crate) use phases::start;
pub use phases::start_store;
pub use recovery::{LogContents, member_addrs, read, write_log, write_snapshot};
