//! Lets an index that git has only refreshed lose against every real change, without a conflict.
//!
//! `git status` rewrites `.git/index` with the same entries and this disk's inodes. If that version won, the next commit would undo the
//! other peer's work. So it is published with the date of its predecessor, which also makes it lose on peers of earlier releases.
//!
//! git has replaced the predecessor by then. An empty file in `.sync/git` therefore names the content id of each current index, and the
//! digest of its entries.

use std::collections::BTreeSet;
use std::io;

use crate::engine::Engine;
use crate::engine::log::read_all;
use crate::engine::shared::Shared;
use crate::engine::state::role::is_git_index;
use crate::folder::{FileSystem, Hasher};
use crate::merge::{Change, ContentId, Entry, Event, EventId, History, Recall, RelPath, WallTime};

const NOTES: &str = "git";
/// A larger file is not read into memory, and so each of its versions counts as a real change.
const MAX_BYTES: u64 = 256 << 20;
/// The extensions that only make git faster.
const CACHES: [&[u8]; 5] = [b"TREE", b"UNTR", b"FSMN", b"EOIE", b"IEOT"];

impl<F: FileSystem> Engine<F> {
    /// Adds the missing notes, such as those of an earlier release, and removes the outdated ones. Call this after a start, and daily.
    pub(crate) fn review_git_indexes(&mut self) {
        let shared = &mut self.shared;
        if !shared.role.is_two_way() {
            return;
        }
        let mut noted = BTreeSet::new();
        for name in shared.disk.names(&RelPath::private(NOTES)).unwrap_or_default() {
            let name = String::from_utf8_lossy(&name);
            match name.split('-').next().and_then(|content| content.parse().ok()) {
                Some(content) if shared.index.with_content(content).next().is_some() => drop(noted.insert(content)),
                _ => drop(shared.disk.remove_file(&RelPath::private(&format!("{NOTES}/{name}")))),
            }
        }
        let root = RelPath::root();
        for (path, known) in shared.index.range(&root).filter(|(path, _)| is_git_index(path)) {
            if let Some(content) = known.content().filter(|content| !noted.contains(content)) {
                shared.note_git_index(path, content);
            }
            shared.role.queue_git_index(path);
        }
    }
}

impl<F: FileSystem> Shared<F> {
    /// If `path` is an index of git with this content, notes the digest of its entries.
    pub(in crate::engine) fn note_git_index(&self, path: &RelPath, content: ContentId) {
        if let Some((_, digest)) = self.read_git_index(path).filter(|(found, _)| *found == content) {
            self.add_note(content, digest);
        }
    }

    fn read_git_index(&self, path: &RelPath) -> Option<(ContentId, blake3::Hash)> {
        if !is_git_index(path) || !self.role.is_two_way() {
            return None;
        }
        let file = self.disk.open(path).ok()?;
        self.disk.stat_file(&file).ok().filter(|stat| stat.size <= MAX_BYTES)?;
        let bytes = read_all(&self.disk, &file).ok()?;
        let mut hasher = Hasher::new(bytes.len() as u64);
        hasher.update(&bytes);
        Some((hasher.finish()?.content(), digest(&bytes)?))
    }

    /// Without the note, the next version counts as a real change, and a conflict is reported.
    fn add_note(&self, content: ContentId, digest: blake3::Hash) {
        let _ = self.disk.make_directory(&RelPath::private(NOTES), 0o700);
        let _ = self.disk.create(&note(content, digest));
    }

    /// Returns the date of the previous version, if the new `content` of `path` is only a refresh of it.
    pub(super) fn date_before_refresh(&self, path: &RelPath, content: ContentId) -> Option<WallTime> {
        let (found, digest) = self.read_git_index(path)?;
        let known = self.index.get(path);
        let known = known.filter(|it| it.content().is_some_and(|before| self.disk.stat(&note(before, digest)).is_ok()));
        // If git has run again since the scan, and the entries are still the old ones, the version between does not count.
        if found == content || known.is_some() {
            self.add_note(content, digest);
        }
        let known = known?;
        let base = known.on_disk.base.iter().filter_map(|id| self.journal.history().get(id));
        base.filter(|event| content_of(event) == known.content()).filter_map(|event| date_of(&event)).max()
    }

    /// Publishes the deletion of the refreshed indexes that a concurrent change has overtaken. Returns true if there were any.
    pub(in crate::engine) fn drop_refreshed_indexes(&mut self) -> io::Result<bool> {
        if self.recovery.is_active() {
            return Ok(false);
        }
        while let Some(path) = self.role.next_git_index() {
            if self.rules.is_ignored(&path, false) {
                continue;
            }
            self.recall(Recall::Heads(std::slice::from_ref(&path)))?;
            let tree = self.journal.tree();
            let heads = tree.heads(&path);
            let copies = tree.conflicts().filter(|(_, of)| **of == path);
            let mut places: Vec<_> = copies.map(|(copy, _)| (copy.clone(), tree.heads(copy))).collect();
            // A change wins against a deletion, so the index itself may have to go.
            if places.is_empty()
                && heads.iter().any(|id| is_deletion(self.journal.history(), id))
                && tree.at(&path).is_some()
            {
                places.push((path.clone(), heads.clone()));
            }
            if places.is_empty() {
                continue;
            }
            let involved: Vec<_> = places.iter().flat_map(|(_, events)| events).chain(&heads).copied().collect();
            self.recall(Recall::Ancestors(&involved))?;
            let history = self.journal.history();
            // A peer without a part in the conflict may be read-only.
            if !involved.iter().filter_map(|id| history.get(id)).any(|event| self.journal.is_from_this_device(&event)) {
                continue;
            }
            places.retain(|(place, events)| {
                let wins = |id: &&EventId| {
                    if *place == path { is_deletion(history, id) } else { history.tree().shows(&path, id) }
                };
                let seen = history.seen_with(&Vec::from_iter(heads.iter().filter(wins).copied()));
                events.iter().all(|id| is_deletion(history, id) || is_refresh_of(history, id, &seen))
            });
            let changes: Vec<_> = places.into_iter().map(|(place, events)| Change::new(place, None, events)).collect();
            if !changes.is_empty() && self.publish_before_install(changes)?.is_ok() {
                self.role.queue_git_index(&path); // a deletion may be left
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn note(content: ContentId, digest: blake3::Hash) -> RelPath {
    RelPath::private(&format!("{NOTES}/{content}-{digest}"))
}

fn is_deletion(history: &History, id: &EventId) -> bool {
    history.get(id).is_some_and(|event| event.change.entry.is_none())
}

fn content_of(event: &Event) -> Option<ContentId> {
    event.change.entry.as_ref()?.content()
}

const fn date_of(event: &Event) -> Option<WallTime> {
    if let Some(Entry::File { mtime, .. }) = event.change.entry { Some(mtime) } else { None }
}

/// Returns true if only versions with one date lead from one of `seen` to the event `id`.
fn is_refresh_of(history: &History, id: &EventId, seen: &BTreeSet<EventId>) -> bool {
    let Some(event) = history.get(id) else { return false };
    let date = date_of(&event);
    let mut open = event.change.replaces;
    let mut visited = BTreeSet::new();
    while let Some(id) = open.pop() {
        if let Some(before) = history.get(&id).filter(|before| date.is_some() && date_of(before) == date) {
            if seen.contains(&id) {
                return true;
            }
            open.extend(before.change.replaces.into_iter().filter(|id| visited.insert(*id)));
        }
    }
    false
}

/// Hashes all of an index but its caches. The file does not say whether its object ids are SHA-1 or SHA-256.
fn digest(index: &[u8]) -> Option<blake3::Hash> {
    [20, 32].into_iter().find_map(|id_bytes| digest_with(index, id_bytes))
}

/// `gitformat-index(5)` describes the format.
fn digest_with(index: &[u8], id_bytes: usize) -> Option<blake3::Hash> {
    const STAT_BYTES: usize = 40;
    const MODE: std::ops::Range<usize> = 24..28;
    const HAS_MORE_FLAGS: u8 = 0x40;
    let without_checksum = &index[..index.len().checked_sub(id_bytes)?];
    let (header, mut rest) = without_checksum.split_first_chunk::<12>()?;
    let [b'D', b'I', b'R', b'C', 0, 0, 0, version @ 2..=4, count @ ..] = *header else { return None };
    let mut hasher = blake3::Hasher::new();
    for _ in 0..u32::from_be_bytes(count) {
        let flags = STAT_BYTES + id_bytes;
        let mut name = flags + if rest.get(flags)? & HAS_MORE_FLAGS == 0 { 2 } else { 4 };
        if version == 4 {
            name += rest.get(name..)?.iter().position(|byte| *byte < 0x80)? + 1; // the part of the previous name to drop
        }
        let end = name + memchr::memchr(0, rest.get(name..)?)? + 1;
        hasher.update(&rest[MODE]).update(&rest[STAT_BYTES..end]);
        rest = rest.get(if version == 4 { end } else { end.next_multiple_of(8) }..)?;
    }
    while let Some(length) = rest.get(4..8) {
        let length = usize::try_from(u32::from_be_bytes(length.try_into().ok()?)).ok()?;
        let (extension, after) = rest.split_at_checked(length.checked_add(8)?)?;
        if !CACHES.contains(&&extension[..4]) {
            hasher.update(extension);
        }
        rest = after;
    }
    rest.is_empty().then(|| hasher.finalize())
}

#[cfg(test)]
pub(in crate::engine) mod tests {
    use super::*;
    use crate::folder::testing::random;

    /// Returns an index whose entries depend only on `staged`, and whose caches only on `disk`.
    pub(in crate::engine) fn index(version: u8, id_bytes: usize, staged: &str, disk: &str) -> Vec<u8> {
        let mut bytes = [&b"DIRC\0\0\0"[..], &[version, 0, 0, 0, 3]].concat();
        for name in ["a", "directory/file", "z"] {
            let mut entry = random(disk, 40);
            entry[24..28].copy_from_slice(&0o100_644_u32.to_be_bytes());
            entry.extend(random(staged, id_bytes));
            entry.extend(if version == 2 { vec![0, name.len() as u8] } else { vec![0x40, name.len() as u8, 0x20, 0] });
            entry.extend((version == 4).then_some(0));
            entry.extend(name.bytes().chain([0]));
            entry.resize(if version == 4 { entry.len() } else { entry.len().next_multiple_of(8) }, 0);
            bytes.extend(entry);
        }
        [&bytes[..], b"TREE\0\0\0\x09", &random(disk, 9 + id_bytes)].concat()
    }

    #[test]
    fn digest_depends_only_on_the_entries_and_survives_any_damage() {
        for (seed, version, id_bytes) in (0..60).map(|seed| (seed, 2 + seed % 3, [20, 32][usize::from(seed % 2)])) {
            let [first, refreshed, changed] = [("1", "here"), ("1", "there"), ("2", "here")]
                .map(|(staged, disk)| index(version, id_bytes, &format!("{staged}{seed}"), &format!("{disk}{seed}")));
            assert!(digest(&first).is_some() && digest(&first) == digest(&refreshed), "{seed}");
            assert!(digest(&changed).is_some() && digest(&first) != digest(&changed), "{seed}");
            for (at, byte) in random(&seed.to_string(), first.len()).into_iter().enumerate() {
                let mut damaged = first.clone();
                damaged[at] = byte;
                let _ = (digest(&damaged), digest(&first[..at]));
            }
        }
    }
}
