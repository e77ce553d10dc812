//! `replica-node`: see [`netbelt::tools::replica_node`].

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: netbelt_heap::Allocator = netbelt_heap::Allocator;

fn main() -> ExitCode {
    netbelt::programs::replica_node()
}
