//! `netsim`: see `src/tools/netsim`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::netsim()
}
