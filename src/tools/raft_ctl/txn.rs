//! `raft-ctl txn`.

use std::ffi::OsString;

use netbelt_cli::{Failure, Kind, OrFail, Output};
use netbelt_client::{Client, OpResult};
use serde::de::IgnoredAny;
use serde_json::Value;

use super::failure::of_write;
use super::input;
use super::keys::{deleted_keys, row};

#[derive(Debug, clap::Args)]
#[command(after_help = r#"A transaction is {"if":[COMPARE], "then":[OP], "else":[OP]}. Each part is optional.
  SPAN     "key":K, "prefix":P, or "from":K with an optional "to":K (exclusive)
  COMPARE  {SPAN, FIELD}, with an optional "is": "=", "!=", "<" or ">"
  FIELD    "exists", "value", "version", "created", "writes" or "lease"
  OP       {"put":{"key":K, "value":V}}, with an optional "ttl" or "lease",
             and "previous":true
           {"delete":{SPAN}}, with an optional "previous":true
           {"get":{SPAN}}, with an optional "version" and "limit"
           {"txn":{..}}
Binary data goes into "key_base64", "value_base64" and so on.

Examples:
  raft-ctl txn \
    '{"then":[{"put":{"key":"a","value":"1"}},{"delete":{"prefix":"old/"}}]}'
  raft-ctl txn --json < change.json | jq .results"#)]
pub(super) struct Options {
    /// The transaction, or a file that contains it; - reads it from stdin
    #[arg(value_name = "JSON|FILE", default_value = "-")]
    txn: OsString,
    /// If the transaction only reads, read the data of one node, which may be stale; works without a leader
    #[arg(long)]
    stale: bool,
}

pub(super) async fn run(mut client: Client, options: Options, output: &Output) -> Result<(), Failure> {
    client.stale = options.stale;
    let body = input::transaction(options.txn).await?;
    let syntax = serde_json::from_slice::<IgnoredAny>(&body).or_fail(Kind::Usage);
    syntax.map_err(|failure| failure.context("the transaction is not JSON"))?;
    let (txn, response) = client.txn_of_json(body.into()).await.map_err(of_write)?;
    if txn.results.is_none() {
        tracing::warn!("the transaction ran in an earlier attempt, and its results are no longer in the history");
    }
    output.result(&serde_json::from_slice::<Value>(&response).or_fail(Kind::Peer)?, || {
        let mut lines = vec![format!("{}, version {}", outcome(txn.succeeded), txn.version)];
        describe(txn.results.as_deref().unwrap_or_default(), &mut lines);
        lines.join("\n")
    })?;
    if txn.succeeded { Ok(()) } else { Err(Failure::new(Kind::No, "")) }
}

const fn outcome(succeeded: bool) -> &'static str {
    if succeeded { "ok" } else { "condition failed" }
}

/// Appends a line for each item, each delete and each nested transaction.
fn describe(results: &[OpResult], lines: &mut Vec<String>) {
    for result in results {
        match result {
            OpResult::Put { previous, .. } => lines.extend(previous.iter().map(row)),
            OpResult::Delete { deleted, previous, .. } => {
                lines.push(deleted_keys(*deleted));
                lines.extend(previous.iter().map(row));
            }
            OpResult::Get { items, more, .. } => {
                lines.extend(items.iter().map(row));
                lines.extend(more.then(|| "and more keys".to_owned()));
            }
            OpResult::Txn { succeeded, results, .. } => {
                lines.push(format!("nested transaction: {}", outcome(*succeeded)));
                describe(results, lines);
            }
            _ => {}
        }
    }
}
