//! `tcp-echo`, built without the other tools.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt_echo::tcp_echo::main()
}
