//! `worker-pool`: see `crates/pool-tool`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::worker_pool()
}
