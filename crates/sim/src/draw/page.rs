//! Builds an HTML page in which the user steps through a simulation trace. Each step shows the sequence diagram up to that point, the
//! events of the step, and the state of each node. `page.html` is the template.

use serde_json::{Value, json};

use super::colour::Theme;
use super::picture::{Picture, escape};
use super::svg::svg;
use super::timeline::{Lost, MarkKind, Role, Timeline};

const TEMPLATE: &str = include_str!("page.html");

pub fn page(window: &Timeline, title: Option<&str>, theme: Theme) -> String {
    let picture = Picture::new(window, None);
    let steps: Vec<_> = event_positions(window).into_iter().map(|at| step(window, &picture, at)).collect();
    let data = json!({
        "steps": steps,
        "left": picture.x(window.from), "right": picture.right(), "top": picture.top - 30.0, "bottom": picture.bottom() + 9.0,
    });
    let scheme = match theme {
        Theme::Auto => "light dark",
        Theme::Light => "light",
        Theme::Dark => "dark",
    };
    // Escape each `<`: `</script>` would close the `<script>` element, and `<!--<script>` would keep it open.
    let data = data.to_string().replace('<', "\\u003c");
    let parts = [
        ("{scheme}", scheme),
        ("{title}", &escape(title.unwrap_or("netsim: step by step"))),
        ("{data}", &data),
        ("{picture}", &svg(window, None, theme)),
    ];
    // Fill the template in a single pass, so that placeholder names inside the inserted text are not replaced.
    let mut page = String::new();
    let mut rest = TEMPLATE;
    while let Some((at, name, part)) =
        parts.iter().filter_map(|(name, part)| Some((rest.find(name)?, *name, *part))).min()
    {
        page += &rest[..at];
        page += part;
        rest = &rest[at + name.len()..];
    }
    page + rest
}

/// Returns the sorted positions on the time axis at which an event occurs.
fn event_positions(window: &Timeline) -> Vec<f64> {
    let mut places: Vec<f64> =
        window.arrows.iter().flat_map(|arrow| [Some(arrow.sent), arrow.ended]).flatten().collect();
    places.extend(window.marks.iter().map(|mark| mark.at));
    places.extend(window.bands.iter().map(|band| band.from));
    places.extend(window.lines.iter().map(|(at, _, _)| *at));
    places.retain(|at| (window.from..=window.to).contains(at));
    places.sort_by(f64::total_cmp);
    places.dedup();
    places
}

fn step(window: &Timeline, picture: &Picture<'_>, at: f64) -> Value {
    let nodes: Vec<_> = (1..=window.nodes).map(|node| state(window, picture, node, at)).collect();
    json!({ "x": picture.x(at), "events": events(window, picture, at), "nodes": nodes })
}

/// Describes each event at position `at` in one line of text.
fn events(window: &Timeline, picture: &Picture<'_>, at: f64) -> Vec<String> {
    let mut events: Vec<_> =
        window.lines.iter().filter(|line| line.0 == at).map(|(_, _, text)| format!("Script: {text}")).collect();
    for arrow in &window.arrows {
        if arrow.ended == Some(at) {
            let how = if arrow.lost == Some(Lost::InTransit) { "Lost" } else { "Received" };
            events.push(format!("{how}: {}", arrow.text));
        }
    }
    events.extend(window.marks.iter().filter(|mark| mark.at == at).map(|mark| match &mark.what {
        MarkKind::Commit { node, index } => format!("n{node} knows that entries up to {index} are committed"),
        MarkKind::Votes { node, votes, of, pre } => {
            format!("n{node} has {votes} {} of {of}", if *pre { "pre-votes" } else { "votes" })
        }
        MarkKind::Crash { node } => format!("n{node} crashes"),
        MarkKind::Wipe { node } => format!("n{node} loses its disk"),
        MarkKind::Start { node } => format!("n{node} starts again"),
        MarkKind::Cut { from, to } => format!("The link from n{from} to n{to} is cut"),
        MarkKind::Join { from, to } => format!("The link from n{from} to n{to} works again"),
        MarkKind::Heal => "All faults end".to_owned(),
        MarkKind::Client { node, text: says, answered: false } => format!("A client asks n{node} to write {says}"),
        MarkKind::Client { node, text: says, answered: true } => {
            format!("n{node} tells the client that {says} is written")
        }
        MarkKind::Other { node, text: says } => format!("n{node}: {says}"),
    }));
    for band in window.bands.iter().filter(|band| band.from == at && band.role != Role::Down) {
        events.push(format!("n{}: {}", band.node, picture.describe(band)));
    }
    events.extend(window.arrows.iter().filter(|arrow| arrow.sent == at).map(|arrow| format!("Sent: {}", arrow.text)));
    events
}

/// Returns the table row that shows a node's name, role, log and commit index. `at` is the position on the time axis.
fn state(window: &Timeline, picture: &Picture<'_>, node: usize, at: f64) -> Value {
    let band = window.bands.iter().rfind(|band| band.node == node && band.from <= at && at <= band.to);
    let role = band.map(|band| picture.describe(band));
    let log = window.logs.iter().rfind(|log| log.node == node && log.at <= at).map(|log| {
        let entry = |text: &String| if text.is_empty() { "–".to_owned() } else { text.clone() };
        log.entries.iter().map(|e| json!({ "index": e.index, "term": e.term, "says": entry(&e.text) })).collect()
    });
    let committed = window.committed(node, at);
    let name = window.names.get(node - 1).cloned().unwrap_or_else(|| format!("n{node}"));
    json!({ "name": name, "role": role, "log": log.unwrap_or_else(Vec::<Value>::new), "committed": committed })
}
