//! File operations of simulated users. Each operation is added to the trace and reported to the engine.

use std::io;
use std::time::Duration;

use netbelt_wire::trace::facts::facts;
use serde_json::json;

use super::net::{Net, path};
use crate::folder::{FileSystem, Kind};
use crate::merge::RelPath;

/// The temporary name of a file during a save or rename. The simulation runs no sync engine while this file exists.
const SAVING: &[u8] = b".saving";

impl Net {
    /// Saves a file as most editors do: writes a temporary file, syncs it, and renames it over the old file.
    ///
    /// # Errors
    /// Returns the error of the disk. The old file is then unchanged.
    pub fn save_bytes(&mut self, peer: usize, at: &RelPath, bytes: &[u8]) -> io::Result<()> {
        self.advance_time(Duration::from_millis(1));
        let disk = self.peers[peer].disk.editor();
        let parent = at.parent().unwrap_or_default();
        for directory in at.ancestors().collect::<Vec<_>>().into_iter().rev().filter(|at| !at.is_root()) {
            if disk.find(&directory)?.is_none() {
                disk.make_directory(&directory, 0o755)?;
                self.touch(peer, &directory);
            }
        }
        let beside = parent.join(SAVING).map_err(io::Error::other)?;
        let file = disk.create(&beside)?;
        let saved = disk
            .write_at(&file, bytes, 0)
            .and_then(|()| disk.set_mode(&beside, 0o644))
            .and_then(|()| disk.sync(&file))
            .and_then(|()| disk.rename_over(&beside, at));
        if saved.is_err() {
            disk.remove_file(&beside)?;
            disk.sync_directory(&parent)?;
            return saved;
        }
        disk.sync_directory(&parent)?;
        self.report_change(peer, "save", at, &super::net::text_of(bytes));
        Ok(())
    }

    /// Writes into an existing file at `offset`.
    ///
    /// # Errors
    /// Returns the error of the disk. The write may then be partial.
    pub fn write_bytes(&mut self, peer: usize, at: &RelPath, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.advance_time(Duration::from_millis(1));
        let disk = self.peers[peer].disk.editor();
        let file = disk.open(at)?;
        let written = disk.write_at(&file, bytes, offset);
        // On a journalling file system, `fsync` on a file also makes its directory entry durable.
        disk.sync(&file)?;
        disk.sync_directory(&at.parent().unwrap_or_default())?;
        self.report_change(peer, "write", at, &super::net::text_of(&disk.contents(at)));
        written
    }

    /// Appends to a file that stays open, so that the watcher reports a write, but no close.
    pub(crate) fn append_unclosed(&mut self, peer: usize, at: &RelPath, bytes: &[u8]) -> io::Result<()> {
        self.advance_time(Duration::from_millis(1));
        let disk = self.peers[peer].disk.editor();
        let file = disk.open(at)?;
        let written = disk.write_at(&file, bytes, disk.stat(at)?.size);
        disk.sync(&file)?;
        disk.sync_directory(&at.parent().unwrap_or_default())?;
        self.trace_event(peer, "append", || {
            facts([("path", json!(at.to_string())), ("text", json!(super::net::text_of(bytes)))])
        });
        if let Some(engine) = &mut self.peers[peer].engine {
            engine.touch(at.clone(), false);
        }
        written
    }

    /// Removes a file, or a directory with all its descendants.
    ///
    /// # Errors
    /// Returns the error of the disk. Some entries may then already be removed.
    pub fn remove_all(&mut self, peer: usize, at: &RelPath) -> io::Result<()> {
        self.advance_time(Duration::from_millis(1));
        let disk = self.peers[peer].disk.editor();
        let mut open = vec![at.clone()];
        while let Some(path) = open.pop() {
            if disk.stat(&path)?.kind != Kind::Directory {
                disk.remove_file(&path)?;
            } else {
                match disk.remove_directory(&path) {
                    Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => {
                        let names = disk.list(&path)?;
                        open.push(path.clone());
                        open.extend(names.iter().filter_map(|(name, _)| path.join(name).ok()));
                        continue;
                    }
                    removed => removed?,
                }
            }
            self.report_change(peer, "remove", &path, "");
        }
        Ok(())
    }

    /// Renames an entry, and overwrites any file at `to`.
    ///
    /// # Errors
    /// Returns the error of the disk. The disk is then unchanged.
    pub fn rename_over(&mut self, peer: usize, from: &RelPath, to: &RelPath) -> io::Result<()> {
        self.advance_time(Duration::from_millis(1));
        self.peers[peer].disk.editor().rename_over(from, to)?;
        self.touch(peer, from);
        self.report_change(peer, "rename", to, &from.to_string());
        Ok(())
    }

    /// Changes the spelling of a name, with two renames through a temporary name.
    pub(crate) fn respell(&mut self, peer: usize, from: &RelPath, to: &RelPath) -> io::Result<()> {
        let beside = from.parent().unwrap_or_default().join(SAVING).map_err(io::Error::other)?;
        let disk = self.peers[peer].disk.editor();
        disk.rename_new(from, &beside)?;
        if let Err(error) = disk.rename_new(&beside, to) {
            disk.rename_new(&beside, from)?;
            return Err(error);
        }
        self.touch(peer, from);
        self.report_change(peer, "rename", to, &from.to_string());
        Ok(())
    }

    /// Creates a symbolic link at an unused path.
    ///
    /// # Errors
    /// Returns the error of the disk. The disk is then unchanged.
    pub fn link(&mut self, peer: usize, at: &RelPath, target: &str) -> io::Result<()> {
        self.advance_time(Duration::from_millis(1));
        let disk = self.peers[peer].disk.editor();
        disk.make_symlink(at, target.as_bytes())?;
        disk.sync_directory(&at.parent().unwrap_or_default())?;
        self.report_change(peer, "link", at, target);
        Ok(())
    }

    /// Changes the permissions of an entry.
    ///
    /// # Errors
    /// Returns the error of the disk. The disk is then unchanged.
    pub fn set_mode(&mut self, peer: usize, at: &RelPath, mode: u32) -> io::Result<()> {
        self.advance_time(Duration::from_millis(1));
        self.peers[peer].disk.editor().set_mode(at, mode)?;
        self.report_change(peer, "chmod", at, &format!("{mode:o}"));
        Ok(())
    }

    /// Like [`Self::save_bytes`], but panics on an error.
    pub fn save(&mut self, peer: usize, at: &str, text: &str) {
        self.save_bytes(peer, &path(at), text.as_bytes()).expect("nothing is in the way");
    }

    /// Like [`Self::remove_all`], but panics on an error.
    pub fn remove(&mut self, peer: usize, at: &str) {
        self.remove_all(peer, &path(at)).expect("nothing is in the way");
    }

    /// Like [`Self::rename_over`], but panics on an error.
    pub fn rename(&mut self, peer: usize, from: &str, to: &str) {
        self.rename_over(peer, &path(from), &path(to)).expect("nothing is in the way");
    }

    /// Adds a change by a user to the trace, and reports it to the engine.
    pub(super) fn report_change(&mut self, peer: usize, event: &'static str, at: &RelPath, text: &str) {
        self.trace_event(peer, event, || facts([("path", json!(at.to_string())), ("text", json!(text))]));
        self.touch(peer, at);
    }

    /// Reports a changed path to the engine, as the watcher would.
    pub(super) fn touch(&mut self, peer: usize, at: &RelPath) {
        let disk = self.peers[peer].disk.editor();
        if let Some(engine) = self.peers[peer].engine.as_mut()
            && self.is_watched
        {
            for at in at.ancestors().filter(|at| !at.is_root()) {
                engine.touch(at, false);
            }
            engine.touch(at.clone(), true);
            // A directory may have been moved here with its children, so it needs a scan.
            if disk.stat(at).is_ok_and(|stat| stat.kind == Kind::Directory) {
                engine.scan(at.clone());
            }
        }
    }

    /// Returns the type of the entry at a path, or `None` if the path is missing or inaccessible.
    pub(super) fn kind(&self, peer: usize, at: &RelPath) -> Option<Kind> {
        self.peers[peer].disk.editor().stat(at).ok().map(|stat| stat.kind)
    }
}
