//! The runtime of a cluster node. Each protocol's `start` recovers its machine at a [`Site`], and returns the running [`Node`].

pub mod bully;
mod error;
mod loading;
pub mod raft;
pub mod reach;
pub mod replica;
mod site;
mod storage;
mod term_clock;
mod upkeep;
mod waiting;

pub use crate::net::setting_names::SettingNames;
pub use error::Error;
pub use site::{Node, Site};
