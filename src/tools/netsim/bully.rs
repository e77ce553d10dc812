//! `netsim bully`: simulates bully elections with one seed, a range of seeds, or a script.

use std::collections::BTreeMap;

use super::results::Results;
use super::{commands, script, sweep};
use crate::bully::Rule;
use crate::command::{Common, Failure, Output};
use crate::sim::bully::electors::Electors;
use crate::sim::bully::script::BullyScript;

const EXAMPLES: &[&str] = &[
    "netsim bully --seeds 0..1000 --quorum",
    "netsim bully --seeds 0..100 --quorum=off --faults partition",
    "netsim bully --seed 7 --faults crash --trace - | netsim draw - > run.svg",
    "printf 'nodes 3\\nelapse 500 3\\ndeliver all\\nstate\\n' | netsim bully --script -",
];

const COMMANDS: &[(&str, &str)] = &[
    (
        "nodes COUNT [OPTION..]",
        "Create the nodes. This is always the first command. The options are rule=lowest, quorum=on and sticky=on, with the \
         same meaning as above. n2:sticky=on is for n2 only",
    ),
    (
        "fire N silence|heartbeat",
        "Let this timer of N expire now. `silence` ends the time that N waits for others, and `heartbeat` sends heartbeats",
    ),
    ("resign N", "Let leader N resign. N does not try to lead again for one timeout"),
    ("ended N", "Report to N that its command has exited, after N stopped leading"),
];

/// Simulate bully elections with random faults, or run a script
///
/// Each node has a command that runs while the node leads. With --quorum, a term never has two leaders, and two commands never run
/// at once. Without it, netsim counts the time with two leaders. When the faults end, all nodes must agree on one leader within 6 s.
#[derive(Debug, clap::Args)]
#[command(after_help = commands::help::<BullyScript>(EXAMPLES, COMMANDS))]
pub(super) struct Options {
    #[command(flatten)]
    sweep: sweep::SeedOptions<Electors>,
    /// Prefer the node with the highest or the lowest id as leader [default: the seed decides]
    #[arg(long, value_name = "RULE", conflicts_with = "script")]
    rule: Option<Rule>,
    /// Require promises from a majority before a node leads [default: the seed decides]
    #[arg(long, value_name = "on|off", num_args = 0..=1, require_equals = true, default_missing_value = "on", conflicts_with = "script")]
    quorum: Option<Switch>,
    /// Keep the leader when a node with a better id returns [default: the seed decides]
    #[arg(long, value_name = "on|off", num_args = 0..=1, require_equals = true, default_missing_value = "on", conflicts_with = "script")]
    sticky: Option<Switch>,
    /// Run the commands of this script (- is stdin)
    #[arg(long, value_name = "FILE", conflicts_with_all = ["nodes", "seeds", "seed", "until", "faults", "check_determinism", "workers"])]
    script: Option<String>,
    /// Write all events to FILE as JSON lines, or to stdout instead of the results if FILE is -. With --seeds, only the first
    /// seed that fails has a trace
    #[arg(long, value_name = "FILE")]
    trace: Option<String>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Switch {
    On,
    Off,
}

impl Switch {
    const fn name(self) -> &'static str {
        match self {
            Self::On => "on",
            Self::Off => "off",
        }
    }
}

pub(super) async fn run(options: Options, common: &Common, output: &Output) -> Result<(), Failure> {
    let results = Results::new(output, common.quiet, options.trace.as_deref());
    if let Some(path) = &options.script {
        return script::run::<BullyScript>(path, &results);
    }
    let rule = options.rule.map(|rule| match rule {
        Rule::Highest => "highest",
        Rule::Lowest => "lowest",
    });
    let choices =
        [("rule", rule), ("quorum", options.quorum.map(Switch::name)), ("sticky", options.sticky.map(Switch::name))];
    let choices: BTreeMap<_, _> =
        choices.into_iter().filter_map(|(name, value)| Some((name, value?.to_owned()))).collect();
    let nothing = "nothing to run. Use --seeds 0..100, --seed 17 or --script FILE (see netsim bully --help)";
    sweep::run("bully", nothing, &options.sweep, choices, common, &results).await
}
