//! Runs the nodes of a cluster as processes on this machine. No process supervises them, so they are found through the cluster's directory.

pub(crate) mod destroy;
pub(crate) mod directory;
pub(crate) mod error;
pub(crate) mod process;
pub(crate) mod requests;
pub(crate) mod up;
