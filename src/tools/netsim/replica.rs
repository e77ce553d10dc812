//! `netsim replica`: simulates `replica-node` with one seed, a range of seeds, or a script.

use std::collections::BTreeMap;
use std::time::Duration;

use super::results::Results;
use super::{commands, script, sweep};
use crate::command::args::duration_or_zero;
use crate::command::{Common, Failure, Output};
use crate::sim::replica::cluster::Cluster;
use crate::sim::replica::script::ReplicaScript;

const EXAMPLES: &[&str] = &[
    "netsim replica --rule vote --replication semi-sync --seeds 0..10000",
    "netsim replica --rule lowest --replication async --seeds 0..200",
    "netsim replica --rule vote --replication async --lag-timeout 1s --seeds 0..99",
    "netsim replica --seed 17 --nodes 3 --trace - | netsim draw - > run.svg",
    "printf 'nodes 3\\nrun 2000\\nput 1 a x\\nrun 100\\n' | netsim replica --script -",
];

const COMMANDS: &[(&str, &str)] = &[
    (
        "nodes COUNT [OPTION..]",
        "Create the nodes. This is always the first command. The options are rule=vote, replication=semi-sync, min-replicas=N, \
         lag-timeout=MS, sticky=off and saves=by-hand. n2:sticky=off is for n2 only",
    ),
    ("put N KEY VALUE [TERM]", "Send a write to N. With TERM, only a leader of this term accepts it"),
    ("delete N KEY [TERM]", "Send a deletion to N"),
    ("get N KEY [OFFSET]", "Read from N, as soon as N has applied OFFSET"),
    ("promote N [force]", "Let N lead. With force, N leads even if others have more writes"),
    ("step-down N [M]", "Let leader N hand over to M, or to any other node"),
    ("verify N", "Let leader N compare the states of all nodes"),
    ("snapshot N", "Let N write a snapshot"),
    ("save N", "Save the rejected writes of N to a file, if N has saves=by-hand"),
    ("run MS", "Let MS milliseconds pass for all nodes, and deliver all messages"),
    ("fire N election|heartbeat|resend|note", "Let this timer of N expire now"),
];

/// Simulate replica-node with random faults and count the lost writes, or run a script
///
/// Clients write, delete and read at any node, and an operator moves the leadership. At the end, netsim prints how many
/// acknowledged writes were lost. With --rule vote and copies on a majority, a lost write is a failure. When the faults end, one
/// node must lead, and all nodes must serve the same data within 3 s.
#[derive(Debug, clap::Args)]
#[command(after_help = commands::help::<ReplicaScript>(EXAMPLES, COMMANDS))]
pub(super) struct Options {
    #[command(flatten)]
    sweep: sweep::SeedOptions<Cluster>,
    /// Choose the leader by the lowest or highest id, or by votes [default: the seed decides]
    #[arg(long, value_name = "RULE", conflicts_with = "script", value_parser = ["lowest", "highest", "vote"])]
    rule: Option<String>,
    /// Choose which disks must have a write before it is acknowledged [default: the seed decides]
    #[arg(long, value_name = "MODE", conflicts_with = "script", value_parser = ["async", "semi-sync", "sync"])]
    replication: Option<String>,
    /// Number of followers that must have a write, or be close behind [default: the seed decides]
    #[arg(long, value_name = "N", conflicts_with = "script")]
    min_replicas: Option<usize>,
    /// Longest time that a follower may be behind, with async and sync; 0s sets no limit [default: the seed decides]
    #[arg(long, value_name = "DURATION", conflicts_with = "script", value_parser = duration_or_zero)]
    lag_timeout: Option<Duration>,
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
        return script::run::<ReplicaScript>(path, &results);
    }
    let choices = [
        ("rule", options.rule),
        ("replication", options.replication),
        ("min-replicas", options.min_replicas.map(|replicas| replicas.to_string())),
        ("lag-timeout", options.lag_timeout.map(|lag| format!("{}ms", lag.as_millis()))),
    ];
    let choices: BTreeMap<_, _> = choices.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
    let nothing = "nothing to run. Use --seeds 0..100, --seed 17 or --script FILE (see netsim replica --help)";
    sweep::run("replica", nothing, &options.sweep, choices, common, &results).await
}
