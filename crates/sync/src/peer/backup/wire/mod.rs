//! Carries the calls of a source to its `Destination`.
//!
//! - `local` does that within one process.
//! - `remote` does it through ssh, and `server` is the agent's end.
//! - `messages` has their requests and replies, and `changes` the content of a lane. `frames` moves both through the pipes.
//!
//! One call is in flight at a time, beside the frames of the lanes. A lane sends only a few frames ahead of the agent's acknowledgements.
//! So the agent never stops reading, and a lane that waits for another one cannot block that lane's data.

mod changes;
mod frames;
pub mod fuzzing;
mod local;
mod messages;
mod remote;
mod server;
#[cfg(test)]
mod tests;

pub(in crate::peer) use frames::{MAX_SILENCE, Pace};
pub(in crate::peer) use local::{Control, Local};
pub(in crate::peer) use messages::VERSION;
pub(in crate::peer) use remote::connect;
pub(in crate::peer) use server::{Fault, serve};
