//! The runtime of a cluster node. Each protocol's `start` recovers its machine at a [`Site`], and returns the running [`Node`].

pub(crate) mod error;
pub(crate) mod loading;
pub mod reach;
mod shutdown;
pub(crate) mod site;
pub(crate) mod storage;
pub(crate) mod term_clock;
pub(crate) mod upkeep;
pub(crate) mod waiting;

pub use error::Error;
pub use site::{Node, Site};

pub use crate::http::connection::spread::Threads;
