//! The writes of a node's clients. Scripts run Raft without `Replicated`, so this models its rules: a write waits for a leader, a follower
//! forwards it for one term, and it is submitted again only if it certainly had no effect.

use std::collections::{BTreeMap, BTreeSet};

use netbelt_protocols::raft::{Event, Position, Term, Ticket};
use netbelt_wire::defaults::REQUEST_TIMEOUT;
use netbelt_wire::time::Time;
use netbelt_wire::trace::facts::Label;
use serde_json::json;

use crate::observe::label_in_term;

#[derive(Clone, Default)]
pub(super) struct Writes {
    /// A write has the same ticket on all nodes.
    pending: BTreeMap<Ticket, Write>,
    /// The forwards that have arrived, so that a duplicate is ignored.
    seen: BTreeSet<(Term, Ticket)>,
    /// The term in which the node has started. A forward of that term may have arrived before.
    boot_term: Term,
}

#[derive(Clone)]
struct Write {
    text: String,
    origin: Origin,
    stage: Stage,
}

#[derive(Clone, Copy)]
enum Origin {
    Client { deadline: Time },
    Follower { node: usize, term: Term },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Waits for the leader of a later term than this one.
    Waiting(Term),
    Forwarded(Term),
    InRaft(Term),
    Proposed(Position),
    Applied {
        index: u64,
    },
}

#[derive(Clone, Copy)]
pub(super) struct Leadership {
    pub(super) node: usize,
    pub(super) leader: Option<usize>,
    pub(super) term: Term,
}

pub(super) enum Action {
    Propose(Ticket, String),
    Send(usize, Label),
    /// Gives the client the index of its write, or an error.
    Answer(String, Result<u64, &'static str>),
}

impl Writes {
    pub(super) fn since(boot_term: Term) -> Self {
        Self { boot_term, ..Self::default() }
    }

    pub(super) fn accept(&mut self, now: Time, ticket: Ticket, text: &str) {
        self.insert(ticket, text, Origin::Client { deadline: now + REQUEST_TIMEOUT });
    }

    fn insert(&mut self, ticket: Ticket, text: &str, origin: Origin) {
        self.pending.insert(ticket, Write { text: text.to_owned(), origin, stage: Stage::Waiting(Term(0)) });
    }

    pub(super) fn on_message(&mut self, from: usize, Label { facts, .. }: &Label) {
        let number = |name| facts.get(name).and_then(serde_json::Value::as_u64);
        let (Some(term), Some(ticket)) = (number("term").map(Term), number("request").map(Ticket)) else { return };
        if let Some(text) = facts.get("data").and_then(|text| text.as_str()) {
            if term > self.boot_term && self.seen.insert((term, ticket)) {
                self.insert(ticket, text, Origin::Follower { node: from, term });
            }
        } else if let Some(write) = self.pending.get_mut(&ticket).filter(|write| write.stage == Stage::Forwarded(term))
        {
            write.stage = number("index").map_or(Stage::Waiting(term), |index| Stage::Applied { index });
        }
    }

    pub(super) fn on_event(&mut self, event: &Event) {
        for (own, Write { stage, .. }) in &mut self.pending {
            *stage = match (*stage, event) {
                (Stage::InRaft(_), Event::Proposed { ticket, position }) if ticket == own => Stage::Proposed(*position),
                (Stage::InRaft(term), Event::Dropped { tickets }) if tickets.contains(own) => Stage::Waiting(term),
                (Stage::Proposed(at), Event::Committed(entries)) => {
                    match entries.iter().find(|entry| entry.position.index == at.index) {
                        Some(entry) if entry.position == at => Stage::Applied { index: at.index.0 },
                        Some(_) => Stage::Waiting(at.term),
                        None => continue,
                    }
                }
                _ => continue,
            };
        }
    }

    pub(super) fn take_actions(&mut self, now: Time, leadership: Leadership) -> Vec<Action> {
        let mut actions = Vec::new();
        self.pending.retain(|ticket, write| {
            let answer = write.answer(now, *ticket, leadership);
            let is_pending = answer.is_none();
            actions.extend(answer.or_else(|| write.submit(*ticket, leadership)));
            is_pending
        });
        actions
    }
}

impl Write {
    /// Returns the action that ends this write on this node, if it is due.
    fn answer(&self, now: Time, ticket: Ticket, current: Leadership) -> Option<Action> {
        match self.origin {
            Origin::Client { deadline } => {
                let result = match self.stage {
                    Stage::Applied { index } => Ok(index),
                    Stage::Forwarded(term) if term < current.term && current.leader.is_some() => Err("outcome unknown"),
                    _ if now < deadline => return None,
                    Stage::Waiting(_) => Err("no leader"),
                    Stage::Forwarded(_) | Stage::InRaft(_) | Stage::Proposed(_) => Err("outcome unknown"),
                };
                Some(Action::Answer(self.text.clone(), result))
            }
            Origin::Follower { node, term } => {
                let leads = current.leader == Some(current.node) && current.term == term;
                let details = match self.stage {
                    Stage::Applied { index } => json!({ "request": ticket.0, "result": "applied", "index": index }),
                    Stage::Waiting(_) if !leads => json!({ "request": ticket.0, "result": "not_leader" }),
                    Stage::Waiting(_) | Stage::Forwarded(_) | Stage::InRaft(_) | Stage::Proposed(_) => return None,
                };
                Some(Action::Send(node, label_in_term("forward_reply", term, details)))
            }
        }
    }

    fn submit(&mut self, ticket: Ticket, Leadership { node, leader, term }: Leadership) -> Option<Action> {
        if !matches!(self.stage, Stage::Waiting(after) if after < term) {
            return None;
        }
        let leader = leader?;
        if leader == node {
            self.stage = Stage::InRaft(term);
            return Some(Action::Propose(ticket, self.text.clone()));
        }
        self.stage = Stage::Forwarded(term);
        Some(Action::Send(leader, label_in_term("forward", term, json!({ "request": ticket.0, "data": self.text }))))
    }
}
