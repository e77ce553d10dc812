//! `raft-ctl snapshot`.

use std::path::PathBuf;

use netbelt_cli::signals::interruptible;
use netbelt_cli::{Failure, Kind, Output};
use netbelt_client::{BackupInfo, Client, Error};
use netbelt_node::raft::admin::backup::copy;
use serde_json::json;

use crate::tools::backup_target::{BackupTarget, is_stdout};
use crate::tools::remedies::{of_backup, of_client};

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    raft-ctl snapshot --out today.backup\n  \
    raft-ctl snapshot --out - | zstd > today.backup.zst\n  \
    raft-ctl --nodes 127.0.0.1:7001 snapshot --stale --out n1.backup\n  \
    raft-ctl --nodes 127.0.0.1:7001 snapshot    # shortens the log of this node")]
pub(super) struct Options {
    /// Write the backup to this file, or to stdout for -
    #[arg(long, short, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Back up the data of the node with the newest entry, which may be stale; works without a leader
    ///
    /// The backup lacks entries that the node does not know to be committed. raft-node dump includes them.
    #[arg(long, requires = "out")]
    stale: bool,
    /// Replace an existing backup that has keys, even if this one has none
    #[arg(long, requires = "out")]
    force: bool,
}

impl Options {
    pub(super) const fn is_for_one_node(&self) -> bool {
        self.out.is_none()
    }
}

/// With `--out`, downloads a backup. Without `--out`, makes a node write a snapshot and compact its Raft log.
pub(super) async fn run(mut client: Client, options: &Options, output: &Output) -> Result<(), Failure> {
    let Some(out) = &options.out else { return interruptible(compact(&client, output)).await };
    client.stale = options.stale;
    let file = out.display().to_string();
    let mut bytes = 0;
    let result = interruptible(async {
        let mut target = BackupTarget::open(out, output)?;
        let mut download = client.backup().await.map_err(|error| match error {
            Error::Unavailable(_) if !options.stale => {
                Failure::of(Kind::NoLeader, error).remedy(". --stale takes a backup without a leader")
            }
            error => of_client(error),
        })?;
        let mut restarts = 0;
        loop {
            download = match copy(download, |part| target.write(part).map(|()| bytes += part.len())).await? {
                Ok(info) => return target.finish(info.keys, options.force).map(|()| info),
                Err(error) if target.is_atomic() => {
                    client.restart_backup(error, &mut restarts).await.map_err(of_backup)?
                }
                Err(error) => return Err(of_backup(error)),
            };
            target = BackupTarget::open(out, output)?;
            bytes = 0;
        }
    });
    let result = result.await;
    if matches!(result, Err(Failure { kind: Kind::Interrupted { .. }, .. })) && output.is_json() && !is_stdout(out) {
        output.line(&json!({ "event": "summary", "file": file, "bytes": bytes, "interrupted": true }).to_string())?;
    }
    let BackupInfo { keys, version, cluster_id: cluster, included_index: through, last_index: last, .. } = result?;
    if options.stale && through < last {
        tracing::warn!(
            "the backup lacks the entries after {through}, up to {last}, because the node does not know whether they are committed. \
             Stop the node and use raft-node dump to include them"
        );
    }
    let caveat = if options.stale { ", possibly stale" } else { "" };
    let text = format!("{keys} keys, version {version}, {bytes} bytes, all entries up to {through}{caveat}");
    if is_stdout(out) {
        tracing::info!("{text}");
        return Ok(());
    }
    let summary = json!({
        "event": "summary", "file": file, "keys": keys, "version": version, "bytes": bytes,
        "cluster": cluster, "through": through, "last": last, "stale": options.stale, "interrupted": false
    });
    output.result(&summary, || format!("{file}: {text}"))
}

async fn compact(client: &Client, output: &Output) -> Result<(), Failure> {
    let answer = client.compact().await.map_err(of_client)?;
    output.result(&answer, || match answer["snapshotIndex"].as_u64() {
        Some(index) => format!("ok, contains all entries up to {index}"),
        None => "ok".to_owned(), // the node stopped before it could report the index
    })
}
