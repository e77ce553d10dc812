//! Describes a position for the page. Each button comes with the script lines that it adds.

use netbelt_wire::trace::event::Flight;
use serde_json::{Value, json};

use super::goal::Rules;
use super::playable::{Details, Playable};
use super::protocols::LIFE;
use super::story::sending;
use super::tape::Tape;
use super::timers;
use super::verdict::alerts;
use super::words::{names, plain};
use crate::script::Nodes;

/// The page shows the newest entries of each log, and the oldest messages.
const MAX_ENTRIES: usize = 30;
const MAX_MESSAGES: usize = 150;
const MAX_REQUESTS: usize = 2;
/// The button "Delay" adds this many latencies.
const DELAY: u32 = 4;

/// `rules` is `None` outside of the course.
pub(super) fn view<S: Playable>(Tape { lines, run, .. }: &Tape<S>, rules: Option<Rules>) -> Value {
    let nodes = run.script.nodes();
    let story = &run.story;
    let is_course = rules.is_some();
    let rules = rules.unwrap_or(Rules { buttons: S::BUTTONS, goal: None });
    let all = nodes.numbers();
    let timers = timers::shares(nodes, run.next_timeout(lines));
    let described: Vec<_> = all.iter().map(|id| node(nodes, *id, timers.get(id).copied(), rules)).collect();
    let pairs = all.iter().flat_map(|a| all.iter().filter(move |b| a < *b).map(move |b| (*a, *b)));
    let is_cut = pairs.clone().any(|(a, b)| nodes.is_cut(a, b) || nodes.is_cut(b, a));
    // Signs of life would bury the messages that the course explains.
    let is_shown = |flight: &Flight| !is_course || S::phrase(nodes, flight).sign != LIFE;
    let messages = nodes
        .flights()
        .filter(|(flight, _)| is_shown(flight))
        .take(MAX_MESSAGES)
        .map(|(flight, share)| message(nodes, &flight, share, rules));
    let lost = story.lost.iter().filter(|flight| is_shown(flight));
    let requests = Vec::from_iter(story.clients.0.iter().rev().take(MAX_REQUESTS).rev());
    let mut view = json!({
        "script": lines.join("\n"), "line": run.place.line, "at": run.place.at, "beginning": run.place.beginning,
        "is_at_end": run.is_at_end(lines), "is_violated": run.violation.is_some(), "flows": run.flow(lines).is_some(),
        "is_solved": rules.goal.is_some_and(|goal| goal.is_reached(run)),
        "dead_end": rules.goal.and_then(|goal| goal.dead_end(run)),
        "time_ms": nodes.time_ms(), "pace_ms": S::PACE, "trace_hash": nodes.hash(),
        "alerts": alerts(run, &described), "nodes": described, "expired": run.expired,
        "client": (!S::REQUESTS.is_empty()).then_some(requests),
        "links": Value::from_iter(pairs.map(|(a, b)| link(nodes, a, b, rules))),
        "repairs": buttons(rules, 0, [(("Heal network", "heal"), is_cut)]),
        "messages": Value::from_iter(messages),
        "lost": Value::from_iter(lost.map(|lost| json!({ "id": lost.id, "from": lost.from, "to": lost.to }))),
        "filled": if S::COMMITS.is_some() { "committed" } else { "in effect" },
        "news": story.news, "step": story.step, "history": story.history,
    });
    S::decorate(&story.notes, nodes, &mut view);
    view
}

fn is_offered(rules: Rules, line: &str) -> bool {
    rules.buttons.split(' ').any(|command| line.split(' ').next() == Some(command))
}

/// Each of `all` is a label and a line, in which `N` stands for `id`, and whether the line is possible at present.
fn buttons<'a>(rules: Rules, id: u64, all: impl IntoIterator<Item = ((&'a str, &'a str), bool)>) -> Value {
    let offered = all.into_iter().filter(|((_, line), _)| is_offered(rules, line));
    offered
        .map(|((label, line), is_possible)| json!({ "label": label, "lines": is_possible.then(|| line.replace('N', &id.to_string())) }))
        .collect()
}

fn node<S: Playable>(nodes: &Nodes<S>, id: usize, timer: Option<f64>, rules: Rules) -> Value {
    let state = Value::from(S::state(nodes, id));
    let node = nodes.node(id);
    let is_up = node.up.is_some();
    let is_paused = nodes.is_paused(id);
    let fire = format!("fire N {}", S::TIMER.unwrap_or_default().0);
    let faults = [
        (if is_up { ("Crash", "crash N") } else { ("Restart", "restart N") }, true),
        (if is_paused { ("Resume", "resume N") } else { ("Pause node", "pause N") }, is_up),
        (("Cut off", "isolate N"), true),
        (if node.held { ("Sync disk", "sync N") } else { ("Stall disk", "hold-disk N") }, true),
        (("Erase disk", "wipe N"), true),
        (("Time out", &*fire), timer.is_some() && !is_paused),
    ];
    let mut role = if is_paused { "paused".to_owned() } else { plain(&state["state"]) };
    let mut details = Details::new();
    let mut badge = None;
    if let Some(tally) = nodes.machine(id).and_then(S::tally) {
        let ballot = if tally.is_pre_vote { "pre-votes" } else { "votes" };
        if tally.is_pre_vote && !is_paused {
            role = "pre-vote".to_owned();
        }
        badge = Some(format!("{} of {} {ballot}", tally.voters.len(), S::voters(nodes, id)));
        details.push((ballot.to_owned(), names(tally.voters.into_iter().map(S::number))));
    }
    details.extend(S::node_details(nodes, id));
    let is_alone = nodes.numbers().len() == 1;
    let labels = if is_alone {
        json!([if is_up { "server" } else { "down" }])
    } else if !is_up && state["term"] == 0 {
        json!([role])
    } else {
        json!([role, format!("term {}", state["term"])])
    };
    json!({
        "id": id, "state": role, "term": state["term"], "labels": labels, "badge": badge, "timer": timer, "details": details,
        "facts": facts(&state, node.held), "log": log(nodes, id, state["applied"].as_u64()), "faults": buttons(rules, id as u64, faults),
        "requests": buttons(rules, id as u64, S::REQUESTS.iter().map(|request| (*request, is_up && !is_paused))),
    })
}

/// Returns the words beside a node's log.
fn facts(state: &Value, is_held: bool) -> Vec<String> {
    let all = [
        ("rejected", "rolled back: "),
        ("data", "applied: "),
        ("store", "data: "),
        ("voted_for", "voted for n"),
        ("promised", "voted for n"),
        ("leader", "follows n"),
    ];
    let shown = all.into_iter().filter(|(field, _)| *field != "leader" || state["leader"] != state["id"]);
    let known = shown.map(|(field, words)| (words, plain(&state[field]))).filter(|(_, value)| !value.is_empty());
    is_held
        .then(|| "disk stalled".to_owned())
        .into_iter()
        .chain(known.map(|(words, value)| words.to_owned() + &value))
        .collect()
}

fn log<S: Playable>(nodes: &Nodes<S>, id: usize, committed: Option<u64>) -> Option<Vec<Value>> {
    let mut entries = S::log_of(nodes, id)?;
    entries.drain(..entries.len().saturating_sub(MAX_ENTRIES));
    // A crashed node has forgotten its commit index, and a violation stops a node before it applies an entry.
    let settled = nodes.up(id).filter(|up| up.host.is_settled() && S::COMMITS.is_some());
    let committed = committed.max(settled.map(|up| S::commit_index(up.host.machine())));
    let known = if nodes.up(id).is_none() { nodes.own.ever_committed() } else { Vec::new() };
    let durable = nodes.durable(id).and_then(|machine| S::log(&machine));
    for entry in &mut entries {
        entry["status"] = json!(match &durable {
            Some(durable) if !durable.contains(entry) => "unsynced",
            _ if entry["index"].as_u64() <= committed || known.contains(entry) => "committed",
            _ => "stored",
        });
    }
    Some(entries)
}

fn link<S: Playable>(nodes: &Nodes<S>, a: usize, b: usize, rules: Rules) -> Value {
    let cuts = [nodes.is_cut(a, b), nodes.is_cut(b, a)];
    let verb = if cuts.contains(&true) { "join" } else { "cut" };
    json!({ "from": a, "to": b, "cuts": cuts, "lines": is_offered(rules, verb).then(|| format!("{verb} {a} {b}\n{verb} {b} {a}")) })
}

fn message<S: Playable>(nodes: &Nodes<S>, flight: &Flight, share: f64, rules: Rules) -> Value {
    let Flight { id, from, to, label } = flight;
    let phrase = S::phrase(nodes, flight);
    let delay = format!("delay N {}", (S::LATENCY * DELAY).as_millis());
    let fields = || label.facts.iter().map(|(name, value)| (name.replace('_', " "), field(value))).collect();
    json!({
        "id": id, "from": from, "to": to, "share": share, "type": label.kind, "sign": phrase.sign.0, "meaning": phrase.sign.1,
        "is_routine": phrase.is_routine, "text": sending(*from, phrase, label, [*to]),
        "details": S::message_details(nodes, flight).unwrap_or_else(fields),
        "faults": buttons(rules, *id, [(("Drop", "lose N"), true), (("Delay", &*delay), true)]),
    })
}

/// Formats a field of a message. Only entries come as a list.
fn field(value: &Value) -> String {
    let entry = |entry: &Value| {
        let data = if entry["kind"] == "noop" { "empty".to_owned() } else { plain(&entry["data"]) };
        format!("{data} (index {}, term {})", entry["index"], entry["term"])
    };
    match value.as_array() {
        Some(entries) if entries.is_empty() => "none".to_owned(),
        Some(entries) => entries.iter().map(entry).collect::<Vec<_>>().join(", "),
        None => plain(value),
    }
}
