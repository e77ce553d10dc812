//! A backup: the target of `--send-only`, and the link that leads to it.
//!
//! - `link` keeps the cache and the lock of each link outside the source.
//! - `receiver` makes a run in the backup's directory, and `wire` carries the calls of a remote source to it.
//! - `identity`, `limits`, `sources` and `runs` are what the backup stores beside its catalog. `privacy` closes it to other users.
//! - `conversion` turns a backup of format 1 into one of trees, and `gc` cleans either.
//! - `timeline` finds a run. `retrieval`, `attributes`, `history`, `verification` and `kept` read the runs for the commands.
//! - `origin` finds the right state for a command that names a source, and `overview` counts the files for `status`.

pub(super) mod attributes;
pub(super) mod conversion;
pub mod gc;
pub mod history;
pub(super) mod identity;
pub mod kept;
pub mod limits;
pub mod link;
pub mod origin;
pub mod overview;
mod privacy;
pub(super) mod receiver;
pub(super) mod retrieval;
pub mod runs;
mod sources;
pub(super) mod timeline;
pub(super) mod verification;
pub mod wire;

pub use retrieval::BEFORE_LAST_CHANGE;
