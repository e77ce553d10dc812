//! A directory that only receives: its local changes are reverted instead of being published.

use std::collections::BTreeMap;
use std::io;

use super::index::IndexEntry;
use super::shared::Shared;
use super::todo::LocalChange;
use super::{Engine, Notice};
use crate::folder::FileSystem;
use crate::merge::{ContentId, OnDisk, RelPath};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mirror {
    Off,
    Ready,
    /// Local changes wait until the log has all events of a peer, which may have the same files. Installs wait too.
    Waiting,
    /// A scan is finding the changes that have waited.
    Reverting,
}

const REFUSAL: &str = "this directory only receives changes: do this on another peer";

impl<F: FileSystem> Engine<F> {
    /// Makes the engine revert local changes, and publish nothing.
    #[doc(hidden)]
    pub const fn receive_only(&mut self) {
        self.shared.mirror = Mirror::Ready;
    }

    /// Takes the place of publishing. Returns false if there was nothing to do.
    pub(super) fn revert_found(&mut self) -> bool {
        self.shared.drop_excluded_changes();
        let (found, has_events) = (std::mem::take(&mut self.shared.todo.unpublished), self.has_events_of_idle_peer());
        let has_found = !found.is_empty();
        match self.shared.mirror {
            Mirror::Waiting if has_events => {
                self.shared.mirror = Mirror::Reverting;
                self.scan_all();
                return true;
            }
            Mirror::Ready if has_found && !has_events => self.shared.mirror = Mirror::Waiting,
            Mirror::Ready | Mirror::Reverting => self.shared.revert(found),
            Mirror::Off | Mirror::Waiting => {}
        }
        has_found
    }
}

impl<F: FileSystem> Shared<F> {
    /// Indexes the changes as differences from the tree, which the next plan removes.
    fn revert(&mut self, found: BTreeMap<RelPath, LocalChange>) {
        for (path, LocalChange { entry, stamp, is_racy, .. }) in found {
            let Some(entry) = entry else {
                self.fetch_again(path);
                continue;
            };
            let base = self.index.get(&path).map(|known| known.on_disk.base.clone()).unwrap_or_default();
            self.index.record_change(path.clone(), IndexEntry::changed(OnDisk { entry, base }, stamp, is_racy));
            self.todo.wanted.wake(&path);
            self.todo.wanted.insert(path);
        }
    }

    /// Returns true if no event has the content of `was`, because it is a local change of a mirror.
    pub(super) fn is_local_version(&self, was: &IndexEntry) -> bool {
        let mut versions = was.on_disk.base.iter().filter_map(|event| self.history.get(event)?.change.entry);
        self.mirror != Mirror::Off && !versions.any(|version| version.is_alike(&was.on_disk.entry))
    }

    /// Reports where a local change is kept. The log cannot lead the user there.
    pub(super) fn report_reverted(&mut self, path: &RelPath, content: ContentId) {
        let place = self.store.whole_file(&self.disk, content).unwrap_or_else(|| RelPath::private("chunks"));
        let why = format!("this directory only receives changes, so the local version was moved to {place}");
        self.notices.push_back(Notice::Skipped { path: path.clone(), why });
    }

    pub(super) fn check_may_publish(&self) -> io::Result<()> {
        if self.mirror == Mirror::Off { Ok(()) } else { Err(io::Error::other(REFUSAL)) }
    }
}
