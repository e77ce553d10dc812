//! A user's state machine as the state of a replicated node.
//!
//! A log entry is `[FORMAT, 0, kind]` and JSON; the 0 says that the entry has no session. A snapshot is `FORMAT`, the cluster id (a flag
//! and a number), the version, and JSON. The user's types need not be `Send`, so requests and replies reach the node's task as JSON.

use std::collections::BTreeMap;
use std::fmt;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::defaults::{CHUNK_BYTES, MAX_VALUE_BYTES};
use netbelt_wire::{Wire, WireError, at_end, put_sized, take_sized};
use serde::Serialize;
use thiserror::Error;

use super::application::Application;
use crate::raft::Raft;
use crate::snapshot::{SnapshotError, ViewId};
use crate::state_machine::JsonMachine;

/// Differs from every format of the key-value store.
const FORMAT: u8 = 128;
const INIT: u8 = 0;
const COMMAND: u8 = 1;

#[derive(Debug, Error)]
pub enum JsonError {
    #[error("the entry has an unknown format")]
    Format,
    #[error("{0} bytes of JSON exceed the limit of {MAX_VALUE_BYTES}")]
    TooLarge(usize),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

#[derive(Default)]
pub struct InJson<S> {
    machine: S,
    cluster: Option<u64>,
    /// Number of applied commands.
    version: u64,
    snapshot_bytes: u64,
    /// The unread rest of each open snapshot.
    views: BTreeMap<ViewId, Bytes>,
    next_view: u64,
}

#[derive(Debug)]
pub enum Entry<C> {
    Init { cluster: u64 },
    Command(C),
}

/// The log entry of a command that every node can read.
#[derive(Clone, Debug)]
pub struct JsonCommand(Bytes);

/// The JSON of a valid query.
#[derive(Clone, Debug)]
pub struct JsonQuery(Bytes);

/// The JSON of an output or a reply. `None` if that is too large, or has no form in JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonReply(pub Option<Bytes>);

impl JsonCommand {
    fn new(kind: u8, json: &[u8]) -> Self {
        Self([&[FORMAT, 0, kind], json].concat().into())
    }
}

impl From<JsonCommand> for Bytes {
    fn from(command: JsonCommand) -> Self {
        command.0
    }
}

impl JsonReply {
    fn of(value: &impl Serialize) -> Self {
        Self(serde_json::to_vec(value).ok().filter(|json| json.len() <= MAX_VALUE_BYTES).map(Bytes::from))
    }
}

/// The byte 4, or the byte 5, eight zeros and the JSON with its length.
impl Wire for JsonReply {
    fn encode(&self, out: &mut BytesMut) {
        let Some(json) = &self.0 else { return out.put_u8(4) };
        out.put_u8(5);
        out.put_u64(0);
        put_sized(out, json);
    }

    fn decode(mut bytes: Bytes) -> Result<Self, WireError> {
        let json = match bytes.try_get_u8()? {
            4 => None,
            5 if bytes.try_get_u64()? == 0 => Some(take_sized(&mut bytes)?),
            value => return Err(WireError::Unknown { what: "forwarding result", value }),
        };
        at_end(&bytes).map(|()| Self(json))
    }
}

impl<S: JsonMachine> InJson<S> {
    pub fn command(json: &[u8]) -> Result<JsonCommand, JsonError> {
        let command = JsonCommand::new(COMMAND, json);
        Self::decode(command.0.clone()).map(|_| command)
    }

    pub fn query(json: Bytes) -> Result<JsonQuery, JsonError> {
        serde_json::from_slice::<S::Query>(&json)?;
        Ok(JsonQuery(json))
    }

    pub const fn machine(&self) -> &S {
        &self.machine
    }
}

impl<S: JsonMachine> Application for InJson<S> {
    type Write = JsonCommand;
    type Read = JsonQuery;
    type Reply = JsonReply;
    type Entry = Entry<S::Command>;
    type Snapshot = Self;
    type Reader = Vec<u8>;
    type DecodeError = JsonError;

    fn decode(entry: Bytes) -> Result<Self::Entry, JsonError> {
        match &entry[..] {
            [FORMAT, 0, _, json @ ..] if json.len() > MAX_VALUE_BYTES => Err(JsonError::TooLarge(json.len())),
            [FORMAT, 0, INIT, json @ ..] => Ok(Entry::Init { cluster: serde_json::from_slice(json)? }),
            [FORMAT, 0, COMMAND, json @ ..] => Ok(Entry::Command(serde_json::from_slice(json)?)),
            _ => Err(JsonError::Format),
        }
    }

    fn apply(&mut self, entry: Self::Entry, is_awaited: bool) -> Option<JsonReply> {
        match entry {
            Entry::Init { cluster } => {
                self.cluster.get_or_insert(cluster);
                None
            }
            Entry::Command(command) => {
                self.version += 1;
                let output = self.machine.apply(command);
                is_awaited.then(|| JsonReply::of(&output))
            }
        }
    }

    fn read(&self, JsonQuery(json): &JsonQuery) -> JsonReply {
        serde_json::from_slice(json).map_or(JsonReply(None), |query| JsonReply::of(&self.machine.query(&query)))
    }

    fn accept(entry: Bytes) -> Option<JsonCommand> {
        Self::decode(entry.clone()).ok().map(|_| JsonCommand(entry))
    }

    fn first_write(&mut self, raft: &Raft) -> Option<JsonCommand> {
        self.cluster.is_none().then(|| JsonCommand::new(INIT, raft.config().boot_nonce.to_string().as_bytes()))
    }

    fn cluster(&self) -> Option<u64> {
        self.cluster
    }

    fn version(&self) -> u64 {
        self.version
    }

    fn snapshot_bytes(&self) -> u64 {
        self.snapshot_bytes
    }

    /// Reads the snapshot back, because it will replace the only other copy of the state, the log.
    fn open_view(&mut self) -> Option<ViewId> {
        let mut bytes = vec![FORMAT, self.cluster.is_some().into()];
        bytes.put_u64(self.cluster.unwrap_or_default());
        bytes.put_u64(self.version);
        let header = bytes.len();
        let written = serde_json::to_writer(&mut bytes, &self.machine.snapshot());
        if let Err(error) = written.and_then(|()| serde_json::from_slice::<S::Snapshot>(&bytes[header..])) {
            tracing::error!("no snapshot is possible, because the state does not survive JSON: {error}");
            return None;
        }
        (self.snapshot_bytes, self.next_view) = (bytes.len() as u64, self.next_view + 1);
        self.views.insert(ViewId(self.next_view), bytes.into());
        Some(ViewId(self.next_view))
    }

    fn next_chunk(&mut self, view: ViewId) -> Option<Bytes> {
        let rest = self.views.get_mut(&view).filter(|rest| !rest.is_empty())?;
        Some(rest.split_to(rest.len().min(CHUNK_BYTES)))
    }

    fn close_view(&mut self, view: ViewId) {
        self.views.remove(&view);
    }

    fn read_chunk(reader: &mut Vec<u8>, chunk: Bytes) -> Result<(), SnapshotError> {
        reader.put(chunk);
        Ok(())
    }

    fn finish_reading(bytes: Vec<u8>) -> Result<Self, SnapshotError> {
        let [FORMAT, has_cluster, rest @ ..] = &bytes[..] else { return Err(SnapshotError::Bad("format")) };
        let mut rest: &[u8] = rest;
        let cluster = rest.try_get_u64()?;
        let version = rest.try_get_u64()?;
        let snapshot = serde_json::from_slice(rest).map_err(|error| {
            tracing::error!("the state machine cannot read its snapshot: {error}");
            SnapshotError::Bad("JSON")
        })?;
        let cluster = (*has_cluster != 0).then_some(cluster);
        let snapshot_bytes = bytes.len() as u64;
        let mut restored = Self { cluster, version, snapshot_bytes, ..Self::default() };
        restored.machine.restore(snapshot);
        Ok(restored)
    }

    fn restore(&mut self, snapshot: Self) {
        *self = Self { next_view: self.next_view, ..snapshot };
    }
}

impl<S> fmt::Debug for InJson<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InJson").field("cluster", &self.cluster).field("version", &self.version).finish_non_exhaustive()
    }
}
