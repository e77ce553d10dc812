//! Shortens the records. `sync-peer run` adds a line for each change, and each run reads all lines.

use std::collections::BTreeSet;

use crate::backup::catalog::{Line, Record, Records};

/// Fewer lines are not worth rewriting the records.
const MIN_LINES: usize = 1000;

/// Returns the lines to remove, or none unless those are many, and half of all.
pub(super) fn dispensable_lines(records: &Records) -> BTreeSet<u64> {
    let runs: Vec<(u64, &Record)> = records.runs().collect();
    let is_over = |(number, run): &(u64, &Record)| run.report.is_continuous && !records.is_kept(*number);
    let mut lines = BTreeSet::new();
    for stretch in runs.chunk_by(|a, b| is_over(a) && is_over(b)) {
        // The first run dates the end of its predecessor, and lets `--at` answer that this time has expired. Later runs refer to the
        // omissions of the last one that has them.
        let needed = [
            stretch.first(),
            stretch.last(),
            stretch.iter().rfind(|(_, run)| run.report.is_complete),
            stretch.iter().rfind(|(_, run)| run.report.omissions.is_some()),
        ];
        let needed = needed.map(|run| run.map(|(number, _)| *number));
        lines.extend(stretch.iter().map(|(number, _)| *number).filter(|number| !needed.contains(&Some(*number))));
    }

    let remaining: BTreeSet<u64> = runs.iter().map(|(number, _)| *number).filter(|run| !lines.contains(run)).collect();
    // The last decision stays, because its number shows whether it has been carried out.
    for (number, line) in records.lines().rev().filter(|(_, line)| !matches!(line, Line::Run(_))).skip(1) {
        if let Line::Expired(expired) = line
            && !expired.iter().any(|run| remaining.contains(run))
        {
            lines.insert(number);
        }
    }
    if lines.len() < MIN_LINES.max(records.lines().count() / 2) {
        lines.clear();
    }
    lines
}
