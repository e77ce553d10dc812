//! `netsim sync`: simulates `sync-peer` with one seed or a range of seeds.

use std::collections::BTreeMap;

use super::results::Results;
use super::sweep;
use crate::command::args::at_least_one;
use crate::command::{Common, Failure, Output};
use crate::sim::sync::storm::Storm;

/// Simulate sync-peer while users change files and random faults happen
///
/// The faults break connections, kill peers, cut the power, fill disks and change clocks. When they end, all peers must have the same
/// files. No text may be missing unless a user replaced or deleted it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    netsim sync --seeds 0..1000\n  \
    netsim sync --peers 2 --seeds 0..100 --until 5m --faults crash,power\n  \
    netsim sync --seed 7 --steps 20 --trace storm.jsonl")]
pub(super) struct Options {
    #[command(flatten)]
    sweep: sweep::SeedOptions<Storm>,
    /// End the run after N actions of users and faults, to find the shortest run that still fails
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    steps: Option<usize>,
    /// Write all events to FILE as JSON lines, or to stdout instead of the results if FILE is -. With --seeds, only the first
    /// seed that fails has a trace
    #[arg(long, value_name = "FILE")]
    trace: Option<String>,
}

pub(super) async fn run(options: Options, common: &Common, output: &Output) -> Result<(), Failure> {
    let results = Results::new(output, common.quiet, options.trace.as_deref());
    let choices: BTreeMap<_, _> = options.steps.map(|steps| ("steps", steps.to_string())).into_iter().collect();
    let nothing = "nothing to run. Use --seeds 0..100 or --seed 17 (see netsim sync --help)";
    sweep::run("sync", nothing, &options.sweep, choices, common, &results).await
}
