//! The `health` subcommand of `raft-node` and `replica-node`. It checks a node from a script, or in a container that has no curl.

use clap::{Args as _, Command};
use hyper::body::Bytes;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};

use crate::command::signals::interruptible;
use crate::command::{Failure, Kind, Output, args, escape};
use crate::defaults::STATUS_TIMEOUT;
use crate::http::client::{Client, ClientError};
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
    options.keys.install()?;
    let addr = &options.node;
    let answer = interruptible(async { Ok(fetch_health(tool, addr).await) }).await?;
    let (status, body) = answer.map_err(|error| {
        Failure::new(if error.is_key_mismatch() { Kind::Peer } else { Kind::Unreachable }, error.to_string())
    })?;
    let Some(health) = body["status"].as_str() else {
        return Err(Failure::new(Kind::Peer, format!("{addr} does not answer as a {tool}")));
    };
    output.result(&json!({ "health": health, "addr": addr }), || escape::escaped(health).into_owned())?;
    if status == StatusCode::OK { Ok(()) } else { Err(Failure::new(Kind::No, "")) }
}

async fn fetch_health(tool: &'static str, addr: &str) -> Result<(StatusCode, Value), ClientError> {
    let mut client = Client::connect(addr, tool).await?;
    let answer = client.ask(Method::GET, "/health", Bytes::new(), &[], STATUS_TIMEOUT).await?;
    Ok((answer.status, serde_json::from_slice(&answer.body).unwrap_or_default()))
}
