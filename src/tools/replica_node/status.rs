//! `replica-node status`.

use console::Alignment::Right;

use crate::tools::status_table::{StatusTable, cell};

pub(super) const EXAMPLES: &str = "Examples:\n  \
    replica-node status 127.0.0.1:4001 127.0.0.1:4002 127.0.0.1:4003\n  \
    replica-node status 127.0.0.1:4001 --json | jq .leaderId\n\n\
    Exit codes: 0 at least one node answered, 2 wrong command line, 3 no node answered";

pub(super) const TABLE: StatusTable = StatusTable {
    fields: "nodeId role term leaderId leaderAddr totalKeys offset lastOffset guarantee netbelt protocol rule \
             replication peers rejectedWrites health warnings leaderForMs electionReason lastFsyncUs",
    id_width: 12,
    columns: &[("KEYS", 8, Right), ("OFFSET", 10, Right), ("REJECTED", 8, Right)],
    cells: |status| [status.keys, status.commit_index, status.rejected_writes].map(cell).into(),
};
