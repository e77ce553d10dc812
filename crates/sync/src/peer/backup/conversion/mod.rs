//! Turns a backup of format 1, or a peer without other peers, into a backup of trees.
//!
//! Only the present state is converted, and no content is copied. The old log stays until the last old version has expired, and the old
//! reader serves the old runs from it. Until the format is written, the directory is still a backup of format 1, so a further attempt
//! starts afresh.
//!
//! - `first` reads the present state. `items` lists the old versions, and `room` removes some if the disk is full.
//! - `old_runs` expires the old versions after the conversion, and `forget` erases paths from them.
//! - `old_index` lets the guard of the first run know the source as the last run of format 1 has left it.

mod first;
mod forget;
mod items;
mod old_index;
mod old_log;
mod old_runs;
mod room;
mod steps;

pub(in crate::peer) use first::first_tree;
pub(in crate::peer) use forget::pending_forgets;
pub(in crate::peer) use old_index::seed_of_cache;
pub(in crate::peer) use old_runs::{clean_old_runs, clean_old_runs_by, preview_old_runs};
pub(in crate::peer) use steps::convert;
