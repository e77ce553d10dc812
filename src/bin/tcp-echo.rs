//! `tcp-echo`: see `crates/echo`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::tcp_echo()
}
