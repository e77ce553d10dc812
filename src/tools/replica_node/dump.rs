//! `replica-node dump`: prints all keys and their values.

use serde_json::Value;

use super::args::NAME;
use super::status::leader_of;
use crate::command::signals::interruptible;
use crate::command::{Failure, Kind, Output, args, escape};
use crate::defaults::{CLIENT_STALL, REQUEST_TIMEOUT};
use crate::http::client::{Client, ClientError};
use crate::tools::encoded;
use crate::tools::key_options::KeyFiles;

/// Print all keys and values as JSON lines, for example as a backup
#[derive(Clone, Debug, clap::Args)]
#[command(
    about = "Print all keys and values as JSON lines, for example as a backup",
    after_help = "The output shows the data at one moment, even if clients write at the same time. It is\n\
        complete only if the exit code is 0.\n\n\
        Examples:\n  \
        replica-node dump 127.0.0.1:4001 >backup.jsonl\n  \
        replica-node dump 127.0.0.1:4001 --prefix user/ | jq -r .key\n\n\
        Exit codes: 0 complete, 2 wrong command line, 3 no node or no leader, 5 invalid answer"
)]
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
    options.keys.install()?;
    interruptible(async {
        let addr = if options.local {
            options.node.clone()
        } else {
            leader_of(&options.node).await.map_err(|failure| match failure.kind {
                Kind::NoLeader => {
                    Failure::new(Kind::NoLeader, format!("{}. --local prints the data of this node", failure))
                }
                _ => failure,
            })?
        };
        let client = Client::connect(&addr, NAME).await.map_err(|error| failed(&error))?;
        let path = format!("/keys?prefix={}", encoded(&options.prefix));
        let mut answer = client.open(&path, &[], REQUEST_TIMEOUT).await.map_err(|error| failed(&error))?;
        if !answer.status.is_success() {
            let status = answer.status;
            let body = answer.whole(REQUEST_TIMEOUT).await.map_err(|error| failed(&error))?.body;
            let body: Value = serde_json::from_slice(&body).unwrap_or_default();
            let why =
                body["error"].as_str().map_or_else(|| status.to_string(), |why| escape::escaped(why).into_owned());
            return Err(Failure::new(Kind::Peer, format!("{addr} does not list its keys: {why}")));
        }
        while let Some(part) = answer.next(CLIENT_STALL).await.map_err(|error| failed(&error))? {
            output.bytes(&part)?;
        }
        Ok(())
    })
    .await
}

fn failed(error: &ClientError) -> Failure {
    let kind = match error {
        ClientError::Connect { .. } if error.is_key_mismatch() => Kind::Peer,
        ClientError::Protocol { .. } => Kind::Peer,
        ClientError::Connect { .. } | ClientError::Lost { .. } | ClientError::TimedOut { .. } => Kind::Unreachable,
    };
    Failure::new(kind, error.to_string())
}
