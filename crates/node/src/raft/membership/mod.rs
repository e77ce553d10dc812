//! The members of a Raft cluster, and this node's links to them.
//!
//! - `members`, `address_book`, `moves`: the members, their addresses, and the logging of a changed address.
//! - `settings`, `endpoint`, `peers`: this node, as it dials and admits its peers.
//! - `beginning`, `claims`, `copies`: keep out a node with another backup, a new directory or a copy.

mod address_book;
mod beginning;
mod claims;
pub(crate) mod copies;
pub(crate) mod endpoint;
mod members;
mod moves;
pub(crate) mod peers;
mod settings;

pub(crate) use address_book::AddressBook;
pub(crate) use beginning::Beginning;
pub(crate) use claims::Claims;
pub(crate) use endpoint::Endpoint;
pub(crate) use members::Members;
pub(crate) use moves::log_moves;
pub(crate) use peers::keep_up;
pub(crate) use settings::Settings;
