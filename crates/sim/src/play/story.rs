//! Turns the events of a trace into sentences about what happened, and why.

use std::collections::{BTreeMap, VecDeque};

use serde_json::Value;

use super::protocols::{LIFE, Phrase, Playable};
use crate::observe::{Facts, Label, Look};
use crate::script::{Nodes, split};
use crate::trace::{Flight, Loss, Moment, What};

/// Maximum number of sentences, or of lost messages, in one list.
const MAX_ITEMS: usize = 40;

#[derive(Clone, Default)]
pub(super) struct Story {
    /// The latest step in which more than heartbeats happened.
    pub(super) news: Vec<String>,
    /// The latest step, including heartbeats.
    pub(super) step: Vec<String>,
    /// The messages that the latest step lost.
    pub(super) lost: Vec<Flight>,
    /// Earlier news with their times in milliseconds, newest first.
    pub(super) history: VecDeque<(u64, String)>,
    roles: BTreeMap<usize, Facts>,
    last_indexes: BTreeMap<usize, u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Interest {
    Nothing,
    Routine,
    News,
}

#[derive(Clone, Copy)]
enum Cause<'a> {
    Timer,
    Message(&'a Flight),
    Command,
}

impl Story {
    /// Describes the line `text`, which caused `moments` and `answers`.
    pub(super) fn tell<S: Playable>(
        &mut self,
        nodes: &Nodes<S>,
        text: &str,
        moments: &[Moment],
        answers: &[Value],
    ) -> Interest {
        let (name, rest) = split(text).unwrap_or_default();
        let is_refused = answers.first().is_some_and(|answer| answer["ok"] == false && !answer["in_flight"].is_null());
        let mut news = Vec::from_iter(command(name, rest).filter(|_| !is_refused));
        let usual = if matches!(name, "pass" | "elapse" | "fire" | "resume") { Cause::Timer } else { Cause::Command };
        let (mut sent, mut lost, mut received) = (Vec::new(), Vec::new(), Vec::new());
        let (mut routine, mut ignoring) = (Vec::new(), Vec::new());
        for step in moments.chunk_by(|one, next| one.step == next.step) {
            if let [Moment { what: What::Delivered(message), .. }] = step
                && message.label.kind == "pre_vote"
                && self.roles.get(&message.to).is_some_and(|role| !role["leader"].is_null())
            {
                ignoring.push(message.to);
            }
            let mut cause = usual;
            for moment in step {
                match &moment.what {
                    What::Sent(message) => sent.push(message),
                    What::Lost(message, why) => lost.push((message, *why)),
                    What::Delivered(message) => {
                        // The sending of a message is told before its effect.
                        if sent.iter().any(|one: &&Flight| one.id == message.id) {
                            routine.extend(sendings(nodes, std::mem::take(&mut sent), &mut news));
                        }
                        cause = Cause::Message(message);
                        received.push(message.to);
                    }
                    What::Changed { node, look } => {
                        news.extend(self.change::<S>(*node, look, cause).map(|text| format!("n{node} {text}.")));
                    }
                    What::Started { node, .. } => drop(self.roles.remove(node)),
                    What::Wiped { node } => drop(self.last_indexes.remove(node)),
                    _ => {}
                }
            }
        }
        news.extend(answers.iter().filter_map(answer));
        if !ignoring.is_empty() {
            news.push(format!("The pre-vote is ignored by {}, because the leader still works.", names(ignoring)));
        }
        routine.extend(sendings(nodes, sent, &mut news));
        routine.extend(losses(&lost));
        if news.is_empty() && routine.is_empty() {
            if received.is_empty() {
                return Interest::Nothing;
            }
            routine.push(format!("The delivery to {} needs no reply.", names(received)));
        }
        self.lost = lost.into_iter().take(MAX_ITEMS).map(|(message, _)| message.clone()).collect();
        self.step = news.iter().cloned().chain(routine).take(MAX_ITEMS).collect();
        if news.is_empty() {
            return Interest::Routine;
        }
        news.truncate(MAX_ITEMS);
        news.iter().for_each(|text| self.history.push_front((nodes.time_ms(), text.clone())));
        self.history.truncate(MAX_ITEMS);
        self.news = news;
        Interest::News
    }

    /// Describes a line that has ended without an event.
    pub(super) fn tell_quiet(&mut self, text: &str) {
        let (name, rest) = split(text).unwrap_or_default();
        self.lost.clear();
        self.step = vec![match name {
            "elapse" | "run" => "Time passes, and the roles stay as they are.".to_owned(),
            _ => format!("The command “{name} {rest}” sends no message and changes no role."),
        }];
    }

    fn change<S: Playable>(&mut self, node: usize, Look { event, facts }: &Look, cause: Cause<'_>) -> Option<String> {
        match *event {
            "role" => role(&self.roles.insert(node, facts.clone())?, facts, cause),
            "commit" if self.roles.get(&node)?["state"] == "leader" => {
                Some(S::COMMITS?.replace("{commit}", &plain(&facts["commit"])))
            }
            "commit" => S::COMMITS.map(|_| format!("marks its log as committed up to entry {}", facts["commit"])),
            "log" => {
                let (keep, entries) = (facts["keep"].as_u64()?, facts["entries"].as_array()?);
                let last = self.last_indexes.insert(node, keep + entries.len() as u64).unwrap_or(0);
                if last > keep {
                    return Some(format!(
                        "discards its log from entry {} on, because the leader's log differs",
                        keep + 1
                    ));
                }
                let write = entries.iter().rfind(|entry| entry["kind"] == "command")?;
                Some(format!("stores {} as entry {}", plain(&write["data"]), write["index"]))
            }
            _ => None,
        }
    }
}

/// Adds the sentences about notable messages to `news`, and returns those about the other messages.
fn sendings<S: Playable>(nodes: &Nodes<S>, messages: Vec<&Flight>, news: &mut Vec<String>) -> Vec<String> {
    let mut sent: Vec<_> = messages.into_iter().map(|message| (message, S::phrase(nodes, message))).collect();
    sent.retain(|(_, phrase)| news.is_empty() || phrase.sign != LIFE);
    sent.sort_by_key(|(message, _)| message.from);
    let kind = |(message, phrase): &(&Flight, Phrase)| (message.from, *phrase, message.label.facts["term"].as_u64());
    let mut routine = Vec::new();
    for group in sent.chunk_by(|one, next| kind(one) == kind(next)) {
        let (message, phrase) = group[group.len() - 1];
        let is_in_vain = group.iter().all(|(one, _)| nodes.is_cut(one.from, one.to) || nodes.up(one.to).is_none());
        let text = sending(message.from, phrase, &message.label, group.iter().map(|(one, _)| one.to));
        if phrase.is_routine || is_in_vain { routine.push(text) } else { news.push(text) }
    }
    routine
}

fn losses(lost: &[(&Flight, Loss)]) -> impl Iterator<Item = String> {
    let places = [(Loss::Cut, "at the cut"), (Loss::Down, "at a crashed node"), (Loss::Dropped, "in the network")];
    places.into_iter().filter_map(|(loss, place)| match lost.iter().filter(|(_, why)| *why == loss).count() {
        0 => None,
        1 => Some(format!("A message is lost {place}.")),
        count => Some(format!("{count} messages are lost {place}.")),
    })
}

fn role(before: &Facts, after: &Facts, cause: Cause<'_>) -> Option<String> {
    if ["state", "term", "leader", "pre_vote"].iter().all(|fact| before.get(*fact) == after.get(*fact)) {
        return None;
    }
    let (state, term, has_led) = (after["state"].as_str()?, &after["term"], before["state"] == "leader");
    let what = match (state, after["leader"].as_u64()) {
        ("leader", _) if has_led => format!("moves its leadership to term {term}"),
        ("leader", _) => format!("leads term {term}"),
        ("follower", Some(leader)) if has_led => format!("steps down and follows n{leader} in term {term}"),
        ("follower", Some(leader)) => return Some(format!("follows n{leader} in term {term}")),
        _ if has_led => "steps down".to_owned(),
        ("candidate", _) if before["term"] != *term => format!("is a candidate in term {term}"),
        ("candidate", _) if after.contains_key("pre_vote") => "starts an election with a pre-vote".to_owned(),
        ("candidate", _) => "starts an election".to_owned(),
        _ if before["term"] != *term => format!("enters term {term}"),
        _ => "waits for a leader".to_owned(),
    };
    let why = match cause {
        Cause::Command => return Some(what),
        Cause::Timer if has_led && state != "leader" => {
            "it could not confirm its leadership with a majority in time".to_owned()
        }
        Cause::Timer if state == "leader" => "no better node has answered in time".to_owned(),
        Cause::Timer if before["state"] == "leaving" => "its work has had time to end".to_owned(),
        Cause::Timer if before["leader"].is_null() => "its timer has expired without a leader".to_owned(),
        Cause::Timer => format!("no heartbeat of n{} has arrived in time", before["leader"]),
        Cause::Message(Flight { from, label, .. }) => match (label.kind, state) {
            ("request_vote_reply" | "promise", "leader") => format!("the vote of n{from} gives it a majority"),
            ("pre_vote_reply" | "willing", "candidate") => "a majority would vote for it".to_owned(),
            ("alive", "leader") => "it ranks first among the nodes that it reaches".to_owned(),
            ("released", _) => format!("n{from} has stepped down"),
            ("timeout_now" | "take_over", _) => format!("n{from} has handed over"),
            ("election" | "coordinator", "candidate" | "leader") => format!("it has a better id than n{from}"),
            _ if label.facts["term"].as_u64() > before["term"].as_u64() => format!("n{from} has a higher term"),
            ("answer" | "coordinator", _) => format!("n{from} has a better id"),
            (kind, _) => format!("it has received “{kind}” from n{from}"),
        },
    };
    Some(format!("{what}, because {why}"))
}

fn command(name: &str, rest: &str) -> Option<String> {
    let numbers = || rest.split_whitespace().filter_map(|word| word.trim_start_matches('n').parse::<usize>().ok());
    let (first, second) = (numbers().next().unwrap_or(0), numbers().nth(1).unwrap_or(0));
    Some(match name {
        "nodes" => "The nodes start with empty disks, and wait for a leader.".to_owned(),
        "crash" => format!("n{first} crashes, and keeps only what is on its disk."),
        "restart" => format!("n{first} restarts from its disk."),
        "wipe" => format!("n{first} loses its disk, and restarts."),
        "pause" => format!("n{first} is paused. Its messages and timers wait."),
        "resume" => format!("n{first} resumes."),
        "hold-disk" => {
            format!("The disk of n{first} stalls. New entries and votes stay unsynced, and the node waits for them.")
        }
        "sync" => format!("The disk of n{first} catches up."),
        "cut" => format!("The link from n{first} to n{second} is cut."),
        "join" => format!("The link from n{first} to n{second} works again."),
        "isolate" => format!("The network cuts off {}.", names(numbers())),
        "heal" => "The network heals.".to_owned(),
        "lose" => "The network drops a message.".to_owned(),
        "delay" => "The network delays a message.".to_owned(),
        "snapshot" => format!("n{first} replaces its committed entries with a snapshot."),
        "propose" | "put" | "delete" => format!("A client sends a write to n{first}."),
        "read" | "get" => format!("A client sends a read to n{first}."),
        _ => return None,
    })
}

fn answer(answer: &Value) -> Option<String> {
    let node = &answer["id"];
    if let Some(error) = answer["error"].as_str() {
        let subject = if node.is_null() { "The command".to_owned() } else { format!("The request to n{node}") };
        let hint = answer["leader"].as_u64().map(|leader| format!(" Try n{leader}.")).unwrap_or_default();
        return Some(format!("{subject} fails: {error}.{hint}"));
    }
    if let Some(write) = answer.get("put").or(answer.get("delete")) {
        return Some(format!("n{node} acknowledges {} to the client.", plain(write)));
    }
    let value = plain(answer.get("read").or(answer.get("value"))?);
    Some(format!("n{node} answers the read: {}.", if value.is_empty() { "nothing" } else { &value }))
}

/// Returns the sentence about a message.
pub(super) fn sending(from: usize, phrase: Phrase, label: &Label, to: impl IntoIterator<Item = usize>) -> String {
    let (mut text, to) = (format!("n{from} "), names(to));
    for (place, part) in phrase.text.split(['{', '}']).enumerate() {
        match part {
            _ if place % 2 == 0 => text += part,
            "to" => text += &to,
            "type" => text += label.kind,
            fact => text += &plain(&label.facts[fact]),
        }
    }
    text + "."
}

/// Returns a list such as "n1, n2 and n3".
pub(super) fn names(nodes: impl IntoIterator<Item = usize>) -> String {
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_unstable();
    nodes.dedup();
    let mut names: Vec<_> = nodes.iter().map(|node| format!("n{node}")).collect();
    let last = names.pop().unwrap_or_default();
    if names.is_empty() { last } else { format!("{} and {last}", names.join(", ")) }
}

/// Formats a value without JSON's punctuation.
pub(super) fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(values) => values.iter().map(plain).collect::<Vec<_>>().join(", "),
        other => other.to_string(),
    }
}
