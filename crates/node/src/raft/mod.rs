//! The server of `raft-node`.
//!
//! - [`start`] recovers a node from its data directory, and runs it.
//! - [`api`] has the node's own HTTP routes, and [`etcd`] has etcd's API over the same keys.
//! - `membership` follows the changing members, and links this node to them.
//! - `store` derives figures and the queues of locks from the store, and `watch` serves the watches of both APIs.
//! - [`admin`] has the work of `raft-ctl` that needs a node's formats, such as a restore.
//! - [`service`] runs a user's state machine in place of the store.

pub mod admin;
pub mod api;
pub mod etcd;
mod membership;
#[warn(missing_docs)]
pub mod service;
pub mod start;
mod store;
mod watch;
