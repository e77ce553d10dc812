//! A user's state machine as the state of a replicated node.
//!
//! A log entry is `[FORMAT, 0, kind]` and JSON; the 0 says that the entry has no session. A snapshot is `FORMAT`, the cluster id (a flag
//! and a number), the version, and JSON. The released requests and responses cannot grow, so the JSON travels in variants that carry bytes.
//! Only this file knows which.

use std::collections::BTreeMap;
use std::fmt;

use bytes::{Buf, BufMut, Bytes};
use serde::Serialize;
use thiserror::Error;

use super::application::Application;
use super::message::{Answer, Ask, Query};
use crate::defaults::{CHUNK_BYTES, MAX_VALUE_BYTES};
use crate::kv::{EncodedRequest, Outcome, SnapshotError, State, Versioned, ViewId};
use crate::state_machine::{JsonMachine, StateMachine};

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

impl<S: JsonMachine> InJson<S> {
    /// Returns the request for a command. Fails unless every node can read `json`.
    pub fn write(json: &[u8]) -> Result<Ask, JsonError> {
        let request = entry(COMMAND, json);
        Self::decode(request.clone().into_bytes()).map(|_| Ask::Write(request))
    }

    /// Returns the request for a linearizable query.
    pub fn read(json: Bytes) -> Result<Ask, JsonError> {
        serde_json::from_slice::<S::Query>(&json)?;
        Ok(Ask::Read(Query::Get { key: json }))
    }

    pub const fn machine(&self) -> &S {
        &self.machine
    }
}

/// Returns the JSON in the response to a command or a query. Returns `None` if the result was too large, or has no form in JSON.
pub fn json_in(answer: Answer) -> Option<Bytes> {
    let (Answer::Written(Outcome::ConditionFailed { current: json }) | Answer::Value(json)) = answer else {
        return None;
    };
    json.map(|json| json.value)
}

fn entry(kind: u8, json: &[u8]) -> EncodedRequest {
    EncodedRequest::unchecked([&[FORMAT, 0, kind], json].concat().into())
}

fn result(value: &impl Serialize) -> Option<Versioned> {
    let json = serde_json::to_vec(value).ok().filter(|json| json.len() <= MAX_VALUE_BYTES)?;
    Some(Versioned { value: json.into(), version: 0 })
}

impl<S: JsonMachine> StateMachine for InJson<S> {
    type Command = Entry<S::Command>;
    type Output = Outcome;
    type Query = Query;
    type Reply = Answer;
    type Snapshot = Self;

    fn apply(&mut self, entry: Self::Command) -> Outcome {
        match entry {
            Entry::Init { cluster } => Outcome::ClusterInitialized { cluster: *self.cluster.get_or_insert(cluster) },
            Entry::Command(command) => {
                self.version += 1;
                Outcome::ConditionFailed { current: result(&self.machine.apply(command)) }
            }
        }
    }

    fn query(&self, query: &Query) -> Answer {
        let Query::Get { key: json } = query else { return Answer::Version(self.version) };
        Answer::Value(serde_json::from_slice(json).ok().and_then(|query| result(&self.machine.query(&query))))
    }

    fn snapshot(&self) -> Self {
        let mut machine = S::default();
        machine.restore(self.machine.snapshot());
        Self { machine, views: BTreeMap::new(), ..*self }
    }

    fn restore(&mut self, snapshot: Self) {
        *self = Self { next_view: self.next_view, ..snapshot };
    }
}

impl<S: JsonMachine> Application for InJson<S> {
    type Reader = Vec<u8>;
    type DecodeError = JsonError;

    fn decode(entry: Bytes) -> Result<Self::Command, JsonError> {
        match &entry[..] {
            [FORMAT, 0, _, json @ ..] if json.len() > MAX_VALUE_BYTES => Err(JsonError::TooLarge(json.len())),
            [FORMAT, 0, INIT, json @ ..] => Ok(Entry::Init { cluster: serde_json::from_slice(json)? }),
            [FORMAT, 0, COMMAND, json @ ..] => Ok(Entry::Command(serde_json::from_slice(json)?)),
            _ => Err(JsonError::Format),
        }
    }

    fn init_command(cluster: u64) -> EncodedRequest {
        entry(INIT, cluster.to_string().as_bytes())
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

    fn as_store(&self) -> Option<&State> {
        None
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
        let (cluster, version) = (rest.try_get_u64()?, rest.try_get_u64()?);
        let snapshot = serde_json::from_slice(rest).map_err(|error| {
            tracing::error!("the state machine cannot read its snapshot: {error}");
            SnapshotError::Bad("JSON")
        })?;
        let (cluster, snapshot_bytes) = ((*has_cluster != 0).then_some(cluster), bytes.len() as u64);
        let mut restored = Self { cluster, version, snapshot_bytes, ..Self::default() };
        restored.machine.restore(snapshot);
        Ok(restored)
    }
}

impl<S> fmt::Debug for InJson<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InJson").field("cluster", &self.cluster).field("version", &self.version).finish_non_exhaustive()
    }
}
