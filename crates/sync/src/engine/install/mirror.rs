//! A directory that only receives: its local changes are reverted instead of being published.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use serde::Deserialize;
use serde_json::json;

use crate::engine::connection::agreement::Mark;
use crate::engine::index::IndexEntry;
use crate::engine::log::{read_all, write_atomically};
use crate::engine::shared::Shared;
use crate::engine::state::role::{Reach, Role};
use crate::engine::todo::LocalChange;
use crate::engine::{Engine, Notice};
use crate::folder::FileSystem;
use crate::merge::{ContentId, OnDisk, RelPath, WallTime};

const REVERTED: &str = "reverted.jsonl";
/// For this time, the size limit spares a reverted version, because no peer has a copy.
const SPARED_FOR: Duration = Duration::from_hours(24);

/// A line of the list of reverted files.
#[derive(Deserialize)]
pub(crate) struct Reverted {
    pub(crate) time: WallTime,
    pub(crate) path: String,
    pub(crate) kept: String,
    pub(crate) content: ContentId,
}

/// Returns the reverted versions, the oldest first.
pub(crate) fn reverted_versions(disk: &impl FileSystem) -> io::Result<Vec<Reverted>> {
    Ok(read_reverted(disk)?.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect())
}

fn read_reverted(disk: &impl FileSystem) -> io::Result<Vec<u8>> {
    let list = RelPath::private(REVERTED);
    if disk.find(&list)?.is_none() {
        return Ok(Vec::new());
    }
    read_all(disk, &disk.open(&list)?)
}

impl<F: FileSystem> Engine<F> {
    /// Turns a running peer into a mirror, which spares a test the restart.
    #[cfg(test)]
    pub(in crate::engine) fn receive_only(&mut self) {
        self.shared.role = Role::mirror();
    }

    /// Notes that a peer has published its scan. Returns true if the engine must scan for postponed changes.
    pub(in crate::engine) fn on_scanned_peer(&mut self) -> bool {
        if let Role::Mirror(mirror) = &mut self.shared.role {
            mirror.on_idle_peer();
        }
        self.revert_found()
    }

    /// Takes the place of publishing. Returns false if there was nothing to do.
    pub(in crate::engine) fn revert_found(&mut self) -> bool {
        let Role::Mirror(mirror) = &self.shared.role else { return false };
        let meets_idle_peer = !mirror.has_met_idle_peer() && self.has_events_of_idle_peer();
        let has_events = self.shared.peers.values().any(|peer| peer.disclosure.is_caught_up());
        let Role::Mirror(mirror) = &mut self.shared.role else { return false };
        if meets_idle_peer {
            mirror.on_idle_peer();
        }
        let reach = mirror.reach(has_events);
        let has_grown = mirror.resume(reach);
        if has_grown {
            // Postponed changes are not queued anywhere.
            self.scan_all();
        }
        let has_found = !self.shared.todo.unpublished().is_empty();
        if has_found {
            self.shared.revert_within(reach);
        }
        has_grown || has_found
    }
}

impl<F: FileSystem> Shared<F> {
    /// Reverts the unpublished changes within `reach`, and postpones the others.
    fn revert_within(&mut self, reach: Reach) {
        self.drop_excluded_changes();
        let tree = self.journal.tree();
        let index = &self.index;
        let rules = self.rules.in_force();
        // The mirror's own files with rules stay, because the files that they ignore would be removed next.
        self.todo.retain_changes(|path, _| {
            let has_place = |at: RelPath| at.is_root() || tree.at(&at).is_some_and(|it| it.entry.is_directory());
            let is_own = tree.at(path).is_none() && index.get(path).is_none() && path.parent().is_some_and(has_place);
            !is_own || rules.levels_of(path).is_empty()
        });
        // These changes cause no event, so the last digest would still match.
        if !self.todo.unpublished().is_empty() {
            for peer in self.peers.values_mut() {
                if peer.agreement.withdraw() {
                    peer.send_mark(Mark::Busy);
                }
            }
        }
        let is_removed =
            |at: RelPath| index.get(&at).is_some() && !tree.at(&at).is_some_and(|it| it.entry.is_directory());
        let is_reached = |path: &RelPath| match reach {
            Reach::None => false,
            Reach::Tree => tree.at(path).is_some() || index.get(path).is_some() || path.ancestors().any(is_removed),
            Reach::All => true,
        };
        let (found, postponed): (_, BTreeMap<_, _>) =
            self.todo.take_changes().into_iter().partition(|(path, _)| is_reached(path));
        if !postponed.is_empty()
            && let Role::Mirror(mirror) = &mut self.role
        {
            mirror.postpone(reach);
        }
        self.revert(found);
    }

    /// Indexes the changes as differences from the tree, which the next plan removes.
    fn revert(&mut self, found: BTreeMap<RelPath, LocalChange>) {
        for (path, LocalChange { entry, stamp, is_racy, .. }) in found {
            let Some(entry) = entry else {
                self.fetch_again(path);
                continue;
            };
            let base = self.index.get(&path).map_or_default(|known| known.on_disk.base.clone());
            self.index.record_change(path.clone(), IndexEntry::changed(OnDisk { entry, base }, stamp, is_racy));
            self.todo.wake(&path);
            self.todo.want(path);
        }
    }

    /// Returns true if no event has the content of `was`, because it is a local change of a mirror.
    pub(in crate::engine) fn is_local_version(&self, was: &IndexEntry) -> bool {
        let mut versions = was.on_disk.base.iter().filter_map(|event| self.journal.history().get(event)?.change.entry);
        self.role.is_mirror() && !versions.any(|version| version.is_alike(&was.on_disk.entry))
    }

    /// Reports where a local change is kept. The log cannot lead the user there.
    pub(super) fn report_reverted(&mut self, path: &RelPath, content: ContentId) {
        let place = self.versions.store().whole_file(&self.disk, content).unwrap_or_else(|| RelPath::private("chunks"));
        let why = format!(
            "this directory only receives changes. For restore --reverted, the local version was moved to {place}"
        );
        self.notices.push_back(Notice::Skipped { path: path.clone(), why });
        let line =
            json!({ "time": self.clock.wall, "path": path.to_string(), "kept": place.to_string(), "content": content });
        let list = RelPath::private(REVERTED);
        let appended = self.disk.find(&list).and_then(|stat| {
            let file = if stat.is_some() { self.disk.open_to_write(&list) } else { self.disk.create(&list) }?;
            self.disk.write_at(&file, format!("{line}\n").as_bytes(), stat.map_or(0, |stat| stat.size))
        });
        if let Err(error) = appended {
            self.record_error(list, &error);
        }
    }

    /// Returns the reverted versions that the size limit spares, without those from before `since`.
    pub(in crate::engine) fn spared_versions(&self, since: WallTime) -> io::Result<BTreeSet<ContentId>> {
        let since = since.max(WallTime(self.clock.wall.0.saturating_sub(SPARED_FOR.as_nanos() as i64)));
        Ok(reverted_versions(&self.disk)?.into_iter().filter(|it| it.time > since).map(|it| it.content).collect())
    }

    /// Shortens the list of reverted files to the last line of each version that is still kept.
    pub(in crate::engine) fn prune_reverted(&self) -> io::Result<()> {
        let text = read_reverted(&self.disk)?;
        let mut seen = BTreeSet::new();
        let mut is_needed = |line: &[u8]| {
            let line: Reverted = serde_json::from_slice(line).ok()?;
            let kept = RelPath::private(line.kept.strip_prefix(".sync/")?);
            Some(!matches!(self.disk.find(&kept), Ok(None)) && seen.insert((line.path, kept)))
        };
        let lines = text.split_inclusive(|byte| *byte == b'\n');
        let mut lines: Vec<_> = lines.rev().filter(|line| is_needed(line) == Some(true)).collect();
        lines.reverse();
        let pruned = lines.concat();
        if pruned == text {
            return Ok(());
        }
        write_atomically(&self.disk, &RelPath::private(REVERTED), |file| self.disk.write_at(file, &pruned, 0))
    }
}
