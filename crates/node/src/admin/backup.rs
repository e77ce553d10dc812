//! Downloads the backup of a Raft cluster, and reads backup files.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek};

use hyper::body::Bytes;

use crate::http::raft::backup::{LAST, THROUGH};
use netbelt_client::error::Cause;
use netbelt_client::http::connection::{ClientError, Stream};
use netbelt_client::request::timeout_parameter;
use netbelt_client::{Client, Error};
use netbelt_protocols::defaults::{CLIENT_STALL, STATUS_TIMEOUT};
use netbelt_protocols::kv::backup::{self, Header, Part};
use netbelt_protocols::kv::snapshot;

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Client(#[from] Error),
    #[error("the backup was interrupted: {0}")]
    Interrupted(Cause),
    #[error("cannot read {0}")]
    Read(String, #[source] io::Error),
    #[error("{0} is not a valid backup, and nothing was restored")]
    Invalid(String, #[source] Cause),
    #[error("the cluster already has keys, such as \"{0}\"")]
    NotEmpty(String),
    #[error("the backup needs {needed} bytes, and the cluster allows {limit}, so nothing was restored")]
    TooLarge { needed: u64, limit: u64 },
}

/// A backup that arrives from a node, and is verified on the way.
#[derive(Debug)]
pub struct Download {
    /// Index of the last entry that the backup includes.
    pub through: u64,
    /// Index of the last entry in the node's log.
    pub last: u64,
    stream: Stream,
    checker: Checker,
}

impl Download {
    /// Starts the download from the first node that provides one. For stale reads, tries the most up-to-date node first.
    pub async fn start(client: &Client) -> Result<Self, Error> {
        let consistency = if client.stale { "&consistency=stale" } else { "" };
        let path = format!("/snapshot?{}{consistency}", timeout_parameter(client.timeout_share()));
        let (mut nodes, mut last): (Vec<_>, _) = (client.nodes().iter().map(|node| (None, node)).collect(), None);
        for (newest, node) in nodes.iter_mut().filter(|_| client.stale) {
            let status = client.any_status(node, STATUS_TIMEOUT, &mut None).await;
            *newest = status.ok().and_then(|status| status.last_entry());
        }
        nodes.sort_by_key(|(newest, _)| std::cmp::Reverse(*newest));
        for (_, node) in nodes {
            let wait = client.timeout + client.timeout_share();
            match async { client.connect(node).await?.open(&path, &[], wait).await }.await {
                Ok(stream) if stream.status.is_success() => {
                    let index = |name| stream.headers.get(name)?.to_str().ok()?.parse().ok();
                    let [through, last] = [THROUGH, LAST].map(|name| index(name).unwrap_or_default());
                    return Ok(Self { through, last, stream, checker: Checker::default() });
                }
                Ok(stream) => {
                    let answer = stream.whole(client.timeout).await;
                    last = Some(answer.map_or_else(Error::from, |answer| Error::of_store(&answer, "the backup")));
                }
                Err(error @ ClientError::Protocol { .. }) => return Err(error.into()),
                Err(error) => last = last.or(Some(error.into())),
            }
        }
        Err(last.expect("there is a node to ask"))
    }

    /// Passes the backup to `write`. Returns its header and its number of keys.
    pub async fn copy<E: From<BackupError>>(
        &mut self,
        mut write: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(Header, u64), E> {
        let lost = |error: ClientError| BackupError::Interrupted(error.into());
        while let Some(part) = self.stream.next(CLIENT_STALL).await.map_err(lost)? {
            write(&part)?;
            self.checker.push(&part, |_| {}).map_err(BackupError::Interrupted)?;
        }
        Ok(self.checker.finish().map_err(BackupError::Interrupted)?)
    }
}

/// Parses a backup incrementally, and verifies its checksums, key order and size limits.
#[derive(Debug, Default)]
struct Checker {
    file: backup::Reader,
    content: snapshot::Reader,
    header: Option<Header>,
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

    /// Checks that the backup is complete, and returns its header and its number of keys.
    fn finish(&self) -> Result<(Header, u64), Cause> {
        self.file.finish()?;
        Ok((self.header.expect("a whole backup has a header"), self.content.finish()?))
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
    pub fn verify(&mut self) -> Result<u64, BackupError> {
        self.rewind()?;
        std::iter::from_fn(|| self.next_item().transpose()).try_fold(0, |count, item| item.map(|_| count + 1))
    }

    /// Returns the cluster id and the version of the backup.
    pub(super) fn header(&mut self) -> Result<Header, BackupError> {
        self.rewind()?;
        self.next_item()?;
        Ok(self.checker.header.expect("the header precedes the keys"))
    }

    pub(super) fn rewind(&mut self) -> Result<(), BackupError> {
        (self.checker, self.ready) = Default::default();
        self.file.rewind().map_err(|error| BackupError::Read(self.name.clone(), error))
    }

    /// Returns the next key and its value, or `None` at the end.
    pub fn next_item(&mut self) -> Result<Option<(Bytes, Bytes)>, BackupError> {
        let invalid = |cause| BackupError::Invalid(self.name.clone(), cause);
        while self.ready.is_empty() {
            let mut buffer = [0; 64 << 10];
            match self.file.read(&mut buffer).map_err(|error| BackupError::Read(self.name.clone(), error))? {
                0 => return self.checker.finish().map(|_| None).map_err(invalid),
                count => self.checker.push(&buffer[..count], |item| self.ready.push_back(item)).map_err(invalid)?,
            }
        }
        Ok(self.ready.pop_front())
    }
}
