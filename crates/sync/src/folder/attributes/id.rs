//! Users and groups, with their names on this machine.

use serde::{Deserialize, Serialize};

/// A user or a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Id {
    User(u32),
    Group(u32),
}

impl Id {
    pub(crate) const fn number(self) -> u32 {
        let (Self::User(number) | Self::Group(number)) = self;
        number
    }

    /// Returns the name that it has on this machine.
    pub(crate) fn name(self) -> Option<String> {
        match self {
            Self::User(id) => Some(nix::unistd::User::from_uid(id.into()).ok()??.name),
            Self::Group(id) => Some(nix::unistd::Group::from_gid(id.into()).ok()??.name),
        }
    }

    /// Returns the id of the same kind that has `name` on this machine.
    pub(crate) fn named(self, name: &str) -> Option<Self> {
        match self {
            Self::User(_) => Some(Self::User(nix::unistd::User::from_name(name).ok()??.uid.into())),
            Self::Group(_) => Some(Self::Group(nix::unistd::Group::from_name(name).ok()??.gid.into())),
        }
    }
}
