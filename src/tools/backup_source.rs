//! Opens a backup for reading.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::os::unix::fs::{FileExt, FileTypeExt};
use std::path::Path;

use netbelt_base::{stdio, threads};
use netbelt_cli::{Failure, Kind, OrFail};
use netbelt_node::raft::admin::backup::Backup;
use netbelt_node::raft::admin::etcd_file::is_from_netbelt;

/// The start of a compressed file, and the command that prints its content.
const COMPRESSIONS: [(&[u8], &str); 4] =
    [(b"\x1f\x8b", "zcat"), (b"\x28\xb5\x2f\xfd", "zstdcat"), (b"\xfd7zX", "xzcat"), (b"BZh", "bzcat")];

/// Like [`open_file`], for a command that cannot use etcd's snapshots.
pub(super) async fn open(path: &Path) -> Result<Backup, Failure> {
    let (name, file) = open_file(path).await?;
    if is_from_netbelt(&file) == Some(false) {
        let why = format!(
            "{name} is a snapshot of etcd. Check it with netbelt etcdutl snapshot status, or create a cluster from it with raft-node \
             restore"
        );
        return Err(Failure::new(Kind::No, why));
    }
    Ok(Backup::new(name, file))
}

/// Opens a file, or stdin for `-`. Stdin and pipes are first copied to a temporary file, because they can be read only once.
/// Also returns the name for messages.
pub(super) async fn open_file(path: &Path) -> Result<(String, File), Failure> {
    let (name, file) = open_seekable(path).await?;
    let mut start = [0; 4];
    let _ = file.read_exact_at(&mut start, 0); // the reader reports a short or unreadable file
    match COMPRESSIONS.iter().find(|(magic, _)| start.starts_with(magic)) {
        Some((_, command)) => {
            let why = format!(
                "{name} is compressed. Pipe its content into this command, with - as the file: {command} FILE | ... restore -"
            );
            Err(Failure::new(Kind::No, why))
        }
        None => Ok((name, file)),
    }
}

async fn open_seekable(path: &Path) -> Result<(String, File), Failure> {
    if path.as_os_str() == "-" {
        if io::stdin().is_terminal() {
            return Err(Failure::usage("cannot read a backup from a terminal. Name a file, or use a pipe"));
        }
        return copy_to_temp_file("stdin".to_owned(), stdio::Blocking(io::stdin())).await;
    }
    let name = path.display().to_string();
    let opened = File::open(path).and_then(|file| Ok((file.metadata()?.file_type(), file)));
    match opened.or_local(|| format!("cannot read the backup {name}"))? {
        (kind, file) if kind.is_file() => Ok((name, file)),
        (kind, file) if kind.is_fifo() => copy_to_temp_file(name, file).await,
        _ => Err(Failure::usage(format!("{name} is neither a file nor a pipe"))),
    }
}

async fn copy_to_temp_file(name: String, mut from: impl Read + Send + 'static) -> Result<(String, File), Failure> {
    tracing::debug!("reading the backup from {name}");
    // Copy on another thread, so that the runtime's thread can still handle signals.
    let kept = threads::blocking("backup", move || {
        let mut file = tempfile::tempfile()?;
        io::copy(&mut from, &mut file).map(|_| file)
    });
    let what = format!("cannot store the backup from {name} in {}", std::env::temp_dir().display());
    let kept = kept.await.or_local(|| what).map_err(|failure| failure.remedy(". Set TMPDIR to another directory"));
    Ok((name, kept?))
}
