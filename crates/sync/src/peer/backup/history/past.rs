//! The earlier states of a backup of trees, and the changes between them.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use super::steps::{self, Compared, Depth, Step};
use crate::backup::catalog::{Entry, Root};
use crate::backup::reader::Reader;
use crate::folder::Disk;
use crate::merge::{DeviceId, History, Moment, RelPath};
use crate::peer::backup::kept;
use crate::peer::backup::timeline::Timeline;
use crate::peer::changes::{Change, Item, Items, differences, items_in};
use crate::peer::error::Error;
use crate::peer::home::Home;
use crate::peer::past::{self, Blame, Gap, Versions};
use crate::peer::request::parse_moment;

/// Reads a backup without a lock.
pub struct Past<'a> {
    home: &'a Home,
    reader: Reader<Disk>,
    source: DeviceId,
    timeline: Timeline,
    /// It is read only if an answer reaches back before the conversion.
    old_log: OnceCell<History>,
}

impl<'a> Past<'a> {
    pub fn open(home: &'a Home) -> Result<Self, Error> {
        let reader = Reader::open(home.disk()?).map_err(home.read_error())?;
        let source = home.source()?.and_then(|source| source.parse().ok()).unwrap_or_else(|| home.id());
        let timeline = Timeline::read(home, &reader)?;
        Ok(Self { home, reader, source, timeline, old_log: OnceCell::new() })
    }

    /// Returns an empty log if the backup has none.
    fn old_log(&self) -> Result<&History, Error> {
        if let Some(history) = self.old_log.get() {
            return Ok(history);
        }
        let history = if self.timeline.has_old_log { self.home.read_log(false)? } else { History::new() };
        Ok(self.old_log.get_or_init(|| history))
    }

    /// Returns the tree that `at` selects, or `None` if the old log has that state. The default is the plain copy.
    fn root_at(&self, at: Option<&str>) -> Result<Option<Root>, Error> {
        let Some(at) = at else { return Ok(Some(self.reader.newest_root())) };
        let Timeline { states, old_runs, has_old_log } = &self.timeline;
        let mut starts = states.iter().map(|run| run.report.time).chain(old_runs.iter().copied());
        if !has_old_log
            && let Ok(Moment::At(time)) = parse_moment(&History::new(), at)
            && starts.all(|start| time < start)
            && !states.iter().any(|run| run.id().to_string().starts_with(at))
        {
            return Ok(Some(Root::empty()));
        }
        Ok(self.timeline.at(at)?.map(|run| run.root))
    }

    fn compare(&self, before: Root, after: Root, top: &RelPath, depth: Depth) -> Result<Compared, Error> {
        steps::compare(&self.reader, before, after, top, depth).map_err(self.home.read_error())
    }

    /// Returns what exists at and below `top` as of `at`, which is a time or an id.
    pub fn items(&self, top: &RelPath, at: Option<&str>) -> Result<Items, Error> {
        if let Some(root) = self.root_at(at)? {
            return Ok(self.compare(Root::empty(), root, top, Depth::AllBelow)?.after);
        }
        Ok(items_in(&past::tree_at(self.home, self.old_log()?, at)?, top))
    }

    /// Like [`Self::items`], with the modes that `ls` shows.
    pub fn listing(&self, top: &RelPath, at: Option<&str>) -> Result<Items, Error> {
        let Some(root) = self.root_at(at)? else { return self.items(top, at) };
        let trees = self.reader.trees();
        let mut items = Items::new();
        if let Some(entry) = trees.find(root, top).map_err(self.home.read_error())? {
            let mut add = |path: &RelPath, entry: &Entry| {
                items.insert(path.clone(), Item::with_special_bits(entry));
                Ok(())
            };
            trees.walk(top, &entry, &mut add).map_err(self.home.read_error())?;
        }
        items.remove(&RelPath::root());
        Ok(items)
    }

    /// Returns two states. They may lack the paths at which they are equal.
    pub fn states(&self, from: &str, to: Option<&str>) -> Result<(Items, Items), Error> {
        let root = RelPath::root();
        if let (Some(before), Some(after)) = (self.root_at(Some(from))?, self.root_at(to)?) {
            let Compared { before, after } = self.compare(before, after, &root, Depth::AllBelow)?;
            return Ok((before, after));
        }
        Ok((self.items(&root, Some(from))?, self.items(&root, to)?))
    }

    /// Returns the contents of the states and changes that have been asked for so far.
    pub fn versions(&self) -> Result<Versions<'_>, Error> {
        let old = match self.old_log.get() {
            Some(history) if self.timeline.has_old_log => {
                Some(kept::open(&self.reader.disk, history).map_err(self.home.read_error())?)
            }
            Some(_) | None => None,
        };
        Ok(Versions::of_backup(self.home, &self.reader, old))
    }

    fn change(&self, step: &Step, path: &RelPath, item: Option<&Item>) -> Change {
        Change { id: step.id, time: step.time, device: self.source, path: path.clone(), item: item.cloned() }
    }

    /// Returns the changes at and below `top`, the oldest first. The oldest kept run has saved all its files.
    pub fn changes(&self, top: &RelPath) -> Result<Vec<Change>, Error> {
        let mut changes: Vec<_> = past::changes(self.old_log()?, top).collect();
        for step in steps::all(&self.timeline) {
            let Compared { before, after } = self.compare(step.before, step.after, top, Depth::AllBelow)?;
            let paths: BTreeSet<_> = before.keys().chain(after.keys()).collect();
            changes.extend(paths.into_iter().map(|path| self.change(&step, path, after.get(path))));
        }
        Ok(changes)
    }

    pub fn last_change(&self, path: &RelPath) -> Result<Option<Change>, Error> {
        for step in steps::all(&self.timeline).iter().rev() {
            let Compared { before, after } = self.compare(step.before, step.after, path, Depth::PathOnly)?;
            if !(before.is_empty() && after.is_empty()) {
                return Ok(Some(self.change(step, path, after.get(path))));
            }
        }
        Ok(self.old_log()?.events_of(path).last().map(Change::from))
    }

    /// Returns true if the plain copy has a directory at `path`.
    pub fn is_directory(&self, path: &RelPath) -> Result<bool, Error> {
        let entry = self.reader.trees().find(self.reader.newest_root(), path);
        Ok(entry.map_err(self.home.read_error())?.is_some_and(|entry| entry.listing().is_some()))
    }

    pub fn blame(&self, path: &RelPath) -> Result<Result<Blame, Gap>, Error> {
        let mut versions = Vec::new();
        let mut name = path.clone();
        let mut reaches_first_run = false;
        for step in steps::all(&self.timeline).iter().rev() {
            let Compared { before, after } = self.compare(step.before, step.after, &name, Depth::PathOnly)?;
            let Some(file) = after.get(&name).filter(|item| item.size().is_some()) else { continue };
            versions.push(self.change(step, &name, Some(file)));
            reaches_first_run = step.before == Root::empty();
            if before.is_empty() && !reaches_first_run {
                name = self.earlier_name(step, &name)?.unwrap_or(name);
            }
        }
        let old_versions = past::versions(self.old_log()?, &name);
        // The expired runs may have had some of these lines.
        let has_expired_runs = self.timeline.states.first().is_some_and(|first| !first.is_kept);
        let is_cut = reaches_first_run && old_versions.is_empty() && has_expired_runs;
        versions.extend(old_versions);
        if versions.is_empty() {
            return Err(Error::UnknownPath(path.clone()));
        }
        let mut blame = self.versions()?.blame(versions)?;
        if is_cut && let Ok(blame) = &mut blame {
            blame.cut.get_or_insert((blame.versions.len() - 1, Gap::Expired));
        }
        Ok(blame)
    }

    /// Returns the path that `step` has renamed to `path`.
    fn earlier_name(&self, step: &Step, path: &RelPath) -> Result<Option<RelPath>, Error> {
        let Compared { before, after } = self.compare(step.before, step.after, &RelPath::root(), Depth::AllBelow)?;
        Ok(differences(&before, &after)
            .into_iter()
            .find(|line| line.path == path)
            .and_then(|line| line.source.cloned()))
    }
}
