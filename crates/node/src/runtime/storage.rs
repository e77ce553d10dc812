//! Replays and writes the log of a node.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use netbelt_wire::Wire;

use super::error::{Error, entropy};
use crate::disk::{self, Log, Options, Reserve};
use crate::identity::data_dir::DataDir;
use crate::identity::files::IDENTITY;
use crate::identity::known_peers::KnownPeers;
use crate::net::writer::{DiskMetrics, RecordKind, Writer};

pub(crate) fn open_log(dir: &Path) -> Result<disk::Recovery, Error> {
    Ok(Log::open(dir, Options::new(entropy()?))?)
}

/// Decodes the records of the log in `dir`, and passes them to `take`, oldest first.
pub(crate) fn replay<R: Wire>(
    dir: &Path,
    records: impl Iterator<Item = Result<Bytes, disk::Error>>,
    mut take: impl FnMut(R) -> Result<(), Error>,
) -> Result<(), Error> {
    for (number, record) in records.enumerate() {
        take(R::decode(record?).map_err(|error| Error::undecodable(dir, format!("record {number}"), error))?)?;
    }
    Ok(())
}

/// Lets `log` keep the space for one snapshot, in case the disk fills up.
pub(crate) fn reserve(log: &mut Log, snapshot_bytes: u64) -> Reserve {
    if !netbelt_os::has_linux_calls() {
        // APFS needs new blocks even to overwrite a file.
        tracing::info!(
            "on this system, a full disk can stop the node despite its reserve; no acknowledged write is lost"
        );
    }
    let reserve = Reserve::default();
    reserve.set_snapshot_bytes(snapshot_bytes);
    log.keep(reserve.clone());
    reserve
}

/// Starts the thread that writes `log`, and keeps `lock` until it ends. `known` gets the metrics, so that it saves nothing on a stalled disk.
pub(crate) fn start_writer<R: Wire + Send + 'static>(
    mut log: Log,
    known: Option<&KnownPeers>,
    kind: RecordKind<R>,
    lock: impl Send + 'static,
) -> Result<(Writer<R>, DiskMetrics), Error> {
    let metrics = DiskMetrics::default();
    if let Some(known) = known {
        known.watch(metrics.clone());
    }
    log.require_files(IDENTITY);
    let writer = Writer::holding(log, metrics.clone(), kind, lock);
    let writer = writer.map_err(|source| Error::Io { doing: "start the disk thread".to_owned(), source })?;
    writer.check_files_regularly();
    Ok((writer, metrics))
}

/// Returns the message of a node that halts after `error`. `dump` is the command that reads its directory without writing to it.
pub(crate) fn halt_reason(error: &disk::Error, dump: Option<&str>) -> String {
    match (error, dump) {
        (disk::Error::NoSpace { .. }, Some(dump)) => format!("{error}, or save its data with {dump}"),
        _ => error.to_string(),
    }
}

/// Stores a changed list of members. Fails if the node may have voted (`is_fixed`), because an old and a new majority might not overlap.
pub(crate) fn set_members(
    dir: &mut DataDir,
    members: &BTreeMap<String, String>,
    is_fixed: bool,
    term: u64,
) -> Result<(), Error> {
    let stored: Vec<_> = dir.first_members().keys().cloned().collect();
    let given: Vec<_> = members.keys().cloned().collect();
    match (stored == given, is_fixed) {
        (true, _) => Ok(()),
        (false, false) => Ok(dir.begin_with(members)?),
        (false, true) => Err(Error::OtherMembers { dir: dir.path().to_owned(), stored, given, term }),
    }
}

/// Returns the current time in nanoseconds. A node uses less than one request id per nanosecond, so this exceeds all ids from before a
/// restart, unless the clock was set back.
pub(crate) fn first_request() -> u64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_nanos() as u64)
}
