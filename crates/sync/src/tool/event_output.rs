//! Prints synchronisation events as log lines or as JSON.

use netbelt_base::escape;
use netbelt_base::helpers::counted;
use netbelt_cli::{Failure, Output};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::first_meeting::warn_always;
use super::tally::Tally;
use crate::engine::Notice;
use crate::merge::DeviceId;
use crate::peer::engine_thread::Event;
use crate::peer::paths::{path_event, put_path};

/// Maximum number of file changes that are logged at info level. The limit exists because a first synchronisation can have thousands of
/// changes. Counting restarts whenever the directory is up to date.
const MAX_LOGGED_CHANGES: usize = 100;
/// Numbers of digits for the id of a peer. Commands accept the short form.
const SHORT_ID: usize = 8;
const WHOLE_ID: usize = 64;

/// The default printer logs only warnings, for commands that print their own result.
#[derive(Default)]
pub(super) struct EventPrinter {
    /// The destination of JSON lines. If `None`, only warnings are logged.
    output: Option<Output>,
    /// The name of the directory, if the process synchronises more than one.
    dir: Option<String>,
    /// Number of changes since the directory was last up to date.
    changes: usize,
    /// Number of changes that were made in this directory since the start.
    sent: u64,
    /// Number of changes that peers have made.
    received: u64,
    /// Bytes of the files that peers have changed.
    bytes: u64,
    conflicts: u64,
    /// Cancelled by a signal.
    stop: CancellationToken,
    /// True until `once` has a peer. Without one, an idle directory is not up to date.
    awaits_peer: bool,
    /// The line about an idle directory that waits for the peer.
    held: Option<String>,
    /// Set if `once` prints for a terminal, and so ends with a result of its own.
    tally: Option<Tally>,
}

impl EventPrinter {
    /// Creates a printer that logs events to stderr, or prints them to stdout with `--json`. If `dir` is set, each JSON event includes it.
    pub(super) fn new(output: &Output, dir: Option<String>) -> Self {
        Self { output: Some(output.clone()), dir, ..Self::default() }
    }

    /// Makes the summary report an interruption if `stop` is cancelled.
    pub(super) fn with_stop(self, stop: CancellationToken) -> Self {
        Self { stop, ..self }
    }

    pub(super) fn for_once(self, tally: Option<Tally>) -> Self {
        Self { awaits_peer: true, tally, ..self }
    }

    /// Returns the prefix of a result, which names the directory if there are several.
    pub(super) fn label(&self) -> String {
        self.dir.as_ref().map_or_default(|dir| format!("{dir}: "))
    }

    /// Prints a JSON `error` event when this directory fails but the process keeps synchronising other directories.
    pub(super) fn failed(&self, failure: &Failure) {
        self.print_json(|| failure.json());
    }

    /// Prints a JSON line if `--json` is set.
    fn print_json(&self, json: impl FnOnce() -> Value) {
        if let Some(output) = self.output.as_ref().filter(|output| output.is_json()) {
            let mut json = json();
            if let Some(dir) = &self.dir {
                json["dir"] = dir.as_str().into();
            }
            let _ = output.line(&json.to_string()); // a closed stdout must not stop the synchronisation
        }
    }

    pub(super) fn print(&mut self, event: &Event<'_>) {
        if let Some(tally) = &self.tally {
            tally.count(event);
        }
        match event {
            Event::Joined(_) => {
                self.awaits_peer = false;
                if let Some(line) = self.held.take() {
                    tracing::info!("{line}");
                }
            }
            Event::Stopped(_) if self.tally.is_some() => {
                if let Some(line) = self.take_unlisted() {
                    tracing::info!("{line}");
                }
            }
            _ => {}
        }
        match event {
            Event::Notice(notice) => self.notice(notice),
            Event::Pushed(_) => {}
            Event::Warning(message) => match &self.output {
                Some(output) => warn_always(&escape::harmless(message), output),
                None => tracing::warn!("{}", escape::harmless(message)),
            },
            Event::Joined(id) | Event::Left(id) => self.print_json(
                || json!({ "event": "peer", "id": id.to_string(), "connected": matches!(event, Event::Joined(_)) }),
            ),
            Event::Scanned { files, took } => {
                self.print_json(|| json!({ "event": "scan", "files": files, "seconds": took.as_secs_f64() }));
            }
            Event::Stopped(took) => self.print_json(|| {
                json!({
                    "event": "summary", "sent": self.sent, "received": self.received, "received_bytes": self.bytes,
                    "conflicts": self.conflicts, "seconds": took.as_secs_f64(), "interrupted": self.stop.is_cancelled(),
                })
            }),
        }
    }

    /// Restarts the count of changes, and returns a remark on those that were not logged.
    fn take_unlisted(&mut self) -> Option<String> {
        let more = std::mem::take(&mut self.changes).saturating_sub(MAX_LOGGED_CHANGES);
        (more > 0).then(|| format!("not listed above: {} (-v lists them)", counted(more as u64, "change")))
    }

    fn notice(&mut self, notice: &Notice) {
        match notice {
            Notice::Sent { .. } => self.sent += 1,
            Notice::Received { bytes, .. } => {
                self.received += 1;
                self.bytes += bytes.unwrap_or_default();
            }
            Notice::Conflict { .. } => self.conflicts += 1,
            _ => {}
        }
        if self.output.as_ref().is_some_and(Output::is_json) {
            return self.print_json(|| json(notice));
        }
        let digits = if self.tally.is_some() { SHORT_ID } else { WHOLE_ID };
        let text = |notice| text(notice, digits);
        if matches!(notice, Notice::Sent { .. } | Notice::Received { .. }) {
            self.changes += 1;
            return match self.changes {
                _ if self.output.is_none() => {}
                ..=MAX_LOGGED_CHANGES => tracing::info!("{}", text(notice).1),
                _ => tracing::debug!("{}", text(notice).1),
            };
        }
        match (text(notice), notice) {
            ((true, text), _) => tracing::warn!("{text}"),
            _ if self.output.is_none() => {}
            (_, Notice::Idle { .. }) if self.tally.is_some() => {}
            ((_, text), Notice::Idle { .. }) => {
                let line = text + &self.take_unlisted().map_or_default(|more| format!("; {more}"));
                if self.awaits_peer { self.held = Some(line) } else { tracing::info!("{line}") }
            }
            ((_, text), _) => tracing::info!("{text}"),
        }
    }
}

/// Formats a notice for `top`.
pub(super) fn describe(notice: &Notice) -> Value {
    let (must, text) = text(notice, WHOLE_ID);
    json!({ "must": must, "text": text, "event": json(notice) })
}

/// Returns the log message for `notice`, with a flag that is true for a warning. Ids of peers have `digits` digits.
fn text(notice: &Notice, digits: usize) -> (bool, String) {
    let id = |device: &DeviceId| format!("{:.digits$}", device.to_string());
    let warning = |text| (true, text);
    let info = |text| (false, text);
    match notice {
        Notice::Sent { path, bytes: Some(bytes) } => {
            info(format!("changed here: {path}, {}", counted(*bytes, "byte")))
        }
        Notice::Sent { path, bytes: None } => info(format!("deleted here: {path}")),
        Notice::Received { path, bytes: Some(bytes), after } => {
            let size = counted(*bytes, "byte");
            let after = after.as_millis();
            info(format!("received {path}, {size}, in {after} ms"))
        }
        Notice::Received { path, bytes: None, .. } => info(format!("deleted to match a peer: {path}")),
        Notice::Idle { files, .. } => info(format!("up to date: {}", counted(*files as u64, "file"))),
        Notice::Busy { path } => info(format!("{path} changed while it was read, and will be read again")),
        Notice::Restored { path } => info(format!("restored {path}")),
        Notice::NotRestored { path, why } => warning(format!("cannot restore {path}: {why}")),
        Notice::Cleaned { contents, bytes, is_dry, .. } => {
            let verb = if *is_dry { "counted" } else { "removed" };
            info(format!("{verb} {}, {}", counted(*contents as u64, "history file"), counted(*bytes, "byte")))
        }
        Notice::Conflict { path, copy } => warning(format!("two peers changed {path}: the other version is in {copy}")),
        Notice::Skipped { path, why } => warning(format!("{path}: {why}")),
        Notice::Doubtful { files, of } => warning(format!(
            "the deletion of {} out of {of} is held back: to confirm it, use sync-peer wait DIR --yes-delete",
            counted(*files as u64, "file")
        )),
        Notice::Leaving { files, is_held } => warning(leaving(*files, *is_held)),
        Notice::Offence { peer, what } => warning(format!("peer {} breaks the protocol: {what}", id(peer))),
        Notice::Refused { device } => {
            warning(format!("ignored a change by peer {}, which is read-only", id(device)))
        }
        Notice::ReadOnly { peer } => {
            info(format!("peer {} ignores changes that are made here, because it trusts this directory as read-only", id(peer)))
        }
        Notice::BadRule { why } => warning(why.clone()),
        Notice::Forked { device } => {
            warning(format!("peer {} continued from a copy or backup of its directory: the changes of both are kept", id(device)))
        }
        Notice::Rescued { path } => warning(format!(
            "a file that was saved while sync-peer was killed has lost its name: it is {path}, please rename it"
        )),
        Notice::Forgotten { contents } => {
            info(format!("removed {} for good, after sync-peer forget", counted(*contents as u64, "version")))
        }
        Notice::Brought { content, is_here: true } => info(format!("received the old version {content}")),
        Notice::Brought { content, is_here: false } => info(format!("no connected peer has the old version {content}")),
        Notice::Recovered => info("checked all files after a power failure".to_owned()),
        Notice::Reborn { .. } => warning(
            "peers have changes by this directory that are missing in its log, as after a restore from a backup: they are fetched"
                .to_owned(),
        ),
        Notice::Cut { bytes } => {
            warning(format!("removed an incomplete write of {bytes} bytes from the end of the log; no peer has received it"))
        }
    }
}

pub(super) fn leaving(files: usize, is_held: bool) -> String {
    let ignored = format!("the rules now ignore {} of the backup", counted(files as u64, "file"));
    if is_held {
        format!("{ignored}, over half of all: correct the rules, or confirm with --yes-delete {files}")
    } else {
        format!("{ignored}, which this and later runs lack")
    }
}

fn json(notice: &Notice) -> Value {
    match notice {
        Notice::Sent { path, bytes: Some(bytes) } => path_event("send", path, json!({ "bytes": bytes })),
        Notice::Sent { path, bytes: None } => path_event("delete", path, json!({ "here": true })),
        Notice::Received { path, bytes: Some(bytes), after } => {
            path_event("receive", path, json!({ "bytes": bytes, "ms": after.as_millis() as u64 }))
        }
        Notice::Received { path, bytes: None, .. } => path_event("delete", path, json!({ "here": false })),
        Notice::Idle { files, paths } => json!({ "event": "idle", "files": files, "paths": paths }),
        Notice::Busy { path } => path_event("busy", path, json!({})),
        Notice::Conflict { path, copy } => {
            let mut json = path_event("conflict", path, json!({}));
            put_path(&mut json, "copy", copy);
            json
        }
        Notice::Skipped { path, why } | Notice::NotRestored { path, why } => {
            path_event("skip", path, json!({ "why": why }))
        }
        Notice::Doubtful { files, of } => json!({ "event": "doubt", "files": files, "of": of }),
        Notice::Leaving { files, is_held } => json!({ "event": "warning", "message": leaving(*files, *is_held) }),
        Notice::Offence { peer, what } => json!({ "event": "offence", "id": peer.to_string(), "what": what }),
        Notice::Refused { device } => json!({ "event": "refused", "id": device.to_string() }),
        Notice::ReadOnly { peer } => json!({ "event": "read_only", "id": peer.to_string() }),
        Notice::BadRule { why } => json!({ "event": "bad_rule", "why": why }),
        Notice::Restored { path } => path_event("restore", path, json!({})),
        Notice::Cleaned { contents, bytes, left, is_dry } => {
            json!({ "event": "gc", "contents": contents, "bytes": bytes, "left": left, "dry_run": is_dry })
        }
        Notice::Forked { device } => json!({ "event": "forked", "id": device.to_string() }),
        Notice::Rescued { path } => path_event("rescued", path, json!({})),
        Notice::Forgotten { contents } => json!({ "event": "forget", "contents": contents }),
        Notice::Brought { content, is_here } => {
            json!({ "event": "bring", "content": content.to_string(), "found": is_here })
        }
        Notice::Recovered => json!({ "event": "recovered" }),
        Notice::Reborn { .. } => json!({ "event": "reborn" }),
        Notice::Cut { bytes } => json!({ "event": "cut", "bytes": bytes }),
    }
}
