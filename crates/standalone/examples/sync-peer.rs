//! `sync-peer`, built without the other tools.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt_sync::tool::main()
}
