//! Keeps a file in a run although it was moved while the run was going on.
//!
//! The log then has its deletion. Its new path may be in the log without a content, or may have escaped all scans. In both cases, the
//! last version that the backup has stored stands in for it, in this run only.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::run::{Held, RunState};
use crate::folder::{Contents, FileSystem};
use crate::merge::{ContentId, Entry, Event, EventId, History, Recall, RelPath, WallTime};
use crate::sync::Engine;
use netbelt_protocols::mutant;

/// What a rename preserves of a file or a link.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    File(ContentId, WallTime),
    Link(Box<[u8]>),
}

impl Identity {
    fn of(event: &Event) -> Option<Self> {
        match event.change.entry.as_ref()? {
            Entry::File { content, mtime, .. } => Some(Self::File(*content, *mtime)),
            Entry::Symlink { target } => Some(Self::Link(target.clone())),
            Entry::Directory { .. } => None,
        }
    }
}

/// The deletions and renames since the previous run. The source misses a rename if it finds the two paths in different scans, so equal
/// identities count, and not `moved_from`.
#[derive(Default)]
struct Moves {
    /// The deleted versions of each path, the latest last. A file that returns to its path may have lost the link to its stored version.
    deleted: BTreeMap<RelPath, Vec<Event>>,
    /// For a version that a rename has made, the version under the old path.
    origins: BTreeMap<EventId, Event>,
    renamed: BTreeSet<EventId>,
}

impl Moves {
    /// Renames count from the event `first`, and deletions from `since`.
    fn new(history: &History, first: usize, since: usize) -> Self {
        let (mut moves, mut versions) = (Self::default(), BTreeMap::<_, Vec<_>>::new());
        for (number, deletion) in (first..).zip(history.events_from(first)).filter(|(_, it)| it.change.entry.is_none())
        {
            let replaced = deletion.change.replaces.iter().filter_map(|id| history.get(id));
            for version in replaced.filter(|version| version.change.entry.is_some()) {
                Identity::of(&version).into_iter().for_each(|it| versions.entry(it).or_default().push(version.clone()));
                if number >= since {
                    moves.deleted.entry(deletion.change.path.clone()).or_default().push(version);
                }
            }
        }
        // A version can only be the origin of a later one.
        let mut later: BTreeSet<_> = history.events_from(first).map(|event| event.id).collect();
        for event in history.events_from(first) {
            let Some(candidates) = Identity::of(&event).and_then(|identity| versions.get_mut(&identity)) else {
                continue;
            };
            if let Some(at) = candidates.iter().rposition(|version| !later.contains(&version.id)) {
                let origin = candidates.remove(at);
                moves.renamed.insert(origin.id);
                moves.origins.insert(event.id, origin);
            }
            later.remove(&event.id);
        }
        moves
    }

    /// Returns `version` and its predecessors, depth first. The origin of a renamed version comes before the version that it replaces.
    fn lineage<'a>(&'a self, history: &'a History, version: Event) -> impl Iterator<Item = (RelPath, Entry)> + 'a {
        let (mut pending, mut seen) = (vec![version], BTreeSet::new());
        std::iter::from_fn(move || {
            loop {
                let Event { id, change, .. } = pending.pop()?;
                let Some(entry) = change.entry.filter(|it| !it.is_directory() && seen.insert(id)) else { continue };
                pending.extend(change.replaces.first().and_then(|id| history.get(id)));
                pending.extend(self.origins.get(&id).cloned());
                return Some((change.path, entry));
            }
        })
    }

    /// Adds `entry` with its missing directories, unless another file of the run is in the way. Returns false in that case.
    fn place(&self, history: &History, held: &mut Held, path: &RelPath, entry: &Entry) -> bool {
        let at =
            |path: &RelPath| held.get(path).cloned().unwrap_or_else(|| Some(history.tree().at(path)?.entry.clone()));
        let parents = Vec::from_iter(path.ancestors().filter(|it| !it.is_root()).map(|parent| (at(&parent), parent)));
        if at(path).is_some() || parents.iter().any(|(found, _)| found.as_ref().is_some_and(|it| !it.is_directory())) {
            return false;
        }
        for (_, parent) in parents.into_iter().filter(|(found, _)| found.is_none()) {
            let deleted = self.deleted.get(&parent).and_then(|versions| versions.last()?.change.entry.clone());
            held.insert(parent, deleted.filter(Entry::is_directory).or(Some(Entry::Directory { mode: 0o700 })));
        }
        held.insert(path.clone(), Some(entry.clone()));
        true
    }
}

impl<F: FileSystem> Engine<F> {
    /// Adds the stand-ins to `held`, which has the files that have not arrived. `vanished` comes from [`Self::vanished`] of the source.
    pub(crate) fn add_stand_ins(
        &mut self,
        held: &mut Held,
        previous: Option<&RunState>,
        vanished: &BTreeSet<RelPath>,
    ) -> io::Result<()> {
        if held.is_empty() && vanished.is_empty() || mutant!("sync_run_drops_vanished_files") {
            return Ok(());
        }
        self.shared.recall(Recall::All)?;
        let (shared, root) = (&self.shared, RelPath::root());
        let since = previous.map_or(0, |run| run.events);
        // The file of an earlier stand-in may still be moving.
        let first = if previous.is_some_and(|run| run.held.is_empty()) { since } else { 0 };
        let (history, moves) = (&shared.history, Moves::new(&shared.history, first, since));
        if moves.deleted.is_empty() {
            return Ok(());
        }
        let contents = Contents::new(&shared.disk, shared.index.range(&root).map(|(at, it)| (at, &it.on_disk.entry)))?;
        let is_stored = |(_, entry): &(RelPath, Entry)| match *entry {
            Entry::File { content, size, .. } => contents.has(content, size).unwrap_or(false),
            Entry::Directory { .. } | Entry::Symlink { .. } => true,
        };
        let unreceived = held.keys().filter_map(|path| history.get(history.tree().heads(path).first()?));
        let has_vanished =
            |path: &RelPath| vanished.contains(path) || path.ancestors().any(|at| vanished.contains(&at));
        let paths = moves.deleted.iter().filter(|(path, _)| has_vanished(path)).map(|(_, all)| all.iter().rev());
        // The latest versions come first, because an earlier file can have the name of their directory.
        let deleted = paths.clone().flat_map(|all| all.take(1)).chain(paths.flat_map(|all| all.skip(1)));
        let lost = deleted.filter(|version| !moves.renamed.contains(&version.id));
        let forgotten: BTreeSet<_> = history.forgetters().map(|(id, _)| id).collect();
        let mut versions: Vec<_> = unreceived.chain(lost.cloned()).collect();
        versions.retain(|version| !forgotten.contains(&version.id));
        for version in versions {
            let last_path = version.change.path.clone();
            let Some((path, entry)) = moves.lineage(history, version).find(is_stored) else { continue };
            if !moves.place(history, held, &path, &entry) {
                moves.place(history, held, &last_path, &entry);
            }
        }
        Ok(())
    }
}
