//! Reads the keys in a backup, which needs the formats of the store.

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::io::{self, Read, Seek};

use hyper::body::{Buf, Bytes};
use netbelt_client::{BackupError, BackupInfo, Download, Error};
use netbelt_protocols::kv::exact_seed::ExactSeed;
use netbelt_protocols::kv::leases::SavedLease;
use netbelt_protocols::kv::record::Item;
use netbelt_protocols::kv::seed::Seed;
use netbelt_protocols::kv::staging::{self, Ranks};
use netbelt_protocols::kv::users::Users;
use netbelt_protocols::kv::{backup, snapshot};
use netbelt_wire::backup::{Header, Part};
use netbelt_wire::defaults::CHUNK_BYTES;

use super::etcd_file::{Keys, Snapshot, SnapshotError, is_database};
use super::progress::Progress;
use super::upload::{Census, ENTRY_BYTES};

type Cause = Box<dyn std::error::Error + Send + Sync>;

const CHANGED: &str = "it has changed during the restore";

/// The reason why a restore failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// A request failed. If its [outcome is unknown](Error::is_outcome_unknown), the cluster may have the restored keys.
    #[error(transparent)]
    Client(#[from] Error),
    /// The file with this name cannot be read.
    #[error("cannot read {0}")]
    Read(String, #[source] io::Error),
    /// The file with this name is incomplete, damaged or no backup.
    #[error("{0} is not a valid backup, and nothing was restored")]
    Invalid(String, #[source] Cause),
    /// The cluster has keys, such as this one, and `force` is off.
    #[error("the cluster already has keys, such as \"{0}\"")]
    NotEmpty(String),
    /// The keys exceed the cluster's `--max-data`.
    #[error("the backup needs {needed} bytes, and the cluster allows {limit}, so nothing was restored")]
    #[non_exhaustive]
    TooLarge {
        /// Bytes of memory that the keys need.
        needed: u64,
        /// Bytes that the cluster allows.
        limit: u64,
    },
    /// The backup does not fit beside the cluster's keys with a lease, which would stay.
    #[error(
        "the backup and the keys with a lease need {needed} bytes, and the cluster allows {limit}, so nothing was restored"
    )]
    #[non_exhaustive]
    TooManyKept {
        /// Bytes of memory that both need.
        needed: u64,
        /// Bytes that the cluster allows.
        limit: u64,
    },
}

/// Passes a download to `write`, and also verifies the order and the sizes of its keys. The outer error is that of `write`.
pub async fn copy<E>(
    mut download: Download,
    mut write: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<Result<BackupInfo, BackupError>, E> {
    let mut content = snapshot::Reader::default();
    loop {
        match download.next_checked(|chunk| Ok(content.read(chunk, |_, _| {})?)).await {
            Ok(Some(part)) => write(&part)?,
            Ok(None) => break,
            Err(error) => return Ok(Err(error)),
        }
    }
    warn_of_missing_leases("the backup", &content);
    Ok(content.finish().map_err(|error| BackupError::Interrupted(error.into())).and_then(|_| download.finish()))
}

fn warn_of_missing_leases(name: &str, content: &snapshot::Reader) {
    if content.may_lack_leases() {
        tracing::warn!(
            "{name} has an old format: if its node ran netbelt 0.2.0, it lacks all keys with a lease or TTL. For a complete backup, stop \
             a member, and run this release's raft-node dump on its directory"
        );
    }
}

#[doc(hidden)]
pub fn warn_if_stale(name: &str, may_be_stale: bool) {
    if may_be_stale {
        tracing::warn!("{name} was taken without a leader's confirmation, and may lack acknowledged writes");
    }
}

/// What a backup contains.
#[derive(Debug)]
pub struct Contents {
    pub header: Header,
    /// True if the node may have lacked acknowledged writes.
    pub may_be_stale: bool,
    /// True if the node may have omitted the keys with a lease.
    pub may_lack_leases: bool,
    pub users: Users,
    pub(super) leases: Vec<SavedLease>,
    pub(super) census: Census,
    /// The number of keys in each chunk of a [`Seed`].
    part_lengths: Vec<usize>,
}

impl Contents {
    pub const fn keys(&self) -> u64 {
        self.census.keys
    }

    pub const fn leases(&self) -> usize {
        self.leases.len()
    }

    /// Returns what the backup counts against `--max-data`.
    pub const fn memory(&self) -> u64 {
        self.census.memory(self.leases.len())
    }

    /// A backup has no deletions, so the changes of its last version are unknown.
    pub fn exact_seed(&self) -> ExactSeed {
        ExactSeed {
            version: self.header.version,
            keys: self.keys(),
            leases: self.leases.clone(),
            users: self.users.clone(),
            latest_changes: None,
        }
    }
}

/// Reads a backup file, and verifies its checksums, key order and size limits.
#[derive(Debug)]
pub struct Backup {
    name: String,
    file: File,
    frames: netbelt_wire::backup::Reader,
    header: Option<Header>,
    content: snapshot::Reader,
    ready: VecDeque<Item>,
    /// Replaces `frames` and `content` once a file in etcd's format is verified.
    indexed: Option<Indexed>,
    skips_hash_check: bool,
}

/// What a backup has beside its keys.
struct Head {
    may_be_stale: bool,
    leases: Vec<SavedLease>,
    users: Users,
}

#[derive(Debug)]
struct Indexed {
    keys: Keys,
    /// The key that was read last. No key is empty.
    last: Bytes,
}

impl Backup {
    pub fn new(name: String, file: File) -> Self {
        let frames = netbelt_wire::backup::Reader::default();
        let content = snapshot::Reader::default();
        Self {
            name,
            file,
            frames,
            header: None,
            content,
            ready: VecDeque::new(),
            indexed: None,
            skips_hash_check: false,
        }
    }

    /// Applies to a file in etcd's format.
    #[doc(hidden)]
    #[must_use]
    pub fn skip_hash_check(self, skips_hash_check: bool) -> Self {
        Self { skips_hash_check, ..self }
    }

    #[doc(hidden)]
    pub fn file_bytes(&self) -> Result<u64, RestoreError> {
        self.file.metadata().map(|file| file.len()).map_err(|error| RestoreError::Read(self.name.clone(), error))
    }

    /// Reads the whole backup.
    pub fn verify(&mut self) -> Result<Contents, RestoreError> {
        self.verify_with(&mut |_, _, _| {})
    }

    pub fn verify_with(&mut self, progress: Progress<'_>) -> Result<Contents, RestoreError> {
        let own = self.index(progress)?;
        self.rewind()?;
        let mut census = Census::default();
        let mut done = 0;
        let total = self.file_bytes()?;
        let mut used_leases = BTreeSet::new();
        let mut part_lengths = Vec::new();
        let mut part_bytes = 0;
        while let Some(Item { key, record }) = self.next_item()? {
            census.count(&key, &record);
            used_leases.extend(record.lease);
            let bytes = ENTRY_BYTES + key.len() + record.current.value.len();
            done += bytes as u64;
            progress("verifying", done, total);
            part_bytes += bytes;
            if let Some(keys) = part_lengths.last_mut()
                && part_bytes <= CHUNK_BYTES
            {
                *keys += 1;
            } else {
                part_lengths.push(1);
                part_bytes = bytes;
            }
        }
        let Head { may_be_stale, leases, users } = own.unwrap_or_else(|| Head {
            may_be_stale: self.content.may_be_stale(),
            leases: self.content.leases().collect(),
            users: self.content.users(),
        });
        if !used_leases.iter().all(|id| leases.binary_search_by_key(id, |lease| lease.id).is_ok()) {
            return Err(self.invalid(snapshot::SnapshotError::Bad("lease of a key")));
        }
        let header = self.header.expect("the header precedes the chunks");
        warn_of_missing_leases(&self.name, &self.content);
        Ok(Contents {
            header,
            may_be_stale,
            may_lack_leases: self.content.may_lack_leases(),
            users,
            leases,
            census,
            part_lengths,
        })
    }

    /// Finds the keys, if the backup has etcd's format. Then returns the rest of its content.
    fn index(&mut self, progress: Progress<'_>) -> Result<Option<Head>, RestoreError> {
        if !is_database(&self.file) {
            return Ok(None);
        }
        let file = self.file.try_clone().map_err(|error| self.failure(error.into()))?;
        let Snapshot { seed, keys, own, .. } =
            Snapshot::read(&self.name, file, self.skips_hash_check, progress).map_err(|error| self.failure(error))?;
        let mut own = own.ok_or_else(|| self.invalid("it is a snapshot of etcd"))?;
        own.leases.sort_unstable_by_key(|lease| lease.id);
        self.header = Some(Header { cluster: own.cluster, version: seed.version });
        self.indexed = Some(Indexed { keys, last: Bytes::new() });
        Ok(Some(Head { may_be_stale: own.may_be_stale, leases: own.leases, users: seed.users }))
    }

    /// Passes the chunks of the first snapshot of a new cluster to `take`. Returns its seed and a fingerprint of the chunks, or `None` once
    /// `take` returns false.
    pub fn seed(
        &mut self,
        contents: Contents,
        mut take: impl FnMut(Bytes) -> bool,
    ) -> Result<Option<(Seed, u64)>, RestoreError> {
        self.warn_if(contents.may_be_stale);
        let memory = contents.memory();
        let Contents { header, users, leases, census, part_lengths, .. } = contents;
        let ranks = Ranks::of(census.versions);
        let leases = leases.chunks(CHUNK_BYTES / ENTRY_BYTES);
        let seed = Seed::new(memory, ranks.highest(), (leases.len() + part_lengths.len()) as u64, &users);
        let mut hasher = blake3::Hasher::new();
        hasher.update(&backup::Writer::begin(header).1);
        let first = seed.first_chunk();
        if !users.is_empty() {
            hasher.update(&first); // a member that has dropped them must not match
        }
        if !take(first) {
            return Ok(None);
        }
        self.rewind()?;
        let parts =
            leases.map(|leases| (leases.to_vec(), 0)).chain(part_lengths.into_iter().map(|keys| (Vec::new(), keys)));
        for (number, (leases, keys)) in (0..).zip(parts) {
            let mut part = staging::Part { leases, items: Vec::with_capacity(keys) };
            for _ in 0..keys {
                let mut item = self.next_item()?.ok_or_else(|| self.invalid(CHANGED))?;
                ranks.renumber(&mut item.record);
                part.items.push(item);
            }
            let chunk =
                seed.chunk(number, &part).ok_or_else(|| self.invalid(snapshot::SnapshotError::Bad("record")))?;
            hasher.update(&crc32c::crc32c(&chunk).to_be_bytes());
            if !take(chunk) {
                return Ok(None);
            }
        }
        if self.next_item()?.is_some() {
            return Err(self.invalid(CHANGED));
        }
        Ok(Some((seed, hasher.finalize().as_bytes().as_slice().get_u64())))
    }

    /// Reads the keys of a verified backup again, with their original versions.
    pub fn items(
        &mut self,
        contents: &Contents,
    ) -> Result<impl Iterator<Item = Result<Item, RestoreError>> + use<'_>, RestoreError> {
        self.warn_if(contents.may_be_stale);
        self.rewind()?;
        let latest = contents.header.version;
        let mut left = contents.keys();
        Ok(std::iter::from_fn(move || match self.next_item().transpose() {
            Some(Ok(item)) if left > 0 && item.record.current.version <= latest => {
                left -= 1;
                Some(Ok(item))
            }
            Some(Err(error)) => Some(Err(error)),
            None if left == 0 => None,
            Some(Ok(_)) | None => Some(Err(self.invalid(CHANGED))),
        }))
    }

    pub(super) fn warn_if(&self, may_be_stale: bool) {
        warn_if_stale(&self.name, may_be_stale);
    }

    pub(super) fn rewind(&mut self) -> Result<(), RestoreError> {
        self.frames = netbelt_wire::backup::Reader::default();
        self.content = snapshot::Reader::default();
        self.ready.clear();
        if let Some(indexed) = &mut self.indexed {
            indexed.last.clear();
        }
        self.file.rewind().map_err(|error| RestoreError::Read(self.name.clone(), error))
    }

    /// Returns the next key, or `None` at the end.
    pub(super) fn next_item(&mut self) -> Result<Option<Item>, RestoreError> {
        if let Some(Indexed { keys, last }) = &mut self.indexed {
            let item = keys.item_after(last);
            for item in item.iter().flatten() {
                last.clone_from(&item.key);
            }
            return item.map_err(|error| self.failure(error));
        }
        while self.ready.is_empty() {
            let Some(chunk) = self.next_chunk()? else {
                return self.content.finish().map(|_| None).map_err(|error| self.invalid(error));
            };
            let read = self.content.read_records(chunk, |key, record| self.ready.push_back(Item { key, record }));
            read.map_err(|error| self.invalid(error))?;
        }
        Ok(self.ready.pop_front())
    }

    fn next_chunk(&mut self) -> Result<Option<Bytes>, RestoreError> {
        let mut buffer = [0; 64 << 10];
        loop {
            match self.frames.next_part().map_err(|error| self.invalid(error))? {
                Some(Part::Header(header)) if self.header.is_some_and(|first| first != header) => {
                    return Err(self.invalid(CHANGED));
                }
                Some(Part::Header(header)) => self.header = Some(header),
                Some(Part::Chunk(chunk)) => return Ok(Some(chunk)),
                Some(Part::End) => {}
                None => {
                    match self.file.read(&mut buffer).map_err(|error| RestoreError::Read(self.name.clone(), error))? {
                        0 => return self.frames.finish().map(|()| None).map_err(|error| self.invalid(error)),
                        count => self.frames.push(&buffer[..count]),
                    }
                }
            }
        }
    }

    fn failure(&self, error: SnapshotError) -> RestoreError {
        match error {
            SnapshotError::Read(error) => RestoreError::Read(self.name.clone(), error),
            error => self.invalid(error),
        }
    }

    fn invalid(&self, cause: impl Into<Cause>) -> RestoreError {
        RestoreError::Invalid(self.name.clone(), cause.into())
    }
}
