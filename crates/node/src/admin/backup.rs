//! Reads the keys in a backup, which needs the formats of the store.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek};

use hyper::body::Bytes;

use netbelt_client::{BackupError, BackupInfo, Download, Error};
use netbelt_protocols::kv::backup::{self, Header, Part};
use netbelt_protocols::kv::snapshot;

type Cause = Box<dyn std::error::Error + Send + Sync>;

/// The reason why a restore failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// A request failed. Some keys may have been restored, so repeat the restore with `force`.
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
}

/// Passes a download to `write`, and also verifies the order and the sizes of its keys. The outer error is that of `write`.
pub async fn copy<E>(
    mut download: Download,
    mut write: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<Result<BackupInfo, BackupError>, E> {
    let mut content = snapshot::Reader::default();
    download.set_crc(crc32c::crc32c_append);
    loop {
        match download.next_checked(|chunk| Ok(content.read(chunk, |_, _| {})?)).await {
            Ok(Some(part)) => write(&part)?,
            Ok(None) => break,
            Err(error) => return Ok(Err(error)),
        }
    }
    Ok(content.finish().map_err(|error| BackupError::Interrupted(error.into())).and_then(|_| download.finish()))
}

/// Parses a backup incrementally, and verifies its checksums, key order and size limits.
#[derive(Debug)]
struct Checker {
    file: backup::Reader,
    content: snapshot::Reader,
    header: Option<Header>,
}

impl Default for Checker {
    fn default() -> Self {
        Self {
            file: backup::Reader::with_crc(crc32c::crc32c_append),
            content: snapshot::Reader::default(),
            header: None,
        }
    }
}

impl Checker {
    /// Parses more bytes, and calls `take` for each complete key and value.
    fn push(&mut self, bytes: &[u8], mut take: impl FnMut((Bytes, Bytes))) -> Result<(), Cause> {
        self.file.push(bytes);
        while let Some(part) = self.file.next_part()? {
            match part {
                Part::Header(header) => self.header = Some(header),
                Part::Chunk(chunk) => self.content.read(chunk, |key, versioned| take((key, versioned.value)))?,
                Part::End => {}
            }
        }
        Ok(())
    }

    /// Checks that the backup is complete.
    fn finish(&self) -> Result<(), Cause> {
        self.file.finish()?;
        Ok(self.content.finish().map(drop)?)
    }
}

/// Reads the keys of a backup file in order.
#[derive(Debug)]
pub struct Backup {
    name: String,
    file: File,
    checker: Checker,
    ready: VecDeque<(Bytes, Bytes)>,
}

impl Backup {
    pub fn new(name: String, file: File) -> Self {
        Self { name, file, checker: Checker::default(), ready: VecDeque::new() }
    }

    /// Verifies the whole backup, and returns its number of keys.
    pub fn verify(&mut self) -> Result<u64, RestoreError> {
        self.rewind()?;
        std::iter::from_fn(|| self.next_item().transpose()).try_fold(0, |count, item| item.map(|_| count + 1))
    }

    /// Returns the cluster id and the version of the backup.
    pub(super) fn header(&mut self) -> Result<Header, RestoreError> {
        self.rewind()?;
        self.next_item()?;
        Ok(self.checker.header.expect("the header precedes the keys"))
    }

    pub(super) fn rewind(&mut self) -> Result<(), RestoreError> {
        (self.checker, self.ready) = Default::default();
        self.file.rewind().map_err(|error| RestoreError::Read(self.name.clone(), error))
    }

    /// Returns the next key and its value, or `None` at the end.
    pub fn next_item(&mut self) -> Result<Option<(Bytes, Bytes)>, RestoreError> {
        let invalid = |cause| RestoreError::Invalid(self.name.clone(), cause);
        while self.ready.is_empty() {
            let mut buffer = [0; 64 << 10];
            match self.file.read(&mut buffer).map_err(|error| RestoreError::Read(self.name.clone(), error))? {
                0 => return self.checker.finish().map(|()| None).map_err(invalid),
                count => self.checker.push(&buffer[..count], |item| self.ready.push_back(item)).map_err(invalid)?,
            }
        }
        Ok(self.ready.pop_front())
    }
}
