//! The subcommands `bully-elect status` and `bully-elect wait`.

use std::time::Duration;

use netbelt_cli::signals::interruptible;
use netbelt_cli::{Failure, Kind, Output, args};
use netbelt_protocols::bully::Id;
use netbelt_wire::defaults::{STATUS_TIMEOUT, WAIT_PAUSE};
use serde_json::json;
use tokio::time::Instant;

use super::args::{NAME, id};
use crate::tools::client;
use crate::tools::key_options::KeyFiles;
use crate::tools::status_table::{StatusTable, cell};

pub(super) const EXAMPLES: &str = "Examples:\n  \
    bully-elect status 127.0.0.1:7101 127.0.0.1:7102 127.0.0.1:7103\n  \
    bully-elect status 127.0.0.1:7101 --json | jq .leaderId\n\n\
    Exit codes: 0 at least one node answered, 2 wrong command line, 3 no node answered";

/// Wait until a node knows a leader, and print the ID of the leader
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    bully-elect wait 127.0.0.1:7101\n  \
    bully-elect wait 127.0.0.1:7101 --leader 3 --timeout 30s\n\n\
    After a crash of the leader, the other nodes report it as the leader until their\n\
    timeout expires. To wait for the next leader, use --leader.\n\n\
    Exit codes: 0 the node knows the leader, 2 wrong command line, 124 the time limit\n\
    expired")]
pub(super) struct WaitOptions {
    /// Address of the node to ask; the node does not have to run yet
    #[arg(value_name = "HOST:PORT", value_parser = args::node_address)]
    node: String,
    /// Wait until this node is the leader
    #[arg(long, value_name = "ID", value_parser = id)]
    leader: Option<Id>,
    /// Time after which the command gives up
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = args::duration)]
    timeout: Duration,
    #[command(flatten)]
    keys: KeyFiles,
}

pub(super) const TABLE: StatusTable = StatusTable {
    fields: "nodeId role term leaderId peers netbelt protocol rule quorum sticky heartbeatMs timeoutMs graceMs \
             command fitness serves electable takesOver health warnings leaderForMs electionReason lastFsyncUs",
    id_width: 6,
    columns: &[("ALIVE", 20, console::Alignment::Left)],
    cells: |status| {
        let alive = status.peers.iter().filter(|peer| peer.is_alive == Some(true));
        let alive: Vec<_> = alive.map(|peer| cell(peer.id.as_ref())).collect();
        vec![cell(Some(alive.join(",")))]
    },
};

/// Waits until the node reports a leader. With `--leader`, waits for that specific leader.
pub(super) async fn wait(options: &WaitOptions, output: &Output) -> Result<(), Failure> {
    let mut client = client::new(std::slice::from_ref(&options.node), NAME, &options.keys)?;
    interruptible(async {
        let deadline = Instant::now() + options.timeout;
        let mut last = "the time was too short for an answer".to_owned();
        let mut has_answered = false;
        let wanted = options.leader.map_or_else(|| "a leader".to_owned(), |id| format!("node {id} as the leader"));
        loop {
            let timeout = STATUS_TIMEOUT.min(deadline.saturating_duration_since(Instant::now()));
            client.status_timeout = timeout;
            let answer = client.status(&options.node).await;
            has_answered |= answer.is_ok();
            match answer {
                Ok(status) => match status.leader.and_then(|leader| leader.parse().ok()).map(Id) {
                    Some(leader) if options.leader.is_none_or(|wanted| wanted == leader) => {
                        let json = json!({ "leader": leader.0, "term": status.term, "leaderId": leader.0 });
                        return output.result(&json, || leader.to_string());
                    }
                    Some(leader) => last = format!("its leader is node {leader}"),
                    None => last = format!("it has no leader: {}", status.health),
                },
                Err(error) if error.is_key_mismatch() => return Err(client::status_failure(error)),
                // Near the deadline, a request gets a very short timeout and may fail only because of that. Do not report such an error.
                Err(error) if timeout == STATUS_TIMEOUT || (timeout >= WAIT_PAUSE && !has_answered) => {
                    last = error.to_string();
                }
                Err(_) => {}
            }
            if Instant::now() + WAIT_PAUSE >= deadline {
                let time = humantime::format_duration(options.timeout);
                let why = format!("{} did not report {wanted} within {time}: {last}", options.node);
                return Err(Failure::new(Kind::Deadline, why));
            }
            tokio::time::sleep(WAIT_PAUSE).await;
        }
    })
    .await
}
