//! Tests of `bully-elect`.

mod command;
mod elections;
mod single_node;
