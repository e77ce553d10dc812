//! Parses the trace of any protocol. [`Look`](netbelt_wire::trace::facts::Look) defines how a trace describes the state of a node.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead};

use super::columns::Columns;
use super::line::{EntryLine, Line, MAX_LANES};
use super::lookup::Hop;
use super::recording::Recording;
use super::timeline::{
    Arrow, Axis, Band, Kind, LogAt, LogEntry, Lost, MAX_LOG_ENTRIES, Mark, MarkKind, Partition, Role, Timeline, intern,
};

/// Maximum length of a line. The limit protects against input that is not a trace.
const MAX_LINE_BYTES: u64 = 16 << 20;

#[derive(Debug, thiserror::Error)]
pub enum TraceError {
    #[error("{0}")]
    Unreadable(#[from] io::Error),
    #[error("line {line}: {what}")]
    Wrong { line: usize, what: String },
    #[error("nothing happens in it")]
    Empty,
}

#[expect(clippy::large_enum_variant, reason = "there is one")]
pub enum Trace {
    /// The trace of a simulation or of a script.
    Run(Timeline),
    /// One lookup of the DHT.
    Lookup(Vec<Hop>),
}

pub fn read(mut lines: impl BufRead) -> Result<Trace, TraceError> {
    let mut reader: Option<Reader> = None;
    let mut recording = None;
    let mut hops = Vec::new();
    for number in 1.. {
        let mut text = String::new();
        if io::Read::take(&mut lines, MAX_LINE_BYTES).read_line(&mut text)? == 0 {
            break;
        }
        let wrong = |what: String| TraceError::Wrong { line: number, what };
        let line: Line = serde_json::from_str(&text).map_err(|error| wrong(error.to_string()))?;
        match &mut reader {
            None if line.event == "hop" => hops.extend(Hop::read(&line).map_err(wrong)?),
            None if !hops.is_empty() => {} // ignore the other output of `dht-get`
            None if line.event == "trace" => reader = Some(Reader::new(&line)),
            None if line.event == "state" => {
                recording = Some(Recording::new(&line));
                reader = Some(Reader::new(&line));
            }
            None => {
                return Err(wrong(
                    "the first line is neither {\"event\":\"trace\",..} nor {\"event\":\"hop\",..} nor {\"event\":\"state\",..}".to_owned(),
                ));
            }
            Some(reader) if let Some(recording) = &mut recording => {
                recording.convert(&line).iter().try_for_each(|line| reader.handle_line(line)).map_err(wrong)?;
            }
            Some(reader) => reader.handle_line(&line).map_err(wrong)?,
        }
    }
    if !hops.is_empty() {
        return Ok(Trace::Lookup(hops));
    }
    if let Some((reader, recording)) = reader.as_mut().zip(recording) {
        reader.timeline.names = recording.names;
        reader.timeline.notes = recording.notes;
    }
    reader.and_then(Reader::finish).map(Trace::Run).ok_or(TraceError::Empty)
}

#[derive(Default)]
struct Reader {
    columns: Columns,
    /// For each node, the coloured bar that shows its current role. The bar's end time is set when the role changes.
    open: BTreeMap<usize, Band>,
    in_flight: BTreeMap<u64, Arrow>,
    /// For each candidate, the nodes that have voted for it so far.
    votes: BTreeMap<usize, BTreeSet<usize>>,
    /// For each node, the number of voters in its cluster.
    voters: BTreeMap<usize, usize>,
    /// For each node, the first index and the entries of its log.
    logs: BTreeMap<usize, (u64, Vec<LogEntry>)>,
    /// The time, the node and the data of the script's last `propose` or `write` command.
    proposal: Option<(f64, usize, String)>,
    /// Client writes that are not committed yet, by leader and log index.
    pending_writes: BTreeMap<(usize, u64), String>,
    /// The directed links that are currently cut.
    cut: BTreeSet<(usize, usize)>,
    /// The start time of each current partition. The key is the first and the last node number of the isolated group.
    isolated: BTreeMap<(usize, usize), f64>,
    /// The distinct labels that are shown for nodes without a role. (A role is, for example, leader or follower.) [`Role::Plain`] holds an
    /// index into this list.
    plain: Vec<String>,
    /// True if the trace is from Raft. Message types then have their Raft meaning, and a node's default role is follower.
    is_raft: bool,
    timeline: Timeline,
}

impl Reader {
    fn new(header: &Line) -> Self {
        let axis = if header.word("axis") == Some("step") { Axis::Steps } else { Axis::Time };
        let nodes = header.index("nodes").unwrap_or_default().min(MAX_LANES);
        let from = if axis == Axis::Steps { 1.0 } else { 0.0 };
        let names = header.words("names");
        Self { timeline: Timeline { axis, nodes, names, from, ..Timeline::default() }, ..Self::default() }
    }

    fn handle_line(&mut self, line: &Line) -> Result<(), String> {
        let at = match self.timeline.axis {
            Axis::Time => line.time_us as f64,
            Axis::Steps => self.columns.of(line, |msg| self.in_flight.get(&msg)),
        };
        self.timeline.to = self.timeline.to.max(at);
        match line.event.as_str() {
            "send" => self.send(line, at)?,
            "deliver" | "drop" => self.arrive(line, at),
            "wipe" => self.wipe(line.id()?, at),
            "crash" => self.crash(line.id()?, at),
            "start" => self.start(line.id()?, at),
            "pause" => self.pause(line, at)?,
            "cut" | "join" | "heal" => self.change_links(line, at)?,
            "line" => self.script(line, at),
            "note" => {
                let text = line.word("text").unwrap_or_default().to_owned();
                self.mark(at, MarkKind::Other { node: line.id()?, text });
            }
            "persist" => {} // not drawn
            "role" => self.role(line, line.id()?, at),
            _ => self.look(line, at),
        }
        Ok(())
    }

    fn mark(&mut self, at: f64, what: MarkKind) {
        self.timeline.marks.push(Mark { at, what });
    }

    fn send(&mut self, line: &Line, at: f64) -> Result<(), String> {
        let (from, to) = line.link()?;
        let arrow = self.arrow(line, from, to, at);
        self.timeline.nodes = self.timeline.nodes.max(from).max(to);
        self.in_flight.insert(line.number("msg").ok_or("it names no msg")?, arrow);
        Ok(())
    }

    fn arrive(&mut self, line: &Line, at: f64) {
        let Some(mut arrow) = line.number("msg").and_then(|msg| self.in_flight.remove(&msg)) else { return };
        arrow.ended = Some(at);
        if line.event == "drop" {
            let down = line.word("why") == Some("down");
            arrow.lost = Some(if down { Lost::AtReceiver } else { Lost::InTransit });
            arrow.text += match line.word("why") {
                Some("down") => ": the receiver is down",
                Some("cut") => ": lost, the link is cut",
                _ => ": lost",
            };
        } else {
            self.count_vote(&arrow, line.number("term"), at);
        }
        self.timeline.arrows.push(arrow);
    }

    fn wipe(&mut self, node: usize, at: f64) {
        // Wiping a node's disk also crashes and restarts the node. Remove the crash symbol, so that only the wipe is drawn.
        self.timeline.marks.retain(|mark| mark.at < at || mark.what != MarkKind::Crash { node });
        self.mark(at, MarkKind::Wipe { node });
        self.open.insert(node, Band { node, from: at, to: at, role: Role::Started, term: None, text: String::new() });
        self.logs.remove(&node);
        self.timeline.logs.push(LogAt { node, at, first: 1, entries: Vec::new() });
    }

    fn crash(&mut self, node: usize, at: f64) {
        for pause in self.timeline.pauses.iter_mut().filter(|pause| pause.node == node) {
            pause.to = pause.to.min(at);
        }
        self.enter(node, at, Role::Down, None, String::new());
        self.mark(at, MarkKind::Crash { node });
    }

    fn start(&mut self, node: usize, at: f64) {
        let before = self.open.get(&node);
        let restart = before.is_some_and(|band| band.role == Role::Down);
        let (term, text) = before.map_or((None, String::new()), |band| (band.term, band.text.clone()));
        self.enter(node, at, Role::Started, term, text);
        if let Some((first, log)) = self.logs.get(&node) {
            self.timeline.logs.push(LogAt { node, at, first: *first, entries: log.clone() });
        }
        if restart {
            self.mark(at, MarkKind::Start { node });
        }
    }

    fn pause(&mut self, line: &Line, at: f64) -> Result<(), String> {
        let to = at + line.number("lasts_us").ok_or("it names no lasts_us")? as f64;
        let node = line.id()?;
        self.timeline.pauses.push(Band { node, from: at, to, role: Role::Follower, term: None, text: String::new() });
        Ok(())
    }

    fn change_links(&mut self, line: &Line, at: f64) -> Result<(), String> {
        let what = match line.event.as_str() {
            "heal" => {
                self.cut.clear();
                MarkKind::Heal
            }
            "cut" => {
                let (from, to) = line.link()?;
                self.cut.insert((from, to));
                MarkKind::Cut { from, to }
            }
            _ => {
                let (from, to) = line.link()?;
                self.cut.remove(&(from, to));
                MarkKind::Join { from, to }
            }
        };
        self.mark(at, what);
        self.update_partitions(at);
        Ok(())
    }

    /// Records a script line as a label on the time axis, unless its command only inspects state.
    fn script(&mut self, line: &Line, at: f64) {
        let text = line.word("text").unwrap_or_default().to_owned();
        let words: Vec<_> = text.split_whitespace().collect();
        if let ["propose" | "write", node, data] = words[..]
            && let Ok(node) = node.trim_start_matches('n').parse()
        {
            self.proposal = Some((at, node, data.to_owned()));
        }
        let looks = ["state", "pending", "progress", "expect", "hash"];
        if !looks.contains(&text.split_whitespace().next().unwrap_or_default()) {
            self.timeline.lines.push((at, line.index("line").unwrap_or_default(), text));
        }
    }

    /// Records a change of a node's visible state. See [`Look`](netbelt_wire::trace::facts::Look) for the parts of that state.
    fn look(&mut self, line: &Line, at: f64) {
        let Some(node) = line.index("id") else { return };
        let log = || Some((line.number("first")?, line.number("keep")?, line.entries()?));
        match (line.event.as_str(), line.number("commit"), log()) {
            ("commit", Some(index), _) => {
                self.mark(at, MarkKind::Commit { node, index });
                let done: Vec<_> = self.pending_writes.extract_if((node, 0)..=(node, index), |_, _| true).collect();
                for (_, text) in done {
                    self.mark(at, MarkKind::Client { node, text, answered: true });
                }
            }
            ("log", _, Some((first, keep, entries))) => self.log(node, at, first, keep, entries),
            (name, _, _) => {
                let facts = line.facts(&["id"]);
                let text = if facts.is_empty() { name.to_owned() } else { format!("{name}: {facts}") };
                self.mark(at, MarkKind::Other { node, text });
            }
        }
    }

    fn role(&mut self, line: &Line, node: usize, at: f64) {
        let term = line.number("term");
        let voters = line.index("voters");
        self.is_raft |= voters.is_some();
        let text = match term.zip(voters) {
            Some((term, _)) => format!("term {term}"),
            None => line.facts(&["id", "state"]),
        };
        let role = match line.word("state") {
            Some("leader") => Role::Leader,
            Some("candidate") if line.flag("pre_vote") == Some(true) => Role::PreCandidate,
            Some("candidate") => Role::Candidate,
            Some("follower") => Role::Follower,
            Some(other) => Role::Other(intern(&mut self.timeline.words.states, other)),
            None => Role::Plain(intern(&mut self.plain, &text)),
        };
        self.voters.insert(node, voters.unwrap_or(self.timeline.nodes));
        self.enter(node, at, role, term, text);
    }

    fn log(&mut self, node: usize, at: f64, first: u64, keep: u64, entries: Vec<EntryLine>) {
        self.pending_writes.retain(|(leader, index), _| *leader != node || *index <= keep);
        let is_proposed = |entry: &EntryLine| {
            let proposal = self.proposal.as_ref().filter(|(when, to, _)| (*when, *to) == (at, node));
            proposal.is_some_and(|(_, _, data)| entry.data.as_ref() == Some(data))
        };
        if let Some(entry) = entries.iter().find(|entry| is_proposed(entry)) {
            let text = entry.data.clone().unwrap_or_default();
            self.pending_writes.insert((node, entry.index), text.clone());
            self.timeline.marks.push(Mark { at, what: MarkKind::Client { node, text, answered: false } });
        }
        let (begins, log) = self.logs.entry(node).or_default();
        *begins = first;
        log.retain(|entry| (first..=keep).contains(&entry.index));
        let entry = |EntryLine { index, term, data }| LogEntry { index, term, text: data.unwrap_or_default() };
        log.extend(entries.into_iter().map(entry));
        // Long logs are not drawn, so keep only enough entries to detect that a log is too long.
        log.truncate(MAX_LOG_ENTRIES + 1);
        self.timeline.logs.push(LogAt { node, at, first, entries: log.clone() });
    }

    fn arrow(&mut self, line: &Line, from: usize, to: usize, sent: f64) -> Arrow {
        let name = line.word("type").unwrap_or_default();
        let entries = line.entries().unwrap_or_default();
        let known = if self.is_raft { raft_kind(name, !entries.is_empty()) } else { None };
        let kind = known
            .unwrap_or_else(|| Kind::Other(intern(&mut self.timeline.words.types, name.trim_end_matches("_reply"))));
        let answer = line.flag("granted").or(line.flag("success"));
        let mut text = format!("{name} from n{from} to n{to}");
        match line.number("term") {
            Some(term) if self.is_raft => text += &format!(", term {term}"),
            _ => {
                let facts = line.facts(&["msg", "from", "to", "type"]);
                text += &if facts.is_empty() { facts } else { format!(": {facts}") };
            }
        }
        match (answer, &*entries) {
            _ if !self.is_raft => {}
            (Some(yes), _) => text += if yes { ": yes" } else { ": no" },
            (None, []) => {}
            (None, entries) => {
                let entries: Vec<_> = entries
                    .iter()
                    .map(|entry| format!("{} {}", entry.index, entry.data.as_deref().unwrap_or("no-op")))
                    .collect();
                text += &format!(": {}", entries.join(", "));
            }
        }
        let entries = entries.first().zip(entries.last()).map(|(first, last)| (first.index, last.index));
        Arrow { from, to, sent, ended: None, lost: None, kind, reply: name.ends_with("_reply"), text, entries, answer }
    }

    fn enter(&mut self, node: usize, at: f64, role: Role, term: Option<u64>, text: String) {
        self.timeline.nodes = self.timeline.nodes.max(node);
        if role != Role::Leader {
            self.pending_writes.retain(|(leader, _), _| *leader != node); // a node that is not the leader never confirms its pending writes
        }
        if let Some(band) = self.open.get_mut(&node) {
            let (term, text) = if role == Role::Down { (band.term, band.text.clone()) } else { (term, text) };
            let has_said_nothing = band.text.is_empty() && term == Some(0);
            if band.role == Role::Started && role == Role::Follower && (has_said_nothing || band.text == text) {
                band.role = role;
                band.term = term;
                band.text = text.clone(); // every Raft node starts as a follower
            }
            if (band.role, &band.text) == (role, &text) {
                return; // no visible change, for example if only the known leader has changed
            }
            self.votes.remove(&node);
            band.to = at;
            let next = Band { node, from: at, to: at, role, term, text };
            let last = std::mem::replace(band, next);
            if last.from < at {
                self.timeline.bands.push(last);
            }
        } else {
            self.open.insert(node, Band { node, from: at, to: at, role, term, text });
        }
    }

    /// If `reply` grants a new vote in the receiver's current election, adds the updated vote count to the picture.
    fn count_vote(&mut self, reply: &Arrow, term: Option<u64>, at: f64) {
        let node = reply.to;
        if !reply.reply || reply.answer != Some(true) {
            return;
        }
        let Some(band) = self.open.get(&node) else { return };
        let pre = match (band.role, reply.kind) {
            (Role::PreCandidate, Kind::PreVote) if term == band.term.map(|term| term + 1) => true,
            (Role::Candidate, Kind::Vote) if term == band.term => false,
            _ => return,
        };
        let votes = self.votes.entry(node).or_default();
        if votes.insert(reply.from) {
            let of = self.voters.get(&node).copied().unwrap_or(self.timeline.nodes);
            let what = MarkKind::Votes { node, votes: votes.len() + 1, of, pre };
            self.timeline.marks.push(Mark { at, what });
        }
    }

    /// Updates the partitions after a link has changed. A node is isolated if it is not connected to a majority, directly or through other
    /// nodes. A link that works in only one direction counts as connected.
    fn update_partitions(&mut self, at: f64) {
        let nodes: Vec<usize> = self.open.keys().copied().collect();
        let current = self.groups(&nodes);
        for group in &current {
            self.isolated.entry(*group).or_insert(at);
        }
        let ended: Vec<_> = self.isolated.extract_if(.., |group, _| !current.contains(group)).collect();
        for ((first, last), from) in ended {
            if from < at {
                self.timeline.isolations.push(Partition { first, last, from, to: at });
            }
        }
    }

    /// Groups adjacent nodes that are in the same minority partition. Returns the first and the last node of each group.
    fn groups(&self, nodes: &[usize]) -> Vec<(usize, usize)> {
        let joined = |a: usize, b: usize| !self.cut.contains(&(a, b)) || !self.cut.contains(&(b, a));
        let mut parts: Vec<BTreeSet<usize>> = Vec::new();
        for &node in nodes {
            let (with, without): (Vec<_>, Vec<_>) =
                parts.into_iter().partition(|part| part.iter().any(|other| joined(node, *other)));
            parts = without;
            parts.push(with.into_iter().flatten().chain([node]).collect());
        }
        let minorities = parts.iter().filter(|part| 2 * part.len() <= nodes.len());
        minorities
            .flat_map(|part| {
                part.iter().filter(|node| !part.contains(&(**node - 1))).map(move |first| {
                    let last = (*first..).take_while(|node| part.contains(node)).last();
                    (*first, last.unwrap_or(*first))
                })
            })
            .collect()
    }

    fn finish(mut self) -> Option<Timeline> {
        let end = self.timeline.to + if self.timeline.axis == Axis::Steps { 1.0 } else { 0.0 };
        self.timeline.to = end;
        self.timeline.bands.extend(self.open.into_values().map(|band| Band { to: end, ..band }));
        for band in &mut self.timeline.bands {
            match band.role {
                Role::Started if !self.is_raft => {
                    let up = Role::Other(intern(&mut self.timeline.words.states, "up"));
                    band.role = up;
                    band.term = None;
                    band.text = String::new();
                }
                Role::Started | Role::Down if self.is_raft && band.text.is_empty() => {
                    band.term = Some(0);
                    band.text = "term 0".to_owned();
                }
                _ => {}
            }
            if band.role == Role::Started {
                band.role = Role::Follower;
            }
        }
        for ((first, last), from) in self.isolated {
            self.timeline.isolations.push(Partition { first, last, from, to: end });
        }
        self.timeline.words.is_raft = self.is_raft;
        self.timeline.arrows.extend(self.in_flight.into_values());
        self.timeline.arrows.sort_by(|a, b| a.sent.total_cmp(&b.sent));
        // A partition is drawn as a frame, so remove the symbols for the individual links that the partition cuts or restores.
        let off = &self.timeline.isolations;
        let covered = |at: f64, from: usize, to: usize| {
            let inside = |group: &Partition, node| (group.first..=group.last).contains(&node);
            off.iter().any(|g| (g.from == at || g.to == at) && inside(g, from) != inside(g, to))
        };
        self.timeline.marks.retain(|mark| {
            !matches!(mark.what, MarkKind::Cut { from, to } | MarkKind::Join { from, to } if covered(mark.at, from, to))
        });
        (end > 0.0).then_some(self.timeline)
    }
}

/// Returns the kind of the Raft message type `name`, or `None` if Raft has no such message.
fn raft_kind(name: &str, has_entries: bool) -> Option<Kind> {
    Some(match name.trim_end_matches("_reply") {
        "pre_vote" => Kind::PreVote,
        "request_vote" => Kind::Vote,
        "install_snapshot" => Kind::Snapshot,
        "timeout_now" => Kind::Transfer,
        "read_index" => Kind::Read,
        "append_entries" if name == "append_entries" && !has_entries => Kind::Heartbeat,
        "heartbeat" => Kind::Heartbeat, // unlike `append_entries`, this message is sent without waiting for the leader's disk
        "append_entries" => Kind::Append,
        "forward" | "administer" => Kind::Forward,
        _ => return None,
    })
}
