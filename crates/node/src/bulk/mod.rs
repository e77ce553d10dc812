//! Sends many writes to a cluster, for a restore or an import.
//!
//! The [`writers`] run concurrently. `part_size` fits their requests to the link, and `retries` limits their attempts.

pub(crate) mod part_size;
pub(crate) mod retries;
pub mod writers;
