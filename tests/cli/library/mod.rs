//! Tests of the documented library, together with the tools.

mod client;
mod new_tool;
mod operation;
mod service;
mod store;
