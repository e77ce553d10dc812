//! The store's node with its released types, which cannot grow. [`RaftKv`] translates between them and those of a [`StoreNode`].
//!
//! [`StoreNode`]: crate::kv::StoreNode

mod convert;
mod node;
#[cfg(test)]
mod tests;
mod types;

pub use node::{RaftKv, Recovery};
pub use types::{Answer, Ask, Command, Event, Forwarding, Message, Query};

pub use crate::replicated::{
    Administration, Counters, OpenedView, PROTOCOL, RecoverError, RequestError, RequestId, Timer, json,
};
