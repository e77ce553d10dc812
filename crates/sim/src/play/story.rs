//! Turns the events of a trace into sentences about what happened, and why.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use netbelt_wire::trace::event::{Flight, Loss, Moment, What};
use netbelt_wire::trace::facts::{Facts, Label, Look};

use super::clients::Clients;
use super::playable::{Phrase, Playable, Sentences, Tick};
use super::protocols::LIFE;
use super::words::{names, node_number, plain, subject};
use crate::script::Nodes;

/// Maximum number of sentences, or of lost messages, in one list.
const MAX_ITEMS: usize = 40;

#[derive(Clone, Default)]
pub(super) struct Story<S: Playable> {
    /// The latest step in which more than heartbeats happened.
    pub(super) news: Vec<String>,
    /// The latest step, including heartbeats.
    pub(super) step: Vec<String>,
    /// The messages that the latest step lost.
    pub(super) lost: Vec<Flight>,
    /// Earlier news with their times in milliseconds, newest first.
    pub(super) history: VecDeque<(u64, String)>,
    pub(super) clients: Clients,
    pub(super) notes: S::Notes,
    /// The nodes that have led each term.
    pub(super) leaders: BTreeMap<u64, BTreeSet<usize>>,
    roles: BTreeMap<usize, Facts>,
    /// The index of each log's last entry.
    logs: BTreeMap<usize, u64>,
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

impl<S: Playable> Story<S> {
    pub(super) fn tell(&mut self, nodes: &Nodes<S>, tick: &Tick<'_>) -> Interest {
        let Sentences { mut news, routine } =
            S::narrate(&mut self.notes, nodes, tick).unwrap_or_else(|| self.narrate(nodes, tick));
        news.splice(..0, self.clients.ask(tick));
        news.extend(self.clients.answer(nodes, tick));
        if !tick.moments.iter().all(|moment| matches!(moment.what, What::Line { .. })) || !news.is_empty() {
            self.lost = lost(tick).take(MAX_ITEMS).map(|(message, _)| message.clone()).collect();
            self.step = news.iter().chain(&routine).take(MAX_ITEMS).cloned().collect();
        }
        if news.is_empty() && routine.is_empty() {
            return Interest::Nothing;
        }
        if news.is_empty() || (news == self.news && matches!(tick.command, "pass" | "elapse" | "next")) {
            return Interest::Routine;
        }
        news.truncate(MAX_ITEMS);
        for text in &news {
            self.history.push_front((nodes.time_ms(), text.clone()));
        }
        self.history.truncate(MAX_ITEMS);
        self.news = news;
        Interest::News
    }

    /// Replaces the sentences about a lesson's preparation by its result.
    pub(super) fn begin(&mut self, nodes: &Nodes<S>) {
        let (up, down): (Vec<_>, Vec<_>) = nodes.numbers().into_iter().partition(|node| nodes.up(*node).is_some());
        let leaders = self.roles.iter().filter(|(node, role)| up.contains(node) && role["state"] == "leader");
        self.news = leaders.map(|(node, role)| format!("n{node} leads term {}.", role["term"])).collect();
        if let Some(situation) = S::situation(&self.notes, nodes) {
            self.news = vec![situation];
        } else if nodes.began == 1 {
            self.news = Vec::from_iter(up.first().map(|node| format!("n{node} is the only server.")));
        } else if self.news.is_empty() {
            self.news.push("No node leads.".to_owned());
        }
        self.news.extend(subject(&down, "is down.", "are down."));
        self.step.clone_from(&self.news);
        self.history.clear();
        self.lost.clear();
    }

    fn narrate(&mut self, nodes: &Nodes<S>, tick: &Tick<'_>) -> Sentences {
        let mut news = Vec::from_iter(command(tick));
        let usual =
            if matches!(tick.command, "pass" | "elapse" | "fire" | "resume") { Cause::Timer } else { Cause::Command };
        let mut sent = Vec::new();
        let mut routine = Vec::new();
        for step in tick.moments.chunk_by(|one, next| one.step == next.step) {
            if let [Moment { what: What::Delivered(message), .. }, effects @ ..] = step
                && effects.iter().all(|effect| matches!(&effect.what, What::Sent(reply) if reply.label.kind == "alive"))
            {
                news.extend(self.unanswered(nodes, message).filter(|text| !news.contains(text)));
            }
            let mut cause = usual;
            for moment in step {
                match &moment.what {
                    What::Sent(message) => sent.push(message),
                    What::Delivered(message) => {
                        // The sending of a message is told before its effect.
                        if sent.iter().any(|one: &&Flight| one.id == message.id) {
                            routine.extend(sendings(nodes, std::mem::take(&mut sent), &mut news));
                        }
                        cause = Cause::Message(message);
                    }
                    What::Changed { node, look } => {
                        news.extend(self.change(nodes, *node, look, cause).map(|text| format!("n{node} {text}.")));
                    }
                    What::Started { node, .. } => drop(self.roles.remove(node)),
                    What::Wiped { node } => drop(self.logs.remove(node)),
                    _ => {}
                }
            }
        }
        routine.extend(sendings(nodes, sent, &mut news));
        routine.extend(losses(tick));
        Sentences { news, routine }
    }

    /// Explains a message that causes at most a sign of life, if that is of interest.
    fn unanswered(&self, nodes: &Nodes<S>, Flight { from, to, label, .. }: &Flight) -> Option<String> {
        let role = self.roles.get(to)?;
        let has_entries = label.facts.get("entries").is_some_and(|entries| !entries[0].is_null());
        let text = match (label.kind, role["leader"].as_u64()) {
            _ if nodes.node(*to).held => {
                has_entries.then(|| "confirms nothing until its disk has the entries".to_owned())?
            }
            ("append" | "heartbeat", _) if label.facts["term"].as_u64() < role["term"].as_u64() => {
                format!("rejects n{from}, and reports the higher term {}", role["term"])
            }
            ("pre_vote" | "canvass", Some(_)) => {
                format!("ignores the pre-vote of n{from}, because the leader still works")
            }
            ("request_vote" | "claim", Some(_)) => format!("gives n{from} no vote, because the leader still works"),
            ("claim", None) if role["term"] == label.facts["term"] => {
                format!("gives n{from} no vote, because it has already voted in term {}", role["term"])
            }
            ("coordinator", Some(leader)) if leader != *from as u64 && leader != *to as u64 => {
                format!("ignores n{from}, because it follows n{leader}")
            }
            ("pre_vote_reply" | "request_vote_reply" | "willing" | "promise", None) => {
                let tally = S::tally(nodes.machine(*to)?)?;
                let is_pre_vote = matches!(label.kind, "pre_vote_reply" | "willing");
                let ballot =
                    (tally.is_pre_vote == is_pre_vote).then_some(if is_pre_vote { "pre-votes" } else { "votes" })?;
                let all = S::voters(nodes, *to);
                let count = tally.voters.len();
                let majority = all / 2 + 1;
                let next = if count < majority {
                    format!("needs {majority}")
                } else {
                    "waits for the higher-ranked nodes".to_owned()
                };
                format!("has {count} of {all} {ballot}, and {next}")
            }
            _ => return None,
        };
        Some(format!("n{to} {text}."))
    }

    fn change(
        &mut self,
        nodes: &Nodes<S>,
        node: usize,
        Look { event, facts }: &Look,
        cause: Cause<'_>,
    ) -> Option<String> {
        match *event {
            "role" => {
                if facts["state"] == "leader" {
                    self.leaders.entry(facts["term"].as_u64()?).or_default().insert(node);
                }
                let is_pre_vote = nodes.machine(node).and_then(S::tally).is_some_and(|tally| tally.is_pre_vote);
                role(&self.roles.insert(node, facts.clone())?, facts, is_pre_vote, cause)
            }
            "commit" if self.roles.get(&node)?["state"] == "leader" => {
                Some(S::COMMITS?.replace("{commit}", &plain(&facts["commit"])))
            }
            "commit" => S::COMMITS.map(|_| format!("marks its log as committed up to entry {}", facts["commit"])),
            "log" => {
                let keep = facts["keep"].as_u64()?;
                let entries = facts["entries"].as_array()?;
                let write = entries.iter().rfind(|entry| entry["kind"] == "command");
                if self.logs.insert(node, keep + entries.len() as u64) > Some(keep) {
                    return Some(format!(
                        "discards its log from entry {} on, because the leader's log differs",
                        keep + 1
                    ));
                }
                write.map(|write| format!("stores {} as entry {}", plain(&write["data"]), write["index"]))
            }
            _ => None,
        }
    }
}

/// Adds the sentences about notable messages to `news`, and returns those about the other messages.
fn sendings<S: Playable>(nodes: &Nodes<S>, messages: Vec<&Flight>, news: &mut Vec<String>) -> Vec<String> {
    let mut sent: Vec<_> = messages.into_iter().map(|message| (message, S::phrase(nodes, message))).collect();
    sent.retain(|(_, phrase)| news.is_empty() || phrase.sign != LIFE);
    // A tick can end a leadership after its heartbeat.
    sent.retain(|(Flight { from, label, .. }, _)| {
        let leads = |state: Facts| state["state"] == "leader" && state["term"] == label.facts["term"];
        news.is_empty() || !matches!(label.kind, "coordinator" | "heartbeat") || leads(S::state(nodes, *from))
    });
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

fn lost<'a>(tick: &Tick<'a>) -> impl Iterator<Item = (&'a Flight, Loss)> {
    tick.moments
        .iter()
        .filter_map(|moment| if let What::Lost(message, why) = &moment.what { Some((message, *why)) } else { None })
}

fn losses(tick: &Tick<'_>) -> impl Iterator<Item = String> {
    let places = [(Loss::Cut, "at the cut"), (Loss::Down, "at a crashed node"), (Loss::Dropped, "in the network")];
    places.into_iter().filter_map(|(loss, place)| match lost(tick).filter(|(_, why)| *why == loss).count() {
        0 => None,
        1 => Some(format!("A message is lost {place}.")),
        count => Some(format!("{count} messages are lost {place}.")),
    })
}

fn role(before: &Facts, after: &Facts, is_pre_vote: bool, cause: Cause<'_>) -> Option<String> {
    if ["state", "term", "leader", "pre_vote"].iter().all(|fact| before.get(*fact) == after.get(*fact)) {
        return None;
    }
    let state = after["state"].as_str()?;
    let term = &after["term"];
    let has_led = before["state"] == "leader";
    let what = match (state, after["leader"].as_u64()) {
        ("leader", _) if has_led => format!("moves its leadership to term {term}"),
        ("leader", _) => format!("leads term {term}"),
        ("follower", Some(leader)) if has_led => format!("steps down and follows n{leader} in term {term}"),
        ("follower", Some(leader)) => return Some(format!("follows n{leader} in term {term}")),
        _ if has_led => "steps down".to_owned(),
        ("candidate", _) if is_pre_vote => "starts a pre-vote".to_owned(),
        ("candidate", _) if before["term"] != *term => {
            format!("becomes a candidate in term {term} and votes for itself")
        }
        ("candidate", _) => "starts an election".to_owned(),
        _ if before["term"] != *term => format!("enters term {term}"),
        _ => "waits for a leader".to_owned(),
    };
    let why = match cause {
        Cause::Command => return Some(what),
        Cause::Timer if has_led && state != "leader" => {
            "it could not confirm its leadership with a majority in time".to_owned()
        }
        Cause::Timer if state == "leader" => "its timer has run out, and it reaches no higher-ranked node".to_owned(),
        Cause::Timer if before["state"] == "leaving" => "its work has had time to end".to_owned(),
        Cause::Timer if before["leader"].is_null() => "its timer has run out".to_owned(),
        Cause::Timer => format!("its timer has run out without a heartbeat of n{}", before["leader"]),
        Cause::Message(Flight { from, label, .. }) => match (label.kind, state) {
            ("request_vote_reply" | "promise", "leader") => format!("the vote of n{from} gives it a majority"),
            ("pre_vote_reply" | "willing", "candidate") => "a majority has granted its pre-vote".to_owned(),
            ("alive", "leader") if !has_led => "it ranks first among the nodes that it reaches".to_owned(),
            ("released", _) => format!("n{from} has stepped down"),
            ("timeout_now" | "take_over", _) => format!("n{from} has handed over"),
            ("election", "leader") => format!("n{from} has started an election, and it reaches no higher-ranked node"),
            ("election" | "coordinator", "candidate" | "leader") => format!("it outranks n{from}"),
            _ if label.facts["term"].as_u64() > before["term"].as_u64() => format!("n{from} has a higher term"),
            ("alive", _) if has_led => format!("n{from} has more writes, or ranks higher"),
            ("answer" | "coordinator", _) => format!("n{from} ranks higher"),
            (kind, _) => format!("it has received “{kind}” from n{from}"),
        },
    };
    Some(format!("{what}, because {why}"))
}

/// Returns the sentence about a fault.
pub(super) fn command(tick: &Tick<'_>) -> Option<String> {
    let numbers = || tick.arguments.split_whitespace().filter_map(node_number);
    let first = numbers().next().unwrap_or(0);
    let second = numbers().nth(1).unwrap_or(0);
    Some(match tick.command {
        _ if tick.is_refused() => return None,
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
        _ => return None,
    })
}

/// Returns the sentence about a message.
pub(super) fn sending(from: usize, phrase: Phrase, label: &Label, to: impl IntoIterator<Item = usize>) -> String {
    let mut text = format!("n{from} ");
    let to = names(to);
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
