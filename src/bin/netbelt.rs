//! `netbelt`: all tools in one executable.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::netbelt()
}
