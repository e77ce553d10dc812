//! Restores a backup into a cluster.
//!
//! The restored keys get versions that [no earlier cluster](netbelt_wire::versions) can have issued.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use netbelt_base::escape::escaped_bytes;
use netbelt_base::helpers::unix_time;
use netbelt_base::threads;
use netbelt_client::Client;
use netbelt_protocols::kv::staging::{Scope, Summary};
use netbelt_wire::versions::skip_target;

use super::backup::{Backup, Contents, RestoreError};
use super::kept;
use super::upload::{Refused, Upload};
use crate::bulk::writers::{OnDone, leader_first};

/// The settings of [`restore_backup`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// Replaces the keys of the cluster, except those with a lease. By default, the cluster must be empty.
    pub force: bool,
}

/// The result of [`restore_backup`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// Number of keys that were written.
    pub keys: u64,
    /// Number of keys that were deleted because the backup lacks them.
    pub deleted: u64,
    /// Number of the cluster's keys that have stayed as they were, because they have a lease.
    pub kept: u64,
}

/// Verifies the whole backup at `path`, and then restores its keys and leases, as `raft-ctl restore` does.
///
/// The users of the cluster stay as they are. Clients see the old keys or the new ones, also after an error or a cancellation. The file is read on the calling thread.
pub async fn restore_backup(
    client: &Client,
    path: impl AsRef<Path>,
    options: &RestoreOptions,
) -> Result<Restored, RestoreError> {
    let name = path.as_ref().display().to_string();
    let unreadable = |error| RestoreError::Read(name.clone(), error);
    let mut backup = Backup::new(name.clone(), File::open(path).map_err(unreadable)?);
    let verified = threads::blocking("backup", move || Ok(backup.verify().map(|contents| (backup, contents))));
    let (mut backup, contents) = verified.await.map_err(unreadable)??;
    restore_verified(client, &mut backup, contents, options.force, Arc::new(drop)).await
}

/// Restores a verified backup. `on_done` shows the progress.
pub async fn restore_verified(
    client: &Client,
    backup: &mut Backup,
    contents: Contents,
    force: bool,
    on_done: OnDone,
) -> Result<Restored, RestoreError> {
    backup.warn_if(contents.may_be_stale);
    if !contents.users.is_empty() {
        tracing::warn!(
            "the users and roles of the backup are not restored, and those of the cluster stay. raft-node restore takes them"
        );
    }
    if !force {
        check_empty(client).await?;
    }
    let statuses = client.statuses().await;
    let client = &leader_first(client, &statuses);
    let memory = contents.memory();
    let limits = statuses.values().flatten().filter_map(|status| status.raft().max_data_bytes);
    if force && let Some(limit) = limits.min() {
        kept::check(client, backup, memory, limit).await?;
    }
    let Contents { header, leases, census, .. } = contents;
    let scope = if force { Scope::Permanent } else { Scope::Empty };
    let skip_to = skip_target(header.version, unix_time());
    let committed = match Upload::begin(client, &statuses, (census, leases.len()), scope, skip_to, &on_done).await {
        Ok(mut upload) => {
            for lease in &leases {
                upload.add_lease(*lease).await?;
            }
            backup.rewind()?;
            while let Some(item) = backup.next_item()? {
                upload.add_key(item).await?;
            }
            upload.commit().await
        }
        Err(refused) => Err(refused),
    };
    match committed {
        Ok((_, Summary { written, deleted, kept })) => Ok(Restored { keys: written, deleted, kept }),
        Err(Refused::Client(error)) => Err(error.into()),
        Err(Refused::TooLarge { needed, limit }) => Err(RestoreError::TooLarge { needed, limit }),
        Err(Refused::NotEmpty) => Err(check_empty(client).await.err().unwrap_or(RestoreError::NotEmpty(String::new()))),
    }
}

async fn check_empty(client: &Client) -> Result<(), RestoreError> {
    let first = client.page("", None, 1, None).await?.items.pop();
    first.map_or(Ok(()), |item| Err(RestoreError::NotEmpty(escaped_bytes(&item.key))))
}
