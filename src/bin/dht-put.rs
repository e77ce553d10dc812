//! `dht-put`: see `src/tools/dht_put`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::dht_put()
}
