//! The file `.sync/old-items`, which lists the items that the store had when the backup was converted.
//!
//! The runs of the old format need these items, but have no trees that would show it. So a listed item is never collected, and it expires
//! by being dropped from the list. A line has the item's path below `.sync`, the time since which it is an old version, its size, and its
//! [`Role`].

use std::collections::BTreeMap;
use std::fmt::Write;
use std::io;

use super::catalog::{Ending, Head, Records, read_whole, replace};
use crate::folder::store::{CHUNKS, FILES, MANIFESTS};
use crate::folder::{BackupDisk, FileSystem, is_absent, is_full, reserve};
use crate::merge::{ContentId, RelPath, WallTime};

pub(crate) const FILE: &str = "old-items";
/// Exists from the time at which items are dropped until they have been collected.
pub(crate) const DROPPED: &str = "old-items.dropped";
/// The date of this empty file is that of the newest item that has expired. A date can be written to a full disk.
pub(crate) const EXPIRED: &str = "expired";

/// Names a file of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) kind: &'static str,
    pub(crate) content: ContentId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OldItem {
    pub(crate) since: WallTime,
    pub(crate) bytes: u64,
    pub(crate) role: Role,
}

/// The reason to spare an item. The stronger ones come later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Plain,
    /// The run before the last old run needs it. Only its age removes it, until a new run begins.
    Previous,
    /// The last old run or the last old success needs it. Only a limit of zero removes it, until a new success has a successor.
    Last,
    /// It stands in for a current file. No limit removes it until a new run has ended. It then counts as [`Self::Last`].
    Current,
}

impl Role {
    pub(crate) const ALL: [Self; 4] = [Self::Plain, Self::Previous, Self::Last, Self::Current];

    const fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Previous => "previous",
            Self::Last => "last",
            Self::Current => "current",
        }
    }

    /// Returns what is left of this role after the new runs.
    pub(crate) fn after(self, records: &Records, is_running: bool) -> Self {
        let ended = || records.runs().rev().filter(|(_, run)| run.ending == Ending::Ended);
        let has_ended = ended().next().is_some();
        // Between two runs, the limits spare what they have spared during the last one.
        let has_earlier_success = ended().skip(usize::from(!is_running)).any(|(_, run)| run.report.is_complete);
        match self {
            Self::Current if !has_ended => Self::Current,
            Self::Current | Self::Last if !has_earlier_success => Self::Last,
            Self::Previous if !has_ended && !is_running => Self::Previous,
            Self::Plain | Self::Previous | Self::Last | Self::Current => Self::Plain,
        }
    }
}

#[derive(Clone, Default)]
pub(crate) struct OldItems {
    pub(crate) items: BTreeMap<Key, OldItem>,
}

impl OldItems {
    /// Returns an empty list if the file is missing. Leaves out damaged lines.
    pub(crate) fn read(disk: &impl FileSystem) -> io::Result<Self> {
        let text = match read_whole(disk, &RelPath::private(FILE)) {
            Err(error) if is_absent(&error) => Vec::new(),
            text => text?,
        };
        Ok(Self { items: String::from_utf8_lossy(&text).lines().filter_map(parse).collect() })
    }

    /// Replaces the file atomically and durably.
    pub(crate) fn write(&self, disk: &impl FileSystem) -> io::Result<()> {
        let text = self.text();
        with_reserve(disk, || replace(disk, &RelPath::private(FILE), text.as_bytes()))
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for (Key { kind, content }, OldItem { since, bytes, role }) in &self.items {
            let name = content.to_string();
            writeln!(text, "{kind}/{}/{name} {} {bytes} {}", &name[..1], since.0, role.name())
                .expect("writing to memory succeeds");
        }
        text
    }

    pub(crate) fn contains(&self, kind: &'static str, content: ContentId) -> bool {
        self.items.contains_key(&Key { kind, content })
    }

    /// Returns the items that have no role any more, the oldest first.
    pub(crate) fn unspared(&self, records: &Records, head: &Head) -> Vec<(Key, OldItem)> {
        let has_ended = |role: &Role| role.after(records, head.running.is_some()) == Role::Plain;
        let ended: Vec<_> = Role::ALL.into_iter().filter(has_ended).collect();
        let mut items = Vec::new();
        for (key, item) in &self.items {
            if ended.contains(&item.role) {
                items.push((*key, *item));
            }
        }
        items.sort_by_key(|(_, item)| item.since);
        items
    }

    /// Drops items durably, and notes that the runs that need them have expired.
    pub(crate) fn expire(&mut self, disk: &impl FileSystem, keys: &[Key]) -> io::Result<()> {
        let Some(newest) = keys.iter().filter_map(|key| self.items.get(key)).map(|item| item.since).max() else {
            return Ok(());
        };
        note_expiry(disk, newest)?;
        self.release(disk, keys)
    }

    /// Drops items durably. The next clean-up collects them, unless a tree needs them.
    pub(crate) fn release(&mut self, disk: &impl FileSystem, keys: &[Key]) -> io::Result<()> {
        let mark = RelPath::private(DROPPED);
        if disk.find(&mark)?.is_none() {
            with_reserve(disk, || disk.create(&mark))?;
        }
        let mut rest = self.clone();
        for key in keys {
            rest.items.remove(key);
        }
        match replace(disk, &RelPath::private(FILE), rest.text().as_bytes()) {
            Err(error) if is_full(&error) => rest.strike_out_others(disk)?,
            written => written?,
        }
        *self = rest;
        Ok(())
    }

    /// Makes the lines of all other items invalid. This overwrites the file in place, because a full disk has no room for a second list.
    fn strike_out_others(&self, disk: &impl FileSystem) -> io::Result<()> {
        const BLOCK_BYTES: usize = 4096;
        let path = RelPath::private(FILE);
        let before = read_whole(disk, &path)?;
        let mut after = before.clone();
        for line in after.split_mut(|byte| *byte == b'\n') {
            if parse(&String::from_utf8_lossy(line)).is_some_and(|(key, _)| !self.items.contains_key(&key)) {
                line[0] = b'#';
            }
        }
        let file = disk.open_to_write(&path)?;
        let write = || {
            for (number, (old, new)) in before.chunks(BLOCK_BYTES).zip(after.chunks(BLOCK_BYTES)).enumerate() {
                if old != new {
                    disk.write_at(&file, new, (number * BLOCK_BYTES) as u64)?;
                }
            }
            disk.sync(&file)
        };
        match with_reserve(disk, write) {
            // A file system that copies on write may lack room even for this. A line whose item is gone does no harm.
            Err(error) if is_full(&error) => Ok(()),
            written => written,
        }
    }
}

fn parse(line: &str) -> Option<(Key, OldItem)> {
    let mut fields = line.split(' ');
    let (kind, name) = fields.next()?.split_once('/')?;
    let kind = [CHUNKS, FILES, MANIFESTS].into_iter().find(|known| *known == kind)?;
    let content = name.split_once('/')?.1.parse().ok()?;
    let since = WallTime(fields.next()?.parse().ok()?);
    let bytes = fields.next()?.parse().ok()?;
    let role = fields.next()?;
    let role = Role::ALL.into_iter().find(|known| known.name() == role)?;
    Some((Key { kind, content }, OldItem { since, bytes, role }))
}

/// Repeats `write` on a full disk, for as long as the reserve can give space.
fn with_reserve<T>(disk: &impl FileSystem, write: impl Fn() -> io::Result<T>) -> io::Result<T> {
    loop {
        match write() {
            Err(error) if is_full(&error) && reserve::release(disk) => {}
            written => return written,
        }
    }
}

/// Call this before the items up to the time `newest` are removed, so that `verify` does not miss them.
pub(crate) fn note_expiry(disk: &impl FileSystem, newest: WallTime) -> io::Result<()> {
    let path = RelPath::private(EXPIRED);
    // Without the file, each missing version counts as expired.
    if disk.find(&path)?.is_some_and(|stat| stat.mtime < newest) {
        disk.set_mtime(&path, newest)?;
        disk.sync(&disk.open(&path)?)?;
    }
    Ok(())
}

/// Call this before the tree of the conversion loses contents. Any old run can depend on them.
pub(crate) fn note_loss(disk: &impl BackupDisk) -> io::Result<()> {
    // The clock may have gone back since the last old run, which has dated the index.
    let last_run = disk.find(&RelPath::private("index"))?.map(|index| index.ctime);
    note_expiry(disk, disk.now().max(last_run.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::folder::Disk;
    use crate::sim::disk::{Quirks, SimDisk};

    #[test]
    fn damaged_line_costs_only_its_item() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join(".sync")).unwrap();
        let disk = Disk::open(dir.path()).unwrap();
        let mut list = OldItems::default();
        for (number, role) in (0..).zip(Role::ALL) {
            let key = Key { kind: FILES, content: ContentId([number; 32]) };
            list.items.insert(key, OldItem { since: WallTime(-i64::from(number)), bytes: 7, role });
        }
        list.write(&disk).unwrap();
        assert_eq!(OldItems::read(&disk).unwrap().items, list.items);

        disk.write_at(&disk.open_to_write(&RelPath::private(FILE)).unwrap(), b"\xff", 20).unwrap();
        list.items.pop_first();
        assert_eq!(OldItems::read(&disk).unwrap().items, list.items);
    }

    #[test]
    fn items_are_dropped_without_room_for_a_second_list() {
        let disk = SimDisk::new(Quirks::default());
        let _ = disk.make_directory(&RelPath::private(FILE).parent().unwrap(), 0o700);
        let item = OldItem { since: WallTime(1), bytes: 7, role: Role::Plain };
        let keys: Vec<_> = (0..200).map(|number| Key { kind: CHUNKS, content: ContentId([number; 32]) }).collect();
        let mut list = OldItems { items: keys.iter().map(|key| (*key, item)).collect() };
        list.write(&disk).unwrap();
        disk.set_space(5000);
        list.expire(&disk, &keys[50..100]).unwrap();
        assert_eq!(list.items.len(), 150);
        assert_eq!(OldItems::read(&disk).unwrap().items, list.items);
    }
}
