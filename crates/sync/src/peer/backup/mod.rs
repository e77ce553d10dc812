//! A backup: the target of `--send-only`, and the link that leads to it.
//!
//! - `link` keeps the log, the index and the lock of each link outside the source. That state is only a cache.
//! - `identity`, `limits` and `runs` are what the backup itself stores. `omissions` and `attributes` are part of a run.
//! - `recorder` runs beside both engines, and turns the end of a run into its record.
//! - `omitted_copies` names the files that no rule of their own keeps out.
//! - `privacy` closes the backup to other users.
//! - `origin` finds the right state for a command that names a source, and `kept` checks the versions of the runs.

pub(super) mod attributes;
pub(super) mod conversion;
pub mod gc;
pub mod history;
pub(super) mod identity;
pub mod kept;
pub mod limits;
pub mod link;
pub mod omissions;
pub mod origin;
pub mod overview;
mod privacy;
pub(super) mod receiver;
pub(super) mod recorder;
pub(super) mod retrieval;
pub mod runs;
mod sources;
pub(super) mod timeline;
pub(super) mod verification;
pub mod wire;

pub use recorder::Gaps;
pub use retrieval::BEFORE_LAST_CHANGE;
