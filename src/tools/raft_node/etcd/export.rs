//! `etcdutl snapshot export`: converts a backup to a file that etcd restores.

use std::fs;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use netbelt_base::atomic_file::{AtomicFile, dir_of};
use netbelt_base::{stdio, threads};
use netbelt_cli::{Failure, Kind, OrFail, Output};
use netbelt_node::raft::admin::backup::Backup;
use netbelt_node::raft::admin::etcd_file::{ExportError, export, is_from_netbelt};
use serde_json::json;

use crate::tools::backup_source;
use crate::tools::backup_target::is_stdout;
use crate::tools::raft_node::progress::Bar;
use crate::tools::remedies::of_restore;

/// The default of etcd's `--quota-backend-bytes`.
const ETCD_QUOTA: u64 = 2 << 30;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The command needs twice the size of the backup beside --out, or once in $TMPDIR for stdout.\n\n\
    Examples:\n  \
    netbelt etcdutl snapshot export today.backup --out snapshot.db"
)]
pub(super) struct Options {
    /// Backup of netbelt, or - for stdin
    file: PathBuf,
    /// Write etcd's snapshot to this file, or to stdout for -
    #[arg(long, short, value_name = "FILE")]
    out: PathBuf,
    /// Replace an existing file
    #[arg(long)]
    force: bool,
}

pub(super) async fn run(Options { file, out, force }: Options, output: &Output) -> Result<(), Failure> {
    let (name, source) = backup_source::open_file(&file).await?;
    if is_from_netbelt(&source) == Some(false) {
        return Err(Failure::new(
            Kind::No,
            format!("{name} is already a snapshot of etcd. Restore it with etcd's etcdutl"),
        ));
    }
    let failed = || format!("cannot write {}", out.display());
    // This task owns the new file, so that a signal removes it.
    let (target, spool_dir) = if is_stdout(&out) {
        if io::stdout().is_terminal() {
            return Err(Failure::usage("cannot write a snapshot to a terminal. Name a file with --out, or use a pipe"));
        }
        (None, std::env::temp_dir())
    } else {
        check_target(&out, &source, force)?;
        (Some(AtomicFile::create(&out, 0o600).or_local(failed)?), dir_of(&out).to_owned())
    };
    let writer: Box<dyn Write + Send> = match &target {
        Some(target) => Box::new(target.file().try_clone().or_local(failed)?),
        None => Box::new(stdio::Blocking(io::stdout())),
    };
    let spool_failed = || format!("cannot use a temporary file in {}", spool_dir.display());
    let spool = tempfile::tempfile_in(&spool_dir).or_local(spool_failed)?;
    let bar = Bar::new(output);
    let mut progress = bar.reporter();
    let convert = move || {
        let mut backup = Backup::new(name, source);
        let mut writer = BufWriter::with_capacity(1 << 20, writer);
        let contents = backup.verify_with(&mut progress)?;
        export(&mut backup, &contents, spool, &mut writer, &mut progress).map(|bytes| (contents, bytes))
    };
    let (contents, bytes) = match threads::blocking("export", move || Ok(convert())).await.or_fail(Kind::Local)? {
        Ok(converted) => converted,
        Err(ExportError::Backup(error)) => return Err(of_restore(error)),
        Err(ExportError::Spool(error)) => return Err(error).or_local(spool_failed),
        Err(ExportError::Write(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            return Err(Failure::new(Kind::ClosedPipe, ""));
        }
        Err(ExportError::Write(error)) => return Err(error).or_local(failed),
    };
    let commit = if force { AtomicFile::commit } else { AtomicFile::commit_new };
    target.map(commit).transpose().or_local(failed)?;
    drop(bar);
    if bytes > ETCD_QUOTA {
        tracing::warn!(
            "the snapshot exceeds etcd's default quota. Start etcd with a --quota-backend-bytes above {bytes}"
        );
    }
    let keys = contents.keys();
    let leases = contents.leases();
    let revision = contents.header.version + 1;
    let description = format!("{keys} keys, {leases} leases, revision {revision}, {bytes} bytes");
    if is_stdout(&out) {
        tracing::info!("{description}");
        return Ok(());
    }
    let file = out.display().to_string();
    let summary = json!({ "event": "summary", "file": file, "keys": keys, "leases": leases, "revision": revision, "bytes": bytes });
    output.result(&summary, || format!("{file}: {description}\nNext: restore it with etcd's own etcdutl"))
}

fn check_target(out: &Path, source: &fs::File, force: bool) -> Result<(), Failure> {
    let (Ok(existing), shown) = (out.metadata(), out.display()) else { return Ok(()) };
    if source.metadata().is_ok_and(|source| (source.dev(), source.ino()) == (existing.dev(), existing.ino())) {
        Err(Failure::usage(format!("{shown} is the backup itself. Name another file with --out")))
    } else if !existing.is_file() {
        Err(Failure::usage(format!("{shown} is no regular file. Name one with --out, or - for stdout")))
    } else if !force {
        Err(Failure::new(Kind::No, format!("{shown} exists. Replace it with --force")))
    } else {
        Ok(())
    }
}
