//! Records the changes in a directory as events, and merges these events into a file tree. This module uses no clock, disk or network.
//!
//! In reading order:
//!
//! 1. ids, times, [`RelPath`] and [`Entry`]: values that all peers encode in the same way;
//! 2. [`Event`] and [`Batch`]: the format of the log, which peers also send to each other;
//! 3. [`History`]: the set of known events, and which of them a peer lacks;
//! 4. [`Tree`]: the files and conflict copies that result from the events; [`Why`] explains the result for one path;
//! 5. [`plan()`]: the steps that reconcile a disk with the tree.

mod batch;
mod copy_name;
mod entry;
mod event;
mod event_numbers;
mod explain;
#[doc(hidden)]
pub mod fuzzing;
mod history;
mod id;
mod lineage;
mod lookup;
mod number_table;
mod outline;
mod past_tree;
mod path;
pub(crate) mod path_map;
mod plan;
mod record;
mod summary;
#[cfg(test)]
mod tests;
mod time;
mod tree;
mod tree_update;
mod unload;

pub use batch::{BadBatch, BadLog, Batch, MAX_BATCH, MAX_REPLACES, batches};
pub(crate) use copy_name::{original_name, original_of};
pub use entry::{Entry, Node};
pub use event::{Change, Event};
pub use explain::{Rule, Why};
pub use history::{Added, History, NotAdded};
pub use id::{Author, ChunkId, ContentId, DeviceId, EventId, InvalidId, WallTime};
pub(crate) use number_table::spread;
pub(crate) use outline::Outline;
pub use past_tree::Moment;
pub use path::{BadPath, MAX_NAME, MAX_PATH, PRIVATE, RelPath};
pub use plan::{Disk, OnDisk, Step, plan};
pub use summary::Known;
pub use time::InvalidTime;
pub use tree::Tree;
pub(crate) use unload::{Recall, WrongLog};
