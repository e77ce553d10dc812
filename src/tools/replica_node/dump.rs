//! `replica-node dump`: prints all keys and their values.

use netbelt_cli::signals::interruptible;
use netbelt_cli::{Failure, Kind, Output, args};
use netbelt_client::Error;
use netbelt_client::http::connection::ClientError;

use super::args::NAME;
use crate::tools::client::{self, status_failure};
use crate::tools::key_options::KeyFiles;

/// Print all keys and values as JSON lines, for example as a backup
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "The output shows the data at one moment, even if clients write at the same time. It is\n\
    complete only if the exit code is 0. All lines but the last have \"more\":true.\n\n\
    Examples:\n  \
    replica-node dump 127.0.0.1:4001 >backup.jsonl\n  \
    replica-node dump 127.0.0.1:4001 --prefix user/ | jq -r .key\n\n\
    Exit codes: 0 complete, 2 wrong command line, 3 no node or no leader, 5 invalid answer")]
pub(super) struct Options {
    /// Address of any node; the data comes from its leader
    #[arg(value_name = "HOST:PORT", value_parser = args::node_address)]
    node: String,
    /// Print only keys that begin with this text
    #[arg(long, value_name = "TEXT", default_value = "")]
    prefix: String,
    /// Print the data of the node itself, which can be older than the data of the leader
    #[arg(long)]
    local: bool,
    #[command(flatten)]
    keys: KeyFiles,
}

pub(super) async fn run(options: &Options, output: &Output) -> Result<(), Failure> {
    let client = client::resolved(std::slice::from_ref(&options.node), NAME, &options.keys, None).await?;
    interruptible(async {
        let addr = if options.local { Ok(options.node.clone()) } else { client.replica_leader().await };
        let addr = addr.map_err(|error| match error {
            Error::Unavailable(_) => status_failure(error).remedy(". --local prints the data of this node"),
            _ => status_failure(error),
        })?;
        let mut keys = client.replica_dump(&addr, &options.prefix, options.local).await.map_err(failed)?;
        while let Some(part) = keys.next().await.map_err(|error| failed(error.into()))? {
            output.bytes(&part)?;
        }
        Ok(())
    })
    .await
}

fn failed(error: Error) -> Failure {
    match error {
        Error::Rejected(..) | Error::Connection(ClientError::Protocol { .. }) => Failure::of(Kind::Peer, error),
        _ => status_failure(error),
    }
}
