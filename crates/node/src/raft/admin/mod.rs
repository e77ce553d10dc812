//! The operations of raft-ctl that need more than the client: the format of a [`backup`] and its [`restore`], the [`import`] from etcd,
//! etcd's own snapshots in [`etcd_file`], and the load of [`bench`](mod@bench), with its client [`loader`].

pub mod backup;
pub mod bench;
pub mod etcd_file;
pub mod import;
mod kept;
pub mod loader;
pub mod progress;
pub mod restore;
mod upload;
