//! The list of the attributes and hard links of a run's files. Events lack them, because two-way peers have different users.
//!
//! `source` makes the list, and `stored` keeps it in the backup. Neighbours mostly have the same attributes, so a list names only the
//! paths at which they change. It therefore does not show which paths it covers: those of its run.

pub(in crate::peer) mod source;
pub(in crate::peer) mod stored;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Read};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::folder::attributes::{Attributes, Blob, Id};
use crate::merge::RelPath;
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
    /// Sorted. The names of files that have several, each with one name that stands for its file.
    links: Vec<(Name, Name)>,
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

    fn finish(self, mode: Option<u32>, name: impl Fn(Id) -> Option<String>) -> List {
        let ids: BTreeSet<_> = self.list.table.iter().flat_map(Attributes::ids).collect();
        let mut list =
            List { mode, names: ids.into_iter().filter_map(|id| Some((id, name(id)?))).collect(), ..self.list };
        let mut counts = BTreeMap::<_, usize>::new();
        list.links.iter().for_each(|(_, file)| *counts.entry(file.0.clone()).or_default() += 1);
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
            all.iter().enumerate().for_each(|(number, attributes)| builder.push(&path(number), attributes.as_ref()));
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
