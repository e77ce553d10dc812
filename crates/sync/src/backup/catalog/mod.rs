//! What a backup stores about its runs. Runs share their listings, so all of it is stored twice: in `.sync/catalog`, and in
//! `.sync/catalog-copy`.
//!
//! - `entry` describes one name, and `page` encodes the entries of a directory.
//! - `packs` stores the pages. `tree` reads and compares whole trees.
//! - `head` names the tree of the plain copy, and `records` those of the runs. The head also has the source's `mount_points`.
//! - `reach` finds the pages and the contents that trees need, and `faults` the damaged packs.

mod copies;
pub(crate) mod encoding;
mod entry;
mod faults;
#[cfg(feature = "sim")]
pub(super) mod fuzzing;
mod head;
mod mount_points;
mod packs;
mod page;
mod reach;
mod records;
#[cfg(test)]
mod tests;
mod tree;

pub(crate) use copies::{DIRECTORIES, make_directories, read_whole, replace};
pub(crate) use entry::{Body, Entry, Special};
pub(crate) use head::{Head, Next};
pub(crate) use mount_points::{MountPoints, Place, Successor};
pub(crate) use packs::{Check, Packs};
pub(crate) use page::{empty_listing, listing_id};
pub(crate) use records::{Ending, Line, Record, Records, Report};
pub(crate) use tree::{Root, Trees, pair_up};
