//! The messages between a source and a remote backup.
