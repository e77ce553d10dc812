//! Executes a script, one command at a time.

use netbelt_protocols::protocol::Protocol;
use netbelt_wire::trace::event::{Moment, What};

use super::answer::{Answer, Late, LostWrite, Refusal, Violation};
use super::command::Command;
use super::live::Live;
use super::network::Sent;
use super::nodes::{Nodes, Scripted, is_of_kind};
use crate::scenario::catch_panic;
use crate::trace::Keep;

/// `deliver all` reports a livelock after this many messages. Timers do not fire during that command, so correct nodes stop sending long
/// before this limit.
const MAX_DELIVERIES: usize = 100_000;

/// A simulated cluster that a script controls.
pub struct Script<S: Scripted> {
    nodes: Nodes<S>,
}

impl<S: Scripted> Script<S> {
    /// Creates an empty cluster. The `nodes` command adds the nodes.
    pub fn new(keep: Keep) -> Self {
        Self { nodes: Nodes::new(keep) }
    }

    /// Executes one command and then checks the invariants.
    pub fn run(&mut self, line: usize, text: &str, command: &Command<S>) -> Result<Answer, Violation> {
        // Commands that only display or check state do not advance the trace's step counter.
        let only_looks = matches!(
            command,
            Command::State(_) | Command::Pending | Command::Expect(..) | Command::Live(Live::Hash(_))
        ) || matches!(command, Command::Own(own) if S::only_looks(own));
        if !only_looks {
            self.nodes.recorder.trace.next_step();
        }
        self.nodes.recorder.record(|| What::Line { number: line, text: text.to_owned() });
        catch_panic(|| self.execute(command))
            .and_then(|answer| S::check(&self.nodes).map(|()| answer))
            .map_err(Violation)
    }

    /// Returns an independent copy.
    pub(crate) fn fork(&self) -> Self
    where
        S: Scripted<Machine: Clone + Protocol<Event: Clone>, Application: Clone> + Clone,
    {
        Self { nodes: self.nodes.fork() }
    }

    /// Removes and returns the responses that have arrived since the last call.
    pub fn take_late(&mut self) -> Vec<Late> {
        self.nodes.own.take_late()
    }

    /// Returns the acknowledged writes that are missing on every running node.
    pub fn lost_writes(&self) -> Vec<LostWrite> {
        S::lost_writes(&self.nodes)
    }

    /// Removes and returns the trace events recorded since the last call.
    pub fn take_moments(&mut self) -> Vec<Moment> {
        self.nodes.recorder.trace.take_moments()
    }

    /// Returns the highest node number.
    pub fn most_nodes(&self) -> usize {
        self.nodes.nodes.keys().max().copied().unwrap_or_default()
    }

    pub fn in_flight(&self) -> usize {
        self.nodes.network.in_flight().len()
    }

    pub const fn nodes(&self) -> &Nodes<S> {
        &self.nodes
    }

    fn execute(&mut self, command: &Command<S>) -> Result<Answer, String> {
        if let Err(mistake) = self.check_numbers(command) {
            return Ok(Answer::Refused(Refusal::Mistake(mistake)));
        }
        let asked = match command {
            Command::Fire(node, _) => Some(*node),
            Command::Own(own) if !S::only_looks(own) => S::names(own).first().copied(),
            _ => None,
        };
        if let Some(node) = asked.filter(|node| self.nodes.is_paused(*node)) {
            return Ok(Answer::not_now(format!("node {node} is paused")));
        }
        let Nodes { network, recorder, .. } = &mut self.nodes;
        let is_meant = |kind: Option<&'static str>| move |sent: &Sent<S::Machine>| is_of_kind::<S>(sent, kind);
        let moved = |count| Ok(Answer::Moved(count));
        match *command {
            Command::Live(ref live) => return self.nodes.obey(live),
            Command::Nodes { count, ref settings } => {
                let of = |of: Option<usize>| settings.iter().filter(move |(node, _)| *node == of).map(|(_, what)| what);
                for setting in of(None) {
                    S::set(&mut self.nodes.settings, setting);
                }
                self.nodes.began = count;
                for node in 1..=count {
                    let mut settings = self.nodes.settings.clone();
                    for setting in of(Some(node)) {
                        S::set(&mut settings, setting);
                    }
                    self.nodes.insert(node, settings)?;
                }
            }
            Command::Cut(link) => network.cut([link], recorder),
            Command::Join(link) => network.join([link], recorder),
            Command::Isolate(ref nodes) => self.nodes.isolate(nodes),
            Command::Heal => network.join(network.cuts().clone(), recorder),
            Command::HoldDisk(node) => self.nodes.node_mut(node).held = true,
            Command::Sync(node) => {
                self.nodes.node_mut(node).held = false;
                self.nodes.settle(node)?;
            }
            Command::Restart(node, ref settings) => {
                let state = self.nodes.node_mut(node);
                if state.up.is_some() {
                    return Ok(Answer::not_now(format!("node {node} is already running")));
                }
                for setting in settings {
                    S::set(&mut state.settings, setting);
                }
                self.nodes.start(node)?;
            }
            Command::Fire(node, alarm) => return self.nodes.fire(node, alarm),
            Command::Elapse(time, node) => return self.nodes.elapse(time, &self.one_or_all(node)),
            Command::Deliver(link, kind, count) => {
                return self.nodes.deliver(Some(link), kind, count).map(Answer::Moved);
            }
            Command::DeliverAll => {
                let delivered = self.nodes.deliver(None, None, MAX_DELIVERIES)?;
                if self.nodes.deliverable() == 0 {
                    return moved(delivered);
                }
                return Err(format!(
                    "livelock: after {MAX_DELIVERIES} deliveries in one line, messages are still in flight"
                ));
            }
            Command::Drop(link, kind, max) => {
                return moved(network.drop_messages(Some(link), is_meant(kind), max, recorder));
            }
            Command::DropAll => return moved(network.drop_messages(None, is_meant(None), usize::MAX, recorder)),
            Command::Dup(link) => return moved(network.duplicate(link, recorder)),
            Command::Reorder(link) => return moved(network.reorder(link)),
            Command::Crash(node) => return Ok(self.nodes.crash(node)),
            Command::Wipe(node) => return self.nodes.wipe(node),
            Command::State(node) => {
                let states = self.one_or_all(node).into_iter().map(|node| S::state(&self.nodes, node));
                return Ok(Answer::States(states.collect()));
            }
            Command::Pending => return Ok(Answer::Pending(network.in_flight().iter().map(Sent::flight).collect())),
            Command::Expect(node, ref fields) => return Ok(self.nodes.expect(node, fields)),
            Command::Own(ref own) => return S::obey(&mut self.nodes, own),
        }
        Ok(Answer::Done)
    }

    fn one_or_all(&self, node: Option<usize>) -> Vec<usize> {
        node.map_or_else(|| self.nodes.numbers(), |node| vec![node])
    }

    /// Checks that every node in the command exists, and that `nodes` is the first command and appears only once.
    fn check_numbers(&self, command: &Command<S>) -> Result<(), String> {
        let named = match *command {
            Command::Nodes { .. } if self.nodes.nodes.is_empty() => return Ok(()),
            Command::Nodes { .. } => {
                return Err("the script has nodes already: only its first command can be 'nodes'".to_owned());
            }
            Command::Fire(node, _)
            | Command::Elapse(_, Some(node))
            | Command::HoldDisk(node)
            | Command::Sync(node)
            | Command::Crash(node)
            | Command::Restart(node, _)
            | Command::Wipe(node)
            | Command::Expect(node, _)
            | Command::State(Some(node)) => vec![node],
            Command::Isolate(ref nodes) => nodes.clone(),
            Command::Deliver(link, _, _)
            | Command::Drop(link, _, _)
            | Command::Dup(link)
            | Command::Reorder(link)
            | Command::Cut(link)
            | Command::Join(link) => vec![link.from, link.to],
            Command::Live(ref live) => Vec::from_iter(live.node()),
            Command::Own(ref own) => S::names(own),
            Command::Elapse(_, None)
            | Command::DeliverAll
            | Command::DropAll
            | Command::Heal
            | Command::State(None)
            | Command::Pending => Vec::new(),
        };
        self.check_exist(&named)
    }

    fn check_exist(&self, named: &[usize]) -> Result<(), String> {
        if self.nodes.nodes.is_empty() {
            return Err("the script has no nodes yet: start it with 'nodes COUNT'".to_owned());
        }
        match named.iter().find(|node| !self.nodes.nodes.contains_key(node)) {
            Some(node) => {
                let all: Vec<_> = self.nodes.numbers().iter().map(usize::to_string).collect();
                Err(format!("there is no node {node}. The nodes are {}", all.join(", ")))
            }
            None => Ok(()),
        }
    }
}
