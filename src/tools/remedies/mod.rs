//! Gives the errors of the large libraries their exit codes and remedies. The libraries must not name a tool's options.

mod dht;
mod store;

pub(super) use dht::of_dht;
pub(super) use store::{of_backup, of_client, of_restore};
