//! Decides which names a walk admits, and keeps a record of the others.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::RwLockReadGuard;

use netbelt_os::folder::Status;
use netbelt_os::lock::{Mutex, RwLock};

use crate::backup::{Omissions, OmittedCopies};
use crate::folder::{BackupDisk, IgnoreRules, Level, Reason, is_absent};
use crate::merge::{PRIVATE, RelPath};

const OWN_RULES: &str = "sync-peer itself";
const RULES_OF_BACKUP: &str = "the backup's .sync/ignore";

pub(super) struct Admission<'a> {
    pinned: &'a [String],
    /// Grows as the walk finds files with rules.
    rules: RwLock<IgnoreRules>,
    of_backup: Option<IgnoreRules>,
    omitted: Mutex<Omitted>,
}

#[derive(Default)]
pub(super) struct Omitted {
    pub(super) omissions: Omissions,
    pub(super) copies: OmittedCopies,
}

/// The rules of one directory.
#[derive(Default)]
pub(super) struct OwnRules {
    level: Level,
    /// `None` if the directory has no rules.
    pub(super) digest: Option<u64>,
}

impl<'a> Admission<'a> {
    /// `of_backup` is the text of the backup's own rules. They can only leave further files out.
    pub(super) fn new(disk: &impl BackupDisk, pinned: &'a [String], of_backup: &[u8]) -> io::Result<Self> {
        let admission = Self {
            pinned,
            rules: RwLock::default(),
            of_backup: IgnoreRules::beyond_defaults(of_backup),
            omitted: Mutex::default(),
        };
        let local = IgnoreRules::local_level();
        let own = admission.read_level(disk, &local, &[]).map_err(io::Error::other)?;
        // Before the first run, a dry run has no cache, and so no file with the default rules.
        if own.digest.is_none() {
            admission.rules.write().set_defaults(pinned);
        }
        admission.apply(&local, own);
        Ok(admission)
    }

    /// Reads the rules of a directory that has these entries. The error names the unreadable file.
    pub(super) fn read_rules(
        &self,
        disk: &impl BackupDisk,
        directory: &RelPath,
        entries: &[(Box<[u8]>, io::Result<Status>)],
        is_mount_point: bool,
    ) -> Result<OwnRules, String> {
        let may_have_rules =
            |name: &[u8]| name.starts_with(PRIVATE) || name.starts_with(b".git") || name == b"CACHEDIR.TAG";
        if !directory.is_root() && !is_mount_point && !entries.iter().any(|(name, _)| may_have_rules(name)) {
            return Ok(OwnRules::default());
        }
        // A file with rules can be a link, whose target has conflict copies of any name.
        let candidates: Vec<_> = entries.iter().filter_map(|(name, _)| directory.join(name).ok()).collect();
        self.read_level(disk, directory, &candidates)
    }

    fn read_level(
        &self,
        disk: &impl BackupDisk,
        directory: &RelPath,
        candidates: &[RelPath],
    ) -> Result<OwnRules, String> {
        match self.rules().read_level(disk, directory, candidates, Some(self.pinned)) {
            (_, Some(unreadable)) => Err(format!("its rules are unknown, so nothing in it is backed up: {unreadable}")),
            (level, None) => Ok(OwnRules { digest: level.digest(), level }),
        }
    }

    pub(super) fn apply(&self, directory: &RelPath, own: OwnRules) {
        if let Some(digest) = own.digest {
            self.rules.write().set_level(directory, own.level);
            let hash = &mut self.omitted.lock().omissions.hash_of_rules;
            *hash = hash.wrapping_add(digest as u32);
        }
    }

    fn rules(&self) -> RwLockReadGuard<'_, IgnoreRules> {
        self.rules.read()
    }

    pub(super) fn ignores(&self, path: &RelPath, is_directory: bool) -> bool {
        self.rules().is_ignored(path, is_directory)
            || self.of_backup.as_ref().is_some_and(|rules| rules.is_ignored(path, is_directory))
    }

    /// Returns a function that tells whether a path is admitted, and records it otherwise. No rules can be applied while it exists.
    pub(super) fn filter(&self) -> impl Fn(&RelPath, bool) -> bool {
        let rules = self.rules();
        move |path, is_directory| {
            if let Some(reason) = rules.reason(path, is_directory) {
                self.note(path, reason);
                return false;
            }
            let of_backup = self.of_backup.as_ref().and_then(|rules| rules.reason(path, is_directory));
            if let Some(reason) = of_backup {
                self.omitted.lock().omissions.add(path, reason.rule, RULES_OF_BACKUP);
            }
            of_backup.is_none()
        }
    }

    fn note(&self, path: &RelPath, Reason { rule, file, is_lasting_copy }: Reason<'_>) {
        let mut omitted = self.omitted.lock();
        if is_lasting_copy {
            omitted.copies.add(path, rule);
        }
        let is_default =
            file == Path::new(".git") || (file.ends_with(".sync/ignore") && IgnoreRules::is_default_of_backup(rule));
        if file == Path::new(".syncignore") && self.pinned.iter().any(|line| line == rule) {
            omitted.omissions.add(path, rule, "--ignore");
        } else if !is_default {
            omitted.omissions.add(path, rule, &file.to_string_lossy());
        }
    }

    /// A `.sync` has a key or a cache, so it is never copied. It is named if it holds data: that of another program, or of a backup.
    pub(super) fn note_private(&self, disk: &impl BackupDisk, directory: &RelPath) {
        let Some(root) = disk.real_path() else { return };
        let path = directory.with_suffix(if directory.is_root() { b".sync" } else { b"/.sync" });
        let own = root.join(OsStr::from_bytes(path.as_bytes()));
        let is_foreign = own.join("folder.json").metadata().is_err_and(|error| is_absent(&error));
        // Only a backup has limits, in any format.
        if is_foreign || own.join("limits.json").exists() {
            self.omitted.lock().omissions.add(&path, ".sync", OWN_RULES);
        }
    }

    pub(super) fn note_target(&self, path: &RelPath) {
        self.omitted.lock().omissions.add(path, Omissions::OWN_TARGET, OWN_RULES);
    }

    pub(super) fn take_omitted(&self) -> Omitted {
        let mut omitted = std::mem::take(&mut *self.omitted.lock());
        omitted.omissions.by_rule.sort_by(|a, b| a.first_path().cmp(&b.first_path()));
        omitted
    }
}
