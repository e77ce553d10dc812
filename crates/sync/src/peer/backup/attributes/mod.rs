//! The list of all that a restore needs beside the versions: attributes, hard links, special files, and the times of directories and links.
//!
//! [`Description::of_tree`] makes the list for a restore, and `stored` reads the lists of 0.8.0's runs. Neighbours mostly have the same
//! attributes, so a list names only the paths at which they change. It therefore does not show which paths it covers: those of its run.

pub(in crate::peer) mod stored;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Read};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::backup::catalog::{self, Body, Special};
use crate::folder::attributes::{Attributes, Blob, Id};
use crate::merge::{Entry, RelPath, WallTime};
use crate::peer::paths::Name;

/// The limit for a list, before and after its compression.
pub(in crate::peer) const MAX_BYTES: usize = 1 << 30;
const PIECE_BYTES: usize = 48 << 10;

/// The hash of a compressed list.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(in crate::peer) struct ListId(u128);

impl ListId {
    fn of(bytes: &[u8]) -> Self {
        Self(u128::from_be_bytes(*blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has 32 bytes")))
    }
}

impl TryFrom<String> for ListId {
    type Error = std::num::ParseIntError;

    fn try_from(digits: String) -> Result<Self, Self::Error> {
        u128::from_str_radix(&digits, 16).map(Self)
    }
}

impl From<ListId> for String {
    fn from(id: ListId) -> Self {
        format!("{:032x}", id.0)
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(in crate::peer) struct List {
    /// The permissions of the top directory, which has no event.
    pub(in crate::peer) mode: Option<u32>,
    /// The names that the ids have on the source's machine.
    pub(in crate::peer) names: Vec<(Id, String)>,
    /// False in a list of 0.8.0, which lacks them.
    #[serde(default)]
    pub(in crate::peer) keeps_nfs4_acls: bool,
    table: Vec<Attributes>,
    /// Sorted. Each path and those after it have the attributes at this position of `table`. `None` means that they are unknown.
    from: Vec<(Name, Option<usize>)>,
    /// Sorted. The names of files that have several, each with a name that stands for its file. That need not be a path of the run.
    links: Vec<(Name, Name)>,
    /// Sorted. They have no versions, because 0.8.0 could not read those.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(in crate::peer) specials: Vec<SpecialFile>,
    /// Sorted. The modification times of the directories, including the top one, and of the symbolic links.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    times: Vec<(Name, WallTime)>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(in crate::peer) struct SpecialFile {
    pub(in crate::peer) path: Name,
    pub(in crate::peer) kind: Special,
    pub(in crate::peer) mode: u32,
    pub(in crate::peer) mtime: WallTime,
}

/// Entries of a catalog, in the form in which a restore receives them.
pub(in crate::peer) struct Description {
    pub(in crate::peer) versions: Vec<(RelPath, Entry)>,
    /// `None` if no source has described any entry, as in an adopted copy.
    pub(in crate::peer) list: Option<List>,
}

impl Description {
    /// `entries` must be sorted by path, and begin with the directories above the selected path. `names` are those of the run's record.
    pub(in crate::peer) fn of_tree(
        top: &catalog::Entry,
        entries: impl IntoIterator<Item = (RelPath, catalog::Entry)>,
        names: &[(Id, String)],
    ) -> Self {
        let mut builder = Builder::default();
        let top_mode = top.attributes.is_some().then_some(top.mode);
        builder.describe(&RelPath::root(), top.clone());
        let mut versions = Vec::new();
        for (path, entry) in entries {
            if let Some(version) = builder.describe(&path, entry) {
                versions.push((path, version));
            }
        }
        let mut list = List { mode: top_mode, keeps_nfs4_acls: true, ..builder.list };
        let ids: BTreeSet<_> = list.table.iter().flat_map(Attributes::ids).collect();
        list.names = names.iter().filter(|(id, _)| ids.contains(id)).cloned().collect();
        let is_described = !list.table.is_empty() || !list.specials.is_empty();
        Self { versions, list: is_described.then_some(list) }
    }
}

impl List {
    pub(in crate::peer) fn table(&self) -> &[Attributes] {
        &self.table
    }

    /// Returns the position of the attributes of `path` in the table.
    pub(in crate::peer) fn position(&self, path: &RelPath) -> Option<usize> {
        self.from[..self.from.partition_point(|(from, _)| from.0 <= *path)]
            .last()?
            .1
            .filter(|at| *at < self.table.len())
    }

    pub(in crate::peer) fn get(&self, path: &RelPath) -> Option<&Attributes> {
        self.position(path).map(|at| &self.table[at])
    }

    /// Returns the name that stands for all hard links of `path`.
    pub(in crate::peer) fn file_of(&self, path: &RelPath) -> Option<&RelPath> {
        self.links.binary_search_by(|(link, _)| link.0.cmp(path)).ok().map(|at| &self.links[at].1.0)
    }

    /// Returns the modification time of a directory or a symbolic link.
    pub(in crate::peer) fn time_of(&self, path: &RelPath) -> Option<WallTime> {
        let at = self.times.binary_search_by(|(name, _)| name.0.cmp(path)).ok()?;
        Some(self.times[at].1)
    }

    pub(in crate::peer) fn to_bytes(&self) -> Vec<u8> {
        zstd::bulk::compress(&serde_json::to_vec(self).expect("a list is JSON"), 3).expect("zstd takes any bytes")
    }

    pub(in crate::peer) fn from_bytes(bytes: &[u8]) -> io::Result<Self> {
        let json = zstd::Decoder::with_buffer(bytes)?.take(MAX_BYTES as u64);
        Ok(serde_json::from_reader(io::BufReader::new(json))?)
    }
}

/// Splits a compressed list into pieces that fit into messages.
pub(in crate::peer) fn pieces(bytes: &[u8]) -> impl Iterator<Item = Blob> {
    bytes.chunks(PIECE_BYTES).map(|piece| Blob(piece.into()))
}

#[derive(Default)]
struct Builder {
    list: List,
    positions: HashMap<Arc<Attributes>, usize>,
}

impl Builder {
    /// The paths must come in their order.
    fn push(&mut self, path: &RelPath, attributes: Option<&Attributes>) {
        let List { table, from, .. } = &mut self.list;
        if from.last().and_then(|(_, at)| Some(&table[(*at)?])) == attributes {
            return;
        }
        let position = attributes.map(|attributes| {
            self.positions.get(attributes).copied().unwrap_or_else(|| {
                self.positions.insert(Arc::new(attributes.clone()), table.len());
                table.push(attributes.clone());
                table.len() - 1
            })
        });
        from.push((Name(path.clone()), position));
    }

    /// The paths must come in their order.
    fn link(&mut self, path: &RelPath, file: &RelPath) {
        self.list.links.push((Name(path.clone()), Name(file.clone())));
    }

    /// Adds all that the version of `entry` lacks, and returns that version. The paths must come in their order.
    fn describe(&mut self, path: &RelPath, mut entry: catalog::Entry) -> Option<Entry> {
        // A version always lets its owner read it. The attributes say which of these bits the source lacked.
        let to_read = match entry.body {
            Body::File { .. } => 0o400,
            Body::Directory { .. } if !path.is_root() => 0o500,
            Body::Directory { .. } | Body::Symlink { .. } | Body::Special(_) => 0,
        };
        if let Some(attributes) = &mut entry.attributes {
            attributes.lacking = to_read & !entry.mode;
        }
        entry.mode |= to_read;
        self.push(path, entry.attributes.as_ref());
        if let Some(key) = entry.link {
            // The key is the same in each query, so that the links between several selected paths survive.
            self.link(path, &RelPath::new(format!("{key:016x}")).expect("digits are a valid name"));
        }
        let name = || Name(path.clone());
        match entry.body {
            Body::Special(kind) => {
                self.list.specials.push(SpecialFile { path: name(), kind, mode: entry.mode, mtime: entry.mtime });
            }
            Body::Directory { .. } | Body::Symlink { .. } if entry.attributes.is_some() => {
                self.list.times.push((name(), entry.mtime));
            }
            Body::File { .. } | Body::Directory { .. } | Body::Symlink { .. } => {}
        }
        entry.synchronised()
    }

    fn finish(self, mode: Option<u32>, name: impl Fn(Id) -> Option<String>) -> List {
        let ids: BTreeSet<_> = self.list.table.iter().flat_map(Attributes::ids).collect();
        let mut list =
            List { mode, names: ids.into_iter().filter_map(|id| Some((id, name(id)?))).collect(), ..self.list };
        let mut counts = BTreeMap::<_, usize>::new();
        for (_, file) in &list.links {
            *counts.entry(file.0.clone()).or_default() += 1;
        }
        list.links.retain(|(_, file)| counts[&file.0] > 1);
        list
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn path(number: usize) -> RelPath {
        RelPath::new(format!("d{}/{number:03}", number / 10)).unwrap()
    }

    proptest! {
        #[test]
        fn stored_list_has_the_attributes_of_each_path(users in prop::collection::vec(prop::option::of(0..3_u32), 0..100)) {
            let all = Vec::from_iter(users.iter().map(|user| user.map(|user| Attributes { user, ..Attributes::default() })));
            let mut builder = Builder::default();
            for (number, attributes) in all.iter().enumerate() {
                builder.push(&path(number), attributes.as_ref());
            }
            let list = List::from_bytes(&builder.finish(None, |_| None).to_bytes()).unwrap();
            prop_assert_eq!(Vec::from_iter((0..all.len()).map(|number| list.get(&path(number)).cloned())), all);
            prop_assert!(list.from.len() <= 1 + users.windows(2).filter(|pair| pair[0] != pair[1]).count());
        }
    }

    #[test]
    fn position_outside_the_table_is_unknown() {
        let list = List { from: vec![(Name(RelPath::root()), Some(0))], ..List::default() };
        assert_eq!(list.get(&path(1)), None);
    }
}
