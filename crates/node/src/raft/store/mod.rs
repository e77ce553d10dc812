//! What a Raft node derives from its store. None of it is replicated.
//!
//! - `figures`, `history`, `tally`: the numbers of the status and the metrics.
//! - `lock_queues`: the queues of the locks that have requests here.
//! - `cost`: the time and the memory of a request.
//! - `first_contact`: whether the local data may be served.

pub(crate) mod cost;
pub(crate) mod figures;
pub(crate) mod first_contact;
pub(crate) mod history;
pub(crate) mod lock_queues;
pub(crate) mod tally;
