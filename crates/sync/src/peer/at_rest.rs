//! Lets `once --send-only` end without an engine if neither the source nor its backup has changed.
//!
//! An engine that stops with nothing to do writes `.sync/at-rest`. It needs no flush: a lost, torn or outdated record does not match.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::add_rules::pinned;
use super::engine::wall_time;
use super::home::{self, Home};
use crate::folder::{Disk, FileSystem, Inventory, Kind};
use crate::merge::{RelPath, WallTime};
use crate::sync::{Copies, Engine, Fingerprint, Keep};

const FILE: &str = ".sync/at-rest";
/// How far a timestamp can lag behind the clock.
const GRANULARITY: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    /// The release and its options.
    terms: String,
    /// The start of the engine, in nanoseconds. It checked and cleaned the old versions later.
    started: i64,
    own_files: Fingerprint,
    pub(super) indexed: Fingerprint,
    pub(super) files: usize,
    pub(super) digest: [u8; 32],
}

pub(super) fn has_record(root: &Path) -> bool {
    root.join(FILE).exists()
}

pub(super) fn forget(home: &Home) {
    let _ = fs::remove_file(home.root.join(FILE)); // the next write of the index also invalidates it
}

/// Call this after the shutdown of `engine`, under its lock. Returns `None` if the next run needs an engine.
pub(super) fn record(home: &Home, engine: &Engine<Disk>, started: WallTime, keep: Keep, copies: Copies) -> Option<()> {
    let record = Record {
        terms: terms(keep, copies),
        started: started.0,
        indexed: engine.fingerprint()?,
        own_files: own_files(&home.disk().ok()?)?,
        files: engine.files(),
        digest: engine.history().digest().0,
    };
    fs::write(home.root.join(FILE), serde_json::to_vec(&record).ok()?).ok()
}

/// Returns the record if an engine with these options would find nothing to do.
pub(super) fn check(home: &Home, keep: Keep, copies: Copies, rules: &[String]) -> Option<Record> {
    let _lock = home::lock(&home.root).ok()?;
    let record: Record = serde_json::from_slice(&fs::read(home.root.join(FILE)).ok()?).ok()?;
    let disk = home.disk().ok()?;
    let is_valid = record.terms == terms(keep, copies)
        && pinned(home).ok()? == rules
        && disk.find(&RelPath::private("boot")).ok()?.is_none()
        && record.own_files == own_files(&disk)?
        && is_store_at_rest(&disk, record.started, keep, home.source().ok()?.is_some())?
        && record.indexed == Fingerprint::of_disk(&disk)?;
    is_valid.then_some(record)
}

fn terms(keep: Keep, copies: Copies) -> String {
    format!("{} {keep:?} {copies:?}", env!("CARGO_PKG_VERSION"))
}

/// Covers the files in `.sync` that do not change after a shutdown. The engine of every release writes the index at its start.
fn own_files(disk: &Disk) -> Option<Fingerprint> {
    let mut all = Fingerprint::default();
    for (name, stat) in disk.list(&RelPath::private("index").parent()?).ok()? {
        let name = str::from_utf8(&name).ok()?;
        if stat.kind == Kind::File && !["at-rest", "boot"].contains(&name) {
            all.add_stat(&RelPath::private(name), &stat);
        }
    }
    Some(all)
}

/// Returns false if an old version is due for removal, or if a program may have written to one that a source would publish.
fn is_store_at_rest(disk: &Disk, started: i64, keep: Keep, is_backup: bool) -> Option<bool> {
    let mut inventory = Inventory::default();
    while inventory.work(disk).ok()? {}
    let before = |time: i64, age: Duration| time.saturating_sub(age.as_nanos().try_into().unwrap_or(i64::MAX));
    let oldest_kept = before(wall_time().0, keep.age);
    let needs_engine = |(WallTime(since), is_manifest): (WallTime, bool)| match (is_backup, is_manifest) {
        // An expired manifest that has survived a clean-up belongs to a current file.
        (true, true) => (before(started, keep.age)..oldest_kept).contains(&since),
        (true, false) => since < oldest_kept,
        (false, _) => !is_manifest && since >= before(started, GRANULARITY),
    };
    Some(inventory.bytes() <= keep.bytes && !inventory.times().any(needs_engine))
}
