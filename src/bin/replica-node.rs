//! `replica-node`: see `src/tools/replica_node`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::replica_node()
}
