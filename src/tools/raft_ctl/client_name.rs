//! Client names for idempotency keys (`NAME:NUMBER`), which make the writes of raft-ctl safe to retry.
//!
//! A cluster remembers a limited number of client names, and each new name can evict an old one. raft-ctl therefore reuses its names. It
//! stores each name in a file under `$XDG_STATE_HOME` or `~/.local/state`, and locks the file while the name is in use. Consecutive runs
//! share a name, and concurrent runs use different names. If no file is available, a run uses a new name.
//!
//! NUMBER is the current time in nanoseconds. If the clock was set back, NUMBER is the previous number plus one. So a number never repeats,
//! even after a crash or after the file was copied or restored. A write with a new number cannot have been applied before, even if the
//! cluster has evicted the name. A stored name can therefore be used with any cluster.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::Read;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::PathBuf;
use std::time::Duration;
use std::time::SystemTime;

use tokio::task::JoinSet;

use super::cluster::{Cluster, Request, is_idempotency_key_rejected};
use super::status;
use crate::command::Failure;
use crate::defaults::MAX_CLIENT_BYTES;
use crate::http::client::Response;
use crate::tools::entropy;

/// Maximum number of client names that raft-ctl stores for reuse. A run uses one name, except that `restore` uses one per writer.
const MAX_KEPT_NAMES: usize = 256;
/// Timeout for fetching the version of the key-value store. After a timeout, a new client name is created without the version.
const VERSION_TIMEOUT: Duration = Duration::from_secs(1);
const PREFIX: &str = "raft-ctl-";

/// Separator in a client name. It is followed by the version that the key-value store had when the name was created.
const SINCE: &str = ";since=";

/// A client name that is reserved for this process until the value is dropped.
#[derive(Debug)]
pub(super) struct ClientName {
    name: String,
    last_number: u64,
    /// The locked file that stores the name.
    file: Option<File>,
}

impl ClientName {
    /// Reserves a client name that an earlier run saved and no other process is using. Creates a new name if there is none.
    pub(super) async fn lease(cluster: &Cluster) -> Result<Self, Failure> {
        let file = lock_free_file();
        match file.as_ref().and_then(read_stored_name) {
            Some((name, last_number)) => Ok(Self { name, last_number, file }),
            None => {
                let mut name = Self { name: String::new(), last_number: 0, file };
                name.renew(cluster).await?;
                Ok(name)
            }
        }
    }

    /// Replaces the name with a new random name.
    pub(super) async fn renew(&mut self, cluster: &Cluster) -> Result<(), Failure> {
        let random = entropy()?;
        // A cluster evicts old client names, and must distinguish a new name from an evicted one. So each name ends with the current
        // version of the key-value store, which shows the cluster when the name was created.
        let since = store_version(cluster).await.map(|version| format!("{SINCE}{version}")).unwrap_or_default();
        (self.name, self.last_number) = (format!("{PREFIX}{random:016x}{since}"), 0);
        Ok(())
    }

    /// Returns the next idempotency key, `NAME:NUMBER`.
    pub(super) fn next_key(&mut self) -> String {
        #[expect(clippy::disallowed_methods, reason = "a number that was used before must not come again")]
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let now = u64::try_from(now.as_nanos()).unwrap_or(u64::MAX);
        self.last_number = now.max(self.last_number.saturating_add(1));
        let named = format!("{}:{}", self.name, self.last_number);
        // Save the client name for later runs only if it has the `;since=VERSION` suffix. Without the suffix, the cluster could evict the
        // name and later mistake it for a new one.
        if let Some(file) = self.file.as_ref().filter(|_| self.name.contains(SINCE)) {
            // Failing to save the number is harmless, because the next run takes a higher number from the clock.
            let line = format!("{named}\n");
            let kept = file.write_all_at(line.as_bytes(), 0).and_then(|()| file.set_len(line.len() as u64));
            kept.unwrap_or_else(|error| tracing::debug!("cannot keep the name of this client: {error}"));
        }
        named
    }
}

/// Sends a write with an idempotency key. If the node rejects the key, retries once with a new client name.
pub(super) async fn write(cluster: &Cluster, mut request: Request) -> Result<Response, Failure> {
    let mut name = ClientName::lease(cluster).await?;
    request.idempotency_key = Some(name.next_key());
    let answer = cluster.send(request.clone()).await?;
    if !is_idempotency_key_rejected(&answer) {
        return Ok(answer);
    }
    name.renew(cluster).await?;
    request.idempotency_key = Some(name.next_key());
    cluster.send(request).await
}

/// Opens and locks a file for storing a client name. Picks the first such file that no other process has locked.
fn lock_free_file() -> Option<File> {
    let dir = match std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|dir| dir.is_absolute()) {
        Some(dir) => dir,
        None => std::env::home_dir().filter(|dir| dir.is_absolute())?.join(".local/state"),
    };
    let dir = dir.join("netbelt/raft-ctl");
    DirBuilder::new().recursive(true).mode(0o700).create(&dir).ok()?;
    let mut files = (0..MAX_KEPT_NAMES).filter_map(|number| {
        let path = dir.join(number.to_string());
        OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(path).ok()
    });
    files.find(|file| file.try_lock().is_ok())
}

/// Reads the client name and its last number from `file`. Returns `None` if the content is invalid.
fn read_stored_name(file: &File) -> Option<(String, u64)> {
    let mut line = String::new();
    file.take(2 * MAX_CLIENT_BYTES as u64).read_to_string(&mut line).ok()?;
    let (name, last) = line.strip_suffix('\n')?.rsplit_once(':')?;
    let is_whole =
        name.starts_with(PREFIX) && name.len() <= MAX_CLIENT_BYTES && name.bytes().all(|b| b.is_ascii_graphic());
    let last = last.parse().ok().filter(|last| *last < u64::MAX);
    last.filter(|_| is_whole).map(|last| (name.to_owned(), last))
}

/// Returns the version of the key-value store, as reported by the first node that responds. A stale version is safe. At worst, the cluster
/// rejects a client name that contains the stale version, because the name seems too old.
async fn store_version(cluster: &Cluster) -> Option<u64> {
    let mut answers = JoinSet::new();
    for node in &cluster.nodes {
        let node = node.clone();
        answers.spawn(async move { status::fetch(&node, VERSION_TIMEOUT).await });
    }
    while let Some(answer) = answers.join_next().await {
        if let Ok(Ok(version)) = answer.map(|status| status.map(|status| status["version"].as_u64()))
            && version.is_some()
        {
            return version;
        }
    }
    None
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
            std::io::Seek::rewind(&mut file).unwrap();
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
    fn idempotency_keys_increase_even_if_clock_goes_back() {
        let mut name = ClientName { name: "n".to_owned(), last_number: u64::MAX / 2, file: None };
        assert_eq!(name.next_key(), format!("n:{}", u64::MAX / 2 + 1));
        let mut name = ClientName { name: "n".to_owned(), last_number: 0, file: None };
        let (first, second) = (name.next_key(), name.next_key());
        assert!(first < second && *first > *"n:1700000000000000000", "{first} {second}");
    }
}
