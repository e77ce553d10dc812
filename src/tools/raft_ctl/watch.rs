//! `raft-ctl watch`: prints changes as they happen.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;

use super::cluster::{Cluster, SERVER, expect_ok, failure};
use crate::command::closed;
use crate::command::escape::escaped;
use crate::command::signals::Signals;
use crate::command::{Failure, Kind, Output};
use crate::defaults::{MAX_KEY_BYTES, MAX_VALUE_BYTES, RECONNECT};
use crate::http::client::{Client, ClientError, Stream};
use crate::tools::encoded;
use crate::wire::sse::{LAST_EVENT_ID, Message, Parser};

/// `raft-ctl watch` switches to another node if it receives nothing for this time. A healthy node sends two keep-alives in this time.
const WATCH_IDLE_TIMEOUT: Duration = Duration::from_secs(40);
/// Maximum length of a line in the event stream. The largest key and value fit in it, even if JSON escapes every byte as `\u0000`.
const MAX_EVENT_LINE: usize = 8 * (MAX_VALUE_BYTES + MAX_KEY_BYTES);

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

struct Watch<'a> {
    cluster: &'a Cluster,
    options: &'a Options,
    output: &'a Output,
    /// Version of the store from which to resume after a reconnect. Only later changes are requested.
    after: Option<u64>,
    changes: u64,
}

/// Prints changes until `--count` is reached or a signal arrives, and then prints a summary.
pub(super) async fn run(cluster: &Cluster, options: &Options, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let mut watch = Watch { cluster, options, output, after: options.after, changes: 0 };
    let result = tokio::select! {
        result = watch.follow() => result,
        () = closed::stdout() => Err(Failure::new(Kind::ClosedPipe, "")),
        signal = signals.stop() => Err(Failure::new(Kind::Interrupted { signal }, "interrupted")),
    };
    let interrupted = matches!(&result, Err(failure) if matches!(failure.kind, Kind::Interrupted { .. }));
    if result.is_ok() || interrupted {
        let (changes, version) = (watch.changes, watch.after);
        if output.is_json() {
            let summary = json!({
                "event": "summary", "changes": changes, "version": version, "interrupted": interrupted
            });
            output.line(&summary.to_string())?;
        } else if let (true, Some(version)) = (interrupted, version) {
            tracing::info!("{changes} changes. Continue with --after {version}");
        }
    }
    result
}

impl Watch<'_> {
    /// Prints the change stream of one node, and switches to the next node when the stream fails. Returns an error if no connection
    /// succeeds within the request timeout. Once a connection has succeeded, reconnects are retried forever.
    async fn follow(&mut self) -> Result<(), Failure> {
        let (end, mut has_connected) = (Instant::now() + self.cluster.timeout, false);
        let mut pause = *RECONNECT.start();
        loop {
            let (mut last, mut refusals) = (None, 0);
            for node in &self.cluster.nodes {
                let error = match self.open(node).await {
                    Ok(stream) => {
                        (has_connected, pause) = (true, *RECONNECT.start());
                        match self.print(stream).await? {
                            StreamEnd::CountReached => return Ok(()),
                            StreamEnd::Lost(why) => Failure::new(Kind::Unreachable, why),
                        }
                    }
                    Err(error) if matches!(error.kind, Kind::Unreachable | Kind::NoLeader | Kind::Deadline) => error,
                    // Another node may accept this client, for example while the key is being replaced.
                    Err(error) if error.kind == Kind::Peer && refusals + 1 < self.cluster.nodes.len() => {
                        refusals += 1;
                        error
                    }
                    Err(error) => return Err(error),
                };
                tracing::debug!("{node}: {error}");
                last = Some(error);
            }
            match last {
                Some(error) if !has_connected && Instant::now() >= end => return Err(error),
                Some(_) | None => {}
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(*RECONNECT.end());
        }
    }

    async fn open(&self, node: &str) -> Result<Stream, Failure> {
        let timeout = self.cluster.timeout;
        let unreachable = |error: ClientError| failure(&error, false);
        let path = format!("/watch?prefix={}&timeout={}ms", encoded(&self.options.prefix), timeout.as_millis().max(1));
        let headers: Vec<_> = self.after.map(|after| (LAST_EVENT_ID, after.to_string())).into_iter().collect();
        let client = Client::connect(node, SERVER).await.map_err(unreachable)?;
        let stream = client.open(&path, &headers, timeout * 2).await.map_err(unreachable)?;
        if stream.status.is_success() {
            return Ok(stream);
        }
        let answer = stream.whole(timeout).await.map_err(unreachable)?;
        Err(expect_ok(&answer, &self.options.prefix).expect_err("its status is not good"))
    }

    async fn print(&mut self, mut stream: Stream) -> Result<StreamEnd, Failure> {
        let mut parser = Parser::new(MAX_EVENT_LINE);
        loop {
            match stream.next(WATCH_IDLE_TIMEOUT).await {
                Ok(Some(part)) => parser.push(&part),
                Ok(None) => return Ok(StreamEnd::Lost("the stream ended".to_owned())),
                Err(error) => return Ok(StreamEnd::Lost(error.to_string())),
            }
            let broken = |error: &dyn std::fmt::Display| {
                Failure::new(Kind::Peer, format!("this is not the stream of a raft-node: {error}"))
            };
            while let Some(message) = parser.next_message().map_err(|error| broken(&error))? {
                self.message(&message, broken)?;
                self.after = message.id.or(self.after);
                if self.options.count.is_some_and(|count| self.changes >= count) {
                    return Ok(StreamEnd::CountReached);
                }
            }
        }
    }

    fn message(
        &mut self,
        message: &Message,
        broken: impl Fn(&dyn std::fmt::Display) -> Failure,
    ) -> Result<(), Failure> {
        if message.data.is_empty() {
            return Ok(()); // the message contains only an event ID
        }
        let mut data: Value = serde_json::from_str(&message.data).map_err(|error| broken(&error))?;
        let text = |name: &str| escaped(data[name].as_str().unwrap_or_default());
        let line = match message.event.as_str() {
            "set" => format!("{}\tset\t{}\t{}", data["version"], text("key"), text("value")),
            "delete" => format!("{}\tdelete\t{}", data["version"], text("key")),
            "gone" => {
                let why = text("error");
                let remedy = "watch without --after, then list the keys";
                return Err(Failure::new(Kind::No, format!("{why} ({remedy})")));
            }
            _ => return Ok(()), // ignore event types that newer servers may add
        };
        let Some(fields) = data.as_object_mut() else { return Err(broken(&"an event without fields")) };
        fields.shift_insert(0, "event".to_owned(), Value::from(message.event.as_str()));
        self.changes += 1;
        self.output.result(&data, || line)
    }
}

enum StreamEnd {
    /// The number of changes has reached `--count`.
    CountReached,
    /// The connection was lost. Contains the reason.
    Lost(String),
}
