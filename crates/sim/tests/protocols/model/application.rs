//! The application that runs on top of Raft in the model. It records every applied entry, so that the checker can detect a wrong entry.

use bytes::Bytes;
use netbelt_protocols::raft::{Entry, Payload, Position, Term};

use crate::model::node::fingerprint;

/// A 16-byte summary of an applied entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Applied {
    term: u64,
    payload: u64,
}

impl Applied {
    pub(crate) fn of(entry: &Entry) -> Self {
        let payload = match &entry.payload {
            Payload::Noop => 0,
            Payload::Command(bytes) => u64::from(bytes[0]) + 1,
            configuration @ Payload::Configuration(_) => fingerprint(configuration) | 1 << 63,
        };
        Self { term: entry.position.term.0, payload }
    }

    pub(crate) const fn is_proposal(self) -> bool {
        self.payload > 0 && self.payload < 1 << 63
    }

    pub(crate) const fn is_configuration(self) -> bool {
        self.payload >= 1 << 63
    }

    fn to_bytes(self) -> impl Iterator<Item = u8> {
        self.term.to_be_bytes().into_iter().chain(self.payload.to_be_bytes())
    }
}

/// Returns the log position of the last entry in `applied`.
pub(crate) fn last(applied: &[Applied]) -> Option<Position> {
    let index = netbelt_protocols::raft::Index(applied.len() as u64);
    applied.last().map(|last| Position { term: Term(last.term), index })
}

/// Splits a snapshot of `applied` into two chunks, and returns the chunk with this `number`. The flag is true for the last chunk.
pub(crate) fn snapshot_chunk(applied: &[Applied], number: u64) -> (Bytes, bool) {
    let (first, second) = applied.split_at(applied.len() / 2);
    let part = if number == 0 { first } else { second };
    (part.iter().copied().flat_map(Applied::to_bytes).collect(), number > 0)
}

/// Decodes the applied entries from the chunks of a snapshot.
pub(crate) fn restore(parts: &[Bytes]) -> Vec<Applied> {
    let bytes: Vec<u8> = parts.iter().flatten().copied().collect();
    let number = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().expect("eight bytes"));
    bytes
        .as_chunks::<16>()
        .0
        .iter()
        .map(|one| Applied { term: number(&one[..8]), payload: number(&one[8..]) })
        .collect()
}
