//! `worker-pool`, built without the other tools.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt_pool_tool::main()
}
