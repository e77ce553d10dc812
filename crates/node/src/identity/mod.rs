//! The identity of a node: its data directory, its boot history and its known peers.

pub mod boot_history;
pub mod cluster;
pub mod data_dir;
pub(crate) mod files;
pub mod known_peers;
pub mod peer_names;
pub mod random_id;
