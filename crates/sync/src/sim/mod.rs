//! A deterministic simulator for the sync engine. It has these modules:
//!
//! - [`storm`]: random user actions and faults from a seed, and the properties that must hold afterwards;
//! - [`backups`]: the same for a backup, which needs no engine;
//! - [`net`]: engines that exchange messages in virtual time;
//! - `users`: the file operations of simulated users;
//! - [`disk`]: an in-memory disk with fault injection; `state`: the disk's directories and path lookup;
//! - `backup_disk`: the further calls that a backup needs;
//! - `inodes`: the disk's files, which lose unsynced data in a power failure.

mod backup_disk;
pub mod backups;
#[cfg(test)]
pub(crate) mod conformance;
pub mod disk;
mod inodes;
pub mod net;
mod state;
pub mod storm;
mod users;
