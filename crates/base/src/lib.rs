//! The parts that all of netbelt's programs share: framing, time, addresses, sockets and files.
//!
//! - [`codec`], `line_reader`: frames and lines on a stream; `noise`: encrypted frames;
//! - `backoff`, `duration`, `helpers`, `latency`: pauses between retries, durations as users write them, the clock, and histograms;
//! - [`address`], `interfaces`, [`bind`]: name resolution, this machine's addresses, and ports;
//! - [`tcp`], [`unix`], [`tcp_info`]: connections, and their statistics; `ssh`: an agent on another machine;
//! - `atomic_file`, `file_lock`, `files`, `stdio`: replaced files, locks, the limit of open files, and the standard streams;
//! - `escape`: users' text in a terminal; [`threads`]: starts threads without panicking at system limits.

pub mod address;
#[doc(hidden)]
pub mod atomic_file;
#[doc(hidden)]
pub mod backoff;
pub mod bind;
pub mod codec;
#[doc(hidden)]
pub mod duration;
#[doc(hidden)]
pub mod escape;
#[doc(hidden)]
pub mod file_lock;
#[doc(hidden)]
pub mod files;
#[doc(hidden)]
pub mod helpers;
#[doc(hidden)]
pub mod interfaces;
#[cfg(feature = "latency")]
#[doc(hidden)]
pub mod latency;
#[doc(hidden)]
pub mod line_reader;
#[cfg(feature = "noise")]
#[doc(hidden)]
pub mod noise;
#[cfg(feature = "ssh")]
#[doc(hidden)]
pub mod ssh;
#[doc(hidden)]
pub mod stdio;
pub mod tcp;
pub mod tcp_info;
pub mod threads;
pub mod unix;
