//! `dht-node`: see `src/tools/dht_node`.

use std::process::ExitCode;

fn main() -> ExitCode {
    netbelt::programs::dht_node()
}
