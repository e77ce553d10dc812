//! Lets `?` turn the errors of the large libraries into a [`Failure`](crate::Failure), with an exit code and a remedy.
//!
//! The orphan rule allows these conversions only here or in the libraries, which must not name a tool's options.

mod dht;
mod store;
mod sync;
