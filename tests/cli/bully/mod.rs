//! Tests of `bully-elect`.

mod address;
mod check;
mod command;
mod elections;
mod failing_command;
mod handover;
mod memory;
mod moves;
mod portable;
mod single_node;
