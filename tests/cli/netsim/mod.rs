//! Tests `netsim`: scripted simulations, random simulations from a seed, and diagrams.

use serde_json::Value;

use crate::common::{ProcessResult, netsim, run, run_with};

mod bully;
mod course;
mod dht;
mod draw;
mod play;
mod replica;
mod script;
mod sweep;
mod sync;
mod tab;

#[test]
fn help_examples_fit_in_80_columns() {
    for protocol in ["raft", "store", "bully", "replica", "dht", "sync"] {
        let help = sim(&[protocol, "--help"]).expect(0).stdout;
        let examples = help.split("Examples:\n").nth(1).unwrap_or_else(|| panic!("no examples in:\n{help}"));
        let long: Vec<_> = examples.lines().filter(|line| line.len() > 80).collect();
        assert!(long.is_empty(), "netsim {protocol} --help: {long:#?}");
    }
}

fn sim(arguments: &[&str]) -> ProcessResult {
    let mut command = netsim();
    command.args(arguments);
    run(command)
}

/// Runs `netsim raft` with the script `text` on stdin.
fn script(text: &str) -> ProcessResult {
    let mut command = netsim();
    command.args(["raft", "--script", "-"]);
    run_with(command, text)
}

/// Parses each line of stdout as JSON.
#[track_caller]
fn json_lines(result: &ProcessResult) -> Vec<Value> {
    result.stdout.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{e}: {line:?}"))).collect()
}
