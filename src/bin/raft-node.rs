//! `raft-node`: see `src/tools/raft_node`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::raft_node()
}
