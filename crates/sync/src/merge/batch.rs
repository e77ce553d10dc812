//! A batch is a signed group of consecutive events (file changes) from one device. Each batch is written, synced and sent as a unit.
//!
//! The last line of a batch is its seal: `{"seal":".."}`. The seal is the author's signature of the last event's id. Each event contains
//! the hash of the previous event, so one signature covers all earlier events of the author. Signing each event would cost more than
//! sending it.

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use ed25519_dalek::{Signature, Signer, SigningKey, VerifyingKey};
use memchr::{memchr, memmem};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::event::{Change, Event, Writer};
use super::id::{Author, EventId, WallTime};

/// The maximum size of a batch of events, in bytes. Batches that are built with [`Batch::fits`] are far smaller.
pub const MAX_BATCH: usize = 16 * 1024 * 1024;

/// The target size of a batch of events, in bytes. Batches are sent whole, so a larger batch would delay the small edits queued behind it.
const TARGET_BATCH_BYTES: usize = 1024 * 1024;

/// Maximum number of earlier events that one event can replace. Versions beyond this limit remain as conflicts, so no data is lost.
pub const MAX_REPLACES: usize = 1000;

/// Consecutive events of one author, with the author's signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Never empty.
    pub events: Vec<Event>,
    signature: [u8; 64],
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("line {line} of a batch: {why}")]
pub struct BadBatch {
    /// Number of the invalid line, starting at 1.
    pub line: usize,
    pub why: String,
}

#[derive(Serialize, Deserialize)]
struct Seal {
    seal: String,
}

impl Batch {
    /// Creates a signed batch with the next events of `author`. Also returns its text: one line per event, followed by the seal.
    ///
    /// # Panics
    /// Panics if `changes` is empty or too large for a batch (see [`Batch::fits`]), or if `key` does not belong to `author`.
    pub fn write(
        key: &SigningKey,
        author: Author,
        after: Option<(u64, EventId)>,
        time: WallTime,
        changes: Vec<Change>,
    ) -> (Self, Vec<u8>) {
        assert_eq!(key.verifying_key().to_bytes(), author.device.0, "an author signs with the key of his device");
        let mut text = Vec::new();
        let events = write_events(author, after, time, changes, &mut text);
        let signature = key.sign(&seal_message(events.last().expect("a batch has an event").id)).to_bytes();
        serde_json::to_writer(&mut text, &Seal { seal: BASE64.encode(signature) }).expect("memory takes it");
        text.push(b'\n');
        assert!(
            text.len() <= MAX_BATCH,
            "a batch of {} events is too long: Batch::fits returns how many to write",
            events.len()
        );
        (Self { events, signature }, text)
    }

    /// Creates a batch without signing it. This is about 100 times faster than signing, and only [`Batch::verify`] needs a signature.
    #[cfg(test)]
    pub(super) fn unsealed(
        author: Author,
        after: Option<(u64, EventId)>,
        time: WallTime,
        changes: Vec<Change>,
    ) -> Self {
        Self { events: write_events(author, after, time, changes, &mut Vec::new()), signature: [0; 64] }
    }

    /// Returns how many changes from the start of `changes` fit into one batch of about 1 MiB. The result is at least 1.
    pub fn fits(changes: &[Change]) -> usize {
        let lengths = changes.iter().map(|change| {
            let from = change.moved_from.as_ref().map_or(0, |from| from.as_bytes().len());
            450 + change.path.as_bytes().len() + from + 67 * change.replaces.len()
        });
        let ends = lengths.scan(0, |end, length| {
            *end += length;
            Some(*end)
        });
        ends.take_while(|end| *end <= TARGET_BATCH_BYTES).count().max(1)
    }

    /// Parses exactly one batch, and checks that each event follows the previous one. Does not verify the signature.
    pub fn read(text: &[u8]) -> Result<Self, BadBatch> {
        let mut rest = text;
        let mut events = Vec::<Event>::new();
        loop {
            let bad = |why: String| BadBatch { line: events.len() + 1, why };
            let end = memchr(b'\n', rest).ok_or_else(|| bad("the seal is missing or incomplete".into()))?;
            let line = &rest[..end];
            rest = &rest[end + 1..];
            if line.starts_with(SEAL_PREFIX) {
                let seal: Seal = serde_json::from_slice(line).map_err(|error| bad(error.to_string()))?;
                let signature = BASE64.decode(seal.seal).ok().and_then(|bytes| bytes.try_into().ok());
                let signature = signature.ok_or_else(|| bad("the seal is not a signature".into()))?;
                return match (events.is_empty(), rest) {
                    (false, []) => Ok(Self { events, signature }),
                    (true, _) => Err(bad("the seal has no events before it".into())),
                    (false, _) => {
                        Err(BadBatch { line: events.len() + 2, why: "the batch continues after its seal".into() })
                    }
                };
            }
            let event = Event::read(line).map_err(bad)?;
            let follows = |last: &Event| {
                (event.author, event.prev, Some(event.seq)) == (last.author, Some(last.id), last.seq.checked_add(1))
            };
            if !events.last().is_none_or(follows) {
                return Err(bad("the event does not follow the previous event".into()));
            }
            events.push(event);
        }
    }

    /// Verifies the signature. Each batch from a peer is verified once, on arrival. Batches from the local log are not verified again.
    ///
    /// # Errors
    /// Fails if the author did not sign the batch, or if the batch was modified.
    pub fn verify(&self) -> Result<(), BadBatch> {
        let last = self.events.last().expect("a batch has an event");
        let signature = Signature::from_bytes(&self.signature);
        let key = VerifyingKey::from_bytes(&last.author.device.0);
        if key.is_ok_and(|key| key.verify_strict(&seal_message(last.id), &signature).is_ok()) {
            return Ok(());
        }
        Err(BadBatch { line: self.events.len() + 1, why: format!("it is not signed by peer {}", last.author.device) })
    }
}

fn write_events(
    author: Author,
    after: Option<(u64, EventId)>,
    time: WallTime,
    changes: Vec<Change>,
    text: &mut Vec<u8>,
) -> Vec<Event> {
    let mut writer = Writer::new(author, after, time);
    let events = changes.into_iter().map(|mut change| {
        change.replaces.truncate(MAX_REPLACES);
        writer.write(change, text)
    });
    events.collect()
}

/// The prefix of the signature line that ends each batch. No event line has this prefix.
const SEAL_PREFIX: &[u8] = b"{\"seal\"";

/// Returns the bytes that the author signs for a batch. They start with a fixed prefix, because the same key also signs other kinds of
/// data.
fn seal_message(head: EventId) -> Vec<u8> {
    [b"netbelt: events up to ", &head.0[..]].concat()
}

/// The reason why the rest of the event log cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BadLog {
    /// The last batch did not reach the disk completely. No peer depends on that batch, so the caller can truncate the log at `from`.
    #[error("the log ends with an incomplete batch, which starts at byte {from} (line {line})")]
    Unfinished {
        /// Byte offset of the incomplete batch.
        from: usize,
        /// Number of the first line of the batch, starting at 1.
        line: usize,
    },
    /// The log was corrupted after it was written. Truncating the log here would lose the later events.
    #[error("line {line} of the log, at byte {at}, is damaged: {why}")]
    Damaged {
        /// Byte offset of the damaged line.
        at: usize,
        /// Number of the damaged line, starting at 1.
        line: usize,
        why: String,
    },
}

/// Returns the batches of a log, each with its byte range. The iterator ends after the first error.
pub fn batches(log: &[u8]) -> impl Iterator<Item = Result<(Range<usize>, Batch), BadLog>> {
    let mut start = 0;
    let mut line = 1;
    std::iter::from_fn(move || {
        let rest = &log[start..];
        if rest.is_empty() {
            return None;
        }
        // Find the signature line. The pattern cannot match inside an event, because JSON escapes newlines.
        let seal = memmem::find(rest, b"\n{\"seal\"").map(|before| before + 1);
        let end = seal.and_then(|seal| memchr(b'\n', &rest[seal..]).map(|length| seal + length + 1));
        let text = &rest[..end.unwrap_or(rest.len())];
        let from = start;
        start += text.len();
        Some(match Batch::read(text) {
            Ok(batch) => {
                line += batch.events.len() + 1;
                Ok((from..start, batch))
            }
            Err(bad) => {
                start = log.len();
                Err(classify_error(log, from, line, bad))
            }
        })
    })
}

/// Decides whether a batch is invalid because of an interrupted write or because of corruption. An invalid line indicates an interrupted
/// write if it is the last line of the log or contains zero bytes. Zeros come from a block that a power failure left unwritten, which means
/// that no later data was synced.
fn classify_error(log: &[u8], from: usize, first: usize, bad: BadBatch) -> BadLog {
    let mut lines = log[from..].split_inclusive(|byte| *byte == b'\n');
    let at = from + lines.by_ref().take(bad.line - 1).map(<[u8]>::len).sum::<usize>();
    let is_cut = lines.next().is_none_or(|line| line.contains(&0)) || lines.next().is_none();
    if is_cut {
        return BadLog::Unfinished { from, line: first };
    }
    BadLog::Damaged { at, line: first + bad.line - 1, why: bad.why }
}
