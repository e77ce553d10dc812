//! The file operations of sync-peer.
//!
//! - `entries`: open, list, describe and rename the entries of a directory, without following links.
//! - `contents`: copy and flush files.
//! - `attributes`: permissions, owners and extended attributes.
//! - `heritage`: the group and the ACL that a new entry gets from its directory.
//! - `owner`: gives what root creates to the owner of its directory.
//! - `writers`: find the files that are open for writing.
//! - [`DirectoryWatches`] on Linux, and [`TreeWatch`] elsewhere, report changes.

#![allow(unused_variables, reason = "a portable implementation that only refuses ignores its arguments")]

mod attributes;
mod bell;
mod contents;
mod directory_watches;
mod entries;
mod heritage;
#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
mod owner;
mod tree_watch;
mod types;
mod writers;

pub use attributes::{NO_ATTRIBUTE, copy_attributes, create_alike, lacks_modes, set_mode};
pub use bell::Bell;
pub use contents::{
    can_flush_all, copy_range, flush_all, flush_and_evict, has_local_ctimes, next_data, reopen, send_to_device, share,
    widen_pipe,
};
pub use directory_watches::DirectoryWatches;
pub use entries::{
    for_each_entry, has_unique_inode, make_special, open_below, rename, search_flags, short_path, status, status_at,
};
pub use heritage::{create_unnamed, inherit, link_unnamed, make_directory};
#[cfg(target_os = "linux")]
use linux::file_systems as native;
#[cfg(target_os = "macos")]
use macos as native;
pub use owner::{Owner, give_new_file, give_new_socket, is_root, open_or_create, set_link_owner};
pub use tree_watch::{Extent, TreeWatch};
pub use types::{Event, EventKind, Interest, Status};
pub use writers::{can_find_writers, have_writers};
