//! `raft-ctl restore`, which writes the keys of a backup into a cluster, and `raft-ctl skip-versions`.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::json;

use crate::command::signals::Signals;
use crate::command::{Failure, Kind, OrFail, Output, stdio};
use netbelt_base::threads;
use netbelt_client::Client;
use netbelt_node::admin::backup::Backup;
use netbelt_node::admin::restore::{self, Done, OnDone};

#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    raft-ctl restore today.backup\n  \
    raft-ctl restore today.backup --force    # replaces all keys\n  \
    zstd -dc today.backup.zst | raft-ctl restore -")]
pub(super) struct Options {
    /// Backup file; - reads it from stdin and stores it in $TMPDIR until it is verified
    file: PathBuf,
    /// Overwrite the keys of the cluster, and delete those that are not in the backup
    #[arg(long)]
    force: bool,
}

/// Verifies the whole backup and then writes its keys. With `--force`, also deletes the keys that are not in the backup.
pub(super) async fn run(client: &Client, options: &Options, output: &Output) -> Result<(), Failure> {
    let mut signals = Signals::install()?;
    let mut backup = tokio::select! {
        backup = open(&options.file) => backup?,
        signal = signals.stop() => return Err(crate::tools::interrupted(signal)),
    };
    let total = backup.verify()?;
    let bars = [progress_bar(total, output), ProgressBar::hidden()];
    let counters = bars.clone();
    let on_done: OnDone = Arc::new(move |done| counters[usize::from(done == Done::Deleted)].inc(1));
    let result = tokio::select! {
        result = restore::raft(client, &mut backup, options.force, &on_done) => result.map_err(Failure::from),
        signal = signals.stop() => Err(crate::tools::interrupted(signal)),
    };
    // Read the counts first, because finishing a progress bar sets its position to the end.
    let [keys, deleted] = bars.each_ref().map(ProgressBar::position);
    bars[0].finish_and_clear();
    let interrupted = matches!(result, Err(Failure { kind: Kind::Interrupted { .. }, .. }));
    if result.is_ok() || interrupted && output.is_json() {
        let summary = json!({
            "event": "summary", "keys": keys, "of": total, "deleted": deleted, "interrupted": interrupted
        });
        output.result(&summary, || match deleted {
            0 => format!("{keys} keys restored"),
            _ => format!("{keys} keys restored, {deleted} others deleted"),
        })?;
    }
    let remedy = format!(". {keys} of {total} keys have been restored; run the command again with --force");
    result.map_err(|failure| if keys == 0 { failure } else { failure.remedy(remedy) })
}

pub(super) async fn skip_versions(client: &Client, output: &Output) -> Result<(), Failure> {
    let known = client.statuses().await.into_values().filter_map(|status| status.ok()?.version).max();
    let version = client.skip_versions(known.unwrap_or_default()).await?;
    output.result(&json!({ "version": version }), || format!("ok, new writes get versions above {version}"))
}

pub(super) fn progress_bar(total: u64, output: &Output) -> ProgressBar {
    let shown = io::stderr().is_terminal() && !output.is_json();
    let target = if shown { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    let style = ProgressStyle::with_template("[{bar:30}] {pos}/{len} keys, {per_sec}, {eta} left");
    let style = style.expect("the template is valid").progress_chars("=> ");
    ProgressBar::with_draw_target(Some(total), target).with_style(style)
}

/// Opens a file, or stdin for `-`. Stdin and pipes are first copied to a temporary file, because they can be read only once.
async fn open(path: &Path) -> Result<Backup, Failure> {
    if path.as_os_str() == "-" {
        if io::stdin().is_terminal() {
            return Err(Failure::usage("cannot read a backup from a terminal. Name a file, or use a pipe"));
        }
        return copy_to_temp_file("stdin".to_owned(), stdio::Blocking(io::stdin())).await;
    }
    let name = path.display().to_string();
    let opened = File::open(path).and_then(|file| Ok((file.metadata()?.file_type(), file)));
    match opened.or_local(|| format!("cannot read the backup {name}"))? {
        (kind, file) if kind.is_file() => Ok(Backup::new(name, file)),
        (kind, file) if kind.is_fifo() => copy_to_temp_file(name, file).await,
        _ => Err(Failure::usage(format!("{name} is neither a file nor a pipe"))),
    }
}

async fn copy_to_temp_file(name: String, mut from: impl Read + Send + 'static) -> Result<Backup, Failure> {
    tracing::debug!("reading the backup from {name}");
    // Copy on another thread, so that the runtime's thread can still handle signals.
    let kept = threads::blocking("backup", move || {
        let mut file = tempfile::tempfile()?;
        io::copy(&mut from, &mut file).map(|_| file)
    });
    let what = format!("cannot store the backup from {name} in {}", std::env::temp_dir().display());
    let kept = kept.await.or_local(|| what).map_err(|failure| failure.remedy(". Set TMPDIR to another directory"));
    Ok(Backup::new(name, kept?))
}
