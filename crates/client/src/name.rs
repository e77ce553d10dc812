//! Client names for idempotency keys (`NAME:NUMBER`), which make writes safe to retry.
//!
//! A cluster remembers a limited number of client names, and each new name can evict an old one. A client therefore reuses its names. It
//! stores each name in a file in its state directory, and locks the file while the name is in use. Consecutive processes share a name, and
//! concurrent processes use different names. If no file is available, a process uses a new name.
//!
//! NUMBER is the current time in nanoseconds. If the clock was set back, NUMBER is the previous number plus one. So a number never repeats,
//! even after a crash or after the file was copied or restored. A write with a new number cannot have been applied before, even if the
//! cluster has evicted the name. A stored name can therefore be used with any cluster.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use netbelt_base::file_lock::LockedFile;
use netbelt_base::helpers::{nanoseconds, unix_time};
use netbelt_wire::defaults::MAX_CLIENT_BYTES;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use crate::http::connection::Response;
use crate::request::{Request, is_idempotency_key_rejected};
use crate::{Client, Error};

/// Maximum number of client names in a state directory. Each concurrent write uses one.
const MAX_KEPT_NAMES: usize = 256;
/// Timeout for fetching the version of the key-value store. After a timeout, a new client name is created without the version.
const VERSION_TIMEOUT: Duration = Duration::from_secs(1);
const PREFIX: &str = "raft-ctl-";

/// Separator in a client name. It is followed by the version that the key-value store had when the name was created.
const SINCE: &str = ";since=";

/// A client name that is reserved for this process until the value is dropped.
#[doc(hidden)]
#[derive(Debug)]
pub struct ClientName {
    name: String,
    last_number: u64,
    /// The locked file that stores the name.
    file: Option<LockedFile>,
}

/// The result of the latest request for the version of the store.
#[derive(Debug)]
pub(super) struct SeenVersion {
    version: Option<u64>,
    at: Instant,
}

impl ClientName {
    /// Returns the next idempotency key, `NAME:NUMBER`.
    pub fn next_key(&mut self) -> String {
        // Use the wall clock, because a number that was used before must not come again.
        self.last_number = nanoseconds(unix_time()).max(self.last_number.saturating_add(1));
        let named = format!("{}:{}", self.name, self.last_number);
        // Save the client name for later runs only if it has the `;since=VERSION` suffix. Without the suffix, the cluster could evict the
        // name and later mistake it for a new one.
        if self.name.contains(SINCE)
            && let Some(file) = self.file.as_ref()
        {
            // Failing to save the number is harmless, because the next run takes a higher number from the clock.
            let line = format!("{named}\n");
            let kept = file.write_all_at(line.as_bytes(), 0).and_then(|()| file.set_len(line.len() as u64));
            kept.unwrap_or_else(|error| tracing::debug!("cannot keep the name of this client: {error}"));
        }
        named
    }

    /// Returns `None` if the name lacks the version of the store, and so is good for one write only.
    pub fn into_reusable(self) -> Option<Self> {
        self.name.contains(SINCE).then_some(self)
    }
}

impl Client {
    /// Sends a write with an idempotency key. If the node rejects the key, retries once with a new client name.
    pub(super) async fn write(&self, mut request: Request) -> Result<Response, Error> {
        // The slot comes first, so that a waiting write needs no name.
        let (_slot, timeout) = self.queues.slot(request.queue, self.timeout).await?;
        let mut name = self.idle_name().await?;
        request.idempotency_key = Some(name.next_key());
        let mut result = self.send_in_turn(&request, timeout).await;
        if result.as_ref().is_ok_and(is_idempotency_key_rejected) {
            self.renew_name(&mut name).await?;
            request.idempotency_key = Some(name.next_key());
            result = self.send_in_turn(&request, timeout).await;
        }
        self.idle_names.lock().extend(name.into_reusable());
        result
    }

    /// Returns a name that no write of this process is using.
    async fn idle_name(&self) -> Result<ClientName, Error> {
        let name = self.idle_names.lock().pop();
        if let Some(name) = name { Ok(name) } else { self.lease_name().await }
    }

    /// Reserves a client name that an earlier process saved and no other process is using. Creates a new name if there is none.
    #[doc(hidden)]
    pub async fn lease_name(&self) -> Result<ClientName, Error> {
        let file = self.state_dir.as_deref().and_then(lock_free_file);
        let (name, last_number) = file.as_deref().and_then(read_stored_name).unwrap_or_default();
        let mut name = ClientName { name, last_number, file };
        if name.name.is_empty() {
            self.renew_name(&mut name).await?;
        }
        Ok(name)
    }

    /// Replaces the name with a new random name.
    #[doc(hidden)]
    pub async fn renew_name(&self, name: &mut ClientName) -> Result<(), Error> {
        let random = getrandom::u64().map_err(|error| Error::Entropy(io::Error::other(error)))?;
        // A cluster evicts old client names, and must distinguish a new name from an evicted one. So each name ends with the current
        // version of the key-value store, which shows the cluster when the name was created.
        let since = shared_version(self).await.map_or_default(|version| format!("{SINCE}{version}"));
        name.name = format!("{PREFIX}{random:016x}{since}");
        name.last_number = 0;
        Ok(())
    }
}

/// Opens and locks a file for storing a client name. Picks the first such file that no other process has locked.
fn lock_free_file(dir: &Path) -> Option<LockedFile> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).ok()?;
    let mut files = (0..MAX_KEPT_NAMES).filter_map(|number| {
        let path = dir.join(number.to_string());
        OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(path).ok()
    });
    files.find(|file| file.try_lock().is_ok()).map(LockedFile)
}

/// Reads the client name and its last number from `file`. Returns `None` if the content is invalid.
fn read_stored_name(file: &File) -> Option<(String, u64)> {
    let mut line = String::new();
    file.take(2 * MAX_CLIENT_BYTES as u64).read_to_string(&mut line).ok()?;
    let (name, last) = line.strip_suffix('\n')?.rsplit_once(':')?;
    let is_whole =
        name.starts_with(PREFIX) && name.len() <= MAX_CLIENT_BYTES && name.bytes().all(|b| b.is_ascii_graphic());
    let last = last.parse().ok().filter(|last| *last < u64::MAX);
    if is_whole { last.map(|last| (name.to_owned(), last)) } else { None }
}

/// Like [`store_version`], but concurrent callers share one request, so that a burst of first writes does not ask each node once per write.
async fn shared_version(client: &Client) -> Option<u64> {
    let called = Instant::now();
    // The holder can belong to a runtime that is not driven.
    let Ok(mut seen) = timeout(VERSION_TIMEOUT, client.seen_version.lock()).await else {
        return store_version(client).await;
    };
    if let Some(seen) = seen.as_ref().filter(|seen| seen.at > called) {
        return seen.version;
    }
    let version = store_version(client).await;
    *seen = Some(SeenVersion { version, at: Instant::now() });
    version
}

/// Returns the version of the key-value store, as reported by the first node that responds. A stale version is safe. At worst, the cluster
/// rejects a client name that contains the stale version, because the name seems too old.
async fn store_version(client: &Client) -> Option<u64> {
    let mut answers = JoinSet::new();
    for node in client.nodes.clone() {
        let client = client.clone();
        answers.spawn(async move { client.any_status(&node, VERSION_TIMEOUT).await.ok()?.version });
    }
    loop {
        if let Ok(Some(version)) = answers.join_next().await? {
            return Some(version);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn client_name_is_ignored_if_its_file_is_invalid() {
        let kept_in = |text: &str| {
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(text.as_bytes()).unwrap();
            io::Seek::rewind(&mut file).unwrap();
            read_stored_name(&file)
        };
        assert_eq!(kept_in("raft-ctl-1;since=7:12\n"), Some(("raft-ctl-1;since=7".to_owned(), 12)));
        let long = format!("raft-ctl-{}:1\n", "x".repeat(MAX_CLIENT_BYTES));
        for other in
            ["", "\0\0\0", "raft-ctl-1:12", "raft-ctl-1\n", "x:12\n", "raft-ctl-1:x\n", "raft-ctl-\r:1\n", &long]
        {
            assert_eq!(kept_in(other), None, "{other:?}");
        }
        assert_eq!(kept_in("raft-ctl-1:18446744073709551615\n"), None, "no number is left");
    }

    #[test]
    fn name_is_reused_only_if_it_has_the_version() {
        let reused = |name: &str| ClientName { name: name.to_owned(), last_number: 0, file: None }.into_reusable();
        assert!(reused("n;since=7").is_some() && reused("n").is_none());
    }

    #[test]
    fn idempotency_keys_increase_even_if_clock_goes_back() {
        let mut name = ClientName { name: "n".to_owned(), last_number: u64::MAX / 2, file: None };
        assert_eq!(name.next_key(), format!("n:{}", u64::MAX / 2 + 1));
        let mut name = ClientName { name: "n".to_owned(), last_number: 0, file: None };
        let first = name.next_key();
        let second = name.next_key();
        assert!(first < second && *first > *"n:1700000000000000000", "{first} {second}");
    }
}
