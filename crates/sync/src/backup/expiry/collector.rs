//! Marks the files of the store that some claims need, and removes the others.
//!
//! A run needs the store only for the contents that the next kept tree lacks at their paths. That tree answers for the rest, and the last
//! one is the head, whose contents are in the plain copy.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use netbelt_wire::mutant;

use super::departures::{Departures, Step};
use super::items::{self, Items, chunk_key, file_key};
use super::plan::Claim;
use crate::backup::catalog::{Entry, Line, Records, Root, Trees};
use crate::backup::old_items::Key;
use crate::folder::store::MANIFESTS;
use crate::folder::{FileSystem, WHOLE, content_of};
use crate::merge::{ChunkId, ContentId, ListingId, RelPath};

#[derive(Default)]
pub(super) struct Marks {
    /// Some of them may not exist.
    pub(super) items: BTreeSet<Key>,
    /// The large versions that the store has only as chunks.
    reduced: BTreeSet<ContentId>,
    /// The chunks of those. Some are only in the plain copy.
    chunks: BTreeSet<ChunkId>,
}

pub(super) struct Collector<'a, D> {
    trees: Trees<'a, D>,
    head: Root,
    roots: BTreeMap<u64, Root>,
    /// Each content is erased from the runs with a lower number.
    forgotten: BTreeMap<ContentId, u64>,
    /// Each content is erased from these runs.
    dropped: BTreeMap<ContentId, BTreeSet<u64>>,
    departures: Departures,
    pub(super) items: Items,
    /// These contents have no weight.
    pub(super) uncounted: BTreeSet<ContentId>,
}

impl<'a, D: FileSystem> Collector<'a, D> {
    pub(super) fn new(
        trees: Trees<'a, D>,
        records: &Records,
        head: Root,
        departures: Departures,
        items: Items,
    ) -> Self {
        let mut collector = Self {
            trees,
            head,
            roots: records.kept().map(|(number, run)| (number, run.root)).collect(),
            forgotten: BTreeMap::new(),
            dropped: BTreeMap::new(),
            departures,
            items,
            uncounted: BTreeSet::new(),
        };
        for (number, line) in records.lines() {
            collector.apply(number, line);
        }
        collector
    }

    /// Takes account of the contents that a line of the records erases.
    fn apply(&mut self, number: u64, line: &Line) {
        match line {
            Line::Dropped { contents, runs } => {
                for content in contents {
                    self.dropped.entry(*content).or_default().extend(runs);
                }
            }
            Line::Forgotten { contents, .. } => {
                self.forgotten.extend(contents.iter().map(|content| (*content, number)));
            }
            Line::Run(_) | Line::Expired(_) => {}
        }
    }

    /// Returns each claimed run with the step from its tree to the next, the oldest first.
    fn steps(&self, claims: &[Claim]) -> Vec<(u64, Step)> {
        let mut runs = BTreeMap::new();
        for claim in claims {
            if let Claim::Run(number) = claim {
                runs.insert(*number, self.roots[number]);
            }
        }
        let successors = runs.values().skip(1).chain([&self.head]);
        runs.iter().zip(successors).map(|((number, old), new)| (*number, Step { old: *old, new: *new })).collect()
    }

    pub(super) fn mark(&mut self, claims: &[Claim]) -> io::Result<Marks> {
        self.mark_without(claims, &BTreeSet::new())
    }

    /// Marks as if no run had the `excluded` contents.
    pub(super) fn mark_without(&mut self, claims: &[Claim], excluded: &BTreeSet<ContentId>) -> io::Result<Marks> {
        let mut marks = Marks::default();
        let mut large = BTreeSet::new();
        for (run, step) in self.steps(claims) {
            for departure in self.departures.of(&self.trees, step)? {
                let content = departure.content;
                let is_erased = self.forgotten.get(&content).is_some_and(|line| run < *line)
                    || self.dropped.get(&content).is_some_and(|runs| runs.contains(&run))
                    || excluded.contains(&content);
                if !is_erased {
                    marks.items.extend([chunk_key(content), file_key(content)]);
                    large.extend(departure.needs_chunks.then_some(content));
                }
            }
        }
        for claim in claims {
            match *claim {
                Claim::Old(key) => {
                    marks.items.insert(key);
                }
                Claim::Reverted(content) if !excluded.contains(&content) => {
                    marks.items.extend([chunk_key(content), file_key(content)]);
                    large.insert(content);
                }
                Claim::Reverted(_) | Claim::Run(_) => {}
            }
        }
        for content in large {
            marks.items.insert(Key { kind: MANIFESTS, content });
            if !self.items.has(file_key(content))
                && let Some(manifest) = items::manifest(self.trees.disk, content)?
            {
                marks.reduced.insert(content);
                marks.chunks.extend(manifest.chunks.iter().map(|(chunk, _)| *chunk));
            }
        }
        self.mark_chunks(&mut marks)?;
        Ok(marks)
    }

    /// Marks the items of the needed chunks. For a chunk without one, marks one whole file that holds it.
    fn mark_chunks(&self, marks: &mut Marks) -> io::Result<()> {
        let mut lacking = BTreeSet::new();
        for chunk in &marks.chunks {
            let key = chunk_key(content_of(*chunk));
            if self.items.has(key) {
                marks.items.insert(key);
            } else {
                lacking.insert(*chunk);
            }
        }
        let (marked, unmarked): (Vec<_>, Vec<_>) =
            self.items.whole_files().partition(|content| marks.items.contains(&file_key(*content)));
        if mutant!("sync_backup_holder_of_chunk_collected") {
            marks.chunks.clear();
        }
        if unmarked.is_empty() || mutant!("sync_backup_holder_of_chunk_collected") {
            return Ok(());
        }
        // A forgotten file must go, so the sweep copies its needed chunks instead.
        let unmarked = unmarked.into_iter().filter(|content| !self.forgotten.contains_key(content));
        for content in marked.into_iter().chain(unmarked) {
            if lacking.is_empty() {
                break;
            }
            for (chunk, _) in items::manifest(self.trees.disk, content)?.unwrap_or_default().chunks {
                if lacking.remove(&chunk) {
                    marks.items.insert(file_key(content));
                }
            }
        }
        Ok(())
    }

    pub(super) fn weigh(&self, items: impl IntoIterator<Item = Key>) -> u64 {
        items.into_iter().filter(|key| !self.uncounted.contains(&key.content)).map(|key| self.items.weight(key)).sum()
    }

    pub(super) fn size_of(&mut self, claims: &[Claim]) -> io::Result<u64> {
        let marks = self.mark(claims)?;
        Ok(self.weigh(marks.items))
    }

    /// Returns the versions above `limit` that only the `kept` claims need, and not the `spared` ones, if their removal frees a file of
    /// that size. This includes the large versions that were reduced to their differences from such a file.
    pub(super) fn oversized(
        &mut self,
        kept: &[Claim],
        spared: &[Claim],
        limit: u64,
    ) -> io::Result<BTreeSet<ContentId>> {
        let mut files: Vec<Key> = self.items.keys().filter(|key| self.weigh([*key]) > limit).collect();
        if files.is_empty() {
            return Ok(BTreeSet::new());
        }
        let needed = self.mark(kept)?;
        let protected = self.mark(spared)?;
        files.retain(|key| needed.items.contains(key) && !protected.items.contains(key));

        let mut groups = Vec::new();
        for file in files {
            let mut group = BTreeSet::from([file.content]);
            let manifest = items::manifest(self.trees.disk, file.content)?.unwrap_or_default();
            let chunks: BTreeSet<ChunkId> = manifest.chunks.into_iter().map(|(chunk, _)| chunk).collect();
            for version in needed.reduced.difference(&protected.reduced) {
                let manifest = items::manifest(self.trees.disk, *version)?.unwrap_or_default();
                if manifest.size() > limit && manifest.chunks.iter().any(|(chunk, _)| chunks.contains(chunk)) {
                    group.insert(*version);
                }
            }
            // A spared run can have such a version without needing the store, if the file has come back since.
            if !self.runs_with(kept, &group)?.into_iter().any(|run| spared.contains(&Claim::Run(run))) {
                groups.push((file, group));
            }
        }
        let all = groups.iter().flat_map(|(_, group)| group).copied().collect();
        let remaining = self.mark_without(kept, &all)?;
        Ok(groups
            .into_iter()
            .filter(|(file, _)| !remaining.items.contains(file))
            .flat_map(|(_, group)| group)
            .collect())
    }

    /// Returns those of the claimed runs from which one of the `contents` would be missing without the store.
    pub(super) fn runs_with(&mut self, claims: &[Claim], contents: &BTreeSet<ContentId>) -> io::Result<Vec<u64>> {
        let mut runs = Vec::new();
        // Going back in time, these are the paths at which the later run has such a content.
        let mut places: Vec<(RelPath, ContentId)> = Vec::new();
        for (run, step) in self.steps(claims).into_iter().rev() {
            for (path, content) in std::mem::take(&mut places) {
                if self.trees.find(step.old, &path)?.as_ref().and_then(Entry::content) == Some(content) {
                    places.push((path, content));
                }
            }
            if self.departures.of(&self.trees, step)?.iter().any(|departure| contents.contains(&departure.content)) {
                self.trees.visit_leaving(&RelPath::root(), step.old, step.new, &mut |path, content, _| {
                    if contents.contains(&content) {
                        places.push((path.clone(), content));
                    }
                })?;
            }
            if !places.is_empty() {
                runs.push(run);
            }
        }
        runs.reverse();
        Ok(runs)
    }

    /// Returns the pages of the head and of the claimed runs. Fails if one is unreadable.
    pub(super) fn live_pages(&self, claims: &[Claim]) -> io::Result<BTreeSet<ListingId>> {
        let roots = self.steps(claims).into_iter().map(|(_, step)| step.old);
        self.trees.reach(roots.chain([self.head]), |_, _| {})
    }

    /// Removes the unmarked items, and caches the comparisons of the `claims`.
    pub(super) fn sweep(&self, claims: &[Claim], marks: &Marks) -> io::Result<()> {
        let disk = self.trees.disk;
        let garbage = self.items.keys().filter(|key| !marks.items.contains(key));
        let (files, chunks): (Vec<Key>, Vec<Key>) = garbage.partition(|key| *key == file_key(key.content));
        // These come first, because the copies of chunks need room.
        for chunk in chunks {
            items::remove(disk, chunk)?;
        }
        // One unreadable file must not keep all others.
        let mut result = Ok(());
        let mut secured = BTreeSet::new();
        for file in files {
            let removed = self.secure_chunks(file, marks, &mut secured).and_then(|()| items::remove(disk, file));
            result = result.and(removed);
        }
        self.departures.write(disk, self.steps(claims).into_iter().map(|(_, step)| step));
        result
    }

    /// Makes sure that each needed chunk of `file` has an intact copy in an item that stays.
    fn secure_chunks(&self, file: Key, marks: &Marks, secured: &mut BTreeSet<ChunkId>) -> io::Result<()> {
        if marks.chunks.is_empty() {
            return Ok(());
        }
        let disk = self.trees.disk;
        let is_intact = |item, chunk, range: &_| matches!(items::read_chunk(disk, item, chunk, range), Ok(Some(_)));
        let mut at_risk: BTreeMap<_, _> = items::chunks_of_file(disk, file.content)?.ranges().collect();
        at_risk.retain(|chunk, _| marks.chunks.contains(chunk) && !secured.contains(chunk));
        let needed: Vec<ChunkId> = at_risk.keys().copied().collect();

        at_risk.retain(|chunk, range| !is_intact(chunk_key(content_of(*chunk)), *chunk, &(0..range.end - range.start)));
        for holder in self.items.whole_files().map(file_key).filter(|holder| marks.items.contains(holder)) {
            if at_risk.is_empty() {
                break;
            }
            for (chunk, range) in items::manifest(disk, holder.content)?.unwrap_or_default().ranges() {
                if at_risk.contains_key(&chunk) && is_intact(holder, chunk, &range) {
                    at_risk.remove(&chunk);
                }
            }
        }
        let mut damaged = BTreeSet::new();
        for (chunk, range) in at_risk {
            if let Some(bytes) = items::read_chunk(disk, file, chunk, &range)? {
                items::write_chunk(disk, chunk, &bytes)?;
            } else {
                damaged.insert(chunk); // a further file may still have it
            }
        }
        secured.extend(needed.into_iter().filter(|chunk| !damaged.contains(chunk)));
        Ok(())
    }

    /// Removes the manifests that belong neither to a marked version nor to a current file. This reads all listings of the head.
    pub(super) fn sweep_manifests(&self, marks: &Marks) -> io::Result<()> {
        let mut current = BTreeSet::new();
        self.trees.reach([self.head], |content, size| {
            if size > WHOLE {
                current.insert(content);
            }
        })?;
        items::retain_manifests(self.trees.disk, |content| {
            current.contains(&content)
                || marks.items.contains(&Key { kind: MANIFESTS, content })
                || marks.items.contains(&file_key(content))
        })
    }
}
