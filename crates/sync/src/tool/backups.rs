//! `sync-peer runs`, and the part of `status` that describes backups.

use std::path::Path;

use indicatif::BinaryBytes;
use netbelt_base::escape;
use netbelt_base::helpers::counted;
use netbelt_cli::{Failure, Kind, Output};
use serde_json::{Value, json};

use super::remedies::of_sync;
use crate::peer::backup::limits::Limits;
use crate::peer::backup::link::Link;
use crate::peer::backup::origin::Origin;
use crate::peer::backup::runs::{Ledger, Run};
use crate::peer::backup::{kept, runs};
use crate::peer::device_names::format_time;
use crate::peer::home::Home;

/// A line of `runs`.
struct Row {
    run: Run,
    /// The backup, in the list of a source.
    with: Option<String>,
    /// Only the backup knows whether it still has all versions.
    is_kept: Option<bool>,
}

pub(super) fn runs(dir: &Path, output: &Output) -> Result<(), Failure> {
    let links = Link::of(dir);
    let mut rows = Vec::new();
    if links.is_empty() {
        let home = Home::open(dir).map_err(of_sync)?;
        if home.source().map_err(of_sync)?.is_none() {
            let why = format!("{} is no backup, and this user makes none of it: pass the backup", dir.display());
            return Err(Failure::new(Kind::No, why));
        }
        return print_own_runs(kept::runs(&home).map_err(of_sync)?, output);
    }
    for link in &links {
        rows.extend(runs::all(&link.home).map_err(of_sync)?.into_iter().map(|run| Row {
            run,
            with: Some(with(link)),
            is_kept: None,
        }));
    }
    if links.len() > 1 {
        rows.sort_by_key(|row| row.run.time);
    }
    print_runs(rows, output)
}

/// Prints the runs as a backup knows them.
pub(super) fn print_own_runs(runs: Vec<(Run, bool)>, output: &Output) -> Result<(), Failure> {
    print_runs(runs.into_iter().map(|(run, is_kept)| Row { run, with: None, is_kept: Some(is_kept) }).collect(), output)
}

fn print_runs(rows: Vec<Row>, output: &Output) -> Result<(), Failure> {
    if rows.is_empty() {
        tracing::info!("no run is recorded: sync-peer log lists the changes");
    }
    let json = |Row { run, with, is_kept }: &Row| {
        json!({
            "event": "run", "time": run.time, "source": run.source, "with": with, "files": run.files, "complete": run.is_complete,
            "skipped": run.skipped, "vanished": run.vanished.paths, "vanished_files": run.vanished.count, "kept": is_kept,
        })
    };
    output.results(rows, json, |Row { run, with, is_kept }| {
        let result = match (run.is_complete, is_kept) {
            (false, _) => "skipped",
            (true, Some(false)) => "expired",
            (true, _) => "complete",
        };
        let place = with.as_ref().map_or_else(|| format!("from {}", run.source), |with| format!("to {with}"));
        let line = format!("{}  {result:<8}  {} {place}{}", run.time, counted(run.files as u64, "file"), reasons(run));
        escape::harmless(&line).into_owned()
    })
}

fn reasons(run: &Run) -> String {
    run.skipped.iter().chain(&run.vanished.text()).map(|reason| format!("; {reason}")).collect()
}

fn with(link: &Link) -> String {
    link.record.route.with.to_string_lossy().into_owned()
}

/// Describes the directory if it is a backup, and each backup of it. Returns an object for each, and the lines of all.
pub(super) fn status(origin: &Origin) -> Result<(Vec<Value>, String), Failure> {
    let mut objects = Vec::new();
    let mut lines = Vec::new();
    if let Some(own) = origin.as_backup().map_err(of_sync)? {
        let stored = Limits::stored(own).map_err(of_sync)?;
        let in_force = Limits::default().in_force(own).map_err(of_sync)?;
        let keep = stored.keep.map(|_| in_force.age);
        let max_size = in_force.max_size().given();
        let unknown = || "not stored yet".to_owned();
        let age = keep.map_or_else(unknown, |age| match age.as_secs() {
            seconds @ 1.. if seconds % 86_400 == 0 => format!("{}d", seconds / 86_400),
            _ => format!("{age:?}"),
        });
        let size = max_size.map_or_else(|| "not set".to_owned(), |bytes| BinaryBytes(bytes).to_string());
        let periods =
            [("weekly", stored.keep_weekly), ("monthly", stored.keep_monthly), ("yearly", stored.keep_yearly)];
        let mut line = format!("is a backup: --keep {age}, --max-size {size}");
        for (period, count) in periods {
            if let Some(count @ 1..) = count {
                line += &format!(", --keep-{period} {count}");
            }
        }
        lines.push(line);
        let mut object = describe(own, &mut lines)?;
        for (period, count) in periods {
            object[format!("keep_{period}")] = count.unwrap_or_default().into();
        }
        object["keep_seconds"] = keep.map(|age| age.as_secs()).into();
        object["max_size_bytes"] = max_size.into();
        objects.push(object);
    }
    for link in &origin.links {
        let id = link.backup().map_or_default(|id| id.to_string());
        lines.push(format!("backup {id:.8} in {}", with(link)));
        let mut object = describe(&link.home, &mut lines)?;
        object["id"] = id.into();
        object["with"] = with(link).into();
        objects.push(object);
    }
    Ok((objects, lines.iter().map(|line| format!("\n{}", escape::harmless(line))).collect()))
}

fn describe(home: &Home, lines: &mut Vec<String>) -> Result<Value, Failure> {
    let Ledger { last, last_success, omissions, .. } = Ledger::read(home).map_err(of_sync)?;
    let success = last_success.map(|run| run.time);
    lines.push(format!("  last success: {}", success.map_or_else(|| "none is recorded".to_owned(), format_time)));
    if let Some(run) = last.as_ref().filter(|run| !run.is_complete) {
        lines.push(format!("  the run of {} has skipped files{}", format_time(run.time), reasons(run)));
    }
    lines.extend(omissions.by_rule.iter().map(|omission| format!("  not backed up: {omission}")));
    Ok(json!({ "last_success": success, "last_run": last.map(|run| run.time), "omitted": omissions.by_rule }))
}
