//! `raft-ctl`: see `src/tools/raft_ctl`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::raft_ctl()
}
