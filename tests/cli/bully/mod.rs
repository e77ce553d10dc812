//! Tests of `bully-elect`.

mod command;
mod elections;
mod failing_command;
mod portable;
mod single_node;
