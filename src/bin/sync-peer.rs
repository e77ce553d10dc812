//! `sync-peer`: see `src/tools/sync_peer`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::sync_peer()
}
