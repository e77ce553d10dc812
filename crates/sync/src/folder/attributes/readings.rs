//! The attributes of a source's files, by inode.
//!
//! They are read while the engine has a file open, so they belong to the version that it has hashed, even if that file is gone at the
//! end of the run. A change of an attribute changes the ctime, and the engine then opens the file again.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use super::file::Attributes;
use crate::folder::Stat;
use crate::merge::WallTime;

/// One state of one file.
#[derive(Clone, Copy, Hash)]
pub(crate) struct FileKey {
    pub(crate) device: u64,
    pub(crate) inode: u64,
    pub(crate) ctime: i64,
}

impl FileKey {
    pub(crate) const fn of(Stat { device, inode, ctime: WallTime(ctime), .. }: &Stat) -> Self {
        Self { device: *device, inode: *inode, ctime: *ctime }
    }

    /// Returns a value that stands for the file in all its states.
    pub(crate) fn file(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::new().hash_one((self.device, self.inode))
    }

    /// Returns a term for a sum over many files.
    pub(crate) fn term(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::new().hash_one(self)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Reading {
    pub(crate) ctime: i64,
    pub(crate) attributes: Arc<Attributes>,
    /// True if the file has several names.
    pub(crate) is_linked: bool,
    is_used: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Readings {
    by_file: HashMap<u64, Reading>,
    distinct: HashSet<Arc<Attributes>>,
    /// Grows when a reading differs from the last one of its file.
    pub(crate) changes: u64,
}

/// The readings of 0.8.0 lack this line, and the ACLs of NFS 4.
const HEADER: &[u8] = b"readings 2\n";
const RECORD_BYTES: usize = 21;

impl Readings {
    pub(crate) fn insert(&mut self, key: FileKey, attributes: Attributes, is_linked: bool) {
        let attributes = self.distinct.get(&attributes).cloned().unwrap_or_else(|| Arc::new(attributes));
        self.distinct.insert(Arc::clone(&attributes));
        let reading = Reading { ctime: key.ctime, attributes: Arc::clone(&attributes), is_linked, is_used: false };
        let before = self.by_file.insert(key.file(), reading);
        self.changes +=
            u64::from(before.is_none_or(|it| it.ctime != key.ctime || !Arc::ptr_eq(&it.attributes, &attributes)));
    }

    pub(crate) fn has(&self, key: FileKey) -> bool {
        self.by_file.contains_key(&key.file())
    }

    /// Returns the last reading of the file, which may be of another state.
    pub(crate) fn get(&mut self, key: FileKey) -> Option<Reading> {
        let reading = self.by_file.get_mut(&key.file())?;
        reading.is_used = true;
        Some(reading.clone())
    }

    /// Forgets the files for which [`Self::get`] was not called since the last call.
    pub(crate) fn prune(&mut self) {
        self.by_file.retain(|_, reading| std::mem::take(&mut reading.is_used));
        self.distinct.retain(|attributes| Arc::strong_count(attributes) > 1);
    }

    /// Returns the header, a line of JSON with the distinct attributes, and then a record for each file.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let table = Vec::from_iter(self.distinct.iter().map(Arc::as_ref));
        let numbers: HashMap<_, u32> = self.distinct.iter().map(Arc::as_ptr).zip(0..).collect();
        let mut bytes = Vec::from(HEADER);
        serde_json::to_writer(&mut bytes, &table).expect("attributes are JSON");
        bytes.push(b'\n');
        for (file, reading) in &self.by_file {
            bytes.extend(file.to_le_bytes());
            bytes.extend(reading.ctime.to_le_bytes());
            bytes.extend(numbers[&Arc::as_ptr(&reading.attributes)].to_le_bytes());
            bytes.push(reading.is_linked.into());
        }
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let bytes = bytes.strip_prefix(HEADER)?;
        let (table, records) = bytes.split_at(memchr::memchr(b'\n', bytes)? + 1);
        let table = Vec::from_iter(serde_json::from_slice::<Vec<Attributes>>(table).ok()?.into_iter().map(Arc::new));
        let distinct: HashSet<_> = table.iter().cloned().collect();
        let parse = |record: &[u8; RECORD_BYTES]| {
            let (file, rest) = record.split_first_chunk()?;
            let (ctime, rest) = rest.split_first_chunk()?;
            let (number, is_linked) = rest.split_first_chunk()?;
            let attributes = Arc::clone(table.get(u32::from_le_bytes(*number) as usize)?);
            let reading =
                Reading { ctime: i64::from_le_bytes(*ctime), attributes, is_linked: is_linked == [1], is_used: false };
            Some((u64::from_le_bytes(*file), reading))
        };
        let by_file = records.as_chunks().0.iter().map(parse).collect::<Option<_>>()?;
        (distinct.len() == table.len()).then_some(Self { by_file, distinct, changes: 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn key(inode: u64) -> FileKey {
        FileKey { device: 1, inode, ctime: 5 }
    }

    #[test]
    fn only_used_readings_survive_and_are_stored() {
        let mut readings = Readings::default();
        (0..3).for_each(|user| {
            readings.insert(key(user.into()), Attributes { user, ..Attributes::default() }, user == 2);
        });
        readings.get(key(2));
        readings.prune();
        let bytes = readings.to_bytes();
        assert!(Readings::from_bytes(&bytes[HEADER.len()..]).is_none(), "0.8.0 has read no ACL of NFS 4");
        let mut stored = Readings::from_bytes(&bytes).unwrap();
        let found = [0, 2].map(|inode| stored.get(key(inode)).map(|it| (it.attributes.user, it.ctime, it.is_linked)));
        assert_eq!((found, stored.distinct.len()), ([None, Some((2, 5, true))], 1));
        assert!(
            (0..bytes.len()).filter_map(|len| Readings::from_bytes(&bytes[..len])).all(|cut| cut.by_file.is_empty())
        );
    }
}
