//! The durable log. Every batch of records that [`Log::append`] has acknowledged survives a power cut.
//!
//! Reading order:
//!
//! - `log`: the API for drivers, and the write path;
//! - `options`, `error`: configuration and errors;
//! - `frame`: the format of one durable write, and how to distinguish a torn write from corruption (no I/O);
//! - `segment`: the files that hold frames, which are preallocated;
//! - `traffic`: whether that writes zeros;
//! - `background`: throttled threads that fill and remove segments;
//! - `appender`: one write and one fdatasync per frame;
//! - `recovery`: reads the log back, truncates a torn tail and rejects corruption;
//! - `compaction`: moves the start of the log to a later frame;
//! - `end`: marks the last segment;
//! - `reserve`: space reserved for compaction on a full disk;
//! - `presence`, `overwrites`: detect that the files of an open log were deleted, moved, replaced or overwritten.
//!
//! # Torn writes and corruption
//!
//! Each frame is made durable by one write and one fdatasync, and the next frame is written only after that fdatasync has returned. A power
//! cut can therefore tear only the last frame. A damaged last frame was never acknowledged, so recovery truncates it and reports this. A
//! damaged frame that is followed by another frame was acknowledged, so the log is corrupt and fails to open.
//!
//! Two faults cannot be detected. Bit rot in the last frame looks like a torn write. A log that lost whole frames at its end (a zeroed
//! tail, or a segment together with its marker) looks like a shorter log.
//!
//! # On disk
//!
//! The log is a directory of fixed-size segments with consecutive numbers: `00000000000000000001.log`, `…2.log`. The numbers start at 1,
//! unless a marker file such as `00000000000000000007-0000004096.first` names a later segment. All integers are little-endian. Only one
//! [`Log`] may use the directory at a time, and the caller must enforce this.
//!
//! ```text
//! segment  magic 8 · format u8 · 0 · number u64 · salt u64 · size u64 · chain u32 · 0 · crc u32     (64 bytes)
//!          frame, frame, … each at a multiple of 8, then zeros to the end
//! frame    len u32 · prev u32 · crc u32 · check u32 · body (len bytes) · zeros to a multiple of 8
//! body     one or more records, each len u32 · bytes
//! ```

mod appender;
mod background;
mod compaction;
mod end;
mod error;
mod frame;
mod log;
mod options;
mod overwrites;
mod presence;
mod recovery;
mod reserve;
pub(crate) mod room;
mod segment;
mod space;
#[cfg(test)]
mod tests;
mod traffic;

pub(crate) use compaction::{WITNESS, first_segment, has_segment, witnesses};
pub use error::Error;
pub use frame::LogOffset;
pub use log::{Batch, Log};
pub use options::Options;
pub use recovery::{Cut, Records, Recovery};
pub use reserve::Reserve;
pub(crate) use space::Space;
