//! The JSON of `/status` and `/events`, which the nodes write and the clients [`read`].
//!
//! The names and the order of the fields are released. A field that a node always sends is an `Option` if a client must notice its absence.

mod bully;
mod common;
mod events;
mod raft;
mod replica;

pub use bully::*;
pub use common::*;
pub use events::*;
pub use raft::*;
pub use replica::*;
