//! The parts of `verify` that only a backup of trees has.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::Builder;
use std::time::Duration;

use super::attributes::stored;
use super::limits::Limits;
use super::{kept, runs};
use crate::backup::catalog::Entry;
use crate::backup::reader::Reader;
use crate::backup::reader::check::{self, Done, Findings, Loss};
use crate::folder::store::MANIFESTS;
use crate::folder::{Disk, IgnoreRules};
use crate::merge::RelPath;
use crate::peer::device_names::format_time;
use crate::peer::error::Error;
use crate::peer::home::Home;
use crate::peer::status::Amount;

const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// Checks the backup on other threads, and calls `progress` with the current files that are left. Also returns the amount of all.
pub(in crate::peer) fn check(
    reader: &Reader<Disk>,
    mut progress: impl FnMut(Amount),
) -> io::Result<(Amount, Findings)> {
    let done = Done::default();
    std::thread::scope(|scope| {
        let (sender, receiver) = mpsc::channel();
        let work = || check::check(reader, &done);
        // If the system refuses a thread, this one works, and shows no progress.
        let thread = Builder::new().name("verify".to_owned()).spawn_scoped(scope, move || drop(sender.send(work())));
        let all = amount_of_head(reader);
        progress(all);
        let findings = loop {
            match receiver.recv_timeout(PROGRESS_INTERVAL) {
                Ok(findings) => break findings?,
                Err(RecvTimeoutError::Timeout) => progress(Amount {
                    files: all.files.saturating_sub(done.files.load(Ordering::Relaxed)),
                    bytes: all.bytes.saturating_sub(done.bytes.load(Ordering::Relaxed)),
                }),
                Err(RecvTimeoutError::Disconnected) if thread.is_err() => break work()?,
                Err(RecvTimeoutError::Disconnected) => return Err(io::Error::other("a thread has failed")),
            }
        };
        progress(Amount::default());
        Ok((all, findings))
    })
}

/// Leaves out the listings that cannot be read, which the check reports.
fn amount_of_head(reader: &Reader<Disk>) -> Amount {
    let trees = reader.trees();
    let mut amount = Amount::default();
    let mut open = Vec::from_iter(trees.top(reader.head.root).ok().as_ref().and_then(Entry::listing));
    while let Some(listing) = open.pop() {
        for entry in trees.listing(listing).unwrap_or_default() {
            open.extend(entry.listing());
            if let Some(size) = entry.size() {
                amount.add_file(size);
            }
        }
    }
    amount
}

/// Describes each fault outside the plain copy. A fault of no single version has the root as its path.
pub(in crate::peer) fn faults_of_history(home: &Home, findings: &Findings) -> Vec<(RelPath, String)> {
    let mut faults = Vec::new();
    for lost in &findings.versions {
        let what = match &lost.loss {
            Loss::Missing => "is missing".to_owned(),
            Loss::Damaged => "is damaged".to_owned(),
            Loss::Unreadable(error) => format!("cannot be read: {error}"),
        };
        faults.push((lost.path.clone(), format!("its version of {} {what}", format_time(lost.time))));
    }
    let mut general = Vec::new();
    for (time, error) in &findings.runs {
        general.push(format!("the run of {} cannot be read: {error}", format_time(*time)));
    }
    for path in &findings.items {
        // A damaged manifest is of no use, and a whole file provides another. A damaged file may still have intact chunks.
        let advice = if path.is_below(&RelPath::private(MANIFESTS)) { ": remove it" } else { "" };
        general.push(format!("{path} is damaged{advice}"));
    }
    for path in &findings.copies {
        general.push(format!("{path} is damaged or missing: sync-peer gc repairs it from its copy"));
    }
    general.extend(home.faults().into_iter().chain(Limits::stored(home).err()).map(|error| error.to_string()));
    if runs::has_old_log(home)
        && let Err(error) = add_faults_of_old_runs(home, &mut faults, &mut general)
    {
        general.push(format!("the runs before the conversion cannot be read: {error}"));
    }
    faults.extend(general.into_iter().map(|what| (RelPath::root(), what)));
    faults
}

fn add_faults_of_old_runs(
    home: &Home,
    versions: &mut Vec<(RelPath, String)>,
    general: &mut Vec<String>,
) -> Result<(), Error> {
    let history = home.read_log(true)?;
    let (rules, _) = IgnoreRules::read(&home.disk()?).map_err(home.read_error())?;
    versions.extend(kept::faults(home, &history, &rules)?);
    general.extend(stored::faults(home)?);
    Ok(())
}
