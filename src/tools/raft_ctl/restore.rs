//! `raft-ctl restore`, `raft-ctl verify` and `raft-ctl skip-versions`.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use netbelt_base::threads;
use netbelt_cli::signals::Signals;
use netbelt_cli::{Failure, Kind, OrFail, Output};
use netbelt_client::Client;
use netbelt_node::identity::random_id::RandomId;
use netbelt_node::raft::admin::backup::{Backup, Contents, RestoreError};
use netbelt_node::raft::admin::restore;
use netbelt_node::raft::admin::restore::Restored;
use serde_json::json;

use crate::tools::backup_source;
use crate::tools::remedies::{of_client, of_restore};

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "The restore is atomic. raft-node restore creates a new cluster instead.\n\n\
    If clients have seen versions of 16 digits and the backup has shorter ones, fencing tokens can go back.\n\
    See docs/operation.md, 'Backups', before clients connect.\n\n\
    Examples:\n  \
    raft-ctl restore today.backup\n  \
    raft-ctl restore today.backup --force\n  \
    zstd -dc today.backup.zst | raft-ctl restore -")]
pub(super) struct Options {
    /// Backup file; - reads it from stdin and stores it in $TMPDIR until it is verified
    file: PathBuf,
    /// Replace the keys of the cluster, except those with a lease
    #[arg(long)]
    force: bool,
}

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    raft-ctl verify today.backup\n  \
    zstd -dc today.backup.zst | raft-ctl verify - --json | jq .keys")]
pub(super) struct Verify {
    /// Backup file, or - for stdin
    file: PathBuf,
}

/// Reads on another thread, so that the runtime's thread can still handle signals.
async fn open_verified(file: &Path) -> Result<Result<(Backup, Contents), RestoreError>, Failure> {
    let mut backup = backup_source::open(file).await?;
    threads::blocking("backup", move || Ok(backup.verify().map(|contents| (backup, contents))))
        .await
        .or_fail(Kind::Local)
}

pub(super) async fn verify(options: &Verify, output: &Output) -> Result<(), Failure> {
    let (_, contents) = open_verified(&options.file).await?.map_err(|error| match error {
        RestoreError::Invalid(name, cause) => Failure::new(Kind::No, format!("{name} is not a valid backup: {cause}")),
        error => of_restore(error),
    })?;
    let Contents { header, may_be_stale, .. } = contents;
    let keys = contents.keys();
    let leases = contents.leases();
    let memory = contents.memory();
    let file = options.file.display().to_string();
    let summary = json!({
        "event": "summary", "file": file, "keys": keys, "leases": leases, "version": header.version,
        "cluster": header.cluster.map(RandomId), "dataBytes": memory, "stale": may_be_stale,
        "mayLackLeases": contents.may_lack_leases, "users": contents.users.users.len(),
    });
    output.result(&summary, || {
        let doubt = if may_be_stale { ", possibly stale" } else { "" };
        let users =
            if contents.users.is_empty() { String::new() } else { format!(" {} users,", contents.users.users.len()) };
        format!(
            "{file}: ok, {keys} keys, {leases} leases,{users} version {}, {memory} bytes in memory{doubt}",
            header.version
        )
    })
}

pub(super) async fn run(client: &Client, options: &Options, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let (mut backup, contents) = tokio::select! {
        verified = open_verified(&options.file) => verified?.map_err(of_restore)?,
        signal = signals.stop() => return Err(netbelt_cli::helpers::interrupted(signal)),
    };
    let total = contents.keys();
    let bar = progress_bar(total, output);
    let counter = bar.clone();
    let restoring =
        restore::restore_verified(client, &mut backup, contents, options.force, Arc::new(move |_| counter.inc(1)));
    let result = tokio::select! {
        result = restoring => result.map_err(of_restore),
        signal = signals.stop() => Err(netbelt_cli::helpers::interrupted(signal)),
    };
    let sent = bar.position(); // finishing the bar moves it to the end
    bar.finish_and_clear();
    let summary = |keys: u64, deleted: u64, kept: u64, interrupted: bool| json!({ "event": "summary", "keys": keys, "of": total, "deleted": deleted, "kept": kept, "interrupted": interrupted });
    match result {
        Ok(Restored { keys, deleted, kept, .. }) => output.result(&summary(keys, deleted, kept, false), || {
            let unless_0 = |count, what| if count == 0 { String::new() } else { format!(", {count} {what}") };
            format!(
                "{keys} keys restored{}{}",
                unless_0(deleted, "others deleted"),
                unless_0(kept, "with a lease kept")
            )
        }),
        Err(failure) => {
            if matches!(failure.kind, Kind::Interrupted { .. }) && output.is_json() {
                output.line(&summary(sent, 0, 0, true).to_string())?;
            }
            let remedy = format!(". {sent} of {total} keys were sent; run the command again");
            Err(if sent == 0 || failure.kind == Kind::No { failure } else { failure.remedy(remedy) })
        }
    }
}

pub(super) async fn skip_versions(client: &Client, output: &Output) -> Result<(), Failure> {
    let known = match client.page("", None, 1, None).await.map_err(of_client)?.version {
        Some(version) => Some(version),
        // A store without a history shows its version only in its status.
        None => client.statuses().await.into_values().filter_map(|status| status.ok()?.version).max(),
    };
    let unknown = || Failure::new(Kind::Unreachable, "no node has reported its version. Run the command again");
    let version = client.skip_versions(known.ok_or_else(unknown)?).await.map_err(of_client)?;
    output.result(&json!({ "version": version }), || format!("ok, new writes get versions above {version}"))
}

pub(super) fn progress_bar(total: u64, output: &Output) -> ProgressBar {
    let shown = io::stderr().is_terminal() && !output.is_json();
    let target = if shown { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    let style = ProgressStyle::with_template("[{bar:30}] {pos}/{len} keys, {per_sec}, {eta} left");
    let style = style.expect("the template is valid").progress_chars("=> ");
    ProgressBar::with_draw_target(Some(total), target).with_style(style)
}
