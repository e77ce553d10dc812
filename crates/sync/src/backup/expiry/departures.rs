//! The contents that leave their paths between two trees.
//!
//! Trees never change, so `.sync/departures` caches the results. When a run expires, the collection then compares only the trees that have
//! become neighbours since the last one.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::scratch;
use crate::backup::catalog::encoding::{Input, invalid, put_number};
use crate::backup::catalog::{Root, Trees};
use crate::folder::{FileSystem, WHOLE};
use crate::merge::{ContentId, ListingId, RelPath};

const FILE: &str = "departures";
const VERSION: u8 = 1;

/// A tree, and the next one that is kept.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Step {
    pub(super) old: Root,
    pub(super) new: Root,
}

#[derive(Clone, Copy)]
pub(super) struct Departure {
    pub(super) content: ContentId,
    /// True for a large content that has not just moved to another path.
    pub(super) needs_chunks: bool,
}

#[derive(Default)]
pub(super) struct Departures(BTreeMap<Step, Vec<Departure>>);

impl Departures {
    pub(super) fn read(disk: &impl FileSystem) -> Self {
        scratch::read(disk, FILE).and_then(|bytes| Self::decode(&bytes).ok()).unwrap_or_default()
    }

    fn decode(bytes: &[u8]) -> io::Result<Self> {
        let mut input = Input(bytes);
        if input.byte()? != VERSION {
            return Err(invalid("version"));
        }
        let mut steps = BTreeMap::new();
        while !input.is_empty() {
            let step = Step { old: Root(ListingId(input.array()?)), new: Root(ListingId(input.array()?)) };
            let mut departures = Vec::new();
            for _ in 0..input.number::<u64>()? {
                departures.push(Departure { content: ContentId(input.array()?), needs_chunks: input.byte()? != 0 });
            }
            steps.insert(step, departures);
        }
        Ok(Self(steps))
    }

    /// Stores what is known of the `steps`, and nothing else.
    pub(super) fn write(&self, disk: &impl FileSystem, steps: impl IntoIterator<Item = Step>) {
        let mut bytes = vec![VERSION];
        for (step, departures) in steps.into_iter().filter_map(|step| self.0.get_key_value(&step)) {
            bytes.extend_from_slice(&step.old.0.0);
            bytes.extend_from_slice(&step.new.0.0);
            put_number(&mut bytes, departures.len() as u64);
            for departure in departures {
                bytes.extend_from_slice(&departure.content.0);
                bytes.push(departure.needs_chunks.into());
            }
        }
        scratch::write(disk, FILE, bytes);
    }

    pub(super) fn of(&mut self, trees: &Trees<'_, impl FileSystem>, step: Step) -> io::Result<&[Departure]> {
        if step.old == step.new {
            return Ok(&[]);
        }
        Ok(match self.0.entry(step) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => unknown.insert(compare(trees, step)?),
        })
    }
}

fn compare(trees: &Trees<'_, impl FileSystem>, Step { old, new }: Step) -> io::Result<Vec<Departure>> {
    let mut contents = BTreeSet::new();
    let mut large = BTreeSet::new();
    trees.visit_leaving(&RelPath::root(), old, new, &mut |_, content, size| {
        if size > 0 {
            contents.insert(content);
        }
        if size > WHOLE {
            large.insert(content);
        }
    })?;
    // The new tree answers for a content that has only moved. So a renamed directory does not make each collection read its manifests.
    if !large.is_empty() {
        trees.visit_leaving(&RelPath::root(), new, old, &mut |_, content, _| {
            large.remove(&content);
        })?;
    }
    Ok(contents.into_iter().map(|content| Departure { content, needs_chunks: large.contains(&content) }).collect())
}
