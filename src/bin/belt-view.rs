//! `belt-view`: see `src/tools/belt_view`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::belt_view()
}
