//! Removes heartbeats that change no state. They make up most of the messages and would clutter the picture.

use std::collections::BTreeSet;

use super::timeline::{Arrow, Axis, Kind, MarkKind, Timeline, Words};

/// Removes the heartbeats that change no state, together with their replies. If each column is a script step, also drops empty columns.
pub fn remove_heartbeats(timeline: &mut Timeline) {
    let changes = changes(timeline);
    let is_idle = |arrow: &Arrow| {
        arrow.lost.is_some() || !arrow.ended.is_some_and(|at| changes.contains(&(arrow.to, at.to_bits())))
    };
    let words = std::mem::take(&mut timeline.words);
    let (idle, mut kept): (Vec<_>, Vec<_>) =
        timeline.arrows.drain(..).partition(|arrow| is_heartbeat(arrow, &words) && is_idle(arrow));
    // To find a heartbeat's reply, look for a reply that was sent at the heartbeat's arrival time. A set keeps this fast for long traces.
    let arrivals: BTreeSet<_> =
        idle.iter().filter_map(|beat| Some((beat.to, beat.from, beat.ended?.to_bits()))).collect();
    let answers_idle = |arrow: &Arrow| arrow.reply && arrivals.contains(&(arrow.from, arrow.to, arrow.sent.to_bits()));
    kept.retain(|arrow| !is_idle(arrow) || !answers_idle(arrow));
    timeline.arrows = kept;
    timeline.words = words;
    if !idle.is_empty() {
        timeline.notes.push(match idle.len() {
            1 => "Not shown: 1 heartbeat that changes nothing (--heartbeats shows it)".to_owned(),
            count => format!("Not shown: {count} heartbeats that change nothing (--heartbeats shows them)"),
        });
    }
    if timeline.axis == Axis::Steps {
        remove_empty_columns(timeline);
    }
}

fn is_heartbeat(arrow: &Arrow, words: &Words) -> bool {
    arrow.kind == Kind::Heartbeat
        || matches!(arrow.kind, Kind::Other(place) if ["heartbeat", "alive"].contains(&words.types[place].as_str()))
}

/// Returns a `(node, time)` pair for every state change. The time is an `f64`, stored as its bits.
fn changes(timeline: &Timeline) -> BTreeSet<(usize, u64)> {
    let marks = timeline.marks.iter().filter_map(|mark| match mark.what {
        MarkKind::Commit { node, .. }
        | MarkKind::Votes { node, .. }
        | MarkKind::Crash { node }
        | MarkKind::Wipe { node }
        | MarkKind::Start { node }
        | MarkKind::Client { node, .. }
        | MarkKind::Other { node, .. } => Some((node, mark.at)),
        MarkKind::Cut { .. } | MarkKind::Join { .. } | MarkKind::Heal => None,
    });
    let bands = timeline.bands.iter().map(|band| (band.node, band.from));
    let logs = timeline.logs.iter().map(|log| (log.node, log.at));
    marks.chain(bands).chain(logs).map(|(node, at)| (node, at.to_bits())).collect()
}

/// Renumbers the columns so that no empty column remains.
fn remove_empty_columns(timeline: &mut Timeline) {
    let mut used: Vec<f64> =
        timeline.arrows.iter().flat_map(|arrow| [Some(arrow.sent), arrow.ended]).flatten().collect();
    used.extend(timeline.marks.iter().map(|mark| mark.at));
    used.extend(timeline.lines.iter().map(|(at, _, _)| *at));
    used.extend(timeline.logs.iter().map(|log| log.at));
    used.extend(timeline.bands.iter().chain(&timeline.pauses).map(|band| band.from));
    used.extend(timeline.isolations.iter().map(|off| off.from));
    used.sort_by(f64::total_cmp);
    used.dedup();
    let column = |at: f64| 1.0 + used.partition_point(|used| *used < at) as f64;
    let bands = timeline.bands.iter_mut().chain(&mut timeline.pauses);
    for at in (timeline.arrows.iter_mut().flat_map(|arrow| arrow.ended.iter_mut().chain([&mut arrow.sent])))
        .chain(timeline.marks.iter_mut().map(|mark| &mut mark.at))
        .chain(timeline.lines.iter_mut().map(|(at, _, _)| at))
        .chain(timeline.logs.iter_mut().map(|log| &mut log.at))
        .chain(bands.flat_map(|band| [&mut band.from, &mut band.to]))
        .chain(timeline.isolations.iter_mut().flat_map(|off| [&mut off.from, &mut off.to]))
        .chain([&mut timeline.to])
    {
        *at = column(*at);
    }
}
