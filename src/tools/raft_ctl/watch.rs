//! `raft-ctl watch`: prints changes as they happen.

use serde_json::json;

use crate::client::{Change, Client};
use crate::command::escape::escaped;
use crate::command::signals::interruptible;
use crate::command::{Failure, Kind, Output, closed};

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    raft-ctl watch user/\n  \
    raft-ctl watch --after 42    # continues after version 42\n  \
    raft-ctl watch config/ --count 1 --quiet && systemctl reload app\n  \
    raft-ctl watch --json | jq -r 'select(.event == \"delete\") | .key'")]
pub(super) struct Options {
    /// Print only changes of keys with this prefix
    #[arg(default_value = "")]
    prefix: String,
    /// Print the changes after this version [default: only new changes]
    #[arg(long, value_name = "VERSION")]
    after: Option<u64>,
    /// Stop after this many changes
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
}

/// Prints changes until `--count` is reached or a signal arrives, and then prints a summary.
pub(super) async fn run(client: &Client, options: &Options, output: &Output) -> Result<(), Failure> {
    let (mut started, mut changes) = (None, 0_u64);
    let follow = async {
        let watch = started.insert(client.watch(&options.prefix, options.after).await?);
        while options.count.is_none_or(|count| changes < count) {
            print(watch.next().await?, output)?;
            changes += 1;
        }
        Ok(())
    };
    let result = tokio::select! {
        result = interruptible(follow) => result,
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

fn print(Change { key, value, version, .. }: Change, output: &Output) -> Result<(), Failure> {
    let Some(value) = value else {
        let json = json!({ "event": "delete", "key": key, "version": version });
        return output.result(&json, || format!("{version}\tdelete\t{}", escaped(&key)));
    };
    let json = json!({ "event": "set", "key": key, "value": value, "version": version });
    output.result(&json, || format!("{version}\tset\t{}\t{}", escaped(&key), escaped(&value)))
}
