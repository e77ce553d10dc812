//! Ignore rules in the syntax of `.gitignore`. Ignored paths are not synchronised.
//!
//! Rules come in *levels*. A `.syncignore` is the level of its directory, and is itself synchronised. `.sync/ignore` is the level of this
//! peer only. It takes precedence, followed by the level of the nearest directory, as in git. A level can consist of several files, such as
//! conflict copies, and then ignores what any of them ignores.
//!
//! The line `#include .gitignore` adds each `.gitignore` in and below its directory to the level of that file's directory.
//!
//! The rules of `--ignore` and `--gitignore` are *pinned*: the `.syncignore` of the root counts as having them, even if it is missing.
//! In a repository they also stay on *standby* for later runs, and then apply only while that file is missing.

mod defaults;
mod editors;
mod foreign;
mod link;
mod matching;
mod read;
mod skips;
#[cfg(test)]
mod tests;
mod text;

pub(crate) use link::LinkRules;
pub use matching::IgnoreRules;
pub(crate) use matching::{Level, Reason, RuleFile, is_in_repository};
pub(crate) use read::{Unreadable, remember, remembered};
pub(crate) use skips::Skip;
pub(crate) use text::matches_name;
