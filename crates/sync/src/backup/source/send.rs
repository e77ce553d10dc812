//! Sends the changes of one plan on all lanes, except for the deletions.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use netbelt_os::lock::Mutex;
use rustix::fs::FileType;

use super::blocks::{Block, Blocks};
use super::compare::{FirstName, Plan, Work, is_in_the_way, join};
use super::doubts::Doubts;
use super::item::{self, Fingerprint, Item, Stamp, is_settled};
use super::progress::Progress;
use super::upload::{Failure, Upload, Version, link_key};
use super::view::View;
use crate::backup::catalog::encoding::Input;
use crate::backup::catalog::{Body, Entry, Place, Special, pair_up};
use crate::backup::destination::{Destination, Lane, Refusal};
use crate::backup::tasks::{self};
use crate::folder::attributes::{Attributes, Id};
use crate::folder::{BackupDisk, is_absent, is_in_repository};
use crate::merge::{ContentId, RelPath, WallTime};

/// A directory with more to read than this is shared among the lanes.
const SLICE_FILES: usize = 512;
const SLICE_BYTES: u64 = 8 << 20;

pub(super) struct Round<'a, D: BackupDisk> {
    pub(super) blocks: &'a Blocks<D>,
    pub(super) view: &'a View,
    pub(super) plan: &'a Plan,
    pub(super) progress: &'a Progress<'a>,
    pub(super) doubts: &'a Doubts,
    pub(super) partial: &'a BTreeSet<RelPath>,
    /// The paths to send without a shortcut, and those that have failed in this run.
    pub(super) whole: &'a BTreeSet<RelPath>,
    pub(super) skipped: &'a BTreeMap<RelPath, String>,
    /// Set in all rounds but the first.
    pub(super) budget: Option<&'a Budget>,
}

/// Limits the files that were written during the run. Beside a writer that outruns the link, each round would last longer otherwise.
pub(super) struct Budget {
    pub(super) began: WallTime,
    pub(super) bytes: AtomicI64,
}

/// The results of a round.
#[derive(Default)]
pub(super) struct Sent {
    pub(super) directories: Vec<Finished>,
    /// The identities in doubt that the backup has again.
    pub(super) found: Vec<u64>,
    /// The files that have left their path between the listing and the read.
    pub(super) vanished: Vec<Vanished>,
    /// The identities of the files that were written during the run.
    pub(super) later: Vec<u64>,
    pub(super) skipped: Vec<(RelPath, String)>,
    /// The paths whose extended attributes cannot be read, each with the reason.
    pub(super) unread: Vec<(RelPath, String)>,
    /// The contents of donors that the source still has.
    pub(super) moved: HashSet<ContentId>,
    pub(super) owners: BTreeSet<Id>,
    pub(super) refusals: Vec<Refusal>,
}

pub(super) struct Vanished {
    pub(super) identity: u64,
    pub(super) path: RelPath,
    /// True if another file has taken the name.
    pub(super) is_replaced: bool,
}

/// A directory whose items have their entries.
pub(super) struct Finished {
    pub(super) path: RelPath,
    pub(super) items: Block,
    pub(super) fingerprint: Fingerprint,
    /// Set if the directory has no subdirectories, and all its files are read.
    pub(super) body: Option<Body>,
}

struct Worker<'a> {
    lane: Box<dyn Lane + 'a>,
    buffer: Vec<u8>,
    sent: Sent,
}

enum Task<'a> {
    Directories(&'a [(RelPath, bool)]),
    Directory(&'a Work),
    Slice(Slice<'a>),
}

/// Some changed items of a directory, each with its position and with the backup's entry.
struct Slice<'a> {
    directory: Arc<Loaded<'a>>,
    changed: Vec<(usize, Option<Entry>)>,
}

/// The slice that ends last stores the items.
struct Loaded<'a> {
    path: &'a RelPath,
    items: Mutex<Vec<Item>>,
}

/// The files with several names that the backup has under their first name, by identity.
type Linked = BTreeMap<u64, Version>;

impl<'a, D: BackupDisk> Round<'a, D> {
    /// Adds the results to `sent`, even after an error.
    pub(super) fn run(&self, disk: &D, destination: &dyn Destination, sent: &mut Sent) -> io::Result<()> {
        // The further names of a file adopt its first one, which must therefore be in the head.
        let linked = Mutex::new(Linked::new());
        let firsts = Vec::from_iter(self.plan.linked.values());
        self.on_lanes(disk, destination, firsts, sent, |disk, worker, FirstName { path, item, old }, _| {
            let mut item = item.clone();
            if let Some(version) = self.store(disk, worker, path, &mut item, old.as_ref())? {
                linked.lock().insert(version.stamp.identity, version);
            }
            Ok(())
        })?;
        let linked = std::mem::take(&mut *linked.lock());

        let mut tasks: Vec<_> = self.plan.work.iter().rev().map(Task::Directory).collect();
        tasks.extend(self.plan.directories.chunks(SLICE_FILES).rev().map(Task::Directories));
        self.on_lanes(disk, destination, tasks, sent, |disk, worker, task, next| match task {
            Task::Directories(directories) => self.put_directories(worker, directories),
            Task::Directory(work) => self.split(disk, work, next),
            Task::Slice(slice) => self.send_slice(disk, worker, slice, &linked),
        })
    }

    /// Runs the tasks, and commits their changes.
    fn on_lanes<T: Send>(
        &self,
        disk: &D,
        destination: &dyn Destination,
        tasks: Vec<T>,
        sent: &mut Sent,
        work: impl Fn(&D, &mut Worker<'_>, T, &mut Vec<T>) -> io::Result<()> + Sync,
    ) -> io::Result<()> {
        if tasks.is_empty() {
            return Ok(());
        }
        let new_worker = |lane| Worker { lane, buffer: Vec::new(), sent: Sent::default() };
        let mut workers: Vec<_> = destination.lanes()?.into_iter().map(new_worker).collect();
        let mut result = tasks::run(disk, &mut workers, tasks, work);
        for worker in workers {
            result = result.and_then(|()| worker.lane.close());
            sent.merge(worker.sent);
        }
        result?;
        sent.refusals.extend(destination.commit()?);
        Ok(())
    }

    fn put_directories(&self, worker: &mut Worker<'_>, directories: &[(RelPath, bool)]) -> io::Result<()> {
        for (path, is_material) in directories.iter().filter(|(path, _)| !self.skipped.contains_key(path)) {
            let entry = &self.view.nodes[path].entry;
            worker.sent.note_owners(entry);
            worker.lane.put(path, entry)?;
            if *is_material && !path.is_root() {
                self.progress.sent(path, Some(0));
            }
        }
        Ok(())
    }

    fn split(&self, disk: &D, work: &'a Work, next: &mut Vec<Task<'a>>) -> io::Result<()> {
        let items = self.blocks.items(disk, &self.view.nodes[&work.path].items)?;
        let bytes = self.blocks.read(disk, &work.old)?;
        let mut input = Input(&bytes);
        let mut old = Vec::new();
        while !input.is_empty() {
            old.push(Entry::decode(&mut input)?);
        }
        let mut slices = vec![Vec::new()];
        let mut slice_bytes = 0;
        for (item, old) in pair_up(items.iter().enumerate(), old, |(_, item), old| item.name.cmp(&old.name)) {
            let Some((position, item)) = item else { continue };
            if (item.entry.is_some() && item.entry == old) || old.as_ref().is_some_and(is_in_the_way) {
                continue;
            }
            if slice_bytes >= SLICE_BYTES || slices.last().is_some_and(|slice| slice.len() == SLICE_FILES) {
                slices.push(Vec::new());
                slice_bytes = 0;
            }
            slice_bytes = slice_bytes.saturating_add(item.stamp.size);
            slices.last_mut().expect("there is a slice").push((position, old));
        }
        let directory = Arc::new(Loaded { path: &work.path, items: Mutex::new(items) });
        // `repeat_n` moves the original into the last slice, so that only slices refer to the directory.
        let directories = std::iter::repeat_n(directory, slices.len());
        next.extend(
            slices
                .into_iter()
                .rev()
                .zip(directories)
                .map(|(changed, directory)| Task::Slice(Slice { directory, changed })),
        );
        Ok(())
    }

    fn send_slice(&self, disk: &D, worker: &mut Worker<'_>, slice: Slice<'_>, linked: &Linked) -> io::Result<()> {
        let Slice { directory, changed } = slice;
        for (position, old) in changed {
            let mut item = directory.items.lock()[position].clone();
            let path = join(directory.path, &item.name)?;
            let first = self.plan.linked.get(&item.stamp.identity);
            match linked.get(&item.stamp.identity).zip(first) {
                // A renamed or removed name changes the ctime of the others.
                Some((version, first))
                    if first.item.stamp == item.stamp && self.is_further_name(&path, &first.path) =>
                {
                    let entry = Entry { name: item.name.clone(), ..version.entry.clone() };
                    if path != first.path {
                        if old.as_ref() != Some(&entry) {
                            worker.lane.adopt(&path, &entry, &first.path)?;
                            self.progress.sent(&path, entry.size());
                        }
                        self.progress.advance(1, item.stamp.size);
                    }
                    item = Item { stamp: version.stamp, entry: Some(entry), is_racy: version.is_racy, ..item };
                }
                // Its failure is already noted.
                None if first.is_some_and(|first| first.path == path) => {}
                Some(_) | None => drop(self.store(disk, worker, &path, &mut item, old.as_ref())?),
            }
            directory.items.lock()[position] = item;
        }
        if let Some(Loaded { path, items }) = Arc::into_inner(directory) {
            let items = items.into_inner();
            let node = &self.view.nodes[path];
            worker.sent.directories.push(Finished {
                path: path.clone(),
                items: self.blocks.add(disk, &item::encode(&items)),
                fingerprint: item::fingerprint(&items),
                body: if node.subdirectories.is_empty() { self.view.body(node, &items) } else { None },
            });
        }
        Ok(())
    }

    fn is_further_name(&self, path: &RelPath, first: &RelPath) -> bool {
        let is_plain = !self.whole.contains(path) && !self.skipped.contains_key(path);
        path == first || (is_plain && self.link_salt(path) == self.link_salt(first))
    }

    /// Identities repeat on each file system, and a snapshot has another device number. So the path of the mount point tells them apart.
    fn link_salt(&self, path: &RelPath) -> u64 {
        let is_mounted = |at: &RelPath| {
            self.view.nodes.get(at).is_some_and(|it| matches!(it.place, Place::Mounted(_) | Place::InMemory))
        };
        let hash = path.ancestors().find(is_mounted).map(|at| item::short_hash(at.as_bytes()));
        hash.map_or(0, |hash| u128::from_le_bytes(hash) as u64)
    }

    /// Reads and sends one item, and updates it. Returns `None` if the backup keeps what it has at this path.
    fn store(
        &self,
        disk: &D,
        worker: &mut Worker<'_>,
        path: &RelPath,
        item: &mut Item,
        old: Option<&Entry>,
    ) -> io::Result<Option<Version>> {
        let listed = item.stamp;
        let is_in_doubt = self.doubts.has(listed.identity);
        let is_later = !is_in_doubt && self.budget.is_some_and(|budget| !is_settled(listed.ctime.0, budget.began));
        if is_later && old.is_none() {
            worker.sent.later.push(listed.identity);
        }
        if self.skipped.contains_key(path) || (is_later && !self.is_affordable(path, listed.size)) {
            self.progress.advance(listed.is_file.into(), if listed.is_file { listed.size } else { 0 });
            return Ok(None);
        }
        let link_salt = if listed.links > 1 { self.link_salt(path) } else { 0 };
        let stored = if listed.is_file {
            self.store_file(disk, worker, path, item, old, link_salt)
        } else {
            store_other(disk, &mut *worker.lane, path, old, link_salt)
        };
        let sent = &mut worker.sent;
        let version = match stored {
            Ok(version) => version,
            Err(Failure::Destination(error)) => return Err(error),
            Err(Failure::Source(error)) => {
                item.entry = None;
                // The second kind means that the name has an entry of another type now.
                if is_absent(&error) || error.kind() == io::ErrorKind::InvalidInput {
                    sent.vanished.push(Vanished { identity: listed.identity, path: path.clone(), is_replaced: false });
                } else {
                    sent.skipped.push((path.clone(), error.to_string()));
                    sent.found.extend(is_in_doubt.then_some(listed.identity));
                }
                return Ok(None);
            }
        };
        if version.stamp.identity != listed.identity {
            sent.vanished.push(Vanished { identity: listed.identity, path: path.clone(), is_replaced: true });
        }
        if self.doubts.has(version.stamp.identity) {
            sent.found.push(version.stamp.identity);
        }
        sent.moved.extend(version.entry.content().filter(|content| self.plan.donors.paths.contains_key(content)));
        sent.unread.extend(version.unread.clone().map(|why| (path.clone(), why)));
        sent.note_owners(&version.entry);
        if old != Some(&version.entry) {
            self.progress.sent(path, Some(version.entry.size().unwrap_or(0)));
        }
        item.stamp = version.stamp;
        item.entry = Some(version.entry.clone());
        item.is_racy = version.is_racy;
        Ok(Some(version))
    }

    fn is_affordable(&self, path: &RelPath, size: u64) -> bool {
        // `git gc` moves objects that were never sent into a new pack.
        is_in_repository(path.as_bytes())
            || self.whole.contains(path)
            || self.budget.is_none_or(|budget| budget.bytes.fetch_sub(size.cast_signed(), Ordering::Relaxed) > 0)
    }

    fn store_file(
        &self,
        disk: &D,
        worker: &mut Worker<'_>,
        path: &RelPath,
        item: &Item,
        old: Option<&Entry>,
        link_salt: u64,
    ) -> Result<Version, Failure> {
        let sends_all = self.whole.contains(path);
        // A file of a renamed directory is known, and need not be read.
        if let Some(entry) = item.entry.as_ref().filter(|entry| entry.link == link_key(&item.stamp, link_salt))
            && let Some(from) = entry.content().and_then(|content| self.plan.donors.paths.get(&content))
            && !sends_all
            && !item.is_racy
        {
            worker.lane.adopt(path, entry, from).map_err(Failure::Destination)?;
            self.progress.advance(1, item.stamp.size);
            return Ok(Version { stamp: item.stamp, entry: entry.clone(), is_racy: false, unread: None });
        }
        let left = std::cell::Cell::new(item.stamp.size);
        let on_bytes = |bytes: u64| {
            let bytes = bytes.min(left.get());
            left.set(left.get() - bytes);
            self.progress.advance(0, bytes);
        };
        let mut upload = Upload {
            disk,
            lane: &mut *worker.lane,
            buffer: &mut worker.buffer,
            path,
            link_salt,
            old,
            donors: &self.plan.donors,
            is_resumed: self.partial.contains(path),
            sends_all,
            on_bytes: &on_bytes,
        };
        let version = upload.run();
        self.progress.advance(1, left.get());
        version
    }
}

/// Stores a link or a special file.
fn store_other(
    disk: &impl BackupDisk,
    lane: &mut dyn Lane,
    path: &RelPath,
    old: Option<&Entry>,
    link_salt: u64,
) -> Result<Version, Failure> {
    let now = disk.now();
    let status = disk.status(path)?;
    let (major, minor) = status.numbers;
    let body = match status.kind {
        FileType::Symlink => Body::Symlink { target: disk.read_link(path)? },
        FileType::Fifo => Body::Special(Special::Fifo),
        FileType::CharacterDevice => Body::Special(Special::CharacterDevice { major, minor }),
        FileType::BlockDevice => Body::Special(Special::BlockDevice { major, minor }),
        FileType::RegularFile | FileType::Directory | FileType::Socket | FileType::Unknown => {
            return Err(io::Error::from(io::ErrorKind::InvalidInput).into());
        }
    };
    let (attributes, unread) = match disk.attributes_at(path, &status) {
        Ok(attributes) => (attributes, None),
        Err(error) if is_absent(&error) => return Err(error.into()),
        Err(error) => (Attributes::unread(&status), Some(error.to_string())),
    };
    let stamp = Stamp::of(&status);
    let entry = Entry {
        name: path.name().into(),
        mode: status.mode & 0o777,
        mtime: stamp.mtime,
        attributes: Some(Attributes { lacking: 0, ..attributes }),
        link: link_key(&stamp, link_salt),
        body,
    };
    if old != Some(&entry) {
        lane.put(path, &entry).map_err(Failure::Destination)?;
    }
    Ok(Version { stamp, entry, is_racy: unread.is_some() || !is_settled(status.ctime, now), unread })
}

impl Sent {
    fn merge(&mut self, mut other: Self) {
        self.directories.append(&mut other.directories);
        self.found.append(&mut other.found);
        self.vanished.append(&mut other.vanished);
        self.later.append(&mut other.later);
        self.skipped.append(&mut other.skipped);
        self.unread.append(&mut other.unread);
        self.moved.extend(other.moved);
        self.owners.append(&mut other.owners);
    }

    fn note_owners(&mut self, entry: &Entry) {
        self.owners.extend(entry.attributes.iter().flat_map(Attributes::ids));
    }
}
