//! Follows each request of a client from its line to its answer.

use std::collections::VecDeque;

use serde::Serialize;
use serde_json::Value;

use super::playable::{Playable, Tick};
use super::words::{node_number, plain};
use crate::script::{Nodes, split};

const MAX_REQUESTS: usize = 40;
const DISCONNECTED: &str = "connection lost";

/// The latest requests, oldest first.
#[derive(Clone, Default)]
pub(super) struct Clients(pub(super) VecDeque<Request>);

#[derive(Clone, Serialize)]
pub(super) struct Request {
    node: usize,
    verb: &'static str,
    /// The value or the key.
    object: String,
    #[serde(flatten)]
    outcome: Outcome,
    /// The index and the term that `propose` has returned. That command gets no further answer, so the log decides.
    #[serde(skip)]
    proposal: Option<(u64, u64)>,
}

#[derive(Clone, PartialEq, Serialize)]
#[serde(rename_all = "snake_case", tag = "status", content = "answer")]
enum Outcome {
    Waiting,
    Answered(String),
    Failed(String),
}

impl Clients {
    /// Records the request of this line, if it is one, and returns its sentence.
    pub(super) fn ask(&mut self, tick: &Tick<'_>) -> Option<String> {
        let (node, rest) = split(tick.arguments)?;
        let words = |count| rest.split_whitespace().take(count).collect::<Vec<_>>().join("=");
        let (verb, object) = match tick.command {
            "propose" | "write" => ("write", rest.trim().to_owned()),
            "put" => ("write", words(2)),
            "delete" => ("write", format!("-{}", words(1))),
            "read" | "get" => ("read", words(1)),
            _ => return None,
        };
        let node = node_number(node)?;
        let first = tick.answers.first()?;
        let outcome = if tick.is_refused() { Outcome::Failed(reason(first)) } else { Outcome::Waiting };
        let proposal =
            if tick.command == "propose" { first["index"].as_u64().zip(first["term"].as_u64()) } else { None };
        let sentence = format!("The client asks n{node} to {}.", format!("{verb} {object}").trim_end());
        self.0.push_back(Request { node, verb, object, outcome, proposal });
        self.0.drain(..self.0.len().saturating_sub(MAX_REQUESTS));
        Some(sentence)
    }

    /// Records the answers that this line has caused, and returns their sentences.
    pub(super) fn answer<S: Playable>(&mut self, nodes: &Nodes<S>, tick: &Tick<'_>) -> Vec<String> {
        let mut sentences = Vec::new();
        for answer in tick.answers {
            if let Some(request) = self.waiting().find(|request| request.is_answered_by(answer)) {
                sentences.extend(request.end(outcome(answer)));
            } else if answer["error"].is_string() {
                sentences.push(format!("The request fails: {}.", reason(answer)));
            }
        }
        for request in self.waiting() {
            let is_wiped = tick.command == "wipe" && node_number(tick.arguments.trim()) == Some(request.node);
            let outcome = match nodes.up(request.node) {
                Some(up) if !is_wiped && up.host.is_settled() => request.outcome_in_log::<S>(up.host.machine()),
                Some(_) if !is_wiped => Outcome::Waiting,
                _ => Outcome::Failed(DISCONNECTED.to_owned()),
            };
            sentences.extend(request.end(outcome));
        }
        sentences
    }

    /// Returns the values that a leader has appended for `propose`, and whose client has got an error.
    pub(super) fn failed_proposals(&self) -> impl Iterator<Item = &str> {
        let failed = self.0.iter().filter(|request| matches!(request.outcome, Outcome::Failed(_)));
        failed.filter(|request| request.proposal.is_some()).map(|request| request.object.as_str())
    }

    fn waiting(&mut self) -> impl Iterator<Item = &mut Request> {
        self.0.iter_mut().filter(|request| request.outcome == Outcome::Waiting)
    }
}

impl Request {
    fn is_answered_by(&self, answer: &Value) -> bool {
        // The DHT repeats only the key of a write.
        let is_key = |key| answer["copies"].is_number() && self.object.starts_with(&format!("{key}="));
        let repeats = |field: &str| answer[field].as_str().is_some_and(|text| text == self.object || is_key(text));
        let is_meant = if self.verb == "read" {
            repeats("get") || answer.get("read").is_some()
        } else {
            ["write", "put", "delete"].into_iter().any(repeats)
        };
        is_meant && answer["id"] == self.node && self.proposal.is_none()
    }

    fn outcome_in_log<S: Playable>(&self, machine: &S::Machine) -> Outcome {
        let Some((index, term)) = self.proposal else { return Outcome::Waiting };
        let committed = Some(index)..=Some(S::commit_index(machine));
        let mut entries =
            S::log(machine).into_iter().flatten().filter(|entry| committed.contains(&entry["index"].as_u64()));
        match entries.find(|entry| entry["term"] != term || entry["data"] == self.object) {
            Some(entry) if entry["term"] == term => Outcome::Answered("ok".to_owned()),
            Some(_) => Outcome::Failed("not committed".to_owned()),
            None => Outcome::Waiting,
        }
    }

    fn end(&mut self, outcome: Outcome) -> Option<String> {
        self.outcome = outcome;
        let Self { node, verb, object, .. } = &*self;
        match &self.outcome {
            Outcome::Waiting => None,
            Outcome::Answered(value) if *verb == "read" => Some(format!("n{node} answers the read: {value}.")),
            Outcome::Answered(_) => Some(format!("n{node} acknowledges {object} to the client.")),
            Outcome::Failed(reason) if *verb == "read" => Some(format!("The read at n{node} fails: {reason}.")),
            Outcome::Failed(reason) if reason == DISCONNECTED => {
                Some(format!("The client cannot know whether {object} was written."))
            }
            Outcome::Failed(reason) => Some(format!("The client gets an error for {object}: {reason}.")),
        }
    }
}

fn outcome(answer: &Value) -> Outcome {
    match ["read", "value", "text"].into_iter().find_map(|field| answer.get(field)).map(plain) {
        _ if answer["error"].is_string() => Outcome::Failed(reason(answer)),
        Some(value) if value.is_empty() => Outcome::Answered("nothing".to_owned()),
        Some(value) => Outcome::Answered(value),
        None if answer["ok"] == true => Outcome::Answered("ok".to_owned()),
        None => Outcome::Failed("no copy".to_owned()),
    }
}

fn reason(answer: &Value) -> String {
    let hint = answer["leader"].as_u64().map_or_default(|leader| format!(", try n{leader}"));
    plain(&answer["error"]) + &hint
}
