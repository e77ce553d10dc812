//! Tests of `bully-elect`.

mod check;
mod command;
mod elections;
mod failing_command;
mod floating_address;
mod handover;
mod memory;
mod portable;
mod single_node;
