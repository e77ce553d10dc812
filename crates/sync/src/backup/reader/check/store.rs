//! Compares each file of the store with its name, on several threads.

use std::collections::BTreeSet;
use std::io;

use crate::backup::reader::index::stored_manifest;
use crate::backup::tasks;
use crate::folder::store::{CHUNKS, FILES, MANIFESTS, content_in, directories};
use crate::folder::{BackupDisk, FileHasher, MAX_CHUNK, content_of, is_absent};
use crate::merge::{ChunkId, ContentId, RelPath};

#[derive(Default)]
pub(super) struct Items {
    /// The contents of which the store has a whole and intact file.
    pub(super) intact: BTreeSet<ContentId>,
    pub(super) damaged: Vec<Item>,
}

pub(super) struct Item {
    kind: &'static str,
    pub(super) content: ContentId,
    pub(super) path: RelPath,
}

enum Task {
    Directory(&'static str, RelPath),
    Item(Item),
}

pub(super) fn hash_items<D: BackupDisk>(disk: &D) -> io::Result<Items> {
    let kinds = [CHUNKS, FILES, MANIFESTS].into_iter();
    let first = kinds.flat_map(|kind| directories(kind).map(move |path| Task::Directory(kind, path))).collect();
    let mut workers: Vec<_> = (0..disk.threads()).map(|_| Items::default()).collect();
    tasks::run(disk, &mut workers, first, |disk, items, task, further| {
        match task {
            // The versions in a directory that cannot be listed are read by their names.
            Task::Directory(kind, directory) => {
                for name in disk.names(&directory).unwrap_or_default() {
                    let Some(content) = content_in(&name) else { continue };
                    let path = directory.with_suffix(&[b"/", &name[..]].concat());
                    further.push(Task::Item(Item { kind, content, path }));
                }
            }
            Task::Item(item) => match item.is_intact(disk) {
                Ok(true) if item.kind == MANIFESTS => {}
                Ok(true) => drop(items.intact.insert(item.content)),
                Err(error) if is_absent(&error) => {}
                Ok(false) | Err(_) => items.damaged.push(item),
            },
        }
        Ok(())
    })?;
    let mut all = Items::default();
    for mut items in workers {
        all.intact.append(&mut items.intact);
        all.damaged.append(&mut items.damaged);
    }
    Ok(all)
}

impl Item {
    fn is_intact(&self, disk: &impl BackupDisk) -> io::Result<bool> {
        let (file, status) = disk.open_with_status(&self.path)?;
        if self.kind == MANIFESTS {
            return Ok(stored_manifest(disk, self.content)?.is_some());
        }
        let mut buffer = vec![0; status.size.min(MAX_CHUNK.into()) as usize];
        // A single chunk can be larger than a small file, and is never split.
        if self.kind == CHUNKS && status.size > 0 {
            let len = disk.read_at(&file, &mut buffer, 0)?;
            return Ok(content_of(ChunkId(blake3::hash(&buffer[..len]).into())) == self.content);
        }
        let manifest = stored_manifest(disk, self.content).ok().flatten().unwrap_or_default();
        let mut hasher = FileHasher::new(status.size, &manifest);
        while hasher.work(disk, &file, &mut buffer)? {}
        Ok(hasher.finish().is_some_and(|found| found.content() == self.content))
    }

    /// Returns false if another process was writing or removing it.
    pub(super) fn is_still_damaged(&self, disk: &impl BackupDisk) -> bool {
        self.is_intact(disk).map_or_else(|error| !is_absent(&error), |is_intact| !is_intact)
    }
}
