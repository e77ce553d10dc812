//! What the disk has, as it was seen last: so that only what has changed is read again, and a change is known from what was installed.
//!
//! It is kept in a file of its own, to which every change of it is appended a little later; after a while the file is written anew. A life that
//! ends in the middle leaves the last changes out. So the file names the paths where the disk is to follow the tree [before that
//! happens](Index::begin): what the next life finds there may be no change of the user's. It also names each file [that is about to get its
//! place](Index::begin_placement), because the user may replace that file before the index has it. And it says how much of the log it knows:
//! what was told after that was on the disk.

mod record;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Bound;

use bytes::{Buf, Bytes, BytesMut};

use crate::folder::FileSystem;
use crate::merge::{ContentId, Disk, EventId, History, OnDisk, RelPath};
pub(super) use record::{Known, Placement, Stamp};
use record::{Origin, Record, next_frame, put_frame, put_origin, put_placement, put_record, put_state, take_record};

/// A frame is written when so many bytes have come together, or when there is time.
const FRAME: usize = 1 << 20;
/// The file is written anew when it is this many times as long as it has to be.
const LOOSE: u64 = 3;
/// The number of replaced and deleted files whose origin the index keeps. For older files, the engine finds the event by the content.
const MOST_ORIGINS: usize = 10_000;
/// What begins the file: its format.
const MAGIC: &[u8; 8] = b"nbindex1";
/// What ends it, after a life that ended in order.
const END: &[u8] = b"end";

/// All that is on the disk.
pub(super) struct Index<F: FileSystem> {
    paths: BTreeMap<RelPath, Known>,
    contents: BTreeSet<(ContentId, RelPath)>,
    /// Contents that a path had until it was changed or removed.
    replaced: Vec<ContentId>,
    /// A file may have several names.
    inodes: BTreeSet<(u64, RelPath)>,
    /// The latest files that the engine replaced or deleted, from the oldest to the newest.
    origins: VecDeque<Origin>,
    /// Files of which git makes a single one now and then, by itself.
    packed: usize,
    /// Grows with every change.
    version: u64,
    file: F::File,
    len: u64,
    /// What is not in the file yet.
    news: BytesMut,
    /// Whether the last life ended in order.
    pub(super) was_closed: bool,
    /// Where the last life had begun to change the disk, and nobody knows how that ended.
    pub(super) begun: BTreeSet<RelPath>,
    /// Files that the last life put in their places, but did not record as known there.
    pub(super) placed: BTreeMap<RelPath, Known>,
    /// Where the frame of the last placement begins in the file.
    placement_at: u64,
    /// How many events of the log it had noted. None: the file did not say.
    pub(super) noted: Option<u64>,
    /// What the file says about how much of the log is noted is not true now.
    is_wrong: bool,
    /// The inode of the log, and the one that the file names. The file keeps the old one until everything has been looked at.
    home: u64,
    old_home: Option<u64>,
    /// The device of the log. A sync of the file system does not include other devices.
    device: u64,
}

impl<F: FileSystem> Disk for Index<F> {
    fn at(&self, path: &RelPath) -> Option<&OnDisk> {
        self.paths.get(path).map(|known| &known.is)
    }

    fn below(&self, directory: &RelPath) -> Vec<RelPath> {
        self.range(directory).map(|(path, _)| path.clone()).collect()
    }
}

impl<F: FileSystem> Index<F> {
    /// Reads it. What is damaged is forgotten, and read from the disk again.
    ///
    /// # Errors
    /// Those of the disk.
    pub(super) fn open(disk: &F) -> io::Result<Self> {
        let path = file();
        let (file, bytes) = match disk.find(&path)? {
            None => (disk.create(&path)?, Bytes::new()),
            Some(stat) => {
                let file = disk.open_to_write(&path)?;
                let mut bytes = vec![0; usize::try_from(stat.size).map_err(io::Error::other)?];
                let read = disk.read_at(&file, &mut bytes, 0)?;
                bytes.truncate(read);
                (file, Bytes::from(bytes))
            }
        };
        let mut index = Self {
            paths: BTreeMap::new(),
            contents: BTreeSet::new(),
            replaced: Vec::new(),
            inodes: BTreeSet::new(),
            origins: VecDeque::new(),
            packed: 0,
            version: 0,
            file,
            len: 0,
            news: BytesMut::new(),
            was_closed: false,
            begun: BTreeSet::new(),
            placed: BTreeMap::new(),
            placement_at: 0,
            noted: None,
            is_wrong: false,
            home: disk.stat(&RelPath::private("events.jsonl"))?.inode,
            old_home: None,
            device: disk.stat(&RelPath::private("events.jsonl"))?.device,
        };
        let (mut paths, mut placements) = (BTreeMap::new(), BTreeMap::new());
        let last_frame = index.read(bytes, &mut paths, &mut placements);
        index.fill(paths);
        for (path, placement) in placements {
            if placement.is_done(disk)? {
                index.placed.insert(path, placement.known);
            } else if index.placement_at == last_frame {
                index.len = last_frame; // otherwise the next start would take this placement for done
            }
        }
        if index.len == 0 {
            disk.set_len(&index.file, 0)?;
            disk.write_at(&index.file, MAGIC, 0)?;
            index.len = MAGIC.len() as u64;
        }
        // Whatever happens to this life, the file does not say any more that one has ended in order.
        disk.set_len(&index.file, index.len)?;
        disk.sync(&index.file)?;
        Ok(index)
    }

    /// Returns the offset of the last frame.
    fn read(
        &mut self,
        mut bytes: Bytes,
        paths: &mut BTreeMap<RelPath, Known>,
        placements: &mut BTreeMap<RelPath, Placement>,
    ) -> u64 {
        if !bytes.starts_with(MAGIC) {
            return 0;
        }
        bytes.advance(MAGIC.len());
        self.len = MAGIC.len() as u64;
        let mut last_frame = self.len;
        while let Some(frame) = next_frame(&mut bytes) {
            self.was_closed = frame == END;
            if self.was_closed {
                break; // and it is written over by what comes next
            }
            last_frame = self.len;
            self.len += 8 + frame.len() as u64;
            let mut rest = frame;
            while rest.has_remaining() {
                let Ok((path, record)) = take_record(&mut rest) else { return last_frame };
                match record {
                    Record::Noted(events) => self.noted = Some(events),
                    Record::Home(inode) => self.old_home = Some(inode),
                    Record::Origin(inode, event) => self.push_origin(Origin { inode, event, path }),
                    Record::There(known) => {
                        self.begun.remove(&path);
                        placements.remove(&path);
                        paths.insert(path, known);
                    }
                    Record::Gone => {
                        self.begun.remove(&path);
                        placements.remove(&path);
                        paths.remove(&path);
                    }
                    Record::Begun => drop(self.begun.insert(path)),
                    Record::Placement(placement) => {
                        self.placement_at = last_frame;
                        placements.insert(path, placement);
                    }
                }
            }
        }
        last_frame
    }

    /// Takes what the file said. The paths move, or all of the file would stay in memory.
    fn fill(&mut self, paths: BTreeMap<RelPath, Known>) {
        let mut pool = BytesMut::new();
        self.paths = paths.into_iter().map(|(path, known)| (path.copied_to(&mut pool), known)).collect();
        self.origins.iter_mut().for_each(|origin| origin.path = origin.path.copied_to(&mut pool));
        self.contents = self.paths.iter().filter_map(|(path, known)| Some((known.content()?, path.clone()))).collect();
        self.inodes = self.paths.iter().filter_map(|(path, known)| Some((known.stamp?.inode, path.clone()))).collect();
        self.packed = self.contents.iter().filter(|(_, path)| git_of(path).is_some()).count();
    }

    /// Nothing proves any more that the disk still has these files.
    pub(super) fn doubt_all(&mut self) {
        self.paths.values_mut().for_each(|known| known.is_unsure = true);
    }

    /// Returns true if the directory was restored from a backup, or copied, since the index was written. Files that are missing then were not
    /// deleted by the user.
    pub(super) fn was_copied(&self) -> bool {
        self.old_home.is_some_and(|inode| inode != self.home)
    }

    /// Returns true if an older version has written the index, which did not record whether the directory was copied.
    pub(super) const fn has_no_home(&self) -> bool {
        self.old_home.is_none()
    }

    pub(super) fn get(&self, path: &RelPath) -> Option<&Known> {
        self.paths.get(path)
    }

    /// All that is below a directory, at any depth.
    pub(super) fn range(&self, directory: &RelPath) -> impl Iterator<Item = (&RelPath, &Known)> {
        let after = self.paths.range((Bound::Excluded(directory), Bound::Unbounded));
        after.take_while(|(path, _)| path.is_below(directory))
    }

    /// How many regular files there are.
    pub(super) fn files(&self) -> usize {
        self.contents.len()
    }

    /// How many of them are the user's matter: git packs its objects without being asked.
    pub(super) fn files_that_count(&self) -> usize {
        self.files() - self.packed
    }

    /// How many paths there are.
    pub(super) fn len(&self) -> usize {
        self.paths.len()
    }

    /// A file that has this content.
    pub(super) fn with_content(&self, content: ContentId) -> impl Iterator<Item = &RelPath> {
        let from = (content, RelPath::root());
        self.contents.range(from..).take_while(move |(other, _)| *other == content).map(|(_, path)| path)
    }

    /// Where this file was seen last, under each of its names.
    pub(super) fn with_inode(&self, inode: u64) -> impl Iterator<Item = &RelPath> {
        let from = (inode, RelPath::root());
        self.inodes.range(from..).take_while(move |(other, _)| *other == inode).map(|(_, path)| path)
    }

    /// Records that the engine has replaced or deleted the file `was` at this path.
    pub(super) fn record_origin(&mut self, history: &History, path: &RelPath, was: &Known) {
        // The base may also contain a deletion that lost a conflict.
        let has_content = |event: &&EventId| {
            history.get(event).and_then(|event| event.change.entry).is_some_and(|entry| entry.is_alike(&was.is.entry))
        };
        if let (Some(stamp), Some(_), Some(event)) = (was.stamp, was.content(), was.is.base.iter().find(has_content)) {
            let origin = Origin { inode: stamp.inode, event: *event, path: path.clone() };
            put_origin(&mut self.news, &origin);
            self.push_origin(origin);
        }
    }

    fn push_origin(&mut self, origin: Origin) {
        if self.origins.len() == MOST_ORIGINS {
            self.origins.pop_front();
        }
        self.origins.push_back(origin);
    }

    /// Returns the origin of the replaced or deleted file with this inode.
    pub(super) fn origin(&self, inode: u64) -> Option<&Origin> {
        self.origins.iter().rev().find(|origin| origin.inode == inode)
    }

    /// Returns the contents that a path had until it was changed or removed, since the last call. Another path may still have them.
    pub(super) fn take_replaced(&mut self) -> Vec<ContentId> {
        std::mem::take(&mut self.replaced)
    }

    /// Adds those of these contents that no path has.
    pub(super) fn add_replaced(&mut self, contents: &BTreeSet<ContentId>) {
        let is_replaced = |content: &ContentId| self.with_content(*content).next().is_none();
        let replaced: Vec<_> = contents.iter().copied().filter(is_replaced).collect();
        self.replaced.extend(replaced);
    }

    /// Another one whenever something has changed.
    pub(super) const fn version(&self) -> u64 {
        self.version
    }

    pub(super) fn put(&mut self, path: RelPath, known: Known) {
        put_record(&mut self.news, &path, Some(&known));
        self.begun.remove(&path);
        self.forget(&path);
        self.version += 1;
        if let Some(content) = known.content() {
            self.packed += usize::from(git_of(&path).is_some());
            self.contents.insert((content, path.clone()));
        }
        if let Some(stamp) = known.stamp {
            self.inodes.insert((stamp.inode, path.clone()));
        }
        self.paths.insert(path, known);
    }

    pub(super) fn remove(&mut self, path: &RelPath) -> Option<Known> {
        let known = self.forget(path)?;
        put_record(&mut self.news, path, None);
        Some(known)
    }

    fn forget(&mut self, path: &RelPath) -> Option<Known> {
        let known = self.paths.remove(path)?;
        self.version += 1;
        if let Some(content) = known.content() {
            self.packed -= usize::from(git_of(path).is_some());
            self.contents.remove(&(content, path.clone()));
            self.replaced.push(content);
        }
        if let Some(stamp) = known.stamp {
            self.inodes.remove(&(stamp.inode, path.clone()));
        }
        Some(known)
    }

    /// Records that the files are durable. Returns false if the index must be saved before the next call continues with the remaining files.
    /// Otherwise, the records of all files would be in memory at once.
    pub(super) fn settle_some(&mut self) -> bool {
        let limit = self.news.len() + FRAME;
        let is_elsewhere = |known: &Known| known.stamp.is_some_and(|stamp| stamp.device != self.device);
        for (path, known) in self.paths.iter_mut().filter(|(_, known)| known.is_unsure && !is_elsewhere(known)) {
            known.is_unsure = false;
            put_record(&mut self.news, path, Some(known));
            self.begun.remove(path);
            self.version += 1;
            if self.news.len() > limit {
                return false;
            }
        }
        true
    }

    /// Whether there is something to write.
    pub(super) fn has_news(&self) -> bool {
        self.is_wrong || !self.news.is_empty()
    }

    /// The disk is about to follow the tree at these paths: the file says so first.
    ///
    /// # Errors
    /// Those of the disk. Then nothing is to change there.
    pub(super) fn begin(&mut self, disk: &F, noted: Option<usize>, paths: &BTreeSet<RelPath>) -> io::Result<()> {
        self.begun.extend(paths.iter().cloned());
        let written = self.append(disk, noted, false);
        self.begun.retain(|path| !paths.contains(path));
        written?;
        // It may not come to that. Then this still holds.
        paths.iter().for_each(|path| put_record(&mut self.news, path, self.paths.get(path)));
        Ok(())
    }

    /// Records in the file that something is about to get its place. If this life is killed right after that, the next one knows what the user
    /// has seen there. Results of earlier steps are not written here, because they would end what [`Self::begin`] has written.
    ///
    /// # Errors
    /// Those of the disk. Then nothing is to change there.
    pub(super) fn begin_placement(&mut self, disk: &F, path: &RelPath, placement: &Placement) -> io::Result<()> {
        let (mut record, mut frame) = (BytesMut::new(), BytesMut::new());
        put_placement(&mut record, path, placement);
        put_frame(&mut frame, &record);
        disk.write_at(&self.file, &frame, self.len)?;
        self.placement_at = self.len;
        self.len += frame.len() as u64;
        Ok(())
    }

    /// It did not get its place. This has to be called before its temporary name is free: else the next life would take it for done.
    ///
    /// # Errors
    /// Those of the disk.
    pub(super) fn cancel_placement(&mut self, disk: &F) -> io::Result<()> {
        disk.set_len(&self.file, self.placement_at)?;
        self.len = self.placement_at;
        Ok(())
    }

    /// The last life has taken it away, and nobody knows what is there now.
    pub(super) fn take_away(&mut self, path: &RelPath) {
        self.remove(path);
        self.begun.insert(path.clone());
    }

    /// All has been looked at: nothing is left of what the last life had begun.
    pub(super) fn end_recovery(&mut self) {
        self.old_home = Some(self.home);
        for path in std::mem::take(&mut self.begun) {
            put_record(&mut self.news, &path, self.paths.get(&path));
        }
        self.is_wrong = true;
    }

    /// Writes what is new. All that the first `noted` events of the log say has been noted; None: nobody knows. With `ends` the life ends here, in
    /// order.
    ///
    /// # Errors
    /// Those of the disk. Then it is tried again the next time.
    pub(super) fn save(&mut self, disk: &F, noted: Option<usize>, ends: bool) -> io::Result<()> {
        let needed = (self.paths.len() + self.origins.len()) as u64 * 200;
        if self.len > LOOSE * (needed + FRAME as u64) {
            return self.rewrite(disk, noted, ends);
        }
        self.append(disk, noted, ends)
    }

    fn append(&mut self, disk: &F, noted: Option<usize>, ends: bool) -> io::Result<()> {
        let (mut frames, news) = (BytesMut::new(), self.news.len());
        put_state(&mut self.news, &self.begun, noted, self.old_home.unwrap_or(self.home));
        put_frame(&mut frames, &self.news);
        self.news.truncate(news);
        if ends {
            put_frame(&mut frames, END);
        }
        disk.write_at(&self.file, &frames, self.len)?;
        self.len += frames.len() as u64;
        self.has_written(noted);
        Ok(())
    }

    fn has_written(&mut self, noted: Option<usize>) {
        self.is_wrong = noted.map_or(self.is_wrong, |events| events == usize::MAX);
        self.news = BytesMut::new(); // it may have been long
    }

    fn rewrite(&mut self, disk: &F, noted: Option<usize>, ends: bool) -> io::Result<()> {
        let new = RelPath::private("index.new");
        if disk.find(&new)?.is_some() {
            disk.remove_file(&new)?;
        }
        let (file, mut len) = (disk.create(&new)?, 0);
        let (mut frames, mut frame) = (BytesMut::from(&MAGIC[..]), BytesMut::new());
        for (path, known) in &self.paths {
            put_record(&mut frame, path, Some(known));
            if frame.len() > FRAME {
                put_frame(&mut frames, &frame);
                disk.write_at(&file, &frames, len)?;
                len += frames.len() as u64;
                frame.clear();
                frames.clear();
            }
        }
        self.origins.iter().for_each(|origin| put_origin(&mut frame, origin));
        put_state(&mut frame, &self.begun, noted, self.old_home.unwrap_or(self.home));
        put_frame(&mut frames, &frame);
        if ends {
            put_frame(&mut frames, END);
        }
        disk.write_at(&file, &frames, len)?;
        disk.sync(&file)?;
        disk.rename_over(&new, &self::file())?;
        (self.file, self.len) = (file, len + frames.len() as u64);
        self.has_written(noted);
        Ok(())
    }
}

/// The directory of git's in which this is one of the objects.
pub(super) fn git_of(path: &RelPath) -> Option<RelPath> {
    let objects = b".git/objects/";
    let at = path.as_bytes().windows(objects.len()).position(|part| part == objects)?;
    path.ancestors().find(|directory| directory.as_bytes().len() == at + b".git".len())
}

fn file() -> RelPath {
    RelPath::private("index")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::merge::{Entry, WallTime};
    use crate::sim::disk::{Quirks, SimDisk};

    #[test]
    fn index_of_several_frames_survives_a_rewrite() {
        let disk = SimDisk::new(Quirks::default());
        disk.make_directory(&RelPath::private("tmp").parent().unwrap(), 0o700).unwrap();
        drop(disk.create(&RelPath::private("events.jsonl")).unwrap());
        let mut index = Index::open(&disk).unwrap();
        let entry = Entry::File { content: ContentId([1; 32]), size: 1, mode: 0o644, mtime: WallTime(1) };
        let is = OnDisk { entry, base: vec![EventId([2; 32])] };
        let known = Known { is, stamp: None, is_fresh: false, is_unsure: true, is_held: false };
        let path = |number: u64| RelPath::new(format!("{number:0200}")).unwrap();
        (0..9000).for_each(|number| index.put(path(number), known.clone()));
        (0..=MOST_ORIGINS as u64)
            .for_each(|inode| index.push_origin(Origin { inode, event: EventId([2; 32]), path: path(inode) }));
        assert_eq!([(); 3].map(|()| index.settle_some()), [false, false, true]);
        index.rewrite(&disk, Some(0), true).unwrap();
        let index = Index::open(&disk).unwrap();
        assert!(index.was_closed && index.len() == 9000 && index.paths.values().all(|known| !known.is_unsure));
        assert_eq!([0, 1].map(|inode| index.origin(inode).map(|origin| origin.path.clone())), [None, Some(path(1))]);
    }
}
