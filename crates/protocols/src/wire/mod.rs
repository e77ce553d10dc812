//! Encoders and decoders for wire formats: those of [`netbelt_wire`], times, and [`bencode`], which BitTorrent uses.

#![warn(clippy::wildcard_enum_match_arm)] // inputs, messages and effects are matched exhaustively

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};
use netbelt_wire::time::Time;

pub mod bencode;
#[cfg(test)]
pub(crate) mod testing;

/// Appends a time as 64-bit nanoseconds (enough for 584 years). The value is meaningful only to the node whose clock measured it.
pub fn put_time(out: &mut BytesMut, time: Time) {
    out.put_u64(u64::try_from(time.since_epoch().as_nanos()).unwrap_or(u64::MAX));
}

/// Decodes a time written by [`put_time`].
pub fn take_time(from: &mut Bytes) -> Result<Time, TryGetError> {
    Ok(Time::after_epoch(Duration::from_nanos(from.try_get_u64()?)))
}
