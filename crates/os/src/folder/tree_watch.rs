//! Watches a whole tree with the crate `notify`, which uses FSEvents on macOS.
//!
//! FSEvents merges the events of a path, and reports writes only when the file is closed (github.com/notify-rs/notify/issues/240). A
//! report is therefore only a reason to look at a path, and the caller must also scan at intervals.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use notify::event::{CreateKind, ModifyKind, RemoveKind};
use notify::{Config, ErrorKind, Event, EventKind, EventKindMask, RecommendedWatcher, RecursiveMode, Watcher};

use super::bell::Bell;
use crate::lock::Mutex;

/// More pending paths are replaced by the root.
const MAX_PENDING: usize = 16_384;

/// What may have changed at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extent {
    Entry,
    Tree,
}

#[derive(Debug)]
pub struct TreeWatch {
    watcher: RecommendedWatcher,
    pending: Arc<Mutex<Pending>>,
    bell: Arc<Bell>,
}

#[derive(Debug, Default)]
struct Pending {
    paths: BTreeMap<PathBuf, Extent>,
    failure: Option<notify::Error>,
}

impl TreeWatch {
    /// `is_wanted` selects the paths to report, which are relative to `root`.
    pub fn new(root: &Path, is_wanted: fn(&Path) -> bool) -> io::Result<Self> {
        let root = root.canonicalize()?;
        let pending = Arc::new(Mutex::new(Pending::default()));
        let bell = Arc::new(Bell::new()?);
        let on_event = {
            let root = root.clone();
            let pending = Arc::clone(&pending);
            let bell = Arc::clone(&bell);
            move |event: notify::Result<Event>| {
                let mut pending = pending.lock();
                let was_empty = pending.is_empty();
                match event {
                    Ok(event) => pending.add(&event, &root, is_wanted),
                    Err(error) if matches!(error.kind, ErrorKind::MaxFilesWatch) => pending.failure = Some(error),
                    Err(error) => tracing::debug!("cannot watch a directory: {error}"), // the scans cover it
                }
                if was_empty && !pending.is_empty() {
                    bell.ring();
                }
            }
        };
        let config = Config::default().with_follow_symlinks(false).with_event_kinds(EventKindMask::CORE);
        let mut watcher = RecommendedWatcher::new(on_event, config).map_err(io::Error::other)?;
        watcher.watch(&root, RecursiveMode::Recursive).map_err(io::Error::other)?;
        Ok(Self { watcher, pending, bell })
    }

    /// Returns the changes since the last call. Fails if the system has no watch left.
    pub fn take(&self) -> io::Result<BTreeMap<PathBuf, Extent>> {
        self.bell.reset();
        let Pending { paths, failure } = std::mem::take(&mut *self.pending.lock());
        // On Linux, notify's thread reports a new directory before it watches it. It answers this call afterwards.
        self.watcher.watched_paths().map_err(io::Error::other)?;
        failure.map_or(Ok(paths), |error| Err(io::Error::other(error)))
    }
}

/// The descriptor is readable while a change is pending.
impl AsFd for TreeWatch {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.bell.as_fd()
    }
}

impl Pending {
    fn is_empty(&self) -> bool {
        self.paths.is_empty() && self.failure.is_none()
    }

    fn add(&mut self, event: &Event, root: &Path, is_wanted: fn(&Path) -> bool) {
        if event.need_rescan() || self.paths.len() >= MAX_PENDING {
            self.paths = BTreeMap::from([(PathBuf::new(), Extent::Tree)]);
            return;
        }
        let extent = match event.kind {
            EventKind::Create(CreateKind::File)
            | EventKind::Remove(RemoveKind::File)
            | EventKind::Modify(ModifyKind::Data(_) | ModifyKind::Metadata(_)) => Extent::Entry,
            _ => Extent::Tree,
        };
        for path in event.paths.iter().filter_map(|path| path.strip_prefix(root).ok()).filter(|path| is_wanted(path)) {
            let known = self.paths.entry(path.to_owned()).or_insert(extent);
            *known = extent.max(*known);
        }
    }
}

#[cfg(test)]
mod tests {
    use notify::event::{DataChange, Flag, RenameMode};

    use super::*;

    const WRITE: EventKind = EventKind::Modify(ModifyKind::Data(DataChange::Content));

    fn pending_after(events: impl IntoIterator<Item = Event>) -> Vec<(PathBuf, Extent)> {
        let mut pending = Pending::default();
        for event in events {
            pending.add(&event, Path::new("/root"), |path| !path.starts_with("own"));
        }
        pending.paths.into_iter().collect()
    }

    fn at(kind: EventKind, name: &str) -> Event {
        Event::new(kind).add_path(Path::new("/root").join(name))
    }

    #[test]
    fn rename_and_mount_from_fsevents_cover_the_tree() {
        let rename = EventKind::Modify(ModifyKind::Name(RenameMode::Any));
        let mount = EventKind::Create(CreateKind::Other);
        let events = [at(rename, "a"), at(WRITE, "a"), at(mount, "b"), at(WRITE, "c"), at(WRITE, "own/d")];
        assert_eq!(
            pending_after(events),
            [("a".into(), Extent::Tree), ("b".into(), Extent::Tree), ("c".into(), Extent::Entry)]
        );
    }

    #[test]
    fn lost_events_and_floods_cover_the_root() {
        let all = [(PathBuf::new(), Extent::Tree)];
        assert_eq!(pending_after([at(EventKind::Other, "own").set_flag(Flag::Rescan)]), all);
        assert_eq!(pending_after((0..=MAX_PENDING).map(|number| at(WRITE, &number.to_string()))), all);
    }
}
