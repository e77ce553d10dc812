//! Tests of the documented library, together with the tools.

mod client;
mod operation;
mod service;
mod store;
