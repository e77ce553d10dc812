//! Tests against a mock node.

mod bursts;
mod mock;
mod replies;
mod reuse;
