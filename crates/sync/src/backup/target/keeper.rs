//! Puts files of the plain copy into the store, always under the id of their true content.

use std::io;

use netbelt_os::folder::Status;
use netbelt_wire::mutant;
use rustix::fs::FileType;
use serde_json::json;

use super::books::Notes;
use super::dirty::Dirty;
use super::layout::{are_linked, has_stamp, is_mount, look, mount_error, parent, stored, with_reserve};
use super::manifests;
use crate::backup::catalog::{Body, Entry};
use crate::folder::{BackupDisk, Manifest, Store, WHOLE, hash, store};
use crate::merge::{ContentId, RelPath};

/// In `.sync`. It lists the versions that no run has, for `restore --reverted`.
const REVERTED: &str = "reverted.jsonl";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Way {
    /// The file also stays at its path.
    Link,
    Rename,
}

pub(super) struct Keeper<'a, D> {
    pub(super) disk: &'a D,
    pub(super) dirty: Dirty,
    pub(super) notes: &'a mut Notes,
    /// True if an entry without attributes is a file that no source has sent.
    is_adopted: bool,
    device: u64,
}

impl<'a, D: BackupDisk> Keeper<'a, D> {
    pub(super) fn new(disk: &'a D, dirty: Dirty, notes: &'a mut Notes, is_adopted: bool) -> io::Result<Self> {
        Ok(Self { disk, dirty, notes, is_adopted, device: disk.status(&RelPath::root())?.device })
    }

    /// Returns the status of a path that is about to change. Fails for a mount point.
    pub(super) fn look(&self, path: &RelPath) -> io::Result<Option<Status>> {
        match look(self.disk, path)? {
            Some(status) if !path.is_root() && is_mount(&status, self.device) => Err(mount_error()),
            status => Ok(status),
        }
    }

    /// Ensures that the store has the file that the head has at `path`. Returns true if the store has taken it only for the runs, so
    /// that it need not stay whole.
    pub(super) fn keep(&mut self, path: &RelPath, entry: &Entry, way: Way) -> io::Result<bool> {
        let status = self.look(path)?;
        let (Some(status), Body::File { size, content }) = (status, &entry.body) else { return Ok(false) };
        if status.kind != FileType::RegularFile {
            return Ok(false);
        }
        let lacks_manifest = *size > WHOLE && !matches!(Store::default().manifest(self.disk, *content), Ok(Some(_)));
        if lacks_manifest || !has_stamp(&status, entry) {
            let manifest = hash(self.disk, path, status.size)?;
            if manifest.content() != *content {
                self.set_aside(path, &status, Some(entry))?;
                return Ok(false);
            }
            self.put_manifest(&manifest);
        }
        let is_found = self.is_adopted && entry.attributes.is_none();
        if is_found {
            self.list_as_reverted(path, *content, *size)?;
        } else if *size == 0 {
            return Ok(false);
        }
        Ok(self.store(path, &status, *content, way)? && !is_found)
    }

    /// Removes anything but a directory from the plain copy. A regular file goes to the store. `expected` is the head's entry.
    pub(super) fn set_aside(&mut self, path: &RelPath, status: &Status, expected: Option<&Entry>) -> io::Result<()> {
        if status.kind == FileType::RegularFile {
            if status.mode & 0o7400 != 0o400 {
                // The store needs to read it, and has no setuid files. If this fails, the reading may still work.
                let _ = self.disk.set_mode(path, status.mode | 0o400);
            }
            let manifest = hash(self.disk, path, status.size)?;
            let content = manifest.content();
            if expected.and_then(Entry::content) != Some(content) {
                self.drop_edited_link(status, expected)?;
                self.list_as_reverted(path, content, status.size)?;
            }
            self.put_manifest(&manifest);
            if !self.store(path, status, content, Way::Rename)? && status.size > 0 {
                // The store's copy must be durable before the only other one goes.
                self.dirty.flush(self.disk)?;
            }
        }
        self.disk.write_into(&parent(path), || store::remove(self.disk, path))?;
        self.dirty.add_name(path);
        Ok(())
    }

    /// A file that has moved shares its data with the store, where an edit has then put another content under the old id.
    fn drop_edited_link(&self, status: &Status, expected: Option<&Entry>) -> io::Result<()> {
        let Some(&Entry { body: Body::File { size, content }, .. }) = expected else { return Ok(()) };
        let item = stored(content, size);
        if look(self.disk, &item)?.is_some_and(|stored| are_linked(&stored, status)) {
            self.disk.remove_file(&item)?;
        }
        Ok(())
    }

    /// Returns false if the store already has an intact copy. The file then stays at `path`.
    fn store(&mut self, path: &RelPath, status: &Status, content: ContentId, way: Way) -> io::Result<bool> {
        let disk = self.disk;
        let item = stored(content, status.size);
        if let Some(earlier) = look(disk, &item)? {
            let is_intact = are_linked(&earlier, status)
                || hash(disk, &item, earlier.size).is_ok_and(|manifest| manifest.content() == content);
            if is_intact {
                // A run that was killed may not have flushed it.
                self.dirty.add(&item);
                return Ok(false);
            }
            disk.remove_file(&item)?;
        }
        match way {
            Way::Link if mutant!("sync_backup_leaving_file_not_kept") => {}
            Way::Link => disk.hard_link(path, &item)?,
            Way::Rename => {
                with_reserve(disk, || disk.write_into(&parent(path), || disk.rename_over(path, &item)))?;
                self.dirty.add_name(path);
            }
        }
        self.dirty.add(&item);
        Ok(true)
    }

    fn put_manifest(&mut self, manifest: &Manifest) {
        // A whole file can be read without its manifest, so a full disk need not stop its deletion.
        if manifest.size() > WHOLE
            && let Ok(path) = manifests::put(self.disk, manifest)
        {
            self.dirty.add(&path);
        }
    }

    /// Call this before the file moves, because expiry removes a file of the store that nothing names.
    fn list_as_reverted(&mut self, path: &RelPath, content: ContentId, size: u64) -> io::Result<()> {
        let disk = self.disk;
        let kept = stored(content, size).to_string();
        let line = json!({ "time": disk.now(), "path": path.to_string(), "kept": kept, "content": content });
        let list = RelPath::private(REVERTED);
        let (file, end) = match look(disk, &list)? {
            Some(status) => (disk.open_to_write(&list)?, status.size),
            None => (with_reserve(disk, || disk.create(&list))?, 0),
        };
        // A power failure or a full disk can have cut the last line.
        let mut last = *b"\n";
        disk.read_at(&file, &mut last, end.saturating_sub(1))?;
        let text = format!("{}{line}\n", if last == *b"\n" { "" } else { "\n" });
        with_reserve(disk, || disk.write_at(&file, text.as_bytes(), end))?;
        self.dirty.add(&list);
        let text =
            format!("the backup only receives changes. For restore --reverted, its own version was moved to {kept}");
        self.notes.warn(path, &text);
        Ok(())
    }
}
