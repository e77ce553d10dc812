//! A peer: the engine on a real directory, with its threads, its connections and its control socket.
//!
//! - `home` has the files in `.sync`. `worker` starts the threads of `engine_thread` and `watch`.
//! - `connect`, `discover`, `roaming` and `rate` connect trusted peers, and `pair` establishes the trust.
//! - `beacon`, `noise` and `pairing` have the announcements, the handshake and the exchange of a code that they use.
//! - `with` sets up and connects a peer through ssh.
//! - `backup` has the state of a backup's link, its limits and its runs.
//! - `at_rest` finds out without an engine that two directories are in sync.
//! - `add_rules` stores the rules of options, and `exclusions` translates those of restic and rsync.
//! - `trusted_clock` protects the old versions from a wrong clock.
//! - `control` carries a `request` from another process, and returns the `status`.
//! - `survey` describes a directory without changing it, and `compare` predicts the synchronisation of two.
//! - `past`, `preview`, `trace` and `verify` read the log.

pub mod add_rules;
mod always_true;
mod at_rest;
pub mod backup;
pub mod beacon;
mod boot;
pub mod changes;
mod clock;
pub mod compare;
pub mod connect;
pub mod control;
pub mod device_names;
pub mod discover;
mod duty_cycle;
pub mod engine_thread;
mod error;
pub mod exclusions;
mod framing;
mod heap;
pub mod home;
mod inbox;
mod last_in_sync;
pub mod lines;
pub mod noise;
pub mod pair;
pub mod pairing;
pub mod past;
pub mod paths;
pub mod preview;
pub mod rate;
pub mod request;
mod roaming;
mod rules_channel;
mod socket_path;
pub mod status;
mod survey;
pub mod trace;
mod trusted_clock;
pub mod verify;
mod watch;
pub mod with;
pub mod worker;

pub use error::Error;
