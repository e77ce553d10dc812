//! The mount points of a source. The backup keeps them too, so that a source without its cache notices a missing disk.

use serde::{Deserialize, Serialize};

use crate::folder::attributes::Blob;
use crate::merge::RelPath;

/// The head has the mount points, and each batch writes it twice.
const MAX_MOUNT_POINTS: usize = 1000;

/// Shows whether a directory that has lost its files may be a mount point without its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Place {
    Ordinary,
    /// Has the identity of the directory.
    Mounted(u64),
    /// A mounted tmpfs, which starts empty at each boot, with a new identity.
    InMemory,
    /// It has never been readable.
    Unknown,
    /// It has replaced one of the others, and has not shown its files yet.
    Replaced(Successor),
}

/// The [`Place`] that a replaced directory gets once it is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Successor {
    Ordinary,
    Mounted,
    InMemory,
}

impl Successor {
    pub(crate) const fn place(self, identity: u64) -> Place {
        match self {
            Self::Ordinary => Place::Ordinary,
            Self::Mounted => Place::Mounted(identity),
            Self::InMemory => Place::InMemory,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MountPoints(Vec<(Blob, Place)>);

impl MountPoints {
    /// Keeps the directories that are or were mount points. Of too many, it keeps the shortest paths: long ones belong to containers.
    pub(crate) fn among<'a>(directories: impl Iterator<Item = (&'a RelPath, Place)>) -> Self {
        let mut kept: Vec<_> =
            directories.filter(|(_, place)| !matches!(place, Place::Ordinary | Place::Unknown)).collect();
        kept.sort_by_key(|(path, _)| path.as_bytes().len());
        kept.truncate(MAX_MOUNT_POINTS);
        Self(kept.into_iter().map(|(path, place)| (Blob(path.as_bytes().to_vec()), place)).collect())
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Leaves out a path that no directory below the top can have.
    pub(crate) fn places(&self) -> impl Iterator<Item = (RelPath, Place)> {
        let valid = self.0.iter().filter_map(|(Blob(path), place)| Some((RelPath::new(path.clone()).ok()?, *place)));
        valid.filter(|(path, _)| !path.is_root())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_form_is_read_and_written_unchanged() {
        let stored = r#"[["YQ",{"mounted":7}],["Yg","in_memory"],["YS9j",{"replaced":"ordinary"}]]"#;
        let places: Vec<_> = serde_json::from_str::<MountPoints>(stored).unwrap().places().collect();
        let expected =
            [("a", Place::Mounted(7)), ("b", Place::InMemory), ("a/c", Place::Replaced(Successor::Ordinary))];
        assert_eq!(places, expected.map(|(path, place)| (RelPath::new(path.to_owned()).unwrap(), place)));

        let again = MountPoints::among(places.iter().map(|(path, place)| (path, *place)));
        assert_eq!(serde_json::to_string(&again).unwrap(), stored);
    }
}
