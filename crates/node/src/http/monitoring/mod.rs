//! What a node reports about itself.
//!
//! - `monitor`: the routes for monitoring.
//! - `probe`, `checks`, `loading`: the probes, and the responses before the data is loaded.
//! - [`feed`], `leadership`: serve the events of a node, and add the age of its leadership to its status.
//! - `welcome`, `openapi`: describe a node to people and to programs.
//! - [`page`]: serves one HTML page with a feed.

pub(crate) mod checks;
pub mod feed;
mod leadership;
pub(crate) mod loading;
pub(crate) mod monitor;
pub(crate) mod openapi;
pub mod page;
pub(crate) mod probe;
pub(crate) mod welcome;
