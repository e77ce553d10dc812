//! Synchronises with a directory that has no running peer, through an agent that ssh starts there (`--with`).
//!
//! - `target` parses `HOST:PATH`.
//! - `partner` starts the agent, and starts it again after a lost connection. `agent` is the other end.
//! - `messages` has the JSON lines that both exchange before the usual handshake. The path is in them, so no shell ever sees it.
//! - `side` decides whether two directories belong together before either is changed, and sets them up.
//! - `continuous` repeats the runs of a backup.
//! - `judgement` decides whether a directory may be the source of a backup, from the `coverage` of its files.
//! - `meeting` compares their files before the first synchronisation, and `restore` copies old versions out of the other directory. Both
//!   send `queries`, which the agent answers without an engine. `selection` finds the versions for a restore.
//!
//! The agent logs to stderr. At the end of its input, it closes its engine, and its exit code is the result.

pub mod agent;
mod compression;
mod contents;
mod continuous;
mod coverage;
mod error;
mod judgement;
mod meeting;
mod messages;
mod partner;
mod progress;
mod queries;
mod restore;
mod selection;
mod side;
mod target;

pub use continuous::{Continuous, Ending, Observer};
pub use error::PartnerError;
pub use meeting::{Answer, Meeting, Preference, Terms};
pub use messages::Settings;
pub use partner::{AGENT, BackupEvent, BackupJob, BackupRun, Findings, Partner, PartnerOptions, Unchanged, Verified};
pub use restore::{Outcome, Owners, RestoreOptions, Selection};
pub use side::{Mismatch, check_new};
pub use target::Target;

pub use crate::folder::attributes::Omitted;
