//! The log entries of raft-node. They start like those of [`command`](super::command), and add these kinds of operation:
//!
//! | kind | what follows |
//! |---|---|
//! | 5 | a [`Request`] |
//! | 6, 7 | a `Request` that only reads, linearizably or from the local state. It never enters a log |
//! | 8 | the time of a tick of the [lease clock](super::leases) |
//! | 9 | the limit of the history, in bytes |
//! | 10 | a `Tag`, and another entry |
//!
//! The released `Ask` and `Answer` cannot grow, so a read travels in `Ask::Write`, and a [`Reply`] in the value of a failed condition.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::codec::{Field, decode};
use super::command::{DecodeError, EncodedRequest, FORMAT, Outcome, SessionId, SessionRequest, Versioned};
use super::command::{put_session, take_session};
use super::request::{MAX_REQUEST_BYTES, Rejection, Reply, Request};
use crate::wire::WireError;

const WRITE: u8 = 5;
const READ: u8 = 6;
const STALE_READ: u8 = 7;
const TICK: u8 = 8;
const LIMIT_HISTORY: u8 = 9;
const TAGGED: u8 = 10;
const TAG_BYTES: usize = 3 + 8 + 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    Plain(SessionRequest),
    /// The session has the checksum of the request.
    Request(Option<(SessionId, u32)>, Request),
    Tick(Duration),
    LimitHistory(u64),
}

/// Lets the follower that forwarded an entry recognise it in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tag {
    pub(crate) boot_nonce: u64,
    pub(crate) request: u64,
}

impl Tag {
    pub(crate) fn of(entry: &[u8]) -> Option<Self> {
        let mut rest = entry.strip_prefix(&[FORMAT, 0, TAGGED])?;
        Some(Self { boot_nonce: rest.try_get_u64().ok()?, request: rest.try_get_u64().ok()? })
    }

    pub(crate) fn attach_to(self, entry: &[u8]) -> Bytes {
        [&[FORMAT, 0, TAGGED][..], &self.boot_nonce.to_be_bytes(), &self.request.to_be_bytes(), entry].concat().into()
    }
}

impl Entry {
    /// Returns the request as its client has encoded it.
    pub fn without_tag(mut entry: Bytes) -> Bytes {
        if Tag::of(&entry).is_some() {
            entry.advance(TAG_BYTES);
        }
        entry
    }

    /// Fails if the entry is malformed, exceeds a limit, or only reads.
    pub fn decode(entry: Bytes) -> Result<Self, DecodeError> {
        let mut entry = Self::without_tag(entry);
        let session_bytes = entry.get(1).map_or(0, |len| if *len == 0 { 0 } else { usize::from(*len) + 8 });
        let Some(&kind @ WRITE..) = entry.get(2 + session_bytes) else {
            return SessionRequest::decode(entry).map(Self::Plain);
        };
        let session = take_session(&mut entry)?;
        entry.advance(1);
        let decoded = match kind {
            WRITE if entry.len() <= MAX_REQUEST_BYTES => {
                let session = session.map(|id| (id, crc32c::crc32c(&entry)));
                decode(entry).and_then(|request: Request| match request.check() {
                    Ok(()) if !request.is_read() => Ok(Self::Request(session, request)),
                    Ok(()) | Err(_) => Err(WireError::Bad("request")),
                })
            }
            TICK => decode(entry).map(Self::Tick),
            LIMIT_HISTORY => decode(entry).map(Self::LimitHistory),
            _ => return Err(DecodeError::Kind(kind)),
        };
        decoded.map_err(|error| match error {
            WireError::Unknown { value, .. } => DecodeError::Kind(value),
            WireError::Truncated | WireError::TooLong(_) | WireError::Bad(_) => DecodeError::Length,
        })
    }

    pub(crate) fn tick(elapsed: Duration) -> EncodedRequest {
        encode(None, TICK, &elapsed)
    }

    pub(crate) fn limit_history(bytes: u64) -> EncodedRequest {
        encode(None, LIMIT_HISTORY, &bytes)
    }

    /// Returns true for the entries that only a leader may create.
    pub(crate) const fn is_from_leader(entry: &[u8]) -> bool {
        matches!(entry, [FORMAT, 0, TICK | LIMIT_HISTORY, ..])
    }
}

impl From<SessionRequest> for Entry {
    fn from(request: SessionRequest) -> Self {
        Self::Plain(request)
    }
}

fn encode(session: Option<&SessionId>, kind: u8, body: &impl Field) -> EncodedRequest {
    let mut out = BytesMut::with_capacity(128);
    put_session(&mut out, session);
    out.put_u8(kind);
    body.put(&mut out);
    EncodedRequest::unchecked(out.freeze())
}

impl Request {
    /// Validates and encodes the request. `stale` applies to reads, and `session` to writes.
    pub fn encode(&self, session: Option<&SessionId>, stale: bool) -> Result<EncodedRequest, Rejection> {
        self.check()?;
        let encoded = match self {
            _ if self.is_read() => encode(None, if stale { STALE_READ } else { READ }, self),
            Self::KeepAlive(_) => encode(None, WRITE, self), // a retry must renew again, because its sender relies on its time
            Self::Txn(_)
            | Self::Grant { .. }
            | Self::Revoke(_)
            | Self::Lease { .. }
            | Self::Leases { .. }
            | Self::Compact(_)
            | Self::Switch
            | Self::Alarm { .. } => encode(session, WRITE, self),
        };
        if encoded.as_bytes().len() > MAX_REQUEST_BYTES { Err(Rejection::RequestSize) } else { Ok(encoded) }
    }
}

impl EncodedRequest {
    #[doc(hidden)]
    pub fn is_read(&self) -> bool {
        matches!(self.as_bytes()[..], [FORMAT, 0, READ | STALE_READ, ..])
    }

    pub(crate) fn is_stale_read(&self) -> bool {
        matches!(self.as_bytes()[..], [FORMAT, 0, STALE_READ, ..])
    }

    /// Panics unless [`Self::is_read`].
    pub(crate) fn to_read(&self) -> Request {
        decode(self.as_bytes().slice(3..)).expect("this process has encoded the read")
    }
}

impl Reply {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(128);
        self.put(&mut out);
        out.freeze()
    }

    pub(crate) fn decode(bytes: Bytes) -> Option<Self> {
        decode(bytes).ok()
    }

    pub(crate) fn to_outcome(&self) -> Outcome {
        Outcome::ConditionFailed { current: Some(Versioned { value: self.encode(), version: 0 }) }
    }

    /// Returns `None` if the cluster has rejected the request's session.
    pub fn in_outcome(outcome: &Outcome) -> Option<Self> {
        let Outcome::ConditionFailed { current: Some(Versioned { value, version: 0 }) } = outcome else { return None };
        Self::decode(value.clone())
    }
}
