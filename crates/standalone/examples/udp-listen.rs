//! `udp-listen`, built without the other tools.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt_udp_tools::udp_listen::main()
}
