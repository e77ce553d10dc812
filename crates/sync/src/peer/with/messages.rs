//! The lines that set up a connection: the path as an array of bytes, [`Greeting`], [`Side`](super::side::Side), [`Start`], and the agent's id.
//! Any number of [`Query`] can come before `Start`.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use netbelt_base::line_reader::{Line, LineReader};
use netbelt_base::threads;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufRead, AsyncWrite, AsyncWriteExt, BufWriter};
use tokio::time::timeout;

use super::side::Place;
use crate::engine::{Copies, Keep};
use crate::peer::always_true::AlwaysTrue;
use crate::peer::backup::identity::Identity;
use crate::peer::backup::limits::Limits;
use crate::peer::backup::{receiver, wire};
use crate::peer::compare::Direction;
use crate::peer::engine_thread::Config;
use crate::peer::error::Error;
use crate::peer::paths::Name;

/// Increase this number if earlier releases cannot ignore a change of the messages.
pub(super) const PROTOCOL: u32 = 1;
/// The bytes with which a greeting begins.
pub(super) const GREETING: &str = r#"{"sync_peer":"#;
const MAX_LINE: usize = 1 << 20;
const PIPE_BYTES: usize = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);
/// The limit while the other side reads all its files, or waits for its user. The keepalive messages of ssh detect a dead link.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_hours(24);
const MAX_LIST_ITEMS: usize = 50_000_000;

#[derive(Serialize, Deserialize)]
pub(super) struct Greeting {
    /// The agent's `PROTOCOL`.
    pub(super) sync_peer: u32,
    pub(super) version: String,
}

impl Greeting {
    pub(super) fn new(version: &str) -> Self {
        Self { sync_peer: PROTOCOL, version: version.to_owned() }
    }
}

#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum Order {
    Start(Box<Start>),
    Query(Box<Query>),
}

/// A request to the agent before its start. Lists follow it, and make up the answer.
#[derive(Serialize, Deserialize)]
#[serde(tag = "query", rename_all = "snake_case")]
pub(super) enum Query {
    /// The survey comes back. Then the agent reads a list of files, and applies its rules to a list of paths.
    Compare { rules: Vec<String> },
    /// The time of the run, the entries and the missing paths come back. Then the agent looks up a list of contents, and sends another.
    Retrieve {
        path: Name,
        at: Option<String>,
        reverted: bool,
        #[serde(skip_deserializing)]
        with_parents: AlwaysTrue,
        #[serde(skip_deserializing)]
        with_run: AlwaysTrue,
        #[serde(skip_deserializing)]
        with_holes: AlwaysTrue,
        /// The pieces of a list of attributes follow the missing paths.
        with_attributes: bool,
        /// The contents come as one zstd stream.
        compresses: bool,
    },
    /// The runs of a backup come back, each with true if all its versions are there.
    Runs,
    /// The differences from the log come back, and then the rest of the result.
    Verify { reports_progress: bool },
    /// The agent sets a list of paths aside at its start.
    SetAside,
    /// Only the source of a backup of 0.8.0 sends this. The agent refuses it with a remedy.
    AtRest,
    /// The digest of the events comes back, or `null` if a run in both directions with the caller of this id needs an engine.
    PeerAtRest { settings: Settings, id: String },
    /// Follows a `PeerAtRest` whose digest has matched. The agent dates the run, and `null` comes back.
    PeerUnchanged,
    /// The rest of the connection belongs to a run of a backup, in the frames of [`wire`].
    Deliver(Delivery),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Delivery {
    /// The caller's [`wire::VERSION`].
    pub(super) version: u32,
    pub(super) order: receiver::Order,
    pub(super) pace: wire::Pace,
    /// The time to wait for the lock of the backup.
    pub(super) patience: Duration,
}

/// This bit in the length of a content's piece means that its bytes are all zero, and do not follow.
pub(super) const ZEROS: u32 = 1 << 31;

/// The choices of a [`Query::Retrieve`].
#[derive(Clone, Copy, Default)]
pub(super) struct Form {
    pub(super) with_attributes: bool,
    pub(super) compresses: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Start {
    pub(super) folder: String,
    /// The permissions of the caller's directory.
    pub(super) mode: Option<u32>,
    /// The id and the place of the caller.
    pub(super) id: String,
    pub(super) place: Place,
    pub(super) settings: Settings,
    /// The rules to add to `.sync/ignore`.
    pub(super) local_rules: Vec<String>,
    pub(super) standby_rules: Vec<String>,
    /// Only 0.8.0 uses this, for a backup. It must be present, so that the start of an old caller fails.
    #[serde(deserialize_with = "Option::deserialize")]
    pub(super) identity: Option<Identity>,
}

/// The options that also apply to the other directory.
#[derive(Clone, Serialize, Deserialize)]
pub struct Settings {
    pub(super) rate: Option<usize>,
    keep: Duration,
    max_size: u64,
    /// `None` leaves the decision to the file system.
    keeps_copies: Option<bool>,
    pub(super) yes_delete: Option<usize>,
    pub(super) has_guard: bool,
    pub(super) compresses: bool,
    pub(super) is_once: bool,
    /// The caller's direction.
    pub(super) direction: Direction,
    /// The ignore rules to pin.
    pub(super) rules: Vec<String>,
    /// The limits that the user has named.
    pub(super) limits: Limits,
    pub(super) reports_progress: bool,
}

impl Settings {
    pub const fn of(config: &Config, is_once: bool, direction: Direction, rules: Vec<String>, limits: Limits) -> Self {
        let keeps_copies = match config.copies {
            Copies::Always => Some(true),
            Copies::Never => Some(false),
            Copies::Shared | Copies::Existing => None,
        };
        let Config { rate, keep, yes_delete, has_guard, compresses, .. } = *config;
        let Keep { age: keep, bytes: max_size } = keep;
        Self {
            rate,
            keep,
            max_size,
            keeps_copies,
            yes_delete,
            has_guard,
            compresses,
            is_once,
            direction,
            rules,
            limits,
            reports_progress: false,
        }
    }

    pub(super) fn apply(&self, config: Config) -> Config {
        let Self { rate, yes_delete, has_guard, compresses, .. } = *self;
        let keep = self.keep();
        let copies = self.copies();
        Config { rate, keep, copies, yes_delete, has_guard, compresses, expects_peer: true, ..config }
    }

    pub(super) const fn keep(&self) -> Keep {
        Keep { age: self.keep, bytes: self.max_size }
    }

    pub(super) fn copies(&self) -> Copies {
        self.keeps_copies.map_or(Copies::Shared, |keeps| if keeps { Copies::Always } else { Copies::Never })
    }
}

/// Enlarges a pipe, if the system allows it. With the default of 64 KiB, both of its processes spend most of their time waking each other.
pub(super) fn widen(pipe: impl AsFd) {
    netbelt_os::folder::widen_pipe(pipe, PIPE_BYTES);
}

pub(super) async fn send(to: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> io::Result<()> {
    to.write_all((serde_json::to_string(message)? + "\n").as_bytes()).await
}

pub(super) async fn receive<T: DeserializeOwned>(from: &mut (impl AsyncBufRead + Unpin)) -> io::Result<T> {
    receive_within(TIMEOUT, from).await
}

/// Sends a line for each item, and then `null`.
pub(super) async fn send_list(
    to: &mut (impl AsyncWrite + Unpin),
    items: impl IntoIterator<Item = impl Serialize>,
) -> io::Result<()> {
    let mut to = BufWriter::new(to);
    for item in items.into_iter().map(Some).chain([None]) {
        send(&mut to, &item).await?;
    }
    to.flush().await
}

pub(super) async fn receive_list<T: DeserializeOwned>(from: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Vec<T>> {
    let mut items = Vec::new();
    while let Some(item) = receive_within(LONG_TIMEOUT, from).await? {
        if items.len() == MAX_LIST_ITEMS {
            return Err(io::ErrorKind::InvalidData.into());
        }
        items.push(item);
    }
    Ok(items)
}

pub(super) async fn receive_within<T: DeserializeOwned>(
    limit: Duration,
    from: &mut (impl AsyncBufRead + Unpin),
) -> io::Result<T> {
    match timeout(limit, LineReader::new(from, MAX_LINE).next_line()).await?? {
        Some(Line::Whole(line)) => Ok(serde_json::from_slice(&line)?),
        Some(Line::TooLong(_)) => Err(io::ErrorKind::InvalidData.into()),
        Some(Line::Unterminated(_)) | None => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

/// The reason why a query has ended early.
#[derive(Debug, thiserror::Error)]
pub(super) enum QueryError {
    #[error(transparent)]
    Link(#[from] io::Error),
    #[error(transparent)]
    Local(#[from] Error),
}

/// Runs long work on another thread, so that a signal or a time limit can end the command meanwhile.
pub(super) async fn in_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    threads::blocking("query", || Ok(work())).await.map_err(|error| Error::System("use a thread", error))?
}
