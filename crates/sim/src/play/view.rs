//! Describes a position for the page. Each button comes with the script lines that it adds.

use serde_json::{Value, json};

use super::protocols::Playable;
use super::run::Run;
use super::story::{names, plain, sending};
use super::tape::Tape;
use crate::script::Nodes;
use crate::trace::Flight;

/// The page shows the newest entries of each log, and the oldest messages.
const MAX_ENTRIES: usize = 30;
const MAX_MESSAGES: usize = 150;
/// The button "Delay" adds this many latencies.
const DELAY: u32 = 4;

pub(super) fn view<S: Playable>(Tape { lines, run, .. }: &Tape<S>) -> Value {
    let (nodes, story) = (run.script.nodes(), &run.story);
    let all = nodes.numbers();
    let described: Vec<_> = all.iter().map(|number| node(nodes, *number)).collect();
    let pairs = all.iter().flat_map(|a| all.iter().filter(move |b| a < *b).map(move |b| (*a, *b)));
    let messages = nodes.flights().take(MAX_MESSAGES).map(|(flight, share)| message(nodes, &flight, share));
    json!({
        "script": lines.join("\n"), "line": run.place.line, "at": run.place.at, "beginning": run.place.beginning,
        "is_at_end": run.is_at_end(lines), "is_violated": run.violation.is_some(), "flows": run.flow(lines).is_some(),
        "time_ms": nodes.time_ms(), "pace_ms": S::PACE, "trace_hash": nodes.hash(),
        "alerts": alerts(run, &described), "nodes": described,
        "links": Value::from_iter(pairs.map(|(a, b)| link(nodes, a, b))),
        "messages": Value::from_iter(messages),
        "lost": Value::from_iter(story.lost.iter().map(|lost| json!({ "id": lost.id, "from": lost.from, "to": lost.to }))),
        "news": story.news, "step": story.step, "history": story.history,
    })
}

fn node<S: Playable>(nodes: &Nodes<S>, id: usize) -> Value {
    let (state, node) = (Value::from(S::state(nodes, id)), nodes.node(id));
    let (name, full) = S::TIMER;
    let deadline = nodes.up(id).zip(S::alarm(name)).and_then(|(up, alarm)| up.host.deadline(alarm.timer));
    let timer = deadline.map(|deadline| deadline.since(node.now).div_duration_f64(full).min(1.0));
    let (is_up, is_paused) = (node.up.is_some(), nodes.is_paused(id));
    let button = |(label, line): (&str, &str), is_possible: bool| json!({ "label": label, "lines": is_possible.then(|| line.replace('N', &id.to_string())) });
    let faults = [
        button(if is_up { ("Crash", "crash N") } else { ("Restart", "restart N") }, true),
        button(if is_paused { ("Resume", "resume N") } else { ("Pause node", "pause N") }, is_up),
        button(("Cut off", "isolate N"), true),
        button(if node.held { ("Sync disk", "sync N") } else { ("Stall disk", "hold-disk N") }, true),
        button(("Time out", &format!("fire N {name}")), timer.is_some() && !is_paused),
    ];
    let facts = [
        ("leader", "leader n"),
        ("voted_for", "voted for n"),
        ("promised", "voted for n"),
        ("data", "applied: "),
        ("store", "data: "),
        ("rejected", "rolled back: "),
    ];
    let facts =
        facts.into_iter().map(|(field, words)| (words, plain(&state[field]))).filter(|(_, value)| !value.is_empty());
    let facts = node
        .held
        .then(|| "disk stalled".to_owned())
        .into_iter()
        .chain(facts.map(|(words, value)| words.to_owned() + &value));
    json!({
        "id": id, "state": if is_paused { json!("paused") } else { state["state"].clone() }, "term": state["term"], "timer": timer,
        "facts": Value::from_iter(facts), "log": log(nodes, id, state["applied"].as_u64()), "faults": faults,
        "requests": Value::from_iter(S::REQUESTS.iter().map(|request| button(*request, is_up && !is_paused))),
    })
}

fn log<S: Playable>(nodes: &Nodes<S>, id: usize, committed: Option<u64>) -> Option<Vec<Value>> {
    let mut entries = nodes.machine(id).map_or_else(|| S::log(&S::recover(nodes, id).0), S::log)?;
    entries.drain(..entries.len().saturating_sub(MAX_ENTRIES));
    let durable = nodes.durable(id).and_then(|machine| S::log(&machine));
    for entry in &mut entries {
        entry["status"] = json!(match &durable {
            Some(durable) if !durable.contains(entry) => "unsynced",
            _ if entry["index"].as_u64() <= committed => "committed",
            _ => "stored",
        });
    }
    Some(entries)
}

fn link<S: Playable>(nodes: &Nodes<S>, a: usize, b: usize) -> Value {
    let cuts = [nodes.is_cut(a, b), nodes.is_cut(b, a)];
    let verb = if cuts.contains(&true) { "join" } else { "cut" };
    json!({ "from": a, "to": b, "cuts": cuts, "lines": format!("{verb} {a} {b}\n{verb} {b} {a}") })
}

fn message<S: Playable>(nodes: &Nodes<S>, flight: &Flight, share: f64) -> Value {
    let (Flight { id, from, to, label }, phrase) = (flight, S::phrase(nodes, flight));
    let delay = (S::LATENCY * DELAY).as_millis();
    json!({
        "id": id, "from": from, "to": to, "share": share, "type": label.kind, "sign": phrase.sign.0, "meaning": phrase.sign.1,
        "is_routine": phrase.is_routine, "text": sending(*from, phrase, label, [*to]),
        "faults": [{ "label": "Drop", "lines": format!("lose {id}") }, { "label": "Delay", "lines": format!("delay {id} {delay}") }],
    })
}

fn alerts<S: Playable>(run: &Run<S>, nodes: &[Value]) -> Vec<Value> {
    let alert = |title: &str, text: &str| json!({ "title": title, "text": text });
    if let Some(violation) = &run.violation {
        let (property, details) = violation.split_once(": ").unwrap_or(("a check", violation));
        return vec![alert(&format!("Violated: {property}"), &format!("{details}."))];
    }
    let mut alerts = Vec::from_iter(run.unmet.iter().map(|unmet| alert("Not as the script expects", unmet)));
    let numbered = run.script.nodes().numbers().into_iter().zip(nodes);
    let leaders: Vec<_> = numbered.filter(|(_, node)| node["state"] == "leader").map(|(id, _)| id).collect();
    if leaders.len() > 1 {
        alerts.push(alert(S::TWO_LEADERS.0, &format!("{} act as leaders. {}", names(leaders), S::TWO_LEADERS.1)));
    }
    match &run.script.lost_writes()[..] {
        [] => {}
        [only] => alerts.push(alert("A lost write", &format!("{}.", only.text))),
        all @ [first, ..] => {
            alerts.push(alert(&format!("{} lost writes", all.len()), &format!("The first: {}.", first.text)));
        }
    }
    alerts
}
