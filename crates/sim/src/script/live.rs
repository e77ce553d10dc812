//! The commands with which time flows and messages travel.

use std::time::Duration;

use netbelt_protocols::protocol::Protocol;
use netbelt_wire::time::Time;
use netbelt_wire::trace::event::{Flight, What};
use netbelt_wire::trace::facts::{Look, facts};
use serde_json::json;

use super::answer::{Answer, Unmet};
use super::network::{Cargo, Sent};
use super::nodes::{Nodes, Scripted};
use super::words::{Link, Words};

/// Maximum number of messages that wait for a paused node during `pass`. Older ones are lost.
const MAX_WAITING: usize = 32;

pub enum Live {
    Pass(Duration),
    Next(usize),
    Lose(u64),
    Delay(u64, Duration),
    Pause(usize),
    Resume(usize),
    Hash(Option<String>),
}

impl Live {
    /// Returns `None` if `name` is none of these commands.
    pub(super) fn parse(name: &str, words: &mut Words<'_>) -> Result<Option<Self>, String> {
        let id = |words: &mut Words<'_>| words.count("the id of a message").map(|id| id as u64);
        let command = match name {
            "pass" => Self::Pass(words.milliseconds()?),
            "next" => Self::Next(words.count("a number of messages from 1")?),
            "lose" => Self::Lose(id(words)?),
            "delay" => Self::Delay(id(words)?, words.milliseconds()?),
            "pause" => Self::Pause(words.node()?),
            "resume" => Self::Resume(words.node()?),
            "hash" => Self::Hash(words.optional(Words::word)?.map(str::to_owned)),
            _ => return Ok(None),
        };
        Ok(Some(command))
    }

    pub(super) const fn node(&self) -> Option<usize> {
        if let Self::Pause(node) | Self::Resume(node) = self { Some(*node) } else { None }
    }
}

fn arrival<S: Scripted>(sent: &Sent<S::Machine>) -> Time {
    sent.at + S::LATENCY + sent.delay
}

impl<S: Scripted> Nodes<S> {
    pub(super) fn obey(&mut self, command: &Live) -> Result<Answer, String> {
        Ok(match *command {
            Live::Pass(time) => return self.pass(time),
            Live::Next(count) => Answer::Moved(self.deliver(None, None, count)?),
            Live::Lose(id) => {
                Answer::Moved(self.network.drop_messages(None, |sent| sent.id == id, 1, &mut self.recorder))
            }
            Live::Delay(id, time) => Answer::Moved(self.network.find(id).map_or(0, |sent| {
                sent.delay += time;
                1
            })),
            Live::Pause(node) => self.set_paused(node, true)?,
            Live::Resume(node) => self.set_paused(node, false)?,
            Live::Hash(Some(ref expected)) if *expected != self.hash() => {
                Answer::Unmet(vec![Unmet { field: "trace_hash", expected: expected.clone(), found: self.hash() }])
            }
            Live::Hash(_) => Answer::Told(facts([("trace_hash", json!(self.hash()))])),
        })
    }

    /// Lets time pass. Two calls cause the same events and checks as one call with the sum of their times.
    fn pass(&mut self, mut left: Duration) -> Result<Answer, String> {
        let all = self.numbers();
        while let Some(wait) = self.until_event().filter(|wait| *wait <= left) {
            self.elapse(wait, &all)?;
            left -= wait;
            let now = self.recorder.now;
            while let Some(sent) =
                self.network.take(None, |sent| arrival::<S>(sent) <= now && !self.paused.contains(&sent.link.to))
            {
                self.arrive(sent)?;
            }
            for node in &self.paused {
                let waits = |sent: &Sent<S::Machine>| sent.link.to == *node;
                let waiting = self.network.in_flight().iter().filter(|sent| waits(sent)).count();
                self.network.drop_messages(None, waits, waiting.saturating_sub(MAX_WAITING), &mut self.recorder);
            }
            if std::mem::take(&mut self.has_changed) {
                S::check(self)?;
            }
        }
        self.elapse(left, &all)
    }

    fn set_paused(&mut self, node: usize, paused: bool) -> Result<Answer, String> {
        if self.up(node).is_none() {
            return Ok(Answer::is_down(node));
        }
        let is_new = if paused { self.paused.insert(node) } else { self.paused.remove(&node) };
        if !is_new {
            return Ok(Answer::not_now(format!("node {node} is {} paused", if paused { "already" } else { "not" })));
        }
        self.recorder.record(|| What::Changed { node, look: Look::new("process", facts([("paused", json!(paused))])) });
        self.settle(node).map(|()| Answer::Done)
    }

    fn moving(&self) -> impl Iterator<Item = &Sent<S::Machine>> {
        self.network.in_flight().iter().filter(|sent| !self.is_paused(sent.link.to))
    }

    /// Returns the time until `pass` fires a timer or delivers a message.
    pub(crate) fn until_event(&self) -> Option<Duration> {
        let arrivals = self.moving().map(|sent| arrival::<S>(sent).since(self.recorder.now));
        arrivals.chain(self.nodes.keys().filter_map(|node| self.until_timer(*node))).min()
    }

    /// Returns the number of messages in flight to nodes that are not paused.
    pub(crate) fn deliverable(&self) -> usize {
        self.moving().count()
    }

    /// Returns the messages in flight, each with the share of its way that it has travelled.
    pub(crate) fn flights(&self) -> impl Iterator<Item = (Flight, f64)> {
        let share = |sent: &Sent<_>| self.recorder.now.since(sent.at).div_duration_f64(S::LATENCY + sent.delay);
        self.network.in_flight().iter().map(move |sent| (sent.flight(), share(sent).min(1.0)))
    }

    /// Returns a machine's message that is in flight.
    pub(crate) fn message(&self, id: u64) -> Option<&<S::Machine as Protocol>::Message> {
        match &self.network.in_flight().iter().find(|sent| sent.id == id)?.message {
            Cargo::Machine(message) => Some(message),
            Cargo::Application(_) => None,
        }
    }

    pub(crate) fn is_paused(&self, node: usize) -> bool {
        self.paused.contains(&node)
    }

    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.network.is_cut(Link { from, to })
    }

    pub(crate) fn time_ms(&self) -> u64 {
        self.recorder.now.since_epoch().as_millis() as u64
    }

    pub(crate) fn hash(&self) -> String {
        format!("{:016x}", self.recorder.trace.hash())
    }
}
