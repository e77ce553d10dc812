//! `raft-ctl watch`: prints changes as they happen.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use netbelt_base::escape::escaped_bytes;
use netbelt_cli::batch::Batch;
use netbelt_cli::signals::interruptible;
use netbelt_cli::{Failure, Kind, Output, closed};
use netbelt_client::binary::with_bytes;
use netbelt_client::{Change, Client};
use serde_json::{Value, json};

use crate::tools::remedies::of_client;

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    raft-ctl watch user/\n  \
    raft-ctl watch --after 42    # continues after version 42\n  \
    raft-ctl watch config/ --count 1 --quiet && systemctl reload app\n  \
    raft-ctl watch --json | jq -r 'select(.event == \"delete\") | .key'")]
pub(super) struct Options {
    /// Print only changes of keys with this prefix
    #[arg(default_value = "")]
    prefix: OsString,
    /// Print the changes after this version [default: only new changes]
    #[arg(long, value_name = "VERSION")]
    after: Option<u64>,
    /// Also print the previous value of each key, in a fifth column
    #[arg(long)]
    previous: bool,
    /// Stop after this many changes
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

/// Prints changes until `--count` is reached or a signal arrives, and then prints a summary.
pub(super) async fn run(client: &Client, options: &Options, output: &Output) -> Result<(), Failure> {
    let mut started = None;
    let mut changes = 0_u64;
    let batch = Batch::new(output);
    let follow = async {
        let prefix = options.prefix.as_bytes();
        let after = options.after;
        let watch = if options.previous {
            client.watch_with_previous(prefix, after).await
        } else {
            client.watch(prefix, after).await
        };
        let watch = started.insert(watch.map_err(of_client)?);
        while options.count.is_none_or(|count| changes < count) {
            let change = watch.next().await.map_err(of_client)?;
            batch.line(if output.is_json() { json_of(&change).to_string() } else { text_of(&change) })?;
            changes += 1;
        }
        Ok(())
    };
    let result = tokio::select! {
        result = interruptible(batch.around(follow)) => result,
        () = closed::stdout() => Err(Failure::new(Kind::ClosedPipe, "")),
    };
    let version = started.map_or(options.after, |watch| watch.version());
    let interrupted = matches!(result, Err(Failure { kind: Kind::Interrupted { .. }, .. }));
    if output.is_json() && (result.is_ok() || interrupted) {
        let summary = json!({ "event": "summary", "changes": changes, "version": version, "interrupted": interrupted });
        output.line(&summary.to_string())?;
    } else if let (true, Some(version)) = (interrupted, version) {
        tracing::info!("{changes} changes. Continue with --after {version}");
    }
    result
}

const fn event_of(change: &Change) -> &'static str {
    if change.value.is_some() { "set" } else { "delete" }
}

fn json_of(change @ Change { key, value, version, lease, previous, .. }: &Change) -> Value {
    let mut json = with_bytes(json!({ "event": event_of(change) }), "key", key);
    if let Some(value) = value {
        json = with_bytes(json, "value", value);
    }
    json["version"] = json!(version);
    if let Some(lease) = lease {
        json["lease"] = json!(lease);
    }
    if let Some(previous) = previous {
        json["previous"] = with_bytes(json!({}), "value", &previous.value);
        json["previous"]["version"] = json!(previous.version);
    }
    json
}

fn text_of(change @ Change { key, value, version, previous, .. }: &Change) -> String {
    let line = format!("{version}\t{}\t{}", event_of(change), escaped_bytes(key));
    match (value.as_deref().map(escaped_bytes), previous) {
        (new, Some(old)) => format!("{line}\t{}\t{}", new.unwrap_or_default(), escaped_bytes(&old.value)),
        (Some(new), None) => line + "\t" + &new,
        (None, None) => line,
    }
}
