//! All tools in one executable, which needs a quarter of the space of separate executables. scripts/static.sh builds it for the container
//! image. The program name (`argv[0]`) selects the tool.

use std::env;
use std::path::Path;
use std::process::ExitCode;

use netbelt::programs;

fn main() -> ExitCode {
    let called = env::args_os().next().unwrap_or_default();
    let name = Path::new(&called).file_name().and_then(|name| name.to_str()).unwrap_or_default();
    // Compare only the prefix, because `worker-pool --bring` appends a version to the program name.
    match programs::ALL.iter().find(|(tool, _)| name.starts_with(tool)) {
        Some((_, run)) => run(),
        // The program name matches no tool, for example in the container's default command. If `PEERS` is set, run `replica-node`, because
        // no other tool uses that variable.
        None if env::var_os("PEERS").is_some() => programs::replica_node(),
        None => programs::raft_node(),
    }
}
