//! `netsim raft`: simulates Raft with one seed, a range of seeds, or a script.

use std::collections::BTreeMap;

use super::results::Results;
use super::{commands, script, sweep};
use crate::command::{Common, Failure, Output};
use crate::sim::raft::cluster::Cluster;
use crate::sim::raft::script::RaftScript;

const EXAMPLES: &[&str] = &[
    "netsim raft --seeds 0..1000",
    "netsim raft --seeds 0..100 --nodes 3 --until 10m --faults crash,disk",
    "netsim raft --seed 5 --faults crash --trace - | netsim draw - > run.svg",
    "printf 'nodes 3\\nfire 1 election\\ndeliver all\\n' | netsim raft --script -",
];

const COMMANDS: &[(&str, &str)] = &[
    (
        "nodes COUNT [OPTION..]",
        "Create the nodes. This is always the first command. The options are prevote=off, checkquorum=off and maxappend=BYTES. \
         n2:prevote=off is for n2 only",
    ),
    ("fire N election|heartbeat", "Let this timer of N expire now"),
    ("propose N TEXT", "Ask leader N to add TEXT to the log"),
    ("read N", "Ask N for a linearizable read of everything that it has applied"),
    ("snapshot N", "Replace the log of N by a snapshot"),
    ("transfer N M", "Let leader N hand its leadership over to M"),
    ("add N [OPTION..]", "Ask the leader to add N, which starts as a learner"),
    ("remove N", "Ask the leader to remove N"),
    ("progress N", "Show what leader N knows about the logs of the others"),
];

/// Simulate a Raft cluster with random faults, or run a script
///
/// Clients read and write all the time, and their results must be linearizable. After each event, netsim checks the properties of
/// Figure 3 of the Raft paper. When the faults end, every member must serve a write within 3 s.
#[derive(Debug, clap::Args)]
#[command(after_help = commands::help::<RaftScript>(EXAMPLES, COMMANDS))]
pub(super) struct Options {
    #[command(flatten)]
    sweep: sweep::SeedOptions<Cluster>,
    /// Run the commands of this script (- is stdin)
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nodes", "seeds", "seed", "until", "faults", "check_determinism", "workers"])]
    script: Option<String>,
    /// Write all events to FILE as JSON lines, or to stdout instead of the results if FILE is -. With --seeds, only the first
    /// seed that fails has a trace
    #[arg(long, value_name = "FILE")]
    trace: Option<String>,
}

pub(super) async fn run(options: Options, common: &Common, output: &Output) -> Result<(), Failure> {
    let results = Results::new(output, common.quiet, options.trace.as_deref());
    if let Some(path) = &options.script {
        return script::run::<RaftScript>(path, &results);
    }
    let nothing = "nothing to run. Use --seeds 0..100, --seed 17 or --script FILE (see netsim raft --help)";
    sweep::run("raft", nothing, &options.sweep, BTreeMap::new(), common, &results).await
}
