//! Selects the part of a timeline that is drawn, and omits the least important details if that part is too crowded.

use super::timeline::{
    Arrow, Axis, Band, Kind, LogAt, MAX_LOG_ENTRIES, Mark, MarkKind, Partition, Role, Timeline, Words,
};

/// Maximum number of arrows in a picture. More would make it unreadable.
const MAX_ARROWS: usize = 400;
/// Maximum number of arrows if the time range is selected automatically, without `--from` and `--to`.
const MAX_AUTO_ARROWS: usize = 150;
const MAX_MARKS: usize = 200;
/// Maximum number of arrows in an automatically selected time range, not counting heartbeats and replies to appends.
const MAX_AUTO_NON_ROUTINE: usize = 90;
/// An automatically selected time range spans at most this many median message delays. In a longer range, the arrows would look vertical.
const MAX_AUTO_LENGTH_IN_DELAYS: f64 = 120.0;
/// The length limit that results from `MAX_AUTO_LENGTH_IN_DELAYS` is clamped to this range, in microseconds.
const AUTO_LENGTH_BOUNDS: [f64; 2] = [120e3, 2e6];
/// Extra time that is drawn before and after an automatically selected time range, as a fraction of the longest allowed range.
const MARGIN: f64 = 0.06;

/// Cuts the timeline to the time range `from..to`. Returns `None` if the range is empty. If neither bound is given, keeps the whole
/// timeline of a short run, or selects the most eventful part of a long run.
pub fn window(timeline: &Timeline, from: Option<f64>, to: Option<f64>) -> Option<Timeline> {
    let chosen = if from.is_none() && to.is_none() { choose(timeline) } else { None };
    let (from, to) = chosen.unwrap_or((from.unwrap_or(timeline.from), to.unwrap_or(timeline.to).min(timeline.to)));
    if from >= to {
        return None;
    }
    let cut = |bands: &[Band]| {
        let within = bands.iter().filter(|band| band.from < to && band.to > from);
        within.map(|b| Band { from: b.from.max(from), to: b.to.min(to), ..b.clone() }).collect::<Vec<_>>()
    };
    let isolations = timeline.isolations.iter().filter(|off| off.from < to && off.to > from);
    let isolations = isolations.map(|off| Partition { from: off.from.max(from), to: off.to.min(to), ..*off }).collect();
    let seen = |arrow: &&Arrow| arrow.sent <= to && arrow.ended.unwrap_or(timeline.to) >= from;
    let mut arrows: Vec<_> = timeline.arrows.iter().filter(seen).cloned().collect();
    let mut marks: Vec<_> = timeline.marks.iter().filter(|m| (from..=to).contains(&m.at)).cloned().collect();
    let commits = timeline.marks.iter().filter_map(|mark| match mark.what {
        MarkKind::Commit { node, index } if mark.at <= to => Some((mark.at, node, index)),
        _ => None,
    });
    let left_out =
        thin(&mut arrows, &mut marks, &timeline.words, if chosen.is_some() { MAX_AUTO_ARROWS } else { MAX_ARROWS });
    let mut notes = timeline.notes.clone();
    if chosen.is_some() {
        let seconds = |at: f64| format!("{:.3} s", at / 1e6);
        let from = seconds(from);
        let to = seconds(to);
        let end = seconds(timeline.to);
        notes.push(format!(
            "{from} to {to} of {end}: most happens here (--from and --to show another part, --from 0s all)"
        ));
    }
    if !left_out.is_empty() {
        let part = if chosen.is_some() { "" } else { " (--from and --to show a part in full)" };
        notes.push(format!("Left out: {}{part}", left_out.join(", ")));
    }
    Some(Timeline {
        axis: timeline.axis,
        nodes: timeline.nodes,
        names: timeline.names.clone(),
        from,
        to,
        bands: cut(&timeline.bands),
        pauses: cut(&timeline.pauses),
        isolations,
        arrows,
        marks,
        lines: timeline.lines.iter().filter(|(at, _, _)| (from..=to).contains(at)).cloned().collect(),
        logs: logs(&timeline.logs, from, to),
        commits: commits.collect(),
        words: timeline.words.clone(),
        notes,
    })
}

/// Returns each node's log at the start of the time range `from..to`, followed by the log's later states within the range. Returns an empty
/// list if any log is too long to draw.
fn logs(all: &[LogAt], from: f64, to: f64) -> Vec<LogAt> {
    let mut logs: Vec<LogAt> = Vec::new();
    for log in all.iter().filter(|log| log.at <= to) {
        let at = log.at.max(from);
        logs.retain(|earlier| earlier.node != log.node || earlier.at < at);
        logs.push(LogAt { at, ..log.clone() });
    }
    if logs.iter().any(|log| log.entries.len() > MAX_LOG_ENTRIES) { Vec::new() } else { logs }
}

/// Returns the time range with the most elections, crashes and partitions. Returns `None` if the whole trace can be drawn.
fn choose(timeline: &Timeline) -> Option<(f64, f64)> {
    if timeline.axis == Axis::Steps || timeline.arrows.len() <= MAX_AUTO_ARROWS {
        return None;
    }
    let mut events: Vec<(f64, u32)> = timeline.marks.iter().map(|mark| (mark.at, weight(&mark.what))).collect();
    events.extend(timeline.bands.iter().map(|band| (band.from, band_weight(band.role))));
    events.extend(timeline.isolations.iter().map(|off| (off.from, 3)));
    events.extend(timeline.pauses.iter().map(|pause| (pause.from, 2)));
    events.extend(
        timeline.arrows.iter().filter(|a| a.answer == Some(false) && a.kind == Kind::Append).map(|a| (a.sent, 1)),
    );
    events.retain(|(_, weight)| *weight > 0);
    events.sort_by(|a, b| a.0.total_cmp(&b.0));
    let telling: Vec<f64> = timeline.arrows.iter().filter(|a| !is_routine(a)).map(|arrow| arrow.sent).collect();
    let busy = |from: f64, to: f64| telling.partition_point(|at| *at <= to) - telling.partition_point(|at| *at < from);
    let mut delays: Vec<f64> = timeline.arrows.iter().filter_map(|a| Some(a.ended? - a.sent)).collect();
    delays.sort_by(f64::total_cmp);
    let [least, most] = AUTO_LENGTH_BOUNDS;
    let longest = (MAX_AUTO_LENGTH_IN_DELAYS * delays.get(delays.len() / 2)?).clamp(least, most);
    let margin = MARGIN * longest;
    let mut best: Option<(u32, f64, f64)> = None;
    for (first, (from, _)) in events.iter().enumerate() {
        let fits = |to: f64| to - from <= longest && busy(from - margin, to + margin) <= MAX_AUTO_NON_ROUTINE;
        let inside: Vec<_> = events[first..].iter().take_while(|(at, _)| fits(*at)).collect();
        let score = inside.iter().map(|(_, weight)| weight).sum();
        if let Some((to, _)) = inside.last()
            && best.is_none_or(|(highest, _, _)| score > highest)
        {
            best = Some((score, *from, *to));
        }
    }
    let (_, from, to) = best?;
    let whole = |at: f64| (at / 1e3).round() * 1e3;
    Some((whole((from - margin).max(0.0)), whole((to + margin).min(timeline.to)).max(from + margin)))
}

const fn band_weight(role: Role) -> u32 {
    match role {
        Role::Leader => 8,
        Role::Other(_) | Role::Plain(_) => 2,
        Role::Started | Role::Follower | Role::PreCandidate | Role::Candidate | Role::Down => 0,
    }
}

const fn weight(what: &MarkKind) -> u32 {
    match what {
        MarkKind::Commit { .. } | MarkKind::Client { .. } | MarkKind::Votes { pre: true, .. } => 0,
        MarkKind::Votes { pre: false, .. } => 2,
        MarkKind::Cut { .. } | MarkKind::Join { .. } | MarkKind::Other { .. } => 1,
        MarkKind::Crash { .. } | MarkKind::Wipe { .. } | MarkKind::Heal => 4,
        MarkKind::Start { .. } => 3,
    }
}

/// Returns true for heartbeats and replies to appends, which a crowded picture omits first.
fn is_routine(arrow: &Arrow) -> bool {
    arrow.kind == Kind::Heartbeat || (arrow.kind == Kind::Append && arrow.reply)
}

/// Removes the least important arrows and marks until the picture is within its limits. Returns descriptions of what was removed.
fn thin(arrows: &mut Vec<Arrow>, marks: &mut Vec<Mark>, words: &Words, max_arrows: usize) -> Vec<String> {
    let mut left_out = Vec::new();
    let mut leave =
        |what: &str, which: &dyn Fn(&Arrow) -> bool| left_out.extend(remove(arrows, max_arrows, what, which));
    leave("heartbeats", &|arrow| arrow.kind == Kind::Heartbeat);
    leave("replies to appends", &|arrow| arrow.kind == Kind::Append && arrow.reply);
    leave("reads and forwarded requests", &|arrow| matches!(arrow.kind, Kind::Read | Kind::Forward));
    leave("lost messages", &|arrow| arrow.lost.is_some());
    leave("appends", &|arrow| arrow.kind == Kind::Append);
    leave("pre-votes", &|arrow| arrow.kind == Kind::PreVote);
    for (place, name) in words.types.iter().enumerate() {
        leave(name, &|arrow| arrow.kind == Kind::Other(place) && arrow.reply);
        leave(name, &|arrow| arrow.kind == Kind::Other(place));
    }
    leave("other messages", &|_| true);
    for (what, which) in [
        ("commits", (|what| matches!(what, MarkKind::Commit { .. })) as fn(&MarkKind) -> bool),
        ("cuts and joins of links", |what| matches!(what, MarkKind::Cut { .. } | MarkKind::Join { .. })),
        ("counts of votes", |what| matches!(what, MarkKind::Votes { .. })),
        ("other marks", |what| matches!(what, MarkKind::Other { .. } | MarkKind::Client { .. })),
        ("crashes and starts", |what| matches!(what, MarkKind::Crash { .. } | MarkKind::Start { .. })),
    ] {
        left_out.extend(remove(marks, MAX_MARKS, what, |mark| which(&mark.what)));
    }
    left_out
}

/// If there are more than `max` items, removes those that match `which`, and describes them.
fn remove<T>(items: &mut Vec<T>, max: usize, what: &str, which: impl Fn(&T) -> bool) -> Option<String> {
    let before = items.len();
    items.retain(|item| before <= max || !which(item));
    (before > items.len()).then(|| format!("{} {what}", before - items.len()))
}
