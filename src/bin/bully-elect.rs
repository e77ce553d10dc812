//! `bully-elect`: see `src/tools/bully_elect`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::bully_elect()
}
