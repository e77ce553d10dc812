//! `dht-get`: see `src/tools/dht_get`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::dht_get()
}
