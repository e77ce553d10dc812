//! `sync-peer`: see `crates/sync/src/tool`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::sync_peer()
}
