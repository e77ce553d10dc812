//! Tests against a mock node.

mod mock;
mod replies;
mod reuse;
