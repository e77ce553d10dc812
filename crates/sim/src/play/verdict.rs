//! Says in plain words what is wrong in a position, and which nodes and entries it concerns.

use serde::Serialize;
use serde_json::Value;

use super::playable::Playable;
use super::run::Run;
use super::words::{names, plain};
use crate::script::LostWrite;

#[derive(Default, Serialize)]
pub(super) struct Alert {
    title: String,
    text: String,
    nodes: Vec<usize>,
    /// Log indexes.
    entries: Vec<u64>,
}

impl Alert {
    fn new(title: &str, text: String) -> Self {
        Self { title: title.to_owned(), text, ..Self::default() }
    }
}

/// `nodes` are those of the view.
pub(super) fn alerts<S: Playable>(run: &Run<S>, nodes: &[Value]) -> Vec<Alert> {
    let all = run.script.nodes().numbers().into_iter().zip(nodes);
    let leaders: Vec<_> = all.filter(|(_, node)| node["state"] == "leader").collect();
    if let Some(violation) = &run.violation {
        // A violation starts with the name of its property.
        let (property, details) = violation.split_once(": ").unwrap_or(("an assertion", violation));
        let newest = leaders.iter().max_by_key(|(_, node)| node["term"].as_u64()).map(|(id, _)| *id);
        let explained = match property {
            "election safety" | "one leader per term" => {
                newest.and_then(|leader| missing_entry(run, leader)).or_else(|| shared_term(run))
            }
            "leader completeness" => newest.and_then(|leader| missing_entry(run, leader)),
            "durability" | "copies" => newest.and_then(|leader| too_few_copies(run, leader, nodes)),
            "log matching" | "state-machine safety" | "one history" => differing_entry(nodes),
            _ => None,
        };
        let alert =
            explained.unwrap_or_else(|| Alert::new("A guarantee is broken", format!("The check says: {details}.")));
        return vec![Alert { text: format!("{} Failed check: “{property}”.", alert.text), ..alert }];
    }
    let mut alerts =
        Vec::from_iter(run.unmet.iter().map(|unmet| Alert::new("Not as the script expects", unmet.clone())));
    if leaders.len() > 1 {
        let (title, consequence) = S::TWO_LEADERS;
        alerts.push(Alert::new(
            title,
            format!("{} act as leaders. {consequence}", names(leaders.iter().map(|(id, _)| *id))),
        ));
    }
    alerts.extend(lost_writes(&run.script.lost_writes()));
    alerts
}

fn shared_term<S: Playable>(run: &Run<S>) -> Option<Alert> {
    let (term, leaders) = run.story.leaders.iter().rfind(|(_, leaders)| leaders.len() > 1)?;
    let nodes = Vec::from_iter(leaders.iter().copied());
    let text = format!(
        "{} were both elected in term {term}, so their decisions can contradict each other.",
        names(nodes.clone())
    );
    Some(Alert { nodes, ..Alert::new("Two leaders in one term", text) })
}

/// Returns a committed entry that the log of `leader` lacks, if possible a write.
pub(super) fn lacking<S: Playable>(run: &Run<S>, leader: usize) -> Option<Value> {
    let nodes = run.script.nodes();
    let log = S::log(nodes.machine(leader)?)?;
    let first = log.first()?["index"].as_u64();
    let committed = nodes.own.ever_committed().into_iter();
    committed
        .filter(|entry| entry["index"].as_u64() >= first && !log.contains(entry))
        .min_by_key(|entry| entry["kind"] != "command")
}

fn missing_entry<S: Playable>(run: &Run<S>, leader: usize) -> Option<Alert> {
    let entry = lacking(run, leader)?;
    let text = format!(
        "The new leader n{leader} lacks the committed {}, and will erase it from every log.",
        described(&entry)
    );
    Some(Alert {
        nodes: vec![leader],
        entries: vec![entry["index"].as_u64()?],
        ..Alert::new("A committed entry is lost", text)
    })
}

fn too_few_copies<S: Playable>(run: &Run<S>, leader: usize, nodes: &[Value]) -> Option<Alert> {
    let machine = run.script.nodes().machine(leader)?;
    let index = S::commit_index(machine);
    let entry = S::log(machine)?.into_iter().find(|entry| entry["index"] == index)?;
    let is_copy = |one: &&Value| one["index"] == index && one["term"] == entry["term"] && one["status"] != "unsynced";
    let copies = Some(entries(nodes).filter(is_copy).count()).filter(|copies| 2 * copies <= nodes.len())?;
    let text = format!(
        "n{leader} has committed {}, but it is on only {copies} of {} disks. A power failure can lose it.",
        described(&entry),
        nodes.len()
    );
    Some(Alert { nodes: vec![leader], entries: vec![index], ..Alert::new("Committed too early", text) })
}

fn differing_entry(nodes: &[Value]) -> Option<Alert> {
    let conflicts = |a: &Value, b: &Value| {
        let are_committed = a["status"] == "committed" && b["status"] == "committed";
        a["index"] == b["index"] && if a["term"] == b["term"] { a["data"] != b["data"] } else { are_committed }
    };
    let index = entries(nodes).find(|one| entries(nodes).any(|other| conflicts(one, other)))?["index"].as_u64()?;
    let text = format!("Two nodes have different versions of entry {index}, and neither will be replaced.");
    Some(Alert { entries: vec![index], ..Alert::new("The logs disagree", text) })
}

fn lost_writes(lost: &[LostWrite]) -> Option<Alert> {
    let first = &lost.first()?.facts;
    let nodes = |field: &str| {
        names(first[field].as_array().into_iter().flatten().filter_map(Value::as_u64).map(|id| id as usize))
    };
    let (title, fate) = match (nodes("stopped"), nodes("rejected")) {
        (stopped, _) if !stopped.is_empty() => ("A missing write", format!("it is only on the crashed {stopped}")),
        (_, rejected) if !rejected.is_empty() => ("A lost write", "it was rolled back".to_owned()),
        _ => ("A lost write", "no node has it".to_owned()),
    };
    let more = if lost.len() > 1 { format!(" In all, {} writes are missing.", lost.len()) } else { String::new() };
    Some(Alert::new(title, format!("n{} acknowledged {}, but {fate}.{more}", first["id"], plain(&first["write"]))))
}

fn entries(nodes: &[Value]) -> impl Iterator<Item = &Value> {
    nodes.iter().filter_map(|node| node["log"].as_array()).flatten()
}

fn described(entry: &Value) -> String {
    let data = if entry["kind"] == "command" { format!(" (“{}”)", plain(&entry["data"])) } else { String::new() };
    format!("entry {}{data}", entry["index"])
}
