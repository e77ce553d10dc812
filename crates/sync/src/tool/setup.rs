//! What `run` and `once` have in common for peers and for backups: their configuration and their ready line.

use std::net::SocketAddr;
use std::time::Duration;

use netbelt_cli::{Failure, Output, ready};
use tokio_util::sync::CancellationToken;

use super::args::Run;
use super::event_output::describe;
use super::remedies::of_sync;
use crate::engine::{Copies, Keep};
use crate::peer::engine_thread::Config;
use crate::peer::home::Home;

pub(super) const KEEP_ALL: Keep = Keep { age: Duration::MAX, bytes: u64::MAX };
pub(super) const LATE: &str = "timed out before everything was synchronised: raise --timeout";

/// The options in which `run` and `once` differ.
#[derive(Clone)]
pub(super) struct Mode {
    /// Time limit of `sync-peer once`. That command exits as soon as it is in sync with any peer. `None` for `sync-peer run`.
    pub(super) once: Option<Duration>,
    pub(super) stop: CancellationToken,
    pub(super) shows_progress: bool,
    /// False for `once --quiet`, because cron mails any output, and with `is_plain`.
    pub(super) shows_ready: bool,
    /// True if `once` prints for a person: the changes, the warnings and a result.
    pub(super) is_plain: bool,
}

/// Returns the configuration of an engine without peers.
pub(super) fn config(keep: Keep) -> Config {
    Config {
        rate: None,
        keep,
        copies: Copies::Existing,
        yes_delete: None,
        has_guard: true,
        receives_only: None,
        compresses: false,
        expects_peer: false,
        verifies_peers: false,
        describe,
        explain: |error| of_sync(error).to_string(),
    }
}

pub(super) fn config_of(run: &Run, is_once: bool) -> Config {
    Config {
        rate: run.rate,
        copies: run.copies.into(),
        yes_delete: run.yes_delete,
        has_guard: !run.no_delete_guard,
        receives_only: Some(run.receive_only),
        compresses: run.compress,
        verifies_peers: is_once,
        ..config(run.history.into())
    }
}

/// Prints the ready line. Without a port, its address is the directory of `--with`.
pub(super) fn announce(
    run: &Run,
    home: &Home,
    port: Option<SocketAddr>,
    is_plain: bool,
    output: &Output,
) -> Result<(), Failure> {
    let addr = port.map(|addr| addr.to_string()).or_else(|| run.with.as_ref().map(ToString::to_string));
    let id = Some(home.id().to_string());
    ready::announce(output, "sync-peer", id, addr.unwrap_or_default(), run.ready_file.as_deref())?;
    if !is_plain {
        tracing::info!("folder '{}', id {}", home.folder, home.id());
    }
    Ok(())
}
