//! Reads ignore files from a disk, and keeps a record of the rules in force in `.sync`.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netbelt_wire::{put_sized, take_sized};

use super::matching::{IgnoreRules, Level, Reason, RuleFile, Skips};
use super::text::{self, MAX_FILE_BYTES};
use super::{editors, foreign};
use crate::folder::{FailedEntry, FileSystem, Kind, Listing, Stat, is_absent};
use crate::merge::{PRIVATE, RelPath, original_of};

const MAX_LINKS: usize = 8;
/// The file in `.sync` with the rules that were last in force.
const RECORD: &str = "rules";

/// A file whose rules are unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {why}")]
pub(crate) struct Unreadable {
    pub(crate) path: RelPath,
    pub(crate) why: String,
}

impl IgnoreRules {
    /// Reads the rules of all directories that are not ignored. The list of invalid lines is empty, because every line is a valid rule.
    ///
    /// # Errors
    /// Fails if a file with rules cannot be read or understood. The caller must then send nothing to peers.
    pub fn read<F: FileSystem>(disk: &F) -> io::Result<(Self, Vec<String>)> {
        Ok((Self::read_with(disk, None)?, Vec::new()))
    }

    /// Like [`Self::read`], as if these lines were `pinned`.
    pub(crate) fn read_with<F: FileSystem>(disk: &F, pinned: Option<&[String]>) -> io::Result<Self> {
        Ok(Self::walk(disk, pinned, |_, _| {})?.0)
    }

    /// Like [`Self::read_with`], and visits each path outside the ignored directories, with its metadata or else with the rule that
    /// ignores it. Also returns false if a directory, an entry or a name was unusable.
    pub(crate) fn walk<F: FileSystem>(
        disk: &F,
        pinned: Option<&[String]>,
        mut visit: impl FnMut(&RelPath, Result<&Stat, Reason<'_>>),
    ) -> io::Result<(Self, bool)> {
        let mut is_complete = true;
        let mut rules = Self::default();
        let remembered = remembered(disk)?;
        let mut open = vec![RelPath::root(), Self::local_level()];
        while let Some(directory) = open.pop() {
            let listing = if directory.is_private() { Ok(Listing::default()) } else { disk.list_each(&directory) };
            let Listing { readable: mut names, failed } =
                listing.inspect_err(|_| is_complete = false).unwrap_or_default();
            let hides_private = directory.is_root() || disk.is_source();
            for _ in names.extract_if(.., |(name, _)| hides_private && **name == *PRIVATE) {
                let path = directory.with_suffix(if directory.is_root() { b".sync" } else { b"/.sync" });
                if disk.is_source() && is_of_other_program(disk, &path) {
                    visit(&path, Err(Reason::new(".sync", Path::new("sync-peer itself"))));
                }
            }
            let paths = names.iter().filter_map(|(name, stat)| Some((directory.join(name).ok()?, stat)));
            let paths: Vec<_> = paths.collect();
            is_complete &= paths.len() == names.len();
            if directory.is_private() || !paths.is_empty() || (directory.is_root() && !failed.is_empty()) {
                let candidates = paths.iter().map(|(path, _)| path);
                let (mut level, unreadable) = rules.read_level(disk, &directory, candidates, pinned);
                if let Some(unreadable) = unreadable {
                    return Err(io::Error::other(unreadable));
                }
                let orphans = remembered.iter().filter(|(at, _, is_orphan)| *is_orphan && *at == directory);
                level.files.extend(orphans.map(|(_, file, _)| Arc::clone(file)));
                rules.set_level(&directory, level);
            }
            for (path, stat) in paths {
                let is_directory = stat.kind == Kind::Directory;
                let why = rules.reason(&path, is_directory);
                visit(&path, why.map_or(Ok(stat), Err));
                open.extend((is_directory && why.is_none()).then_some(path));
            }
            for FailedEntry { path, may_be_directory, .. } in failed {
                match rules.reason(&path, may_be_directory) {
                    Some(why) => visit(&path, Err(why)),
                    None => is_complete = false,
                }
            }
        }
        Ok((rules, is_complete))
    }

    /// Returns the text with which the file at `path` must end to have all `lines` in force.
    pub(crate) fn addition<F: FileSystem>(disk: &F, path: &RelPath, lines: &[String]) -> io::Result<Vec<u8>> {
        let text = match disk.find(path)? {
            None => Vec::new(),
            Some(stat) if stat.kind == Kind::File => read(disk, path, stat.size)?,
            Some(_) => {
                let remedy = format!(
                    "if it links to .gitignore, replace it with a file that has the line '{}'",
                    Self::INCLUDE_GIT
                );
                return Err(io::Error::other(format!("it is not a regular file; {remedy}")));
            }
        };
        let missing = missing_lines(&text, lines);
        if missing.is_empty() {
            return Ok(Vec::new());
        }
        if text.contains(&0) {
            return Err(io::Error::other("it is not text in UTF-8: convert it, or add the rules with an editor"));
        }
        let addition = continuation(&text, &with_later_negations(&text, lines, missing));
        if (text.len() + addition.len()) as u64 > MAX_FILE_BYTES {
            return Err(io::Error::other("it would exceed 256 KiB: use fewer rules, or start their paths with /"));
        }
        Ok(addition)
    }

    /// Uses `text` as the rules for this peer only.
    pub(super) fn set_local(&mut self, text: &[u8]) {
        let files = vec![RuleFile::new(RelPath::private(Self::LOCAL_FILE), text.into())];
        self.set_level(&Self::local_level(), Level { files, ..Level::default() });
    }

    /// Uses the local rules that the directory gets when it is prepared with these `pinned` lines.
    pub(crate) fn set_defaults(&mut self, pinned: &[String]) {
        let is_backup = pinned.iter().any(|line| line == Self::BACKUP);
        let defaults = Self::DEFAULTS.as_bytes();
        self.set_local(&if is_backup { editors::for_backup(defaults) } else { defaults.to_vec() });
    }

    /// Returns the lines of the file `name` in `.sync`.
    pub(crate) fn stored<F: FileSystem>(disk: &F, name: &str) -> io::Result<Vec<String>> {
        let path = RelPath::private(name);
        let Some(stat) = disk.find(&path)? else { return Ok(Vec::new()) };
        Ok(String::from_utf8_lossy(&read(disk, &path, stat.size)?).lines().map(str::to_owned).collect())
    }

    /// Returns the lines that the top `.syncignore` counts as having.
    fn of_options<F: FileSystem>(disk: &F, pinned: Option<&[String]>, has_file: bool) -> io::Result<Vec<String>> {
        let pinned = pinned.map_or_else(|| Self::stored(disk, Self::PINNED_FILE), |lines| Ok(lines.to_vec()))?;
        let mut lines =
            if has_file || disk.real_path().is_none() { Vec::new() } else { Self::stored(disk, Self::STANDBY_FILE)? };
        lines.retain(|line| !pinned.contains(line));
        lines.extend(pinned);
        Ok(lines)
    }

    /// Reads the level of `directory`, with those `candidates` that are conflict copies of its files. Also returns the first unreadable
    /// file. `pinned` takes the place of the pinned rules on the disk.
    pub(crate) fn read_level<'a, F: FileSystem>(
        &self,
        disk: &F,
        directory: &RelPath,
        candidates: impl IntoIterator<Item = &'a RelPath> + Clone,
        pinned: Option<&[String]>,
    ) -> (Level, Option<Unreadable>) {
        let mut level = Level::default();
        let Some(main) = Self::file_of(directory) else { return (level, None) };
        let mut unreadable = follow_with_copies(disk, &main, candidates.clone(), &mut level);
        if directory.is_root() {
            match Self::of_options(disk, pinned, level.paths.contains(&main)) {
                Ok(lines) => level.add_options(main, lines, disk.is_source()),
                Err(error) => {
                    unreadable = Some(Unreadable { path: RelPath::private(Self::PINNED_FILE), why: error.to_string() });
                }
            }
        }
        if let Some(root) = disk.real_path()
            && disk.is_source()
            && let Err(error) = foreign::add(root, directory, &mut level)
        {
            unreadable = Some(Unreadable { path: directory.clone(), why: error.to_string() });
        }
        level.foreign.extend(self.skips().rules(disk, directory));
        let is_backup = || {
            let has_line = |lines: &[String]| lines.iter().any(|line| line == Self::BACKUP);
            pinned.map_or_else(|| Self::stored(disk, Self::PINNED_FILE).is_ok_and(|lines| has_line(&lines)), has_line)
        };
        if disk.is_source() || (directory.is_private() && is_backup()) {
            level.adapt_to_backup();
        }
        if (level.includes_git() || self.includes_git(directory))
            && let Some(git) = Self::git_file_of(directory).filter(|git| !level.paths.contains(git))
        {
            unreadable = unreadable.or(follow_with_copies(disk, &git, candidates, &mut level));
        }
        (level, unreadable)
    }
}

impl Level {
    /// Adds the pinned `lines` to the level of the root, whose file is at `main`.
    fn add_options(&mut self, main: RelPath, mut lines: Vec<String>, is_source: bool) {
        if is_source {
            self.skips = Skips::of(&lines);
        }
        self.foreign.extend(foreign::forced(&lines));
        lines.retain(|line| !line.starts_with('#') || line == IgnoreRules::INCLUDE_GIT);
        if !lines.is_empty() {
            let old = self.files.extract_if(.., |file| *file.path() == main).next();
            let text = old.as_ref().map_or(&[][..], |old| old.text());
            self.files
                .insert(0, RuleFile::new(main, [text, &continuation(text, &missing_lines(text, &lines))].concat()));
        }
    }
}

impl FailedEntry {
    pub(crate) fn is_ignored(&self, rules: &IgnoreRules) -> bool {
        rules.is_ignored(&self.path, self.may_be_directory)
    }
}

/// Returns true if the `.sync` at `path` is not that of a synchronised directory.
fn is_of_other_program(disk: &impl FileSystem, path: &RelPath) -> bool {
    let marker = disk.real_path().map(|root| root.join(OsStr::from_bytes(path.as_bytes())).join("folder.json"));
    marker.is_some_and(|marker| marker.metadata().is_err_and(|error| is_absent(&error)))
}

/// Returns those `lines` that are not in force in `text`.
fn missing_lines<'a>(text: &[u8], lines: &'a [String]) -> Vec<&'a String> {
    let stored = last_places(text::lines(text));
    let given = last_places(lines.iter().map(String::as_bytes));
    let mut missing = Vec::new();
    for line in lines {
        let opposite = line.strip_prefix('!').map_or_else(|| format!("!{line}"), str::to_owned);
        let decides = |places: &BTreeMap<&[u8], usize>| places.get(line.as_bytes()) > places.get(opposite.as_bytes());
        // Appended alone, such a negation would send what the later rule keeps out.
        let is_overridden = line.starts_with('!') && !decides(&given);
        if !decides(&stored) && !is_overridden {
            missing.push(line);
        }
    }
    missing
}

/// Returns the last index of each line.
fn last_places<'a>(lines: impl Iterator<Item = &'a [u8]>) -> BTreeMap<&'a [u8], usize> {
    let mut places = BTreeMap::new();
    places.extend(lines.zip(0..));
    places
}

/// An appended rule would override the stored negations that follow it in `lines`, so this repeats the lines from the first of them. It
/// does so only if `text` ends with those lines, because they must not override a rule that the user has added.
fn with_later_negations<'a>(text: &[u8], lines: &'a [String], mut missing: Vec<&'a String>) -> Vec<&'a String> {
    let later = lines.iter().skip_while(|line| !missing.contains(line));
    let tail: Vec<_> = later.skip_while(|line| !line.starts_with('!')).collect();
    let mut stored = text::lines(text).rev().filter(|line| !line.is_empty());
    let mut expected = tail.iter().rev().filter(|line| !missing.contains(line));
    if expected.all(|line| stored.next() == Some(line.as_bytes())) {
        missing.retain(|line| !tail.contains(line));
        missing.extend(tail);
    }
    missing
}

/// Returns the bytes with which `text` must continue to end with `lines`.
fn continuation(text: &[u8], lines: &[&String]) -> Vec<u8> {
    let mut bytes: Vec<_> = lines.iter().flat_map(|line| line.bytes().chain(*b"\n")).collect();
    if !bytes.is_empty() && text.last().is_some_and(|last| *last != b'\n') {
        bytes.insert(0, b'\n');
    }
    bytes
}

/// Adds the file at `main` to the level, and those `candidates` that are its conflict copies. Returns the first unreadable file.
fn follow_with_copies<'a, F: FileSystem>(
    disk: &F,
    main: &RelPath,
    candidates: impl IntoIterator<Item = &'a RelPath>,
    level: &mut Level,
) -> Option<Unreadable> {
    let earlier = level.paths.clone();
    let mut unreadable = follow(disk, main, level).err();
    let is_original = |of: RelPath| of == *main || (level.paths.contains(&of) && !earlier.contains(&of));
    let is_copy = |path: &&RelPath| original_of(path).is_some_and(is_original);
    for copy in candidates.into_iter().filter(is_copy).collect::<BTreeSet<_>>() {
        unreadable = unreadable.or(follow(disk, copy, level).err());
    }
    unreadable
}

/// Adds the file at `first` to the level, or the file to which it links.
fn follow<F: FileSystem>(disk: &F, first: &RelPath, level: &mut Level) -> Result<(), Unreadable> {
    let fail = |why: String| Unreadable { path: first.clone(), why };
    let mut path = first.clone();
    for _ in 0..MAX_LINKS {
        let found = disk.find(&path);
        if path == *first && matches!(found.as_ref().map(|it| it.map(|it| it.kind)), Ok(None | Some(Kind::Directory))) {
            return Ok(());
        }
        level.paths.insert(path.clone());
        let Some(stat) = found.map_err(|error| fail(error.to_string()))? else {
            return Err(fail(format!("it links to {path}, which is missing")));
        };
        match stat.kind {
            Kind::Symlink => {
                let target = disk.read_link(&path).map_err(|error| fail(error.to_string()))?;
                let outside = || fail("it must be a relative link to a file in the synchronised directory".to_owned());
                path = resolve(&path, &target).ok_or_else(outside)?;
            }
            Kind::File if stat.size > MAX_FILE_BYTES => {
                return Err(fail(format!("it has {} bytes, but at most {MAX_FILE_BYTES} are allowed", stat.size)));
            }
            Kind::File => {
                let bytes = read(disk, &path, stat.size).map_err(|error| fail(error.to_string()))?;
                let text = text::decode(&bytes).map_err(fail)?;
                level.files.push(RuleFile::new(path, text));
                return Ok(());
            }
            Kind::Directory | Kind::Other(_) => return Err(fail("it is not a file".to_owned())),
        }
    }
    Err(fail(format!("it is a chain of more than {MAX_LINKS} links")))
}

/// Returns the path to which a link points, or `None` if that is not a user's path in the synchronised directory.
fn resolve(link: &RelPath, target: &[u8]) -> Option<RelPath> {
    if target.starts_with(b"/") {
        return None;
    }
    let start = link.parent()?;
    target.split(|byte| *byte == b'/').try_fold(start, |at, name| match name {
        b"" | b"." => Some(at),
        b".." => at.parent(),
        name => at.join(name).ok(),
    })
}

fn read<F: FileSystem>(disk: &F, path: &RelPath, size: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(size).map_err(io::Error::other)?];
    let len = disk.read_at(&disk.open(path)?, &mut bytes, 0)?;
    bytes.truncate(len);
    Ok(bytes)
}

/// A file that was in force: the directory of its level, the file, and whether it outlives its deleted directory.
type Remembered = (RelPath, Arc<RuleFile>, bool);

/// Records the files in force, so that they still apply if one is missing at the next start.
pub(crate) fn remember<F: FileSystem>(disk: &F, files: &[Remembered]) -> io::Result<()> {
    let mut bytes = BytesMut::new();
    for (directory, file, is_orphan) in files {
        for part in &[directory.as_bytes(), file.path().as_bytes(), file.text()] {
            put_sized(&mut bytes, part);
        }
        bytes.put_u8((*is_orphan).into());
    }
    let temp = RelPath::private("tmp/rules");
    let record = RelPath::private(RECORD);
    if disk.find(&temp)?.is_some() {
        disk.remove_file(&temp)?;
    }
    let file = disk.create(&temp)?;
    disk.write_at(&file, &bytes, 0)?;
    disk.sync(&file)?;
    disk.rename_over(&temp, &record)?;
    disk.sync_directory(&IgnoreRules::local_level())
}

/// Returns what [`remember`] recorded, up to the first damaged entry.
pub(crate) fn remembered<F: FileSystem>(disk: &F) -> io::Result<Vec<Remembered>> {
    let record = RelPath::private(RECORD);
    let Some(stat) = disk.find(&record)? else { return Ok(Vec::new()) };
    let mut bytes = Bytes::from(read(disk, &record, stat.size)?);
    let own = [RelPath::root(), IgnoreRules::local_level(), RelPath::private(IgnoreRules::LOCAL_FILE)];
    let path = |from: &mut Bytes| {
        let path = take_sized(from).ok()?;
        own.iter().find(|own| own.as_bytes() == path).cloned().or_else(|| RelPath::new(path).ok())
    };
    let next = || {
        let directory = path(&mut bytes)?;
        let file = path(&mut bytes)?;
        let text = take_sized(&mut bytes).ok()?;
        let text = netbelt_base::text::decode(&text).ok()?; // the record can have byte-order marks
        Some((directory, RuleFile::new(file, text), bytes.try_get_u8().ok()? == 1))
    };
    Ok(std::iter::from_fn(next).collect())
}
