//! Tests against a mock node.

mod bursts;
mod links;
mod mock;
mod replies;
mod reuse;
