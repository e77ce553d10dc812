use proptest::prelude::*;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::*;
use crate::folder::testing::{manifest, random};
use crate::folder::{Disk, Inventory};
use crate::merge::WallTime;
use crate::sim::disk::{Quirks, SimDisk};

/// A simulated disk with one user file and a store for its old versions. The file is replaced in the same way as in `sync-peer`.
struct Fixture {
    disk: SimDisk,
    store: Store,
    /// The current content of the file.
    live: Option<(ContentId, Vec<u8>)>,
    time: i64,
}

fn path() -> RelPath {
    RelPath::new("file").unwrap()
}

/// Returns the temporary path to which a replaced file is moved.
fn old() -> RelPath {
    RelPath::private("tmp/old")
}

fn old_size_and_mtime(disk: &impl FileSystem) -> (u64, WallTime) {
    let stat = disk.stat(&old()).unwrap();
    (stat.size, stat.mtime)
}

impl Fixture {
    fn new() -> Self {
        let disk = SimDisk::new(Quirks::default());
        disk.make_directory(&RelPath::private("tmp").parent().unwrap(), 0o700).unwrap();
        disk.make_directory(&RelPath::private("tmp"), 0o700).unwrap();
        let store = Store::open(&disk).unwrap();
        Self { disk, store, live: None, time: 0 }
    }

    /// Renames the user's file to a temporary path, and writes `bytes` as the new version. Returns the content id of the old version.
    fn install(&mut self, bytes: &[u8]) -> Option<ContentId> {
        self.time += 1;
        self.disk.set_now(WallTime(self.time));
        let manifest = manifest(bytes);
        self.store.put_manifest(&self.disk, &manifest).unwrap();
        let before = self.live.replace((manifest.content(), bytes.to_vec()));
        if before.is_some() {
            self.disk.rename_new(&path(), &old()).unwrap();
        }
        self.disk.write_at(&self.disk.create(&path()).unwrap(), bytes, 0).unwrap();
        Some(before?.0)
    }

    fn replace(&mut self, bytes: &[u8]) {
        if let Some(before) = self.install(bytes) {
            let newer = self.live.as_ref().map(|live| live.0);
            self.store.keep(&self.disk, &old(), before, newer, old_size_and_mtime(&self.disk)).unwrap();
            assert!(self.disk.find(&old()).unwrap().is_none());
        }
    }

    fn delete(&mut self) {
        self.time += 1;
        self.disk.set_now(WallTime(self.time));
        self.disk.rename_new(&path(), &old()).unwrap();
        let content = self.live.take().unwrap().0;
        self.store.keep(&self.disk, &old(), content, None, old_size_and_mtime(&self.disk)).unwrap();
    }

    /// Reassembles a version from the store and the current file. Returns `None` if a chunk is missing.
    fn restore(&self, content: ContentId) -> Option<Vec<u8>> {
        if let Some((_, bytes)) = self.live.as_ref().filter(|live| live.0 == content) {
            return Some(bytes.clone());
        }
        if let Some(bytes) = self.store.read_content(&self.disk, content).unwrap() {
            return Some(bytes);
        }
        let live = self.live.as_ref().map_or_default(|(_, bytes)| bytes.as_slice());
        let live: BTreeMap<_, _> =
            manifest(live).ranges().map(|(id, at)| (id, &live[at.start as usize..at.end as usize])).collect();
        let chunks = self.store.manifest(&self.disk, content).unwrap()?.chunks;
        let bytes = chunks.iter().map(|(chunk, _)| match live.get(chunk) {
            Some(bytes) => Some(bytes.to_vec()),
            None => self.store.read_chunk(&self.disk, *chunk).unwrap(),
        });
        bytes.collect::<Option<Vec<_>>>().map(|chunks| chunks.concat())
    }

    fn inventory(&self) -> Inventory {
        let mut inventory = Inventory::default();
        while inventory.work(&self.disk).unwrap() {}
        inventory
    }
}

/// A version of a file. Its debug output lists the chunks instead of the bytes.
#[derive(Clone, PartialEq)]
struct Version(Vec<u8>);

impl std::fmt::Debug for Version {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", manifest(&self.0).chunks)
    }
}

/// Generates a series of large and small versions of a file, with both small edits and complete rewrites.
fn versions() -> impl Strategy<Value = Vec<Version>> {
    let edit = (0..6u8, any::<prop::sample::Index>(), 0..300_000usize);
    proptest::collection::vec(edit, 2..12).prop_map(|edits| {
        let mut versions = Vec::<Version>::new();
        let mut bytes = random("first", 500_000);
        for (number, (kind, at, len)) in edits.into_iter().enumerate() {
            let at = at.index(bytes.len() + 1);
            match kind {
                0 => bytes = random(&number.to_string(), len),
                1 => bytes.truncate(at),
                2 if number > 0 => bytes = versions[len % number].0.clone(),
                3 => bytes.extend(random(&number.to_string(), len)),
                _ => drop(bytes.splice(at..(at + 10).min(bytes.len()), random(&number.to_string(), 10))),
            }
            versions.push(Version(bytes.clone()));
        }
        versions
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    #[ignore = "slow"]
    fn garbage_collection_removes_oldest_versions_first(versions in versions(), share in 0..100u64, is_deleted: bool) {
        let mut place = Fixture::new();
        for version in &versions {
            place.replace(&version.0);
        }
        if is_deleted {
            place.delete();
        }
        place.store = Store::open(&place.disk).unwrap();
        for version in &versions {
            prop_assert!(place.restore(manifest(&version.0).content()).as_ref() == Some(&version.0));
        }
        let inventory = place.inventory();
        let live = place.live.as_ref().map(|live| live.0);
        let most = inventory.bytes() * share / 100;
        let garbage = inventory
            .garbage(&place.disk, &place.store, WallTime(0), most, &BTreeSet::new(), |content| Some(content) == live)
            .unwrap();
        for item in &garbage {
            place.store.remove(&place.disk, item).unwrap();
        }
        prop_assert!(place.inventory().bytes() <= most + versions.len() as u64 * 3500);
        // `became_old` is the time at which a version was replaced. The clock advances by 1 per version, so the first such time is 2.
        let oldest_left = garbage.iter().map(|item| item.since.0).max().unwrap_or_default();
        for (became_old, version) in (2..).zip(&versions).filter(|(became_old, _)| *became_old > oldest_left) {
            prop_assert!(place.restore(manifest(&version.0).content()).as_ref() == Some(&version.0), "{became_old}");
        }
    }

    #[test]
    #[ignore = "slow"]
    fn old_version_survives_power_failure_at_any_point(
        versions in versions(), calls in 0..200u64, seed: u64, is_manifest_lost: bool,
    ) {
        let mut place = Fixture::new();
        let (last, before) = versions.split_last().unwrap();
        for version in before {
            place.replace(&version.0);
        }
        let content = place.install(&last.0).unwrap();
        if is_manifest_lost {
            let _ = place.disk.remove_file(&item_path(MANIFESTS, content));
        }
        place.disk.sync_all().unwrap();
        place.disk.stop_after(calls);
        let newer = place.live.as_ref().map(|live| live.0);
        let kept = place.store.keep(&place.disk, &old(), content, newer, old_size_and_mtime(&place.disk.editor()));
        let has_stopped = place.disk.has_stopped();
        prop_assert!(kept.is_ok() || has_stopped);
        place.disk.cut_power(&mut ChaCha8Rng::seed_from_u64(seed));
        place.store = Store::open(&place.disk).unwrap();
        if place.disk.find(&old()).unwrap().is_some() {
            place.store.keep(&place.disk, &old(), content, newer, old_size_and_mtime(&place.disk)).unwrap();
        }
        for version in &versions {
            prop_assert!(place.restore(manifest(&version.0).content()).as_ref() == Some(&version.0));
        }
    }
}

#[test]
#[ignore = "slow"]
fn store_keeps_only_changed_chunks_after_small_edit() {
    let mut place = Fixture::new();
    let mut bytes = random("large", 8 << 20);
    for number in 0..20 {
        bytes[number * 100_003] ^= 1;
        place.replace(&bytes);
    }
    assert!(place.inventory().bytes() < 20 * 2 * (64 << 10) + 20 * 8000, "{}", place.inventory().bytes());
}

#[test]
fn damaged_version_is_treated_as_missing() {
    let mut place = Fixture::new();
    let small = b"small".to_vec();
    let large = random("large", 100_000);
    for version in [&small, &large, &small] {
        place.replace(version);
    }
    place.delete();
    for content in [&small, &large].map(|version| manifest(version).content()) {
        for kind in [CHUNKS, FILES] {
            if let Ok(file) = place.disk.editor().open(&item_path(kind, content)) {
                place.disk.editor().write_at(&file, b"damage", 0).unwrap();
            }
        }
        assert_eq!(place.restore(content), None);
    }
    for version in [&small, &large, &small] {
        place.replace(version);
    }
    for version in [&small, &large] {
        assert!(place.restore(manifest(version).content()).as_ref() == Some(version));
    }
}

#[test]
fn shared_chunks_are_kept_when_version_is_removed() {
    let mut place = Fixture::new();
    let secret = random("secret", 400_000);
    let other = [&secret[..200_000], &random("other", 200_000)].concat();
    for version in [&other, &secret, &b"now".to_vec()] {
        place.replace(version);
    }
    let [other_id, secret_id] = [&other, &secret].map(|version| manifest(version).content());
    place.store.forget(&place.disk, &BTreeSet::from([secret_id])).unwrap();
    assert!(place.restore(other_id) == Some(other.clone()));
    assert_eq!(place.restore(secret_id), None);
    let shared: BTreeSet<_> = manifest(&other).chunks.into_iter().collect();
    for (chunk, len) in manifest(&secret).chunks {
        assert_eq!(place.store.has_chunk(&place.disk, chunk).unwrap(), shared.contains(&(chunk, len)));
    }
}

/// A program may write to a replaced file just before the file moves into the store of old versions. The store normally keeps only the
/// chunks that differ from the new version. Here it must keep the whole file, or the write would be lost.
#[test]
fn late_write_to_replaced_file_is_not_lost() {
    for (before, after) in [(random("a", 300_000), random("a", 300_010)), (b"a".to_vec(), b"ab".to_vec())] {
        let mut place = Fixture::new();
        place.install(&before);
        let content = place.install(&after).unwrap(); // the new version shares most of its bytes with the old one
        let was = old_size_and_mtime(&place.disk);
        let editor = place.disk.editor();
        editor.write_at(&editor.open(&old()).unwrap(), b"late", 0).unwrap();
        editor.set_mtime(&old(), WallTime(10)).unwrap();
        let newer = place.live.as_ref().map(|live| live.0);
        assert!(place.store.keep(&place.disk, &old(), content, newer, was).unwrap());
        let mut written = Vec::new();
        place.store.rename_written(&place.disk, content, &mut written).unwrap();
        let [(written, _)] = &written[..] else { panic!("{written:?}") };
        let late = [&b"late"[..], before.get(4..).unwrap_or_default()].concat();
        assert!(place.restore(written.content()) == Some(late));
    }
}

#[test]
fn hard_linked_file_is_copied_into_store() {
    let all = tempfile::TempDir::new().unwrap();
    std::fs::create_dir_all(all.path().join(".sync/tmp")).unwrap();
    std::fs::write(all.path().join(".sync/tmp/old"), "content").unwrap();
    std::fs::hard_link(all.path().join(".sync/tmp/old"), all.path().join("other")).unwrap();
    let disk = Disk::open(all.path()).unwrap();
    let mut store = Store::open(&disk).unwrap();
    let content = manifest(b"content").content();
    store.keep(&disk, &old(), content, None, old_size_and_mtime(&disk)).unwrap();
    std::fs::write(all.path().join("other"), "edited").unwrap();
    assert_eq!(store.read_content(&disk, content).unwrap().as_deref(), Some(&b"content"[..]));
    assert!(disk.find(&old()).unwrap().is_none());
}

#[test]
fn garbage_collection_never_removes_needed_version() {
    let mut place = Fixture::new();
    let needed = random("needed", 300_000);
    let live = random("live", 300_000);
    for version in [&needed, &b"old".to_vec(), &random("old", 300_000), &live] {
        place.replace(version);
    }
    let [needed_id, live_id] = [&needed, &live].map(|version| manifest(version).content());
    let inventory = place.inventory();
    let needed_ids = BTreeSet::from([needed_id]);
    let is_live = |content| content == live_id;
    let garbage = inventory.garbage(&place.disk, &place.store, WallTime(i64::MAX), 0, &needed_ids, is_live).unwrap();
    for item in &garbage {
        place.store.remove(&place.disk, item).unwrap();
    }
    assert!(place.restore(needed_id) == Some(needed) && place.store.manifest(&place.disk, live_id).unwrap().is_some());
    assert_eq!(garbage.len(), 3, "two old contents and a manifest");
}
