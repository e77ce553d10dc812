//! `replica-node status`, and the lookup of the leader's address.

use serde_json::Value;

use super::args::NAME;
use crate::command::{Failure, Kind, Output, args};
use crate::defaults::STATUS_TIMEOUT;
use crate::tools::key_options::KeyFiles;
use crate::tools::status_table::{StatusTable, text};

/// Print the state of each node as a table
#[derive(Clone, Debug, clap::Args)]
#[command(
    about = "Print the state of each node as a table",
    after_help = "Examples:\n  \
        replica-node status 127.0.0.1:4001 127.0.0.1:4002 127.0.0.1:4003\n  \
        replica-node status 127.0.0.1:4001 --json | jq .leaderId\n\n\
        Exit codes: 0 at least one node answered, 2 wrong command line, 3 no node answered"
)]
pub(super) struct Options {
    /// Addresses of the nodes
    #[arg(value_name = "HOST:PORT", required = true, value_parser = args::node_address)]
    nodes: Vec<String>,
    #[command(flatten)]
    keys: KeyFiles,
}

const TABLE: StatusTable = StatusTable {
    tool: NAME,
    fields: &[
        "nodeId",
        "role",
        "term",
        "leaderId",
        "leaderAddr",
        "totalKeys",
        "offset",
        "lastOffset",
        "guarantee",
        "netbelt",
        "protocol",
        "rule",
        "replication",
        "peers",
        "rejectedWrites",
        "health",
        "warnings",
        "leaderForMs",
        "electionReason",
        "lastFsyncUs",
    ],
    own_field: "replication",
    id_width: 12,
    headings: "    KEYS     OFFSET REJECTED",
    cells: |status| {
        format!(
            "{:>8} {:>10} {:>8}",
            text(&status["totalKeys"]),
            text(&status["offset"]),
            text(&status["rejectedWrites"])
        )
    },
};

/// Prints a row for each node.
pub(super) async fn run(options: &Options, output: &Output) -> Result<(), Failure> {
    options.keys.install()?;
    TABLE.print(&options.nodes, output).await
}

/// Returns the address of the leader that `node` reports.
pub(super) async fn leader_of(node: &str) -> Result<String, Failure> {
    let status = TABLE.fetch(node, STATUS_TIMEOUT).await.map_err(|error| error.failure())?;
    match &status["leaderAddr"] {
        Value::String(addr) => Ok(addr.clone()),
        _ => {
            let why = text(&status["health"]);
            Err(Failure::new(Kind::NoLeader, format!("{} has no leader: {why}", text(&status["nodeId"]))))
        }
    }
}
