//! Backups. A run is a tree of listings, one for each directory, and the backup's directory is a plain copy of the last run.
//!
//! - `catalog` is what a backup stores about its runs: the listings, the records, and the head.
//! - `source` walks the directory that is backed up, and sends its changes to a `destination`.
//! - `target` is that destination: it applies the changes in batches.
//! - `reader` finds the contents of a run, and `expiry` removes those that no run needs.
//!
//! All of it works on a `BackupDisk`, so the simulator runs the same code.

pub(crate) mod catalog;
pub(crate) mod destination;
pub mod expiry;
#[cfg(feature = "sim")]
pub mod fuzzing;
pub(crate) mod old_items;
mod omissions;
mod omitted_copies;
pub(crate) mod reader;
pub(crate) mod source;
pub(crate) mod target;
pub(crate) mod tasks;

pub(crate) use omissions::shortened;
pub use omissions::{Omission, Omissions, Vanished};
pub use omitted_copies::OmittedCopies;
