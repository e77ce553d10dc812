//! Downloads a backup of the store.

use std::cmp::Reverse;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use netbelt_base::atomic_file::AtomicFile;
use netbelt_base::threads;
use netbelt_wire::backup::{Part, Reader, key_count};
use netbelt_wire::defaults::{RECONNECT, STATUS_TIMEOUT};
use tokio::time::Instant;

use crate::backup_file::{is_other_file, may_have_keys};
use crate::error::Cause;
use crate::http::connection::{ClientError, Stream};
use crate::http::{LAST, THROUGH};
use crate::request::{has_time_for_round, may_pass_soon, timeout_parameter};
use crate::{Client, Error, Transfer};

/// How often a backup that cannot be resumed starts again.
const MAX_RESTARTS: u32 = 3;

/// The reason why a backup failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// No node started a backup.
    #[error(transparent)]
    Client(#[from] Error),
    /// The backup ended early, or is damaged.
    #[error("the backup was interrupted: {0}")]
    Interrupted(Cause),
    /// The file at this path cannot be written.
    #[error("cannot write the backup to {}", .0.display())]
    Write(PathBuf, #[source] io::Error),
    /// The file at this path has other content than a backup, and was kept.
    #[error("{} exists and is not a backup of netbelt", .0.display())]
    OtherFile(PathBuf),
    /// The store is empty, and the backup at this path was kept. Remove that file to save an empty backup.
    #[error("kept {}, because it may contain keys and the new backup has none", .0.display())]
    WouldLoseKeys(PathBuf),
}

/// The facts of a complete backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupInfo {
    /// Number of keys.
    pub keys: u64,
    /// The version of the store that the backup shows.
    pub version: u64,
    /// Size of the backup.
    pub bytes: u64,
    /// The random id of the cluster.
    pub cluster_id: Option<String>,
    /// Index of the last log entry that the backup includes.
    pub included_index: u64,
    /// Index of the last entry in the node's log. If it is higher, a [stale](Client::stale) backup may lack committed writes.
    pub last_index: u64,
}

/// A backup that arrives from a node, from [`Client::backup`]. Its checksums are verified on the way.
#[derive(Debug)]
pub struct Download {
    transfer: Transfer,
    reader: Reader,
    info: BackupInfo,
    has_chunk: bool,
    has_failed: bool,
}

impl Client {
    /// Saves the keys and leases at one version, as `raft-ctl snapshot --out` does. Only the owner can read the file.
    ///
    /// The backup replaces the file at `path` atomically, once it is complete, verified and on the disk. After an error or a cancellation,
    /// `path` has its earlier content or the whole new backup. A download that cannot be [resumed](Download::next) starts again, up to
    /// three times.
    ///
    /// # Errors
    /// Keeps a file that is [no backup](BackupError::OtherFile), and a backup [with keys](BackupError::WouldLoseKeys) if the store has none.
    pub async fn save_backup(&self, path: impl AsRef<Path>) -> Result<BackupInfo, BackupError> {
        let path = path.as_ref().to_owned();
        let failed = |error| BackupError::Write(path.clone(), error);
        if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Err(failed(io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file")));
        } else if is_other_file(&path) {
            return Err(BackupError::OtherFile(path));
        }
        let mut file = AtomicFile::create(&path, 0o600).map_err(failed)?;
        let mut download = self.backup().await?;
        let mut restarts = 0;
        loop {
            match download.next().await {
                Ok(Some(part)) => file.write_all(&part).map_err(failed)?,
                Ok(None) => break,
                Err(error) => {
                    download = self.restart_backup(error, &mut restarts).await?;
                    file = AtomicFile::create(&path, 0o600).map_err(failed)?;
                }
            }
        }
        let info = download.finish()?;
        if info.keys == 0 && may_have_keys(&path) {
            return Err(BackupError::WouldLoseKeys(path));
        }
        threads::blocking("backup", move || file.commit()).await.map_err(failed)?;
        Ok(info)
    }

    /// Starts a backup for another destination than a file, at the first node that provides one. With [`stale`](Self::stale), it needs no
    /// leader, and tries the node with the newest data first.
    pub async fn backup(&self) -> Result<Download, Error> {
        let consistency = if self.stale { "&consistency=stale" } else { "" };
        let path = format!("/snapshot?{}{consistency}", timeout_parameter(self.timeout_share()));
        let mut nodes = Vec::new();
        for node in &self.nodes {
            let status = if self.stale { self.any_status(node, STATUS_TIMEOUT).await.ok() } else { None };
            nodes.push((status.and_then(|status| status.last_entry()), node));
        }
        nodes.sort_by_key(|(newest, _)| Reverse(*newest));
        let mut last = None;
        let mut may_pass = false;
        let end = Instant::now() + self.timeout;
        for (turn, (_, node)) in nodes.iter().cycle().enumerate() {
            if turn % nodes.len() == 0 && turn > 0 {
                if !(std::mem::take(&mut may_pass) && has_time_for_round(end, self.timeout)) {
                    break;
                }
                tokio::time::sleep(*RECONNECT.end()).await;
            }
            let wait = self.timeout + self.timeout_share();
            match async { self.connect(node).await?.open(&path, &[], wait).await }.await {
                Ok(stream) if stream.status.is_success() => return Ok(Download::new(self, node, stream)),
                Ok(stream) => {
                    let answer = stream.whole(self.timeout).await;
                    last = Some(answer.map_or_else(Error::from, |answer| Error::of_store(&answer, "the backup")));
                }
                Err(error @ ClientError::Protocol { .. }) => return Err(error.into()),
                Err(error) => {
                    may_pass |= may_pass_soon(&error);
                    last = last.or(Some(error.into()));
                }
            }
        }
        Err(last.expect("there is a node to ask"))
    }

    /// Starts a new backup if `error` is that of a connection. The caller must discard the bytes of the earlier one.
    #[doc(hidden)]
    pub async fn restart_backup(&self, error: BackupError, restarts: &mut u32) -> Result<Download, BackupError> {
        if *restarts == MAX_RESTARTS || !matches!(&error, BackupError::Interrupted(cause) if cause.is::<ClientError>())
        {
            return Err(error);
        }
        *restarts += 1;
        let Ok(download) = self.backup().await else { return Err(error) };
        tracing::warn!("{error}. It cannot be resumed, and starts again");
        Ok(download)
    }
}

impl Download {
    fn new(client: &Client, node: &str, stream: Stream) -> Self {
        let index = |name| stream.headers.get(name)?.to_str().ok()?.parse().ok();
        let [included_index, last_index] = [THROUGH, LAST].map(|name| index(name).unwrap_or_default());
        let info = BackupInfo { included_index, last_index, ..BackupInfo::default() };
        let transfer = Transfer::new(client, node, "/snapshot", stream);
        Self { transfer, reader: Reader::default(), info, has_chunk: false, has_failed: false }
    }

    /// Returns the next bytes of the file, or `None` after the last byte of an intact backup. Discard all bytes after an error. Cancel
    /// safe.
    ///
    /// The download resumes after a broken connection, and after a silence or a pause of its reader of up to a minute.
    pub async fn next(&mut self) -> Result<Option<Bytes>, BackupError> {
        self.next_checked(|_| Ok(())).await
    }

    /// Like `next`, but also passes each chunk to `check`.
    #[doc(hidden)]
    pub async fn next_checked(
        &mut self,
        check: impl FnMut(Bytes) -> Result<(), Cause>,
    ) -> Result<Option<Bytes>, BackupError> {
        let result = if self.has_failed { Err(earlier_failure()) } else { self.read(check).await };
        self.has_failed = result.is_err();
        result.map_err(BackupError::Interrupted)
    }

    /// Returns the facts of the backup. Fails unless [`next`](Self::next) has returned all its bytes.
    pub fn finish(self) -> Result<BackupInfo, BackupError> {
        let checked = if self.has_failed { Err(earlier_failure()) } else { self.check_complete() };
        checked.map(|()| self.info).map_err(BackupError::Interrupted)
    }

    async fn read(&mut self, mut check: impl FnMut(Bytes) -> Result<(), Cause>) -> Result<Option<Bytes>, Cause> {
        let Some(bytes) = self.transfer.next().await? else { return self.check_complete().map(|()| None) };
        self.info.bytes += bytes.len() as u64;
        self.reader.push(&bytes);
        while let Some(part) = self.reader.next_part()? {
            match part {
                Part::Header(header) => {
                    self.info.version = header.version;
                    self.info.cluster_id = header.cluster.map(|cluster| format!("{cluster:016x}"));
                }
                Part::Chunk(chunk) => {
                    if !std::mem::replace(&mut self.has_chunk, true) {
                        self.info.keys = key_count(&chunk).ok_or("its first chunk is too short")?;
                    }
                    check(chunk)?;
                }
                Part::End => {}
            }
        }
        Ok(Some(bytes))
    }

    fn check_complete(&self) -> Result<(), Cause> {
        self.reader.finish()?;
        if self.has_chunk { Ok(()) } else { Err("it has no content".into()) }
    }
}

fn earlier_failure() -> Cause {
    "an earlier part has failed".into()
}
