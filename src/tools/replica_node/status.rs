//! `replica-node status`.

use crate::tools::status_table::{StatusTable, cell};

pub(super) const EXAMPLES: &str = "Examples:\n  \
    replica-node status 127.0.0.1:4001 127.0.0.1:4002 127.0.0.1:4003\n  \
    replica-node status 127.0.0.1:4001 --json | jq .leaderId\n\n\
    Exit codes: 0 at least one node answered, 2 wrong command line, 3 no node answered";

pub(super) const TABLE: StatusTable = StatusTable {
    fields: "nodeId role term leaderId leaderAddr totalKeys offset lastOffset guarantee netbelt protocol rule \
             replication peers rejectedWrites health warnings leaderForMs electionReason lastFsyncUs",
    id_width: 12,
    headings: "    KEYS     OFFSET REJECTED",
    cells: |status| {
        format!("{:>8} {:>10} {:>8}", cell(status.keys), cell(status.commit_index), cell(status.rejected_writes))
    },
};
