//! Compares a backup with the cluster's keys that have a lease. A forced restore keeps those, because each can be a lock.

use netbelt_base::escape::escaped_bytes;
use netbelt_client::Client;
use netbelt_protocols::kv::room::ceiling;
use netbelt_protocols::kv::staging::memory_of_key;

use super::backup::{Backup, RestoreError};

const PAGE_KEYS: usize = 1000;
const MAX_NAMED_KEYS: usize = 10;

/// Fails if they do not fit beside a backup that needs this `memory`. Warns if they hide its values.
pub(super) async fn check(client: &Client, backup: &mut Backup, memory: u64, limit: u64) -> Result<(), RestoreError> {
    if client.leases().await?.is_empty() {
        return Ok(());
    }
    backup.rewind()?;
    let mut saved = backup.next_item()?;
    let mut after = None;
    let mut needed = memory;
    let mut hidden = 0;
    let mut names = Vec::new();
    loop {
        let page = client.page("", after.as_deref(), PAGE_KEYS, None).await?;
        for kept in page.items.iter().filter(|item| item.lease.is_some()) {
            needed += memory_of_key(kept.key.len(), kept.value.len(), true);
            while saved.as_ref().is_some_and(|saved| saved.key < kept.key) {
                saved = backup.next_item()?;
            }
            let Some(record) = saved.as_ref().filter(|saved| saved.key == kept.key).map(|saved| &saved.record) else {
                continue;
            };
            needed -= memory_of_key(kept.key.len(), record.current.value.len(), record.lease.is_some());
            if record.lease.is_none() || record.current.value != kept.value {
                hidden += 1;
                names.extend((names.len() < MAX_NAMED_KEYS).then(|| escaped_bytes(&kept.key)));
            }
        }
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    if memory <= ceiling(limit) && needed > ceiling(limit) {
        return Err(RestoreError::TooManyKept { needed, limit });
    } else if hidden > 0 {
        tracing::warn!(
            "{hidden} keys differ from the backup and stay as they are, because they have a lease: {}{}. Delete the keys that are not locks, \
             and restore again",
            names.join(", "),
            if hidden > names.len() { ", ..." } else { "" }
        );
    }
    Ok(())
}
