//! A run in a real directory: its lock, its settings and its conversion, around the [`Target`](crate::backup::target::Target).

use serde::{Deserialize, Serialize};

use super::identity::Identity;
use super::limits::Limits;
use crate::peer::paths::Name;

/// What a source tells its backup before a run.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::peer) struct Order {
    /// The name of the folder and the permissions, for a new backup.
    pub(in crate::peer) folder: String,
    pub(in crate::peer) mode: Option<u32>,
    /// The id of the source, its name, and its `MACHINE:PATH`.
    pub(in crate::peer) id: String,
    pub(in crate::peer) name: String,
    pub(in crate::peer) place: String,
    pub(in crate::peer) identity: Option<Identity>,
    /// The limits that the user has named.
    pub(in crate::peer) limits: Limits,
    /// The rules to pin.
    pub(in crate::peer) rules: Vec<String>,
    /// The paths of `forget` since the last run.
    pub(in crate::peer) forget: Vec<Name>,
    /// True if `begin` will not be called. The backup is then neither locked nor repaired.
    pub(in crate::peer) is_dry: bool,
}
