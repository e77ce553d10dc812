//! Hashes a file in small steps, so that other work can run in between.

use std::io;
use std::ops::Range;

use super::chunk::{Hasher, WHOLE};
use super::file_system::FileSystem;
use super::manifest::Manifest;
use super::second_half::{Chunks, SecondHalf};
use crate::merge::ChunkId;

/// Two threads hash a new file from this size. Tests use small files.
const MIN_SHARED_SIZE: u64 = if cfg!(test) { 1 << 20 } else { 32 << 20 };

/// Splits a file into chunks, and hashes the chunks.
///
/// Searching for chunk boundaries is slower than hashing. The hasher therefore compares the file with the chunk hashes of its previous
/// version, and skips the search wherever a chunk is unchanged.
#[derive(Debug)]
pub struct FileHasher {
    hasher: Hasher,
    size: u64,
    /// The current byte range that is known to contain no hole.
    data: Range<u64>,
    /// The chunks of the previous version: offset, id and length.
    old: Vec<(u64, ChunkId, u32)>,
    old_size: u64,
    second_half: Option<SecondHalf>,
    /// The result of `second_half`.
    ahead: Chunks,
}

impl FileHasher {
    /// Creates a hasher for a file of `size` bytes. `old` is the manifest of the previous version, or empty if that version is unknown.
    pub fn new(size: u64, old: &Manifest) -> Self {
        let old_size = old.size();
        let is_of_use = size > WHOLE && old_size > WHOLE && Hasher::has_same_average(size, old_size);
        let ranges = is_of_use.then(|| old.ranges()).into_iter().flatten();
        let old = ranges.map(|(chunk, at)| (at.start, chunk, (at.end - at.start) as u32));
        let data = 0..if size <= WHOLE { size } else { 0 }; // do not search for holes in small files
        Self {
            hasher: Hasher::new(size),
            size,
            data,
            old: old.collect(),
            old_size,
            second_half: None,
            ahead: Vec::new(),
        }
    }

    /// Hashes the next part of the file, and returns false at the end of the file. A part is one buffer of data, or one chunk that is
    /// unchanged since the previous version. In a sparse file, the part includes the hole before it.
    pub fn work<F: FileSystem>(&mut self, disk: &F, file: &F::File, buffer: &mut [u8]) -> io::Result<bool> {
        if self.hasher.offset() >= self.data.end && self.hasher.offset() < self.size {
            self.data = match disk.next_data(file, self.hasher.offset())? {
                Some(data) => data,
                None => {
                    let end = disk.stat_file(file)?.size;
                    end..end
                }
            };
            self.hasher.zeros(self.data.start.min(self.size).saturating_sub(self.hasher.offset()));
            if self.size >= MIN_SHARED_SIZE && self.data == (0..self.size) && self.old.is_empty() {
                self.second_half = disk.for_other_thread(file).and_then(|file| SecondHalf::begin(file, self.size));
            }
        }
        if let Some(half) = self.second_half.take_if(|half| self.hasher.offset() >= half.start) {
            self.ahead = half.end();
        }
        if let Some((chunk, len)) = self.old_chunk_here()
            && hash(disk, file, self.hasher.offset()..self.hasher.offset() + u64::from(len), buffer)? == Some(chunk)
        {
            self.hasher.put_chunk(chunk, len);
            return Ok(true);
        }
        let left = self.data.end.min(self.size).saturating_sub(self.hasher.offset());
        let want = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let read = disk.read_at(file, &mut buffer[..want], self.hasher.offset())?;
        let mut bytes = &buffer[..read];
        while !bytes.is_empty() {
            let len = self.hasher.update_chunk(bytes);
            bytes = &bytes[len..];
            if self.hasher.is_between_chunks()
                && let Ok(first) = self.ahead.binary_search_by_key(&self.hasher.offset(), |chunk| chunk.0)
            {
                for (_, chunk, len) in self.ahead.drain(..).skip(first) {
                    self.hasher.put_chunk(chunk, len);
                }
                break;
            }
            if self.old_chunk_here().is_some() {
                break;
            }
        }
        Ok(read > 0)
    }

    /// Returns the chunk of the previous version that starts at the current offset. If there is none, looks for a chunk at the same
    /// distance from the end of the file, because an insertion or deletion shifts all later chunks.
    fn old_chunk_here(&self) -> Option<(ChunkId, u32)> {
        let at = self.hasher.offset();
        if !self.hasher.is_between_chunks() || self.old.is_empty() {
            return None;
        }
        let starts = [Some(at), (at + self.old_size).checked_sub(self.size)];
        let found = starts.into_iter().flatten().find_map(|at| self.old.binary_search_by_key(&at, |old| old.0).ok());
        let (start, chunk, len) = self.old[found?];
        let end = at + u64::from(len);
        // The old version's last chunk was cut off by the end of the file. So reuse that chunk only if the new file also ends with it.
        let ends_alike = start + u64::from(len) < self.old_size || end == self.size;
        (ends_alike && end <= self.data.end.min(self.size)).then_some((chunk, len))
    }

    /// Returns the manifest, or `None` if the file did not have the expected size.
    pub fn finish(self) -> Option<Manifest> {
        self.hasher.finish()
    }
}

/// Returns the hash of a byte range of a file, or `None` if the file is too short.
fn hash<F: FileSystem>(disk: &F, file: &F::File, range: Range<u64>, buffer: &mut [u8]) -> io::Result<Option<ChunkId>> {
    let mut chunk = blake3::Hasher::new();
    let mut at = range.start;
    while at < range.end {
        let want = buffer.len().min((range.end - at) as usize);
        let read = disk.read_at(file, &mut buffer[..want], at)?;
        if read == 0 {
            return Ok(None);
        }
        chunk.update(&buffer[..read]);
        at += read as u64;
    }
    Ok(Some(ChunkId(chunk.finalize().into())))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tempfile::TempDir;

    use super::*;
    use crate::folder::Disk;
    use crate::folder::testing::{manifest, random};
    use crate::merge::RelPath;

    /// Hashes a file, and returns the number of steps and the manifest.
    fn hash_file(disk: &Disk, file: &std::fs::File, size: u64, old: &Manifest) -> (u32, Option<Manifest>) {
        let mut hasher = FileHasher::new(size, old);
        let mut buffer = vec![0; 100_000];
        let mut pieces = 0;
        while hasher.work(disk, file, &mut buffer).unwrap() {
            pieces += 1;
            // Otherwise the number of steps would depend on which thread is faster.
            while hasher.second_half.as_ref().is_some_and(SecondHalf::is_running) {
                std::thread::yield_now();
            }
        }
        (pieces, hasher.finish())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        #[ignore = "slow"]
        fn reusing_old_chunks_does_not_change_result(
            edits in proptest::collection::vec((0..1_200_000usize, 0..3000usize, 0..3000usize), 0..4),
            cut in prop_oneof![Just(0), 0..300_000usize],
        ) {
            let place = TempDir::new().unwrap();
            let disk = Disk::open(place.path()).unwrap();
            let mut bytes = random("", 1 << 20);
            let old = manifest(&bytes);
            for (at, removed, added) in edits {
                bytes.splice(at.min(bytes.len())..(at + removed).min(bytes.len()), vec![7; added]);
            }
            bytes.truncate(bytes.len() - cut);
            let file = disk.create(&RelPath::new("file").unwrap()).unwrap();
            disk.write_at(&file, &bytes, 0).unwrap();
            let (_, hashed) = hash_file(&disk, &file, bytes.len() as u64, &old);
            prop_assert_eq!(hashed, Some(manifest(&bytes)));
        }
    }

    #[test]
    fn two_threads_find_same_chunks_as_one() {
        let place = TempDir::new().unwrap();
        let disk = Disk::open(place.path()).unwrap();
        let file = disk.create(&RelPath::new("file").unwrap()).unwrap();
        // In equal bytes, the halves have no boundary in common.
        for (bytes, is_shared) in [(random("", 2_000_001), true), (vec![7; 2_000_001], false)] {
            disk.write_at(&file, &bytes, 0).unwrap();
            let (pieces, hashed) = hash_file(&disk, &file, bytes.len() as u64, &Manifest::default());
            assert_eq!(hashed, Some(manifest(&bytes)));
            assert_eq!(pieces < 18, is_shared, "{pieces} steps");
        }
    }

    #[test]
    fn holes_in_sparse_file_are_not_read() {
        if crate::folder::testing::skips_portable("SEEK_HOLE") {
            return;
        }
        let place = TempDir::new().unwrap();
        let disk = Disk::open(place.path()).unwrap();
        let file = disk.create(&RelPath::new("holes").unwrap()).unwrap();
        let size = 1 << 40;
        disk.set_len(&file, size).unwrap();
        disk.write_at(&file, b"data", size / 2).unwrap();
        let (pieces, manifest) = hash_file(&disk, &file, size, &Manifest::default());
        let manifest = manifest.unwrap();
        assert!(pieces < 20, "{pieces} pieces");
        assert_eq!(manifest.size(), size);
        assert_eq!(hash_file(&disk, &file, size, &manifest).1, Some(manifest));
        assert_eq!(hash_file(&disk, &file, size + 1, &Manifest::default()).1, None, "it is shorter than it was to be");
    }
}
