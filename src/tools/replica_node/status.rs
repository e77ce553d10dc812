//! `replica-node status`.

use super::args::NAME;
use crate::command::{Failure, Output, args};
use crate::tools::client;
use crate::tools::key_options::KeyFiles;
use crate::tools::status_table::{StatusTable, cell};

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
    fields: "nodeId role term leaderId leaderAddr totalKeys offset lastOffset guarantee netbelt protocol rule \
             replication peers rejectedWrites health warnings leaderForMs electionReason lastFsyncUs",
    id_width: 12,
    headings: "    KEYS     OFFSET REJECTED",
    cells: |status| {
        format!("{:>8} {:>10} {:>8}", cell(status.keys), cell(status.commit_index), cell(status.rejected_writes))
    },
};

/// Prints a row for each node.
pub(super) async fn run(options: &Options, output: &Output) -> Result<(), Failure> {
    TABLE.print(&client::new(&options.nodes, NAME, &options.keys)?, output).await
}
