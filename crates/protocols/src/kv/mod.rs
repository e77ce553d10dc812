//! A replicated key-value store. It has these modules:
//!
//! - [`command`]: the requests, and their encoding in a log entry.
//! - [`state`]: the deterministic replicated state. It consists of the [`store`] and the [`sessions`], which detect retried requests.
//! - [`forgotten`]: the names of clients whose sessions were evicted.
//! - [`view`]: a point-in-time view of the state while writes continue. [`snapshot`] encodes a view, and [`restore`] decodes it.
//! - [`changes`]: the history, for watchers and for reads of the `past`. `history` trims it, `holds` delay the freeing of its steps, and
//!   `deletions` lets a quiet watch resume below its floor. `retention` chooses its limit. `search` finds the versions that a lagging
//!   watch must read.
//! - `request`, `txn`, `leases`: what data format 3 adds. `entry` and `codec` encode it, `execute` applies it, and `results` answers it.
//! - `slices`, `job`: apply a large entry in parts.
//! - `staging`, `parts`, `commit`, `follow`: a restore or an import through the log, in data format 4. `seed` starts a cluster so,
//!   and `exact_seed` with the versions of its backup.
//! - `lock`: fair locks, as transactions.
//! - `versions`: skips versions when the data moves to another cluster.
//! - `machine`: the store as the state of a `replicated` node, with the `lease_clock` and the `upgrade` of old clusters. `forwarded`
//!   encodes its replies for other nodes.

#![warn(clippy::wildcard_enum_match_arm)] // inputs, messages and effects are matched exhaustively

pub mod backup;
mod bugs;
pub mod changes;
mod codec;
pub mod command;
mod commit;
mod deletions;
#[doc(hidden)]
pub mod entry;
#[doc(hidden)]
pub mod exact_seed;
mod execute;
mod extension;
#[doc(hidden)]
pub mod follow;
pub mod forgotten;
mod forwarded;
mod history;
#[doc(hidden)]
pub mod holds;
mod job;
mod key;
mod lease_clock;
#[doc(hidden)]
pub mod leases;
#[doc(hidden)]
pub mod lock;
mod machine;
mod parts;
mod past;
#[doc(hidden)]
pub mod record;
mod rejection;
#[doc(hidden)]
pub mod request;
pub mod restore;
mod results;
mod retention;
#[doc(hidden)]
pub mod room;
mod search;
#[doc(hidden)]
pub mod seed;
mod segment;
pub mod sessions;
mod slices;
pub mod snapshot;
#[doc(hidden)]
pub mod staging;
pub mod state;
pub mod store;
#[cfg(test)]
mod tests;
#[doc(hidden)]
pub mod txn;
mod upgrade;
pub mod view;

pub use changes::{Change, Changes, Gone};
pub use command::{Condition, EncodedRequest, Operation, Outcome, SessionId, SessionRequest, Versioned};
#[doc(hidden)]
pub use machine::{KeyValue, StoreNode};
#[doc(hidden)]
pub use netbelt_wire::versions;
#[doc(hidden)]
pub use past::Proof;
pub use restore::Restorer;
#[doc(hidden)]
pub use search::{Search, Searched};
pub use snapshot::SnapshotError;
pub use state::State;
pub use store::{Page, Store};
pub use view::ViewId;
