//! Runs commands as the jobs of a [`crate::Pool`].
//!
//! - `feed` numbers the jobs of a list, and `job` runs one with its retries, through `local` or [`crate::remote`];
//! - `ending` holds the result of an attempt, and `event` formats a job as JSON;
//! - `workers` and `sizing` decide how many jobs run at a time, and `signals` pauses them.

pub mod ending;
pub mod event;
pub mod feed;
pub mod job;
pub mod local;
pub mod signals;
pub mod sizing;
pub mod workers;
