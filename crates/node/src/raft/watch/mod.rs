//! The engine behind all watches of the store. An API implements [`Stream`], which encodes the events and applies the API's limits.
//!
//! - `index`: finds the watchers of a changed key, and the versions that a lagging watcher must read.
//! - `catch_up`: finds those versions where the index has no record of them.
//! - `hub`: scans the history, and decides which stream is served next. It has no I/O.
//! - `engine`: runs the rounds of a hub on the state machine.
//!
//! `api::watch` sends server-sent events, and `etcd::watch` serves etcd's API. Each has its own hub, so that its limits bind only its clients.

mod catch_up;
mod engine;
mod hub;
mod index;

pub(super) use catch_up::{CatchUp, Next};
pub(super) use engine::{Engine, Follower};
pub(super) use hub::{Allowance, Hub, ROUND_WORK, Registry, Served, Stream, Turn};
pub(super) use index::Group;
