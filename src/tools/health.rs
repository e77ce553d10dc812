//! The `health` subcommand of `raft-node` and `replica-node`. It checks a node from a script, or in a container that has no curl.

use clap::{Args as _, Command};
use serde_json::json;

use crate::client::Error;
use crate::command::signals::interruptible;
use crate::command::{Failure, Kind, Output, args, escape};
use crate::tools::client;
use crate::tools::key_options::KeyFiles;

pub(super) const HEALTH: &str = "health";

/// Options of the `health` subcommand.
#[derive(Clone, Debug, clap::Args)]
pub struct Options {
    /// The address of the node
    #[arg(value_name = "HOST:PORT", value_parser = args::node_address)]
    node: String,
    #[command(flatten)]
    keys: KeyFiles,
}

/// Builds the `health` subcommand of `tool`. `port` is the tool's default port, for the example in the help.
pub(super) fn command(tool: &str, port: u16) -> Command {
    Options::augment_args(Command::new(HEALTH))
        .about("Print whether a node is healthy: exit 0 if it is, 1 if it is not, 3 if it cannot be reached, 5 if the key is wrong")
        .after_help(format!("Example:\n  {tool} health 127.0.0.1:{port}"))
}

/// Prints the health of a node, and fails unless the node is healthy.
pub(super) async fn run(tool: &'static str, options: &Options, output: &Output) -> Result<(), Failure> {
    let addr = &options.node;
    let client = client::new(std::slice::from_ref(addr), tool, &options.keys)?;
    let (is_healthy, health) = match interruptible(async { Ok(client.health(addr).await) }).await? {
        Err(error @ Error::Foreign(..)) => return Err(Failure::of(Kind::Peer, error)),
        result => result.map_err(client::status_failure)?,
    };
    output.result(&json!({ "health": health, "addr": addr }), || escape::escaped(&health).into_owned())?;
    if is_healthy { Ok(()) } else { Err(Failure::new(Kind::No, "")) }
}
