//! The traces that `netsim draw` reads. The simulator and `sync-peer log --trace` write them.

#[warn(missing_docs)]
pub mod event;
pub mod facts;
pub mod json;
