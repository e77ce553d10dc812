//! Jobs on a NATS JetStream queue. docs/design/queue.md has the reasons.
//!
//! - `connection` sends requests, and `error` classifies their errors.
//! - `server` has the streams of a queue, `records` defines their messages, and `scan` reads them.
//! - `room` checks the server's limits, and `repair` its state after a power cut.
//! - `submit` stores a list as a run, `results` follows a run, and `runs` lists, cancels and revives jobs.
//! - `delivery` takes one job from its delivery to its acknowledgement, and `result` builds its result.
//! - `suspects` tells a broken worker from failing jobs.

mod connection;
pub mod delivery;
pub mod error;
pub mod records;
pub mod repair;
pub mod result;
pub mod results;
mod room;
pub mod runs;
mod scan;
pub mod server;
pub mod submit;
mod suspects;
