//! `netbelt`: all tools in one executable.

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: netbelt_heap::Allocator = netbelt_heap::Allocator;

fn main() -> ExitCode {
    netbelt::programs::netbelt()
}
