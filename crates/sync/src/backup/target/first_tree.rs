//! The first tree of a backup: the files of a plain copy that is adopted or converted, or none.

use std::collections::BTreeMap;
use std::io;

use netbelt_os::folder::Status;
use netbelt_os::lock::Mutex;
use rustix::fs::FileType;

use super::books::Books;
use super::changes::Changes;
use super::dirty::Dirty;
use super::layout::{NEW, child, clock_of, empty, is_lost_and_found, is_mount, own_directories};
use super::manifests;
use super::recovery::make_directories;
use super::rules::Rules;
use crate::backup::catalog::{
    Body, DIRECTORIES, Ending, Entry, Head, Packs, Records, Report, Root, Trees, empty_listing,
};
use crate::backup::tasks::{self};
use crate::folder::store::{MANIFESTS, item_path};
use crate::folder::{BackupDisk, Manifest, Store, WHOLE, hash, is_absent};
use crate::merge::{ContentId, RelPath, WallTime};

/// Manifests with this many chunks wait in memory. The other large files are read a second time.
const MAX_WAITING_CHUNKS: usize = 1 << 20;

/// The files of a directory that has no catalog yet, as a tree in memory. Its entries have no attributes.
pub(crate) struct FirstTree {
    packs: Packs,
    root: Root,
    manifests: BTreeMap<ContentId, Manifest>,
}

/// What an earlier release has recorded about an entry of the plain copy.
pub(crate) enum Known {
    /// It is a regular file with this content.
    Content(ContentId),
    Unknown,
    /// No source has sent it. It is left out with all below it, so that the first run sets it aside.
    Foreign,
}

struct Walk<'a> {
    known: &'a (dyn Fn(&RelPath, &Status) -> Known + Sync),
    device: u64,
    found: Mutex<Found>,
}

#[derive(Default)]
struct Found {
    changes: Changes,
    manifests: BTreeMap<ContentId, Manifest>,
    chunks: usize,
}

impl FirstTree {
    /// Writes nothing. Hashes each file, unless its content is `known`. Leaves out what the `pinned` rules and the directory's own ignore.
    pub(crate) fn read<D: BackupDisk>(
        disk: &D,
        pinned: &[String],
        known: &(dyn Fn(&RelPath, &Status) -> Known + Sync),
    ) -> io::Result<Self> {
        let walk = Walk { known, device: disk.status(&RelPath::root())?.device, found: Mutex::default() };
        let mut workers: Vec<_> = std::iter::repeat_with(|| Rules::new(pinned)).take(disk.threads()).collect();
        tasks::run(disk, &mut workers, vec![RelPath::root()], |disk, rules, path, below| {
            walk.directory(disk, rules, &path, below)
                .map_err(|error| io::Error::new(error.kind(), format!("{path}: {error}")))
        })?;
        let Found { changes, manifests, .. } = std::mem::take(&mut *walk.found.lock());
        let mut packs = Packs::default();
        let root = changes.apply(disk, &mut packs, Root::empty())?;
        Ok(Self { packs, root, manifests })
    }

    /// Creates the store and a durable catalog with this tree as its head, and with a `Found` record unless the tree is empty. Replaces
    /// the catalog of an earlier attempt.
    pub(crate) fn establish<D: BackupDisk>(&mut self, disk: &D) -> io::Result<()> {
        let disk = &disk.for_thread();
        make_directories(disk)?;
        empty(disk, &RelPath::private(NEW))?;
        // A pack stays, because this tree has no other copy of the pages that an earlier call has written.
        for directory in DIRECTORIES.map(RelPath::private) {
            for name in disk.names(&directory)?.iter().filter(|name| !name.ends_with(b".pack")) {
                disk.remove_file(&child(&directory, name))?;
            }
        }
        self.make_durable(disk)?;
        let head = Head::new(self.root, clock_of(disk)?);
        let mut books = Books { head, packs: std::mem::take(&mut self.packs), records: Records::default() };
        let written = write_catalog(disk, &mut books);
        self.packs = books.packs;
        written
    }

    /// Stores the missing manifests, and flushes all files. Another program may have just copied them.
    fn make_durable<D: BackupDisk>(&self, disk: &D) -> io::Result<()> {
        let mut dirty = Dirty::new(disk);
        for directory in own_directories() {
            dirty.add_name(&directory);
        }
        let store = Store::default();
        let trees = self.trees(disk);
        trees.walk(&RelPath::root(), &trees.top(self.root)?, &mut |path, entry| {
            dirty.add_content(path);
            let Body::File { size, content } = entry.body else { return Ok(()) };
            if size > WHOLE && store.manifest(disk, content)?.is_none() {
                // A whole file can be read without its manifest, so a failure need not stop the backup.
                let _ = match self.manifests.get(&content) {
                    Some(manifest) => manifests::put(disk, manifest),
                    None => hash(disk, path, size).and_then(|manifest| manifests::put(disk, &manifest)),
                };
                dirty.add(&item_path(MANIFESTS, content));
            }
            Ok(())
        })?;
        dirty.flush(disk)
    }

    pub(crate) const fn trees<'a, D>(&'a self, disk: &'a D) -> Trees<'a, D> {
        Trees { disk, packs: &self.packs }
    }

    pub(crate) const fn root(&self) -> Root {
        self.root
    }
}

fn write_catalog(disk: &impl BackupDisk, books: &mut Books) -> io::Result<()> {
    books.write_packs(disk)?;
    if books.head.root != Root::empty() {
        books.record(disk, Report::begun(disk.now(), String::new(), false), Ending::Found)?;
    }
    books.write_head(disk)
}

/// The first run treats such a path as a foreign one.
fn is_unavailable(error: &io::Error) -> bool {
    is_absent(error) || error.kind() == io::ErrorKind::PermissionDenied
}

impl Walk<'_> {
    fn directory<D: BackupDisk>(
        &self,
        disk: &D,
        rules: &mut Rules,
        directory: &RelPath,
        below: &mut Vec<RelPath>,
    ) -> io::Result<()> {
        let entries = match disk.read_directory(directory) {
            Err(error) if is_unavailable(&error) && !directory.is_root() => return Ok(()),
            found => found?.entries,
        };
        for (name, status) in entries {
            // No path leads to a `.sync`.
            let Ok(path) = directory.join(&name) else { continue };
            let status = match status {
                // It is a mount whose server is gone.
                Err(error) if matches!(error.kind(), io::ErrorKind::NotConnected | io::ErrorKind::PermissionDenied) => {
                    continue;
                }
                status => status?,
            };
            let is_directory = status.kind == FileType::Directory;
            let known = match (self.known)(&path, &status) {
                Known::Content(content) => Some(content),
                Known::Unknown => None,
                Known::Foreign => continue,
            };
            // An earlier run needs a known file, even if a rule has come to ignore it. If the rules are unreadable, nothing is lost by
            // taking a file in.
            let is_left_out = is_mount(&status, self.device)
                || (is_directory && is_lost_and_found(&path))
                || (known.is_none() && rules.ignores(disk, &path, is_directory) == Some(true));
            if is_left_out {
                continue;
            }
            let body = match self.body(disk, &path, &status, known) {
                Ok(Some(body)) => body,
                Err(error) if !is_unavailable(&error) => return Err(error),
                Ok(None) | Err(_) => continue,
            };
            let mtime = WallTime(status.mtime);
            let entry = Entry { name, mode: status.mode & 0o777, mtime, attributes: None, link: None, body };
            self.found.lock().changes.put(&path, &entry);
            if is_directory {
                below.push(path);
            }
        }
        Ok(())
    }

    /// Returns `None` for a special file.
    fn body<D: BackupDisk>(
        &self,
        disk: &D,
        path: &RelPath,
        status: &Status,
        known: Option<ContentId>,
    ) -> io::Result<Option<Body>> {
        let size = status.size;
        Ok(match (status.kind, known) {
            (FileType::Directory, _) => Some(Body::Directory { listing: empty_listing(), files: 0 }),
            (FileType::Symlink, _) => Some(Body::Symlink { target: disk.read_link(path)? }),
            (FileType::RegularFile, Some(content)) => Some(Body::File { size, content }),
            (FileType::RegularFile, None) => {
                let manifest = hash(disk, path, size)?;
                let content = manifest.content();
                let mut found = self.found.lock();
                if size > WHOLE && found.chunks < MAX_WAITING_CHUNKS {
                    found.chunks += manifest.chunks.len();
                    found.manifests.insert(content, manifest);
                }
                drop(found);
                Some(Body::File { size, content })
            }
            _ => None,
        })
    }
}
