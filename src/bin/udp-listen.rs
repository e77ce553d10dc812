//! `udp-listen`: see `crates/udp-tools`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::udp_listen()
}
