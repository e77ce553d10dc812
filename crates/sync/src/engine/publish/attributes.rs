//! Protects permissions and modification times from peers that do not know them: disks without modes, and copies with today's date.

use crate::engine::shared::Shared;
use crate::folder::FileSystem;
use crate::merge::{Change, Entry, Event, RelPath, Step, WallTime};

/// The modes of new entries on a disk without modes.
const FILE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o755;
/// The coarsest resolution of modification times, in nanoseconds.
const RESOLUTION: u64 = 2_000_000_000;

impl<F: FileSystem> Shared<F> {
    /// If the disk has no modes, gives a scanned entry the mode of its previous version, which was at the path `from` if it was renamed.
    pub(in crate::engine) fn with_known_mode(
        &mut self,
        path: &RelPath,
        from: Option<&RelPath>,
        device: u64,
        mut entry: Entry,
    ) -> Entry {
        let directory = || if entry.is_directory() { path.clone() } else { path.parent().unwrap_or_default() };
        if self.scan.keeps_modes(&self.disk, device, directory) {
            return entry;
        }
        let indexed = from.into_iter().chain([path]).filter_map(|at| self.index.get(at).or(self.index.dormant(at)));
        let logged = self.journal.tree().at(path).map(|node| &node.entry);
        let versions = indexed.map(|known| &known.on_disk.entry).chain(logged);
        let versions = versions.filter(|other| other.is_directory() == entry.is_directory());
        // A temporary file with the default mode may have replaced a private file.
        let known = versions.min_by_key(|other| has_default_mode(other)).and_then(mode_of);
        match &mut entry {
            Entry::File { mode, .. } => *mode = known.unwrap_or(FILE_MODE),
            Entry::Directory { mode } => *mode = known.unwrap_or(DIRECTORY_MODE),
            Entry::Symlink { .. } => {}
        }
        entry
    }
}

/// Returns the changes that keep the original attributes where two peers had equal files before they met. Among equal versions the merge
/// selects the newest, which is usually a copy. So the peer with an older time, or with a mode that somebody chose, publishes these again.
pub(in crate::engine) fn keep_originals<F: FileSystem>(shared: &Shared<F>, steps: &[Step]) -> Vec<Change> {
    if shared.peers.values().any(|peer| peer.ignores_changes) {
        return Vec::new();
    }
    let change = |step: &Step| {
        let Step::Touch { path, entry, heads } = step else { return None };
        let ours = &shared.index.get(path)?.on_disk.entry;
        let is_older =
            time_of(ours).zip(time_of(entry)).is_some_and(|(ours, theirs)| ours < theirs && !is_near(ours, theirs));
        let is_chosen = has_default_mode(entry) && !has_default_mode(ours);
        if (!is_older && !is_chosen) || heads.is_empty() || shared.journal.tree().at(path)?.copy_of.is_some() {
            return None;
        }
        let versions: Vec<Event> = shared
            .journal
            .history()
            .seen_with(heads)
            .iter()
            .filter_map(|id| shared.journal.history().get(id))
            .collect();
        if !versions.iter().all(|event| event.change.entry.as_ref().is_some_and(|other| other.is_alike(ours))) {
            return None;
        }
        // If a version had our attribute and no head has it, a user has changed it on purpose. If no version had it, it must come
        // from a new file of the user, because a power failure also leaves wrong attributes.
        let is_superseded = |has_it: &dyn Fn(&Entry) -> bool| {
            let having: Vec<_> =
                versions.iter().filter(|event| event.change.entry.as_ref().is_some_and(has_it)).collect();
            let is_new = having.is_empty() && shared.todo.is_twin(path);
            !is_new && !having.iter().any(|event| heads.contains(&event.id))
        };
        let has_time = |other: &Entry| time_of(other).zip(time_of(ours)).is_some_and(|(a, b)| is_near(a, b));
        let mode =
            mode_of(if is_chosen && !is_superseded(&|other| mode_of(other) == mode_of(ours)) { ours } else { entry })?;
        let original = match if is_older && !is_superseded(&has_time) { ours } else { entry } {
            &Entry::File { content, size, mtime, .. } => Entry::File { content, size, mode, mtime },
            Entry::Directory { .. } | Entry::Symlink { .. } => Entry::Directory { mode },
        };
        (original != *entry).then(|| Change::new(path.clone(), Some(original), heads.clone()))
    };
    steps.iter().filter_map(change).collect()
}

/// Earlier releases publish 0777 for a disk without modes.
fn has_default_mode(entry: &Entry) -> bool {
    let default = if entry.is_directory() { DIRECTORY_MODE } else { FILE_MODE };
    mode_of(entry).is_none_or(|mode| mode == default || mode == 0o777)
}

const fn mode_of(entry: &Entry) -> Option<u32> {
    match entry {
        Entry::File { mode, .. } | Entry::Directory { mode } => Some(*mode),
        Entry::Symlink { .. } => None,
    }
}

const fn time_of(entry: &Entry) -> Option<WallTime> {
    match entry {
        Entry::File { mtime, .. } => Some(*mtime),
        Entry::Directory { .. } | Entry::Symlink { .. } => None,
    }
}

const fn is_near(a: WallTime, b: WallTime) -> bool {
    a.0.abs_diff(b.0) <= RESOLUTION
}
