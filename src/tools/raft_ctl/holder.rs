//! What the holder of a lock does for `lock` and `once`: it runs a command, reports the steps, and releases the lock.

use std::ffi::OsString;
use std::time::Duration;

use netbelt_base::escape::escaped;
use netbelt_cli::events::Events;
use netbelt_cli::{Code, Failure, Kind, Output, args};
use netbelt_client::{Lock, LockOptions};
use serde_json::{Value, json};

use crate::guard::command::CommandSpec;
use crate::guard::once;
use crate::guard::once::{Children, Outcome, Signals};
use crate::guard::protocol::CommandExit;
use crate::guard::watchdog::Error;

/// SIGKILL comes this part of the time to live before the lease can end, because killing takes time and clocks drift.
const MARGINS_PER_TTL: u32 = 10;
/// How long the release of a lost lock may take. Its lease ends soon anyway.
const LOST_RELEASE_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) fn ttl(text: &str) -> Result<Duration, String> {
    let ttl = args::duration(text)?;
    let least = LockOptions::MIN_TTL;
    if ttl >= least { Ok(ttl) } else { Err(format!("at least {least:?}")) }
}

/// Prints without blocking, so that a stalled reader does not delay the keep-alives.
pub(super) struct Reporter<'a> {
    events: Events,
    is_json: bool,
    name: &'a str,
}

impl<'a> Reporter<'a> {
    pub(super) fn start(name: &'a str, output: &Output) -> Result<Self, Failure> {
        Ok(Self { events: Events::of_node(output)?, is_json: output.is_json(), name })
    }

    pub(super) async fn finish(&self) {
        self.events.finish().await;
    }

    /// Prints `text` unless it is empty, or else the event with its `fields`.
    pub(super) fn print(&self, event: &str, fields: &[(&str, Value)], text: &str) {
        let mut json = json!({ "event": event, "lock": self.name });
        for (name, value) in fields {
            json[name] = value.clone();
        }
        if self.is_json {
            self.events.put(json.to_string());
        } else if !text.is_empty() {
            self.events.put(text.to_owned());
        }
    }
}

pub(super) fn fields(lock: &Lock) -> [(&'static str, Value); 3] {
    [("key", lock.key().into()), ("token", lock.token().into()), ("lease", json!(lock.lease()))]
}

/// A command to run under a lock.
pub(super) struct Job<'a> {
    pub(super) command: &'a [OsString],
    pub(super) ttl: Duration,
    /// Time between SIGTERM and SIGKILL, unless it is the default.
    pub(super) grace: Option<Duration>,
    pub(super) children: Children,
}

/// Returns the exit code as a shell reports it, or `None` if the lock was lost.
pub(super) async fn run_command(
    lock: &Lock,
    Job { command, ttl, grace, children }: Job<'_>,
    signals: &mut Signals,
    reporter: &Reporter<'_>,
) -> Result<Option<u8>, Failure> {
    let grace = grace.unwrap_or(ttl / 5);
    let spec = CommandSpec {
        tool: "raft-ctl",
        command: command.to_vec(),
        variables: vec![
            ("RAFT_LOCK_TOKEN", lock.token().to_string()),
            ("RAFT_LOCK_KEY", lock.key().to_owned()),
            ("RAFT_LOCK_LEASE", lock.lease().to_string()),
        ],
        kill_after: grace,
        ack_timeout: ttl,
        prints_on_stderr: reporter.is_json,
        reads_stdin: true,
        shares_group: once::has_terminal(),
        restarts: false,
    };
    let mut expiry = lock.expiry();
    let lead = grace + ttl / MARGINS_PER_TTL;
    let Some(first) = *expiry.borrow_and_update() else { return Ok(None) };
    let renewal = async || {
        expiry.changed().await.ok()?;
        expiry.borrow_and_update().map(|at| at - lead)
    };
    let on_start = |pid: i32| reporter.print("command_started", &[("pid", pid.into())], "");
    let outcome =
        once::run(spec, children, first - lead, renewal, signals, on_start).await.map_err(|error| match error {
            Error::Exec(error) => Failure::of(Kind::Command { code: error.describe().0 }, error),
            Error::Io(..) | Error::Reported | Error::Orphaned => Failure::of(Kind::Local, error),
        })?;
    let report = |exit| {
        let (code, signal, status) = match exit {
            CommandExit::Code(code) => (Some(code), None, code),
            CommandExit::Signal(signal) => (None, Some(signal), 128 + signal),
        };
        reporter.print("command_ended", &[("exit", code.into()), ("signal", signal.into())], "");
        status as u8
    };
    match outcome {
        Outcome::Exited(exit) => Ok(Some(report(exit))),
        Outcome::ChildTimedOut(exit, child) => {
            let code = report(exit);
            let kind = if code == 0 { Kind::Deadline } else { Kind::Command { code } };
            let why = format!("the command has exited with {code}, and its child {} was terminated", escaped(&child));
            Err(Failure::new(kind, why).remedy(". Wait for it in the command, or raise --linger"))
        }
        Outcome::ChildInterrupted(exit, signal) => {
            let why =
                format!("interrupted: the command has exited with {}, and its children were terminated", report(exit));
            Err(Failure::new(Kind::Interrupted { signal: signal.as_raw() as u8 }, why))
        }
        Outcome::LeaseEnded(exit) => {
            if let Some(exit) = exit {
                report(exit);
            }
            Ok(None)
        }
    }
}

/// Releases the lock, and turns the `code` of [`run_command`] into the result. `effect` continues the message about a lost lock.
pub(super) async fn release(
    lock: Lock,
    code: Result<Option<u8>, Failure>,
    effect: &str,
    reporter: &Reporter<'_>,
) -> Result<(), Failure> {
    let name = escaped(reporter.name);
    let fields = fields(&lock);
    if matches!(code, Ok(None)) {
        reporter.print("lost", &fields, "");
        let why = if lock.expiry().borrow().is_some() {
            "no node renewed its lease in time"
        } else {
            "its lease has ended or its key was deleted"
        };
        drop(tokio::time::timeout(LOST_RELEASE_TIMEOUT, lock.release()).await);
        return Err(Failure::new(Kind::Deadline, format!("lost the lock {name}: {why}{effect}")).code(Code::LockLost));
    }
    match lock.release().await {
        Ok(()) => reporter.print("released", &fields, ""),
        Err(error) => tracing::warn!("cannot release the lock {name}, so it ends with its lease: {error}"),
    }
    code?.filter(|code| *code != 0).map_or(Ok(()), |code| Err(Failure::new(Kind::Command { code }, "")))
}
