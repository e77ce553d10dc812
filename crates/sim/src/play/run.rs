//! Plays a script in small steps.
//!
//! A long line is played as several short lines that cause the same events. A position counts ticks: a millisecond of `pass`, a tenth of a
//! second of `elapse` or `run`, one round of deliveries, or any other line that acts.

use netbelt_wire::trace::event::What;

use super::playable::{Playable, Tick};
use super::story::{Interest, Story};
use super::timers;
use super::words::node_number;
use crate::script::{DELIVERY_INTERVAL, Script, Stop, milliseconds, split};
use crate::trace::Keep;

const INTERVAL_MS: u64 = DELIVERY_INTERVAL.as_millis() as u64;
/// The comment that ends the preparation in a tutorial's script.
pub(super) const BEGINNING: &str = "# The picture begins here";
const MAX_IN_FLIGHT: usize = 5000;
const MAX_DELIVERED: usize = 100_000;
const MAX_RECORDS: usize = 50_000;
/// Maximum number of ticks with events during which a disk has unsynced records. The node's replies pile up meanwhile.
const MAX_STALLED_TICKS: u64 = 1500;

/// How a line is divided. The numbers are milliseconds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape<'a> {
    /// A comment, or a command that changes nothing.
    Silent,
    Whole,
    Pass(u64),
    /// `elapse`, with its further arguments.
    Elapse(u64, &'a str),
    /// `run`, or `deliver all`, which equals `run 0`.
    Deliver(u64),
}

pub(super) fn shape<S: Playable>(line: &str) -> Shape<'_> {
    let Some((name, rest)) = split(line) else { return Shape::Silent };
    let (first, more) = split(rest).unwrap_or_default();
    match (name, milliseconds(first).map(|time| time.as_millis() as u64), more) {
        ("expect" | "state" | "pending" | "progress" | "hash", ..) => Shape::Silent,
        ("pass", Some(ms @ 1..), "") => Shape::Pass(ms),
        ("elapse", Some(ms), _) => Shape::Elapse(ms, more),
        ("run", Some(ms), "") if S::OWN.contains(&"run MS") => Shape::Deliver(ms),
        ("deliver", _, "") if first == "all" => Shape::Deliver(0),
        _ => Shape::Whole,
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Place {
    pub(super) at: u64,
    /// The latest position at which Forward and Back stop.
    pub(super) stop: u64,
    /// The position at which a lesson begins.
    pub(super) beginning: u64,
    /// Number of lines that have begun.
    pub(super) line: usize,
    /// A measure of the processor time up to here.
    pub(super) work: u64,
    /// Time that has passed in the current line.
    ms: u64,
    /// Messages that the current line has delivered since time last passed.
    delivered: usize,
    stalled_ticks: u64,
}

pub(super) struct Run<S: Playable> {
    pub(super) script: Script<S>,
    pub(super) story: Story<S>,
    /// The nodes whose election timer has run out in the latest tick.
    pub(super) expired: Vec<usize>,
    pub(super) place: Place,
    /// The violated property, which ends the run.
    pub(super) violation: Option<String>,
    /// The first `expect` or `hash` that failed.
    pub(super) unmet: Option<String>,
}

impl<S: Playable> Run<S> {
    pub(super) fn new() -> Self {
        Self {
            script: Script::new(Keep::Moments),
            story: Story::default(),
            expired: Vec::new(),
            place: Place::default(),
            violation: None,
            unmet: None,
        }
    }

    pub(super) fn fork(&self) -> Self {
        let story = self.story.clone();
        let violation = self.violation.clone();
        let unmet = self.unmet.clone();
        Self { script: self.script.fork(), story, expired: self.expired.clone(), place: self.place, violation, unmet }
    }

    fn shape<'a>(&self, lines: &'a [String]) -> Shape<'a> {
        self.place.line.checked_sub(1).and_then(|last| lines.get(last)).map_or(Shape::Silent, |line| shape::<S>(line))
    }

    /// Returns true if this run of `old` is also a run of `new`. The scripts share their first `same` lines.
    pub(super) fn fits(&self, old: &[String], new: &[String], same: usize) -> bool {
        let is_in_pass =
            matches!((self.shape(old), self.shape(new)), (Shape::Pass(_), Shape::Pass(ms)) if self.place.ms <= ms);
        self.place.line <= same || (self.place.line == same + 1 && is_in_pass)
    }

    fn is_line_done(&self, lines: &[String]) -> bool {
        match self.shape(lines) {
            Shape::Silent | Shape::Whole => true,
            Shape::Pass(ms) | Shape::Elapse(ms, _) => self.place.ms == ms,
            Shape::Deliver(ms) => self.place.ms == ms && self.script.nodes().deliverable() == 0,
        }
    }

    pub(super) fn is_at_end(&self, lines: &[String]) -> bool {
        self.violation.is_some() || (self.place.line == lines.len() && self.is_line_done(lines))
    }

    /// Returns the remaining milliseconds if the next tick belongs to a `pass`.
    pub(super) fn flow(&self, lines: &[String]) -> Option<u64> {
        let next = if self.is_line_done(lines) {
            (shape::<S>(lines.get(self.place.line)?), 0)
        } else {
            (self.shape(lines), self.place.ms)
        };
        if let (Shape::Pass(ms), passed) = next { Some(ms - passed) } else { None }
    }

    /// Returns the node that the script times out next, if it does so before time passes for all nodes.
    pub(super) fn next_timeout(&self, lines: &[String]) -> Option<usize> {
        let nodes = self.script.nodes();
        for line in &lines[self.place.line - usize::from(!self.is_line_done(lines))..] {
            let node = match shape::<S>(line) {
                Shape::Pass(_) | Shape::Elapse(_, "") | Shape::Deliver(1..) => return None,
                Shape::Elapse(ms, node) => node_number(node)
                    .filter(|node| timers::remaining(nodes, *node).is_some_and(|left| left.as_millis() <= ms.into())),
                Shape::Whole => split(line).and_then(|(command, arguments)| timers::fired::<S>(command, arguments)),
                Shape::Deliver(0) | Shape::Silent => None,
            };
            if node.is_some() {
                return node;
            }
        }
        None
    }

    /// Returns a script that ends at this position.
    pub(super) fn played(&self, lines: &[String]) -> Vec<String> {
        let Place { line, ms, delivered, .. } = self.place;
        let mut played = lines[..line].to_vec();
        if self.is_line_done(lines) {
            return played;
        }
        played.pop();
        match self.shape(lines) {
            Shape::Pass(_) => played.push(format!("pass {ms}")),
            Shape::Elapse(_, node) => played.push(format!("elapse {ms} {node}")),
            Shape::Deliver(_) if ms > 0 => {
                let whole = (ms - 1) / INTERVAL_MS * INTERVAL_MS;
                played.extend([format!("run {whole}"), format!("elapse {}", ms - whole)]);
            }
            Shape::Deliver(_) | Shape::Silent | Shape::Whole => {}
        }
        played.extend((delivered > 0).then(|| format!("next {delivered}")));
        played
    }

    /// Plays the silent lines that follow, which take no tick.
    pub(super) fn skim(&mut self, lines: &[String]) -> Result<(), String> {
        while let Some(line) = lines.get(self.place.line)
            && self.violation.is_none()
            && self.is_line_done(lines)
            && shape::<S>(line) == Shape::Silent
        {
            self.place.line += 1;
            if line.starts_with(BEGINNING) {
                self.place = Place { beginning: self.place.at, stop: self.place.at, ..self.place };
                self.story.begin(self.script.nodes());
                self.expired.clear();
            }
            self.execute(line)?;
            self.script.take_moments();
        }
        Ok(())
    }

    /// Plays at least one tick, and at most `max`. The run must not be at its end, and is of no use after an error.
    pub(super) fn advance(&mut self, lines: &[String], max: u64) -> Result<(), String> {
        if self.is_line_done(lines) {
            self.place = Place { line: self.place.line + 1, ms: 0, delivered: 0, ..self.place };
        }
        let line = &lines[self.place.line - 1];
        let shape = self.shape(lines);
        let (text, ticks) = self.next_piece(shape, max).unwrap_or_else(|| (line.clone(), 1));
        let deadlines = timers::deadlines(self.script.nodes());
        let answers = self.execute(&text)?;
        let moments = self.script.take_moments();
        self.place.at += ticks;
        // The checks after a write to a disk compare whole logs.
        let cost = |what: &What| {
            if let What::Persisted { node, .. } = what {
                self.script.nodes().node(*node).disk.len().min(400) / 4
            } else {
                0
            }
        };
        self.place.work += moments.iter().map(|moment| 1 + cost(&moment.what) as u64).sum::<u64>();
        let (command, arguments) = split(&text).unwrap_or_default();
        let tick = Tick { command, arguments, moments: &moments, answers: &answers };
        self.expired = timers::expired(self.script.nodes(), &deadlines, &tick);
        let interest = self.story.tell(self.script.nodes(), &tick);
        let is_stop = match shape {
            Shape::Elapse(..) | Shape::Deliver(1..) => interest == Interest::News,
            Shape::Pass(_) | Shape::Deliver(0) | Shape::Whole | Shape::Silent => interest > Interest::Nothing,
        };
        if is_stop || self.violation.is_some() {
            self.place.stop = self.place.at;
        }
        self.check_limits(interest)
    }

    /// Returns the next part of a long line with its ticks, and counts it as played.
    fn next_piece(&mut self, shape: Shape<'_>, max: u64) -> Option<(String, u64)> {
        let nodes = self.script.nodes();
        let place = &mut self.place;
        let (ms, node) = match shape {
            Shape::Pass(ms) => {
                let quiet = nodes.until_event().map_or(ms, |wait| wait.as_nanos().div_ceil(1_000_000) as u64);
                let part = quiet.clamp(1, max.min(ms - place.ms));
                place.ms += part;
                return Some((format!("pass {part}"), part));
            }
            Shape::Deliver(_) if nodes.deliverable() > 0 => {
                place.delivered += nodes.deliverable();
                return Some((format!("next {}", nodes.deliverable()), 1));
            }
            Shape::Deliver(0) | Shape::Silent | Shape::Whole => return None,
            Shape::Deliver(ms) => (ms, ""),
            Shape::Elapse(ms, node) => (ms, node),
        };
        let part = INTERVAL_MS.min(ms - place.ms);
        place.ms += part;
        place.delivered = 0;
        Some((format!("elapse {part} {node}"), 1))
    }

    fn execute(&mut self, text: &str) -> Result<Vec<serde_json::Value>, String> {
        let number = self.place.line;
        let mut answers = Vec::new();
        match self.script.run_line(number, text, &mut answers) {
            Ok(()) => {}
            Err(Stop::Mistake(what)) => return Err(format!("Line {number} of the script: {what}.")),
            Err(Stop::Unmet(what)) => drop(self.unmet.get_or_insert(format!("Line {number}: {what}."))),
            Err(Stop::Violation(violation)) => self.violation = Some(violation.0),
        }
        Ok(answers)
    }

    fn check_limits(&mut self, interest: Interest) -> Result<(), String> {
        let nodes = self.script.nodes();
        let all = nodes.numbers();
        let is_stalled = all.iter().filter_map(|node| nodes.up(*node)).any(|up| !up.host.is_settled());
        self.place.stalled_ticks =
            if is_stalled { self.place.stalled_ticks + u64::from(interest > Interest::Nothing) } else { 0 };
        if self.place.stalled_ticks > MAX_STALLED_TICKS && interest == Interest::Routine {
            return Err("Too many replies wait for a stalled disk. Sync the disk, or crash its node.".to_owned());
        }
        let records = all.iter().map(|node| nodes.node(*node).disk.len()).sum();
        let limits = [
            (all.len(), S::MAX_NODES, "nodes"),
            (self.script.in_flight(), MAX_IN_FLIGHT, "messages in flight"),
            (self.place.delivered, MAX_DELIVERED, "deliveries at one moment"),
            (records, MAX_RECORDS, "records on the disks"),
        ];
        match limits.into_iter().find(|(count, max, _)| count > max) {
            Some((_, max, what)) => Err(format!("The page plays at most {max} {what}. Run this script with netsim.")),
            None => Ok(()),
        }
    }
}
