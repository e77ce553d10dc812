//! What a restore is asked for, and what it reports.

use std::collections::BTreeSet;

use super::owners::Owners;
use crate::folder::attributes::Omitted;
use crate::merge::RelPath;

#[derive(Clone)]
pub struct Selection {
    pub path: RelPath,
    pub at: Option<String>,
    /// Selects the local changes that a mirror has reverted.
    pub reverted: bool,
}

#[derive(Clone, Copy, Default)]
pub struct RestoreOptions {
    pub is_dry: bool,
    /// Without it, a name that has another id here is an error.
    pub owners: Option<Owners>,
    pub allows_privileges: bool,
    /// Applies only to another host.
    pub compresses: bool,
}

pub enum Outcome {
    /// `kept` is the new name of a replaced version that the other directory lacks.
    Restored {
        kept: Option<RelPath>,
        omitted: BTreeSet<Omitted>,
    },
    /// Of the top directory, which has no version, or of the time of a directory.
    Omitted(BTreeSet<Omitted>),
    /// A special file was not created.
    LeftOut(Omitted),
    Failed(String),
}
