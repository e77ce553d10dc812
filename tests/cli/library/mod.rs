//! Tests of the documented library, together with the tools.

mod client;
mod service;
mod store;
